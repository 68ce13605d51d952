"""The schema sync with registries that are slow, old, damaged or hostile."""

import asyncio
import gzip
import ssl
import threading
import time
from contextlib import asynccontextmanager

import pytest

from clusterlink_engine.model.schema_sync import Registry
from clusterlink_engine.schemas import listing, modes, registry
from clusterlink_engine.schemas.versions import RESERVATIONS
from clusterlink_engine.security import http, pem
from tests.support import ways
from tests.support.engine import _run
from tests.support.fake_registry import FakeRegistry, refusal
from tests.support.registries import Api, avro
from tests.support.schema_link import FAILED_OVER, IN_DRILL, MIRRORED, RESTORED, SchemaLink
from tests.support.waiting import wait_until

ORDERS = "orders-value"
_SECRET = "s3cret"  # noqa: S105 - of a fake
A, B, C = (avro("Order", field) for field in "abc")


@pytest.fixture
def east():
    with FakeRegistry() as server:
        yield server


@pytest.fixture
def west():
    with FakeRegistry() as server:
        yield server


def _fill(server, subjects, versions):
    for subject in range(subjects):
        for version in range(versions):
            body = {
                "schema": avro(f"R{subject}", f"f{version}"),
                "id": subject * versions + version + 1,
                "version": version + 1,
            }
            server.schemas.modes[""] = "IMPORT"
            server.schemas.register(f"t{subject}-value", body)
    server.schemas.modes.clear()


def _versions(server):
    return {name: versions for name, versions in server.schemas.subjects.items() if versions and name != RESERVATIONS}


async def test_a_poll_that_finds_nothing_new_does_not_grow_with_the_versions(east, west):
    _fill(east, 60, 20)
    async with SchemaLink(east, west) as link:
        assert await link.poll() == {}
        assert _versions(west) == _versions(east)
        await link.poll()
        east.requests.clear()
        west.requests.clear()
        await link.poll()
        assert (len(east.requests), len(west.requests), west.writes()) == (13, 3, [])
        Api(east).register("t7-value", avro("R7", "new"))
        Api(east).delete("t8-value")
        await link.poll()
    assert _versions(west) == _versions(east)


@pytest.mark.parametrize("lacks", ["lists_versions", "marks_deleted"])
async def test_a_source_with_a_smaller_api_is_copied(east, west, lacks):
    setattr(east.schemas, lacks, False)
    _fill(east, 3, 3)
    Api(east).delete("t1-value", 2)
    async with SchemaLink(east, west) as link:
        assert (await link.poll(), _versions(west)) == ({}, _versions(east))
        Api(east).delete("t2-value")
        Api(east).delete("t2-value", permanent=True)
        again = Api(east).register("t2-value", A)
        await link.poll()
    assert Api(west).schema(again) == A


@pytest.mark.parametrize("page", [2, 3])
@pytest.mark.parametrize("deleted", [["t0-value"], ["t0-value", "t1-value"]], ids=len)
async def test_no_version_slips_between_two_pages(east, west, monkeypatch, page, deleted):
    monkeypatch.setattr(listing, "_PAGE", 4)
    _fill(east, 20, 1)

    def delete_the_first(_, path):
        if path == "/schemas" and east.requests.count(("GET", path)) == page:
            for subject in deleted:
                for query in ({}, {"permanent": "true"}):
                    east.schemas.call("DELETE", ["subjects", subject], query, {})

    east.fault = delete_the_first
    async with SchemaLink(east, west) as link:
        await link.poll()
    assert _versions(west) == _versions(east)


async def test_a_lost_schema_does_not_stay_the_latest_version_after_a_crash(east, west):
    Api(east).register(ORDERS, A)
    async with SchemaLink(east, west) as link:
        await link.poll()
        link.move(FAILED_OVER)
        await link.poll()
        lost, newest = Api(east).register(ORDERS, B), Api(west).register(ORDERS, C)
        west.fault = lambda method, path: refusal(50001) if method == "DELETE" and "versions" in path else None
        await link.poll()
        west.fault = lambda *_: None
        await link.restart()
        await link.poll()
        assert link.view.modes["link"].hiding == ()
    assert (Api(west).ids(ORDERS), Api(west).schema(lost)) == ({1: 1, 2: newest}, B)


@pytest.mark.parametrize("lacks", ["keeps_ids", "has_modes"])
async def test_a_registry_that_cannot_import_gets_at_most_one_probe(east, west, lacks):
    setattr(west.schemas, lacks, False)
    _fill(east, 2, 2)
    async with SchemaLink(east, west) as link:
        for _ in range(3):
            assert (await link.poll()).keys() == {"REGISTRY_UNSUITABLE"}
        assert "orders" in await link.lacking("orders")
    imports = [path for method, path in west.writes() if method == "POST"]
    assert imports == [f"/subjects/{RESERVATIONS}/versions"] * (lacks == "keeps_ids")
    assert (Api(west).subjects(), west.schemas.modes) == ([], {})


async def test_a_refused_schema_delays_only_the_topics_that_may_use_it(east, west):
    for subject in (ORDERS, "payments-value"):
        Api(east).register(subject, avro(subject[:5]))
    west.fault = lambda method, path: refusal(42209, "Too large") if method == "POST" and "payments" in path else None
    async with SchemaLink(east, west) as link:
        lacking = await link.lacking("orders", "payments")
        assert (list(lacking), "42209: Too large" in lacking["payments"]) == (["payments"], True)
        Api(east).register("com.shop.payments", A)
        assert list(await link.lacking("orders", "payments")) == ["orders", "payments"]
        west.fault = lambda *_: None
        assert await link.lacking("orders", "payments") == {}


async def test_an_import_never_overwrites_a_version_that_was_registered_meanwhile(east, west):
    Api(east).register(ORDERS, A)
    async with SchemaLink(east, west) as link:
        await link.poll()
        link.move(FAILED_OVER)
        await link.poll()
        lost, theirs = Api(east).register(ORDERS, B), []

        def register_first(method, path):
            if (method, path) == ("PUT", f"/mode/{ORDERS}") and not theirs:
                theirs.append(west.schemas.register(ORDERS, {"schema": C})["id"])

        west.fault = register_first
        assert "orders" in await link.lacking("orders")
        assert await link.lacking("orders") == {}
    assert (Api(west).schema(theirs[0]), Api(west).schema(lost)) == (C, B)


@pytest.mark.parametrize("state", [MIRRORED, FAILED_OVER], ids=["standby", "active"])
async def test_a_new_leader_goes_on_after_each_write(state):
    for writes in range(1, 100):
        with FakeRegistry() as east, FakeRegistry() as west:
            _fill(east, 2, 2)
            Api(east).delete("t1-value", 1)
            async with SchemaLink(east, west) as link:
                link.move(MIRRORED, "t1")
                link.move(state)
                west.fault = lambda *_, most=writes, west=west: refusal(50001) if len(west.writes()) > most else None
                was_complete = await link.poll() == {}
                west.fault = lambda *_: None
                await link.restart()
                assert (await link.poll(), _versions(west)) == ({}, _versions(east))
                assert west.schemas.modes == ({"": "IMPORT"} if state is MIRRORED else {})
        if was_complete:
            return
    pytest.fail("the poll never ended")


async def test_a_failed_write_does_not_abandon_the_others(east, west):
    _fill(east, 2, 1)
    arrived, events = threading.Event(), []

    def fail_one_and_delay_the_other(method, path):
        if (method, path) == ("PUT", "/mode/t1-value"):
            arrived.wait(60)
            return refusal(50001)
        if (method, path) == ("PUT", "/mode/t0-value"):
            arrived.set()
            time.sleep(0.3)
        if method != "GET" and path == "/mode/t0-value":
            events.append(method)
        return None

    west.fault = fail_one_and_delay_the_other
    async with SchemaLink(east, west) as link:
        for topic in ("t0", "t1"):
            link.move(MIRRORED, topic)
        link.move(FAILED_OVER)
        assert (await link.poll()).keys() == {"REGISTRY_UNAVAILABLE"}
    assert (events, west.schemas.modes) == (["PUT", "DELETE"], {})


@asynccontextmanager
async def _late(link, west, path):
    """End a poll while its PUT hangs in the registry, and let that take effect after the block."""
    arrived, thaw = threading.Event(), threading.Event()

    def hang_once(*request):
        if request == ("PUT", path) and not arrived.is_set():
            arrived.set()
            thaw.wait(60)

    west.fault = hang_once
    polling = asyncio.create_task(link.poll())
    try:
        assert await asyncio.to_thread(arrived.wait, 60)
        polling.cancel()
        await asyncio.gather(polling, return_exceptions=True)
        yield
    finally:
        thaw.set()
    await asyncio.to_thread(wait_until, lambda: "IMPORT" in west.schemas.modes.values(), "the late request")


@pytest.mark.parametrize("is_restarted", [False, True], ids=["same leader", "new leader"])
@pytest.mark.parametrize("own", [{}, {ORDERS: "READWRITE"}], ids=["inherited mode", "own mode"])
async def test_a_late_request_does_not_leave_a_subject_locked(east, west, is_restarted, own):
    Api(east).register(ORDERS, A)
    west.schemas.modes.update(own)
    async with SchemaLink(east, west) as link:
        link.move(FAILED_OVER)
        async with _late(link, west, f"/mode/{ORDERS}"):
            if is_restarted:
                await link.restart()
            assert (await link.poll(), west.schemas.modes) == ({}, own)
        assert (await link.poll(), west.schemas.modes) == ({}, own)


@pytest.mark.parametrize("is_restarted", [False, True], ids=["same leader", "new leader"])
async def test_a_late_lock_does_not_outlast_a_failover(east, west, is_restarted):
    Api(east).register(ORDERS, A)
    async with SchemaLink(east, west) as link:
        async with _late(link, west, "/mode"):
            if is_restarted:
                await link.restart()
            link.move(FAILED_OVER)
            assert (await link.poll(), Api(west).mode()) == ({}, "READWRITE")
        await link.restart()
        assert (await link.poll(), Api(west).mode()) == ({}, "READWRITE")


async def test_a_late_lock_does_not_open_the_standby_after_a_drill(east, west):
    async with SchemaLink(east, west) as link:
        async with _late(link, west, "/mode"):
            link.move(IN_DRILL)
            await link.poll()
        link.move(MIRRORED)
        await link.poll()
        west.requests.clear()
        assert (await link.poll(), west.writes(), Api(west).mode()) == ({}, [], "IMPORT")


async def test_the_watch_for_a_late_request_ends(east, west, monkeypatch):
    monkeypatch.setattr(modes, "_LATE_SECONDS", 0)
    Api(east).register(ORDERS, A)
    async with SchemaLink(east, west) as link:
        link.move(FAILED_OVER)
        async with _late(link, west, f"/mode/{ORDERS}"):
            pass
        await link.poll()
        await link.poll()
        assert (link.view.modes["link"].borrowed, west.schemas.modes) == ({}, {})


async def test_a_request_that_was_sent_again_does_not_leave_a_subject_locked(east, west):
    def drop_the_first(*request):
        if request == ("PUT", f"/mode/{ORDERS}") and west.requests.count(request) == 1:
            raise ConnectionResetError

    Api(east).register(ORDERS, A)
    west.fault = drop_the_first
    async with SchemaLink(east, west) as link:
        link.move(FAILED_OVER)
        assert await link.poll() == {}
        west.schemas.modes[ORDERS] = "IMPORT"  # A load balancer had passed the first request on.
        assert (await link.poll(), west.schemas.modes) == ({}, {})


async def test_a_subject_that_could_not_be_borrowed_does_not_block_the_others(east, west):
    _fill(east, 2, 1)
    codes = {"/mode/t0-value": 40301, "/mode/t1-value": 50001}
    west.fault = lambda method, path: refusal(codes[path]) if method != "GET" and path in codes else None
    async with SchemaLink(east, west) as link:
        for topic in ("t0", "t1"):
            link.move(MIRRORED, topic)
        link.move(FAILED_OVER)
        await link.poll()
        del codes["/mode/t1-value"]
        assert (await link.poll()).keys() == {"REGISTRY_REFUSED"}
    assert (list(_versions(west)), west.schemas.modes) == (["t1-value"], {})


async def test_a_paused_link_restores_the_modes_of_the_remote_registry(east, west):
    Api(west).register(ORDERS, A)
    east.fault = lambda *request: refusal(50001) if request == ("DELETE", f"/mode/{ORDERS}") else None
    async with SchemaLink(east, west) as link:
        link.move(RESTORED)
        await link.poll()
        assert east.schemas.modes == {ORDERS: "IMPORT"}
        east.fault = lambda *_: None
        link.view.put({"link/link": link.link.model_copy(update={"paused": True})})
        assert (await link.poll(), east.schemas.modes) == ({}, {})


async def test_a_failover_unlocks_at_once_while_the_remote_registry_hangs(east, west, monkeypatch):
    monkeypatch.setattr(http, "_SILENT_SECONDS", 600)
    monkeypatch.setattr(registry, "_TOTAL_SECONDS", 600)
    Api(east).register(ORDERS, A)
    thaw = threading.Event()
    async with SchemaLink(east, west) as link:
        await link.poll()
        east.fault = lambda *_: thaw.wait(600) and None
        running, seen = asyncio.create_task(link.task.run()), len(east.requests)
        try:
            await asyncio.to_thread(wait_until, lambda: len(east.requests) > seen, "the request that hangs")
            link.move(FAILED_OVER)
            link.task.follow()
            await asyncio.to_thread(wait_until, lambda: west.schemas.modes[""] == "READWRITE", "the unlock")
        finally:
            thaw.set()
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)


async def test_the_failover_of_a_paused_link_unlocks_as_soon_as_the_registry_is_back(east, west):
    async with SchemaLink(east, west) as link:
        await link.poll()
        link.view.put({"link/link": link.link.model_copy(update={"paused": True})})
        west.stop()
        link.move(FAILED_OVER)
        assert (await link.poll()).keys() == {"REGISTRY_LOCKED"}
        west.start()
        assert (await link.poll(), Api(west).mode()) == ({}, "READWRITE")


async def test_a_login_for_single_subjects_is_enough(east, west):
    first = Api(east).register(ORDERS, A)
    west.fault = lambda _, path: refusal(40301) if path in ("/mode", "/config") else None
    async with SchemaLink(east, west) as link:
        assert (await link.poll()).keys() == {"LEFT_ALONE"}
        link.move(FAILED_OVER)
        assert await link.poll() == {}
    assert Api(west).schema(first) == A


async def test_retry_after_is_obeyed(east, west):
    times = []

    def limit(method, path):
        times.append(time.monotonic())
        return refusal(42901, **{"Retry-After": "1"}) if len(times) == 1 else None

    east.fault = limit
    async with SchemaLink(east, west) as link:
        assert await link.poll() == {}
        assert times[1] - times[0] >= 1
        east.fault = lambda *_: refusal(42901, **{"Retry-After": "300"})
        await link.poll()
        sent = len(east.requests)
        assert "is throttling requests" in (await link.poll())["REGISTRY_UNAVAILABLE"]
        assert len(east.requests) == sent


async def test_an_old_pause_does_not_delay_the_unlock(east, west):
    async with SchemaLink(east, west) as link:
        await link.poll()
        west.fault = lambda *_: refusal(42901, **{"Retry-After": "600"})
        await link.poll()
        west.fault = lambda *_: None
        link.move(FAILED_OVER)
        assert (await link.poll(), Api(west).mode()) == ({}, "READWRITE")


def test_convert_makes_variables_of_the_secrets(tmp_path):
    lines = ["bootstrap.servers=b:1", "schema.sync.local.url=${env:URL}", "schema.sync.remote.url=https://east"]
    lines += ["schema.sync.remote.username=me", f"schema.sync.remote.password={_SECRET}"]
    (tmp_path / "link.config").write_text("\n".join(lines))
    converted = " ".join(_run("convert", str(tmp_path / "link.config"), code=0).stdout.split())
    assert 'username = "me" password_wo = var.link_schema_sync_remote_password password_wo_version = 1' in converted
    assert _SECRET not in converted


@pytest.mark.parametrize(
    ("response", "words"),
    [
        ((200, {}, b"<html>private page</html>"), "not one of a schema registry"),
        ((200, {}, b"[" * 100_000), "not one of a schema registry"),
        ((200, {}, b"[" + b"{}," * 300_000 + b"{}]"), "500,000 values"),
        ((500, {}, b"private page"), "status 500"),
        ((302, {"Location": "http://127.0.0.1:1/"}, b""), "redirect"),
        ((200, {}, b" " * 2000), "more than"),
        ((200, {"Content-Encoding": "gzip"}, gzip.compress(b" " * 100_000)), "more than"),
        ((200, {"Content-Encoding": "gzip"}, b"not gzip"), "valid HTTP response"),
        ((200, {"Content-Length": "99"}, b"["), "in time"),
        (refusal(40301, "bad login me:s3cret or bWU6czNjcmV0\n`rm`"), "bad login *** or ***"),
        (refusal(401), "refuses the user name or password"),
    ],
    ids=range(11),
)
async def test_a_bad_response_is_one_error_without_secrets(east, west, monkeypatch, response, words):
    monkeypatch.setattr(registry, "_MAX_BYTES", 1000 if words == "more than" else registry._MAX_BYTES)
    monkeypatch.setattr(http, "_SILENT_SECONDS", 0.5 if words == "in time" else 10)
    east.fault = lambda *_: response
    async with SchemaLink(east, west, remote=Registry(url=east.url, username="me", password=_SECRET)) as link:
        (message,) = (await link.poll()).values()
    assert words in message
    assert not any(part in message for part in ("s3cret", "private", "\n", "`rm"))
    assert west.writes() == []


async def test_large_schemas_come_in_smaller_pages_and_too_many_are_refused(east, west, monkeypatch):
    monkeypatch.setattr(registry, "_MAX_BYTES", 3000)
    _fill(east, 30, 1)
    async with SchemaLink(east, west) as link:
        assert (await link.poll(), _versions(west)) == ({}, _versions(east))
        monkeypatch.setattr(listing, "MAX_VERSIONS", 20)
        assert (await link.poll()).keys() == {"TOO_MANY"}


@pytest.mark.parametrize("name", ["..", "__GLOBAL", ":x"])
async def test_a_subject_cannot_name_something_else_at_the_target(east, west, name):
    east.schemas.register(name, {"schema": A})
    async with SchemaLink(east, west) as link:
        assert "cannot be used in a URL" in (await link.poll())["REGISTRY_REFUSED"]
    assert {path.split("/")[2] for _, path in west.writes() if path.count("/") > 1} == {RESERVATIONS}


async def test_tls_with_a_client_certificate_and_a_login(west, tmp_path):
    server, client = ways.AUTHORITY.issue("registry", "127.0.0.1"), ways.AUTHORITY.issue("engine")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=ways.AUTHORITY.pem)
    context.verify_mode = ssl.CERT_REQUIRED
    with pem.as_file((server.certificate + server.key).encode()) as path:
        context.load_cert_chain(path)
    with FakeRegistry("me:s3cret", context) as east:
        number = east.schemas.register(ORDERS, {"schema": A})["id"]
        login = Registry(url=east.url, username="me", password=_SECRET)
        async with SchemaLink(east, west, remote=login) as link:
            assert "not trusted" in (await link.poll())["REGISTRY_UNAVAILABLE"]
        trusting = login.model_copy(
            update={"ca_pem": ways.AUTHORITY.pem, "certificate_pem": client.certificate, "key_pem": client.key}
        )
        async with SchemaLink(east, west, remote=trusting) as link:
            assert await link.poll() == {}
    assert Api(west).schema(number) == A
