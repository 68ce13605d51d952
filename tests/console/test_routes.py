"""Routes in the console: fixed responses for each situation, and one real switchover.

With CLUSTERLINK_TEST_WRITE_PICTURES=1 a test writes a picture of docs/operations/monitoring.md.
"""

import asyncio
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from confluent_kafka import Producer
from selenium.webdriver.common.by import By

from clusterlink_engine.api import convert_routes
from clusterlink_engine.api.access import hash_of
from clusterlink_engine.api.errors import refusal_of
from clusterlink_engine.base.errors import ClusterUnavailableError, Side
from clusterlink_proto import v1
from tests.console.pictures import picture
from tests.console.responses import LINK, showing, status_of
from tests.support.browser import DESKTOP, PHONE
from tests.support.routes import route_now
from tests.support.waiting import wait_until
from tests.switchover import roles
from tests.switchover.applications import Librdkafka
from tests.switchover.conftest import new_drill  # noqa: F401 - a fixture

pytestmark = pytest.mark.nightly

_CLIENTS = v1.ListRouteClientsResponse(
    clients=[
        v1.RouteClient(
            client_id="checkout",
            host="10.0.0.7",
            software="apache-kafka-java 4.1.0",
            gateway="gateway-0",
            written_topics=["orders"],
            transactional_ids=["checkout-1"],
        ),
        v1.RouteClient(client_id="<b>clicks", host="10.0.0.8", gateway="gateway-1", lacks_idempotence=True),
        v1.RouteClient(client_id="forgotten", host="10.0.0.9", groups=["billing"], read_topics=["orders"]),
        *(v1.RouteClient(written_topics=["orders"], producer_ids=[number]) for number in (7, 8)),
    ]
)


def _responses(*arguments, **options):
    """Return what an engine says about a route."""
    route = convert_routes.route(route_now(*arguments, now=time.time_ns() // 1_000_000, **options))
    link = v1.LinkSummary(bootstrap_servers=["old.example:9092"], lag=v1.MirrorLag(records=9, partitions=1))
    link.MergeFrom(LINK)
    link.lag.as_of.GetCurrentTime()
    status = status_of([link], route.problems, "standby")
    status.routes.append(route)
    return {"GetStatus": status, "GetRoute": route, "ListRouteClients": _CLIENTS}


async def _look(browser, look, responses):
    def visit(web):
        browser.open(f"{web.server.address}/#/routes/apps")
        look(web)
        browser.open("about:blank")

    async with showing(**responses) as web:
        await asyncio.to_thread(visit, web)


def _texts(browser, selector):
    return [" ".join(one.text.split()) for one in browser.driver.find_elements(By.CSS_SELECTOR, selector)]


def _sent(web, method):
    return [request for _, name, request in web.asked if name == method]


def _check_phone(browser):
    browser.resize(PHONE, dark=True)
    try:
        assert browser.evaluate("return document.documentElement.scrollWidth") <= PHONE[0]
    finally:
        browser.resize(DESKTOP)


async def test_a_silent_gateway_and_bypassing_clients_stand_out(browser):
    def look(web):
        browser.wait_for("3 clients bypass the gateways, so a switchover is refused.")
        browser.wait_for("old.example:9092")
        assert _texts(browser, "[aria-label=gateways] tbody tr")[0].startswith("gateway-1 SILENT, last heard")
        assert _texts(browser, "[aria-label=clients] tbody tr") == [
            "unknown BYPASSED writes orders producer id 7",
            "unknown BYPASSED writes orders producer id 8",
            "forgotten BYPASSED 10.0.0.9 reads orders group billing",
            "checkout apache-kafka-java 4.1.0 gateway-0 10.0.0.7 writes orders transactional id checkout-1",
            "<b>clicks gateway-1 (silent) 10.0.0.8 no idempotence",
        ]
        _check_phone(browser)
        browser.click("Overview")
        browser.wait_for("1 of 2 silent")
        assert _texts(browser, ".verdict h2") == ["A gateway of route apps is silent"]
        assert "not copied yet" not in browser.text, "the lag of a healthy link must not be shown as a problem"
        assert "missing" not in browser.text
        _check_phone(browser)
        browser.click("dr")
        browser.wait_for("Link dr")
        browser.open_tab("Routes")
        browser.wait_for("1 of 2 silent")
        browser.click("Show the route")
        browser.wait_for("Route apps")

    link = {
        "GetLink": v1.Link(name="dr", remote_cluster=v1.RemoteCluster()),
        "ListMirrorTopics": v1.ListMirrorTopicsResponse(),
    }
    await _look(browser, look, _responses(silent=["gateway-1"]) | link)


async def test_a_switchover_shows_its_progress_and_its_result(browser):
    def look(web):
        browser.wait_for("Clients\nProducers wait\nWrite stall so far\n2.4 s (limit 5 s)")
        browser.wait_for(f"Waiting: {waits}")
        assert "Copy the last records" in _texts(browser, "[aria-current=step]")[0]
        assert len(_texts(browser, ".phases li.good")) == 2
        assert not browser.offers("Switch over to the local cluster …")
        picture(browser, "switchover", has_phone=False)
        _check_phone(browser)
        browser.click("Cancel the switchover …")
        browser.wait_for("The clients stay on the remote cluster")

        web.responses |= _responses("COPYING_GROUPS", seconds=95, message="the groups are being copied")
        browser.wait_for("The switchover has passed its point of no return.")
        assert not browser.offers("Abort")
        browser.click("Close")
        browser.wait_for("A switchover of route apps is stuck")
        browser.wait_for("Point of no return: passed")
        assert not browser.offers("Cancel the switchover …")
        assert "Can be aborted" not in browser.text
        _check_phone(browser)

        web.responses |= _responses("ROLLING_BACK", seconds=6)
        browser.wait_for("Aborting: the clients stay on the remote cluster")

        web.responses |= _responses(result="COMPLETED", warnings=["A member of billing has not arrived."])
        browser.wait_for("Switched over to the local cluster, with 1 warning")
        browser.wait_for("Writes were held for 1.8 s.\nA member of billing has not arrived.")
        assert browser.offers("Switch over to the remote cluster …")
        _check_phone(browser)
        assert not _sent(web, "CancelSwitchover")

    waits = "these gateways have not confirmed the phase HOLDING: gateway-1"
    await _look(browser, look, _responses("HOLDING", seconds=2.4, message=waits))


async def test_a_switchover_starts_only_after_its_checks(browser):
    responses = _responses(silent=["gateway-1"])

    def finding(text, *, refuses, is_started=False):
        found = [v1.SwitchoverFinding(code="RISK", message=text, refuses=refuses)]
        return v1.SwitchoverResponse(route=responses["GetRoute"], findings=found, is_started=is_started)

    def look(web):
        web.responses["Switchover"] = finding("The gateway does not report.", refuses=True)
        browser.click("Switch over to the local cluster …")
        browser.wait_for("The checks refuse the switchover\nThe gateway does not report.")
        assert _texts(browser, "dialog button") == ["Close"]
        browser.fill("Limit of the write stall", "soon")
        browser.wait_for('a duration like 500ms, 30s, 1h30m or 7d, but found "soon"')
        web.responses["Switchover"] = finding("A producer lacks idempotence.", refuses=False, is_started=True)
        browser.fill("Limit of the write stall", "8s")
        browser.driver.find_element(By.ID, "field-dead-0").click()
        browser.wait_for("If the write stall reaches 8 s")
        _check_phone(browser)
        assert all(request.validate_only for request in _sent(web, "Switchover"))
        browser.click("Accept the risks and switch over")
        browser.wait_for("The switchover of apps has started.")
        assert [request for request in _sent(web, "Switchover") if not request.validate_only] == [
            v1.SwitchoverRequest(
                name="apps",
                to="ROUTE_SIDE_LOCAL",
                max_pause_ms=8000,
                accepted_codes=["RISK"],
                dead_gateways=["gateway-1"],
            )
        ]

    await _look(browser, look, responses)


async def test_a_viewer_sees_a_switchover_and_cannot_cancel_it(browser):
    def look(address):
        browser.open(f"{address}/#/routes/apps")
        browser.wait_for("Sign in")
        browser.fill("Token", "viewer-token")
        browser.click("Sign in")
        browser.wait_for("You have the role viewer")
        browser.wait_for("Switching over to the local cluster")
        assert not browser.offers("Cancel the switchover …")
        browser.click("Sign out")
        browser.wait_for("Sign in")
        browser.open("about:blank")
        browser.errors()  # The browser reports the refused calls.

    tokens = [{"name": "viewer", "role": "viewer", "sha256": hash_of("viewer-token")}]
    async with showing({"tokens": tokens}, **_responses("HOLDING")) as web:
        await asyncio.to_thread(look, web.server.address)


async def test_a_new_route_and_a_cluster_that_cannot_list_its_clients(browser):
    def look(web):
        browser.wait_for("No gateway serves this route.")
        browser.wait_for("No client uses the gateways")
        _check_phone(browser)
        error = ClusterUnavailableError("No broker responds.", side=Side.REMOTE)
        web.responses |= _responses() | {"ListRouteClients": refusal_of(error)}
        browser.wait_for("This list is from")
        assert "What you see is from" not in browser.text
        browser.errors()  # The browser reports the calls that have failed.

    await _look(browser, look, _responses(gateways=()) | {"ListRouteClients": v1.ListRouteClientsResponse()})


def test_an_operator_cancels_one_switchover_and_completes_the_next(
    new_drill,  # noqa: F811 - the fixture
    source_cluster,
    destination_cluster,
    browser,
):
    drill = new_drill(source_cluster, destination_cluster)
    drill.link()
    drill.serve()
    drill.start(Librdkafka((roles.IDEMPOTENT, roles.EAGER), drill.directory))
    engine = drill.engine
    lingering = Producer({"bootstrap.servers": drill.bootstrap, "transactional.id": f"{drill.name}-t", "log_level": 0})
    lingering.init_transactions(60)
    lingering.begin_transaction()
    lingering.produce(drill.output, "lingering none 0 0", partition=0)
    assert lingering.flush(60) == 0

    def status(code):
        return json.loads(engine.run("status", "-o", "json", code=code).stdout)

    def start():
        browser.click("Switch over to the local cluster …")
        browser.fill("Limit of the write stall", "25s")
        browser.wait_for("If the write stall reaches 25 s")
        browser.driver.find_element(By.CSS_SELECTOR, "dialog button.main").click()

    browser.open(engine.http_address)
    browser.wait_for("1 link, 1 route.")
    browser.click("apps")
    browser.wait_for(f"writes {drill.inputs[0]}")
    start()
    browser.wait_for("Write stall so far")
    wait_until(lambda: drill.name in "".join(_texts(browser, ".waits")), "the open transaction to be named")
    assert [problem["code"] for problem in status(1)["problems"]] == ["WRITES_HELD"]
    browser.click("Cancel the switchover …")
    browser.click("Abort")
    browser.wait_for("The switchover to the local cluster was aborted")
    lingering.commit_transaction(60)

    with _problem_codes(engine) as seen, drill.measuring():
        start()
        browser.wait_for("Switched over to the local cluster")
    assert seen <= {"WRITES_HELD"}, "the mirror topics of a healthy switchover are no problem"
    assert [(route["active"], route["phase"]) for route in status(0)["routes"]] == [("LOCAL", "READY")]
    assert "BYPASSED" not in browser.text
    drill.finish("local")

    drill.gateways[0].kill()
    browser.wait_for("A gateway of route apps is silent")
    text = wait_until(lambda: engine.run("status", "--verbose", code=1).stdout, "the status to show the silent gateway")
    assert "GATEWAY_SILENT  route apps of link dr, since" in text
    assert 'clusterlink_problems{code="GATEWAY_SILENT",link="dr"} 1' in engine.metrics()
    browser.click("Events of this route")
    for event in (
        "Cancelled the switchover.",
        "The switchover is complete.",
        'The gateway "gateway-0" does not report.',
    ):
        browser.wait_for(event)
    browser.open("about:blank")


@contextmanager
def _problem_codes(engine):
    """Provide the codes of all problems that the engine reports meanwhile."""
    seen, done = set(), threading.Event()

    def watch():
        with engine.api() as api:
            while not done.wait(0.05):
                seen.update(one.code for one in api.engine.GetStatus(v1.GetStatusRequest(), timeout=30).problems)

    with ThreadPoolExecutor(1) as pool:
        watching = pool.submit(watch)
        try:
            yield seen
        finally:
            done.set()
        watching.result()


async def test_a_failover_shows_its_loss_before_and_after(browser):
    loss = v1.RouteLoss(
        records=18, partitions=2, summary="At most 18 acknowledged records of 2 partitions are missing."
    )

    def failing(*arguments, **options):
        responses = _responses(*arguments, **options)
        responses["GetRoute"].switchover.is_failover = True
        return responses

    def look(web):
        web.responses["FailoverRoute"] = v1.FailoverRouteResponse(expected_loss=loss)
        browser.click("Fail over …")
        browser.wait_for(loss.summary)
        browser.driver.find_element(By.ID, "field-dead-0").click()
        wait_until(lambda: _sent(web, "FailoverRoute")[-1].dead_gateways, "the next preview")
        browser.wait_for(loss.summary)
        assert all(request.validate_only for request in _sent(web, "FailoverRoute"))
        browser.click("Fail over")
        browser.wait_for("The failover of apps has started.")
        assert _sent(web, "FailoverRoute")[-1] == v1.FailoverRouteRequest(name="apps", dead_gateways=["gateway-1"])

        web.responses |= failing("FENCING")
        browser.wait_for("Failing over to the local cluster")
        assert "Close the connections" in _texts(browser, "[aria-current=step]")[0]
        _check_phone(browser)
        ended = failing(result="COMPLETED")
        ended["GetRoute"].switchover.loss.CopyFrom(loss)
        web.responses |= ended
        browser.wait_for("Failed over to the local cluster")
        browser.wait_for(loss.summary)
        assert not browser.offers("Fail over …")

    await _look(browser, look, _responses(silent=["gateway-1"]))


async def test_a_route_becomes_synchronous_and_shows_its_protection(browser):
    responses = _responses()
    responses["GetStatus"].role = "admin"

    def look(web):
        web.responses["UpdateRoute"] = responses["GetRoute"]
        browser.click("Acknowledgements …")
        browser.driver.find_element(By.XPATH, "//label[contains(., 'standby has it too')]").click()
        browser.fill("Go on without the standby after", "10s")
        wait_until(lambda: _sent(web, "UpdateRoute")[-1].route.sync_timeout_ms == 10_000, "the preview")
        browser.click("Change the route")
        browser.wait_for("The route apps is changed.")
        (sent,) = [request.route for request in _sent(web, "UpdateRoute") if not request.validate_only]
        assert sent == v1.Route(name="apps", acknowledge=v1.ACKNOWLEDGE_SYNC, sync_timeout_ms=10_000)
        responses["GetRoute"].protection.CopyFrom(
            v1.RouteProtection(state="WAITING", reason="clients wait for orders-3")
        )
        browser.wait_for("clients wait for orders-3")

    await _look(browser, look, responses)
