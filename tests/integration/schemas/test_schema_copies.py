"""What the schema sync does to two registries. With CLUSTERLINK_TEST_REGISTRY they are real ones."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from clusterlink_engine.model.filters import Filter
from clusterlink_engine.model.schema_sync import Registry
from clusterlink_engine.schemas.versions import RESERVATIONS
from tests.support.registries import avro, delayed
from tests.support.schema_link import FAILED_OVER, IN_DRILL, INWARD, MIRRORED, OUTWARD, RESTORED, SchemaLink

ORDERS = "orders-value"
A, B, C, D = (avro("Order", field) for field in "abcd")
MONEY = 'syntax = "proto3";\n\nmessage Money {\n  int64 cents = 1;\n}\n'
PAYMENT = 'syntax = "proto3";\n\nimport "shop/money.proto";\n\nmessage Payment {\n  Money amount = 1;\n}\n'


@pytest.fixture
def east(start_registry):
    return start_registry()


@pytest.fixture
def west(start_registry):
    return start_registry()


def _uses(name, subject, version):
    return {"references": [{"name": name, "subject": subject, "version": version}]}


def _content(api):
    every = api.call("GET", "schemas", query="deleted=true&subjectPrefix=:*:")
    return [{**each, "ts": None} for each in every if RESERVATIONS not in each["subject"]]


async def test_everything_is_copied_with_its_id(east, west):
    east.register("shop/money.proto", MONEY, schemaType="PROTOBUF")
    east.register("payments-value", PAYMENT, schemaType="PROTOBUF", **_uses("shop/money.proto", "shop/money.proto", 1))
    east.register(
        "clicks-value", json.dumps({"type": "object"}), schemaType="JSON", metadata={"properties": {"a": "b"}}
    )
    for schema in (A, B, C):
        east.register(ORDERS, schema)
    east.register("z-item", avro("Item"))
    east.register("cart", avro("Cart", item="Item"), **_uses("Item", "z-item", 1))
    east.register(":.team:orders-value", D)
    for subject, number in ((ORDERS, 2), ("cart", 1), ("z-item", 1)):
        east.delete(subject, number)
    east.set_level("FULL", ORDERS)
    east.set_level("NONE")
    async with SchemaLink(east, west) as link:
        assert await link.poll() == {}
        assert _content(west) == _content(east)
        assert (west.level(), west.level(ORDERS), west.level("clicks-value")) == ("NONE", "FULL", None)
        assert (west.mode(), west.mode(":.team:"), west.post(ORDERS, D)) == ("IMPORT", "IMPORT", 42205)
        assert await link.differences() == []

        east.register(ORDERS, B)
        east.delete(ORDERS, 1)
        east.call("DELETE", "config", ORDERS)
        assert len(await link.differences()) == 2
        assert await link.poll() == {}
        assert (_content(west), west.level(ORDERS)) == (_content(east), None)

        kept = east.ids("clicks-value")[1]
        east.delete("clicks-value")
        east.delete("clicks-value", permanent=True)
        assert await link.poll() == {}
        assert west.schema(kept) is not None, "old records may need it"

        withdrawn = east.register(ORDERS, D)
        await link.poll()
        east.delete(ORDERS, 5)
        east.delete(ORDERS, 5, permanent=True)
        await link.poll()
        assert (west.ids(ORDERS), west.schema(withdrawn)) == (east.ids(ORDERS), D)
    assert east.mode() == "READWRITE"
    assert RESERVATIONS not in east.subjects()


async def test_a_failover_and_a_failback_keep_every_id_readable(east, west):
    known = {east.register(ORDERS, A): A}
    async with SchemaLink(east, west) as link:
        await link.poll()
        lost = east.register(ORDERS, B)
        known |= {lost: B, east.register("lost-value", avro("Lost")): avro("Lost")}
        east.server.stop()
        link.move(FAILED_OVER)
        assert (await link.poll()).keys() == {"LEFT_ALONE"}
        newest = west.register(ORDERS, C)
        known |= {newest: C, west.register("new-value", avro("New")): avro("New")}
        assert len(known) == 5, "an id was given twice"

        east.server.start()
        link.move(RESTORED)
        assert await link.lacking("orders", direction=OUTWARD) == {}
        assert (await link.poll()).keys() == {"SCHEMA_VERSIONS_DIFFER"}
        for api in (east, west):
            assert {number: api.schema(number) for number in known} == known
            assert api.call("GET", "subjects", ORDERS, "versions", "latest")["id"] == newest
        assert await link.differences() == []

        # Both sites can register until the last topic is back.
        known |= {east.register("early-value", avro("Early")): avro("Early"), west.register(ORDERS, D): D}
        await link.poll()
        link.move(MIRRORED)
        east.delete(ORDERS, 2)
        known[east.register("later-value", avro("Later"))] = avro("Later")
        assert (await link.poll(), len(known), west.mode()) == ({}, 8, "IMPORT")
        for api in (east, west):
            assert {number: api.schema(number) for number in known} == known
            assert (api.mode(ORDERS), api.mode(RESERVATIONS)) == (None, None)
        assert east.ids(ORDERS)[4] == west.ids(ORDERS)[4]


async def test_a_lost_schema_that_its_producer_registers_again_needs_no_decision(east, west):
    east.register(ORDERS, A)
    async with SchemaLink(east, west) as link:
        await link.poll()
        lost = east.register(ORDERS, B)
        link.move(FAILED_OVER)
        east.server.stop()
        await link.poll()
        east.server.start()
        again = west.register(ORDERS, B)
        link.move(RESTORED)
        assert (await link.poll(), await link.poll(), await link.differences()) == ({}, {}, [])
    for api in (east, west):
        assert (api.schema(lost), api.schema(again)) == (B, B)
        assert api.register(ORDERS, B) in (lost, again)


async def test_a_reference_follows_a_version_that_got_another_number(east, west):
    east.register("item", avro("Item"))
    async with SchemaLink(east, west) as link:
        await link.poll()
        east.server.stop()
        link.move(FAILED_OVER)
        await link.poll()
        west.register("item", avro("Item", "west"))
        cart = west.register("cart", avro("Cart", item="Item"), **_uses("Item", "item", 2))
        east.server.start()
        east.register("item", avro("Item", "east"))
        link.move(RESTORED)
        await link.poll()
        errors = await link.poll()
        assert (errors.keys(), "other GUIDs" in errors["LEFT_ALONE"]) == (
            {"SCHEMA_VERSIONS_DIFFER", "LEFT_ALONE"},
            True,
        )
    (reference,) = east.call("GET", "schemas", "ids", cart)["references"]
    assert east.schema(east.ids("item")[reference["version"]]) == avro("Item", "west")


@pytest.mark.parametrize("becomes_real", [False, True])
async def test_a_drill_leaves_no_live_schemas_unless_it_becomes_real(east, west, becomes_real):
    east.register(ORDERS, A)
    async with SchemaLink(east, west) as link:
        await link.poll()
        link.move(IN_DRILL)
        await link.poll()
        tests = west.register(ORDERS, B), west.register("test-value", avro("Test"))
        production = east.register(ORDERS, C)
        await link.restart()
        await link.poll()
        assert west.schema(production) == C
        if becomes_real:
            link.move(FAILED_OVER)
            await link.poll()
        link.move(MIRRORED)
        errors = await link.poll()
        assert bool(west.ids("test-value")) == becomes_real
        assert None not in map(west.schema, tests), "a record of another team may have such an id"
        if not becomes_real:
            assert (errors, west.mode(), set(west.ids(ORDERS).values())) == (
                {},
                "IMPORT",
                set(east.ids(ORDERS).values()),
            )
            newest = east.register(ORDERS, D)
            assert (await link.poll(), await link.differences()) == ({}, [])
            assert west.call("GET", "subjects", ORDERS, "versions", "latest")["id"] == newest


async def test_a_registry_of_other_teams_is_left_alone_until_the_link_gets_a_context(east, west):
    east.register("item", avro("Item"))
    cart = east.register(ORDERS, avro("Cart", item="Item"), **_uses("Item", "item", 1))
    west.register("theirs-value", avro("Theirs"))
    before = _content(west)
    async with SchemaLink(east, west) as link:
        assert "Set `context`" in (await link.lacking("orders"))["orders"]
        assert (_content(west), west.subjects(), west.mode()) == (before, ["theirs-value"], "READWRITE")
    async with SchemaLink(east, west, prefix="east.", local=Registry(url=west.url, context="east")) as link:
        assert (await link.poll(), await link.differences()) == ({}, [])
    assert (west.ids(":.east:east.orders-value"), west.ids(":.east:item")) == ({1: cart}, {1: 1})
    assert (west.register("theirs-value", avro("Theirs", "more")), west.mode(":.east:")) == (2, "IMPORT")


async def test_a_shared_registry_stays_open_and_keeps_the_modes_of_its_subjects(east, west):
    west.set_mode("IMPORT", "theirs")
    west.register("theirs", avro("Theirs"), id=900, version=1)
    west.call("DELETE", "mode", "theirs")
    west.set_mode("READONLY", ORDERS)
    first = east.register(ORDERS, A)
    east.register("secret-value", avro("Secret"))
    async with SchemaLink(east, west, subject_filters=(Filter(name="orders-", pattern_type="PREFIXED"),)) as link:
        assert (await link.poll()).keys() == {"LEFT_ALONE"}
        assert link.task.coverage(INWARD).unselected(["orders", "secret"]) == {"secret"}
    assert (west.ids(ORDERS), west.mode(ORDERS), "secret-value" in west.subjects()) == ({1: first}, "READONLY", False)
    assert west.register("theirs", avro("Theirs", "more")) > 1_000_000


async def test_ids_stay_apart_while_both_sites_register_in_turns(east, west):
    known = {}
    async with SchemaLink(east, west) as link:
        await link.poll()
        link.move(RESTORED, "payments")
        for turn in range(4):
            await link.poll()
            for api, topic in ((east, "orders"), (west, "payments")):
                schema = avro("Record", f"{topic}{turn}")
                known[api.register(f"{topic}-value", schema)] = schema
        assert (await link.poll(), len(known), await link.differences()) == ({}, 8, [])
    assert all(api.schema(number) == schema for api in (east, west) for number, schema in known.items())
    assert max(known) < 2_200_000


async def test_a_registry_is_not_locked_as_its_own_copy(east):
    east.register(ORDERS, A)
    async with SchemaLink(east, east, local=Registry(url=east.url.replace("127.0.0.1", "localhost"))) as link:
        for _ in range(2):
            assert "is the remote registry" in (await link.poll())["REGISTRY_UNSUITABLE"]
            await link.restart()
    assert (east.mode(), east.subjects()) == ("READWRITE", [ORDERS])
    east.register(ORDERS, B)


async def test_two_active_sites_need_contexts(east, west):
    async with (
        SchemaLink(east, west, prefix="east.") as one,
        SchemaLink(west, east, prefix="west.", clusters=("west", "east")) as other,
    ):
        await one.poll()
        assert "Two active sites need a context" in (await other.poll())["REGISTRY_UNSUITABLE"]
    west.delete(RESERVATIONS)
    numbers = east.register(ORDERS, A), west.register(ORDERS, B)
    async with (
        SchemaLink(east, west, prefix="east.", local=Registry(url=west.url, context="east")) as one,
        SchemaLink(
            west, east, prefix="west.", clusters=("west", "east"), local=Registry(url=east.url, context="west")
        ) as other,
    ):
        assert [await link.poll() for link in (one, other, one, other)] == [{}] * 4
    assert (
        west.schema(numbers[0], ":.east:east.orders-value"),
        east.schema(numbers[1], ":.west:west.orders-value"),
    ) == (A, B)


async def test_a_later_link_does_not_lock_out_the_applications_of_an_earlier_one(east, west):
    east.register(ORDERS, A)
    async with SchemaLink(east, west) as link:
        await link.poll()
        link.move(FAILED_OVER)
        await link.poll()
    async with SchemaLink(east, west, link_id="2") as link:
        assert ((await link.poll()).keys(), west.mode()) == ({"LEFT_ALONE"}, "READWRITE")
        west.set_mode("IMPORT")
        assert await link.poll() == {}
        link.move(FAILED_OVER)
        assert (await link.poll(), west.mode()) == ({}, "READWRITE")


async def test_the_schemas_of_a_drill_stay_out_of_production_beside_a_reversed_topic(east, west):
    east.register(ORDERS, A)
    async with SchemaLink(east, west) as link:
        link.move(RESTORED, "payments")
        link.move(IN_DRILL)
        await link.poll()
        test, payment = west.register(ORDERS, B), west.register("payments-value", avro("Payment"))
        for state in (IN_DRILL, MIRRORED):
            link.move(state)
            await link.poll()
    assert (east.schema(test), east.schema(payment)) == (None, avro("Payment"))


async def test_two_standbys_of_one_source_give_out_different_ids(east, west, start_registry):
    east.register(ORDERS, A)
    given = []
    for name, standby in (("west", west), ("north", start_registry())):
        async with SchemaLink(east, standby, clusters=("east", name)) as link:
            await link.poll()
            link.move(FAILED_OVER)
            await link.poll()
        given.append(standby.register(f"{name}-value", B))
    assert abs(given[0] - given[1]) >= 10_000


async def test_an_id_whose_reference_means_another_schema_is_a_conflict(east, west):
    for api, version in ((east, 1), (west, 2)):
        for item in (avro("Item"), avro("Item", "more")):
            api.register("item", item)
        api.register(ORDERS, avro("Cart", item="Item"), **_uses("Item", "item", version))
    async with SchemaLink(east, west) as link:
        assert "orders" in await link.lacking("orders")
        assert await link.differences() == [
            f'Version 1 of "{ORDERS}", with the id 3, is another schema in the local registry.'
        ]


@pytest.mark.nightly
@pytest.mark.parametrize("delay_ms", [0, 60])
async def test_ten_thousand_versions(east, west, delay_ms, capsys):
    """Print the time of the first sync, with both registries behind a delay. Later polls cost a few requests."""
    east.set_mode("IMPORT")

    def fill(subject):
        for version in range(1, 11):
            east.register(
                f"t{subject}-value", avro(f"R{subject}", f"f{version}"), id=10 * subject + version, version=version
            )

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(fill, range(1000)))
    with delayed(east, delay_ms) as remote, delayed(west, delay_ms) as local:
        async with SchemaLink(remote, local) as link:
            began = time.monotonic()
            assert await link.poll() == {}
            first = time.monotonic() - began
            for _ in range(6):  # The compatibility levels.
                await link.poll()
            polls = []
            for _ in range(3):
                before, began = link.requests, time.monotonic()
                await link.poll()
                polls.append((link.requests - before, time.monotonic() - began))
            assert await link.differences() == []
    requests, seconds = min(polls)
    with capsys.disabled():
        print(f"\n{delay_ms} ms: first sync {first:.1f} s; a poll {requests} requests, {seconds:.2f} s")  # noqa: T201
    assert requests <= 17
