"""What the schema sync relies on. It holds for the fake, and with CLUSTERLINK_TEST_REGISTRY for a real registry."""

import pytest

from tests.support.registries import avro

A, B, C = (avro("Order", field) for field in "abc")
PROTO = 'syntax = "proto3";\n\nmessage Money {\n  int64 cents = 1;\n}\n'


@pytest.fixture
def api(start_registry):
    return start_registry()


def test_imports_keep_ids_and_versions_and_overwrite_a_version(api):
    assert api.post("s", A, id=500, version=7) == 42205
    api.set_mode("IMPORT")
    assert [api.register("s", A, id=500, version=7) for _ in range(2)] == [500, 500]
    assert api.register("s", B, id=20, version=2) == 20
    assert api.register("s", B, id=21, version=3) == 21, "the same schema can have a second id"
    assert api.ids("s") == {2: 20, 3: 21, 7: 500}
    assert api.post("other", C, id=500, version=1) == 42205
    assert (api.register("s", A), api.post("s", C)) == (500, 42205), "only known schemas can be registered"
    api.register("s", C, id=501, version=7)
    assert api.ids("s")[7] == 501


def test_new_ids_follow_the_highest_one_and_lower_ones_can_still_be_imported(api):
    api.register("own", A)
    assert api.call("PUT", "mode", body={"mode": "IMPORT"}) == 42205
    api.set_mode("IMPORT", "high")
    api.register("high", B, id=1_000_000, version=1)
    assert (api.mode(), api.mode("high"), api.mode("own")) == ("READWRITE", "IMPORT", None)
    assert api.register("own", C) == 1_000_001
    api.register("high", avro("Late"), id=58, version=2)
    api.call("DELETE", "mode", "high")
    assert (api.mode("high"), api.register("own", avro("Order", "d"))) == (None, 1_000_002)
    assert api.call("DELETE", "mode", "high") == 40401


def test_a_soft_deleted_id_stays_readable_and_an_import_restores_it(api):
    first, second = api.register("s", A), api.register("s", B)
    api.delete("s", 2)
    assert (api.ids("s"), api.ids("s", deleted=True), api.schema(second)) == ({1: first}, {1: first, 2: second}, B)
    assert api.delete("s", 2) // 100 == 404
    newest = api.call("GET", "schemas", query="deleted=true&latestOnly=true")
    assert [(each["version"], each["deleted"]) for each in newest] == [(2, True)]
    api.set_mode("IMPORT")
    api.register("s", B, id=second, version=2)
    assert api.ids("s") == {1: first, 2: second}
    api.delete("s", 2)
    api.delete("s", 2, permanent=True)
    assert (api.schema(second), api.ids("s", deleted=True)) == (None, {1: first})


def test_a_schema_that_is_registered_again_keeps_its_id_and_loses_its_old_version(api):
    first, second = api.register("s", A), api.register("s", B)
    api.delete("s", 1)
    assert api.register("s", A) == first
    assert api.ids("s", deleted=True) == {2: second, 3: first}


def test_references_must_exist_even_if_they_are_deleted(api):
    uses = {"references": [{"name": "Order", "subject": "common/order", "version": 1}]}
    user = avro("Cart", order="Order")
    assert api.post("cart", user, **uses) == 42201
    api.register("common/order", A)
    api.register("cart", user, **uses)
    assert api.delete("common/order", 1) == 42206
    api.delete("cart", 1)
    api.delete("common/order", 1)
    api.set_mode("IMPORT")
    assert api.register("basket", avro("Basket", order="Order"), id=77, version=1, **uses) == 77


def test_contexts_have_their_own_ids_and_modes(api):
    api.register("s", A)
    api.set_mode("IMPORT")
    assert api.register(":.east:s", B) == 1
    assert (api.schema(1), api.schema(1, ":.east:s"), api.call("GET", "contexts")) == (A, B, [".", ".east"])
    assert api.mode(":.east:") is None
    api.set_mode("IMPORT", ":.east:")
    assert (api.post(":.east:s", C), api.register(":.east:s", C, id=9, version=2)) == (42205, 9)
    for prefix, subjects in (("", ["s"]), (":.east:", [":.east:s", ":.east:s"])):
        assert [each["subject"] for each in api.call("GET", "schemas", query=f"subjectPrefix={prefix}")] == subjects


def test_pages_lookups_guids_and_compatibility(api):
    numbers = [api.register("s", schema) for schema in (A, B, C)]
    page = api.call("GET", "schemas", query="offset=1&limit=5")
    assert [each["id"] for each in page] == numbers[1:]
    assert api.call("POST", "subjects", "s", body={"schema": B.replace(",", ", ")})["id"] == numbers[1]
    assert api.call("POST", "subjects", "s", body={"schema": avro("Other")}) == 40403
    api.set_mode("IMPORT", ":.copy:")
    api.register(":.copy:s", B, id=40, version=1)
    assert api.call("GET", "subjects", ":.copy:s", "versions", 1)["guid"] == page[0]["guid"], (
        "it depends on the content"
    )
    assert (api.level(), api.level("s")) == ("BACKWARD", None)
    api.set_level("NONE", "s")
    assert api.level("s") == "NONE"
    api.call("DELETE", "config", "s")
    assert api.level("s") is None
    assert api.schema(api.register("money", PROTO, schemaType="PROTOBUF")) == PROTO
