"""The calls of the protocol with a small provider, including bugs in the provider's own code."""

import json
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import pytest

from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert, cty
from clusterlink_provider.framework.cty import UNKNOWN
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics
from clusterlink_provider.framework.identity import Identity, IdentityAttribute
from clusterlink_provider.framework.provider import ApplyContext, Context, Found, PlanContext, StateContext
from clusterlink_provider.framework.schema import Attribute, Schema
from clusterlink_provider.framework.server.service import Service
from tests.support.provider_calls import ProviderCalls

SCHEMA = Schema(
    description="A thing.",
    upgraders=(lambda old: {**old, "note": old.get("remark")},),
    attributes={
        "name": Attribute(description="x", type=cty.STRING, required=True, replace=True),
        "id": Attribute(description="x", type=cty.STRING, computed=True, keep_prior=True),
        "note": Attribute(description="x", type=cty.STRING, optional=True),
        "size": Attribute(description="x", type=cty.NUMBER, optional=True, computed=True, default=5),
        "secret": Attribute(description="x", type=cty.STRING, optional=True, write_only=True),
    },
)
Object = dict[str, Any]


class Thing:
    """A resource whose methods are functions that a test can replace."""

    type_name = "test_thing"
    schema = SCHEMA
    identity = Identity(
        attributes={"place": IdentityAttribute("x", required=False), "name": IdentityAttribute("x")},
        upgraders=(lambda old: {"place": "u", **old},),
    )

    def __init__(self) -> None:
        self.existing_names: list[str] = []
        self.step: Callable[[ApplyContext[str]], None] = self._finish
        self.found: Object | None = None
        self.counts: list[int] = []
        self.applied: list[bool] = []

    def _finish(self, context: ApplyContext[str]) -> None:
        context.state = {**context.planned, "id": "1"} if context.planned else None

    def validate(self, config: Object, diagnostics: Diagnostics) -> None:
        if config["note"] == "bad":
            diagnostics.error("Bad note", "x", ("note",))

    def record_existing(self, _session: str, state: Object) -> None:
        self.existing_names.append(state["name"])

    def read(self, context: StateContext[str]) -> None:
        context.state = self.found

    def plan(self, context: PlanContext[str]) -> None:
        if context.planned is None:
            context.diagnostics.warning("Going", "x")
        context.private["count"] = context.private.get("count", 0) + 1
        self.counts.append(context.private["count"])
        self.applied.append(context.is_applied)

    def create(self, context: ApplyContext[str]) -> None:
        self.step(context)

    def update(self, context: ApplyContext[str]) -> None:
        self.step(context)

    def delete(self, context: ApplyContext[str]) -> None:
        self.step(context)

    def import_state(self, identifier: str, _diagnostics: Diagnostics) -> Object:
        return {"name": identifier}

    def import_identity(self, session: str, identity: Object, diagnostics: Diagnostics) -> Object:
        if identity["place"] not in (None, session):
            diagnostics.error("Elsewhere", "x")
        return {"name": identity["name"]}

    def identify(self, session: str, state: Object) -> Object:
        return {"place": session, "name": state.get("name")}

    def chosen(self, _session: str | None, _state: Object) -> Object:
        return {}


class Source:
    """A data source."""

    type_name = "test_source"
    schema = Schema(description="x", attributes={"id": Attribute(description="x", type=cty.STRING, computed=True)})

    def read(self, context: Context[str], _config: Object) -> Object:
        return {"id": context.session}


class Search:
    """A list resource with two objects. It fails if the name is `bad`."""

    type_name = "test_thing"
    schema = Schema(description="x", attributes={"name": Attribute(description="x", type=cty.STRING, optional=True)})

    def find(self, context: Context[str], config: Object) -> list[Found]:
        if config["name"] == "bad":
            raise DiagnosticError.of("Search failed", "x", ("name",))
        if config["name"]:
            context.diagnostics.warning("More elsewhere", "x")
        return [Found(f"Thing {name}", {**PRIOR, "name": name}) for name in ("a", "b")]


class Operation:
    """An action that fails after its first step if the target is `bad`."""

    type_name = "test_operation"
    schema = Schema(description="x", attributes={"target": Attribute(description="x", type=cty.STRING, required=True)})

    def validate(self, config: Object, diagnostics: Diagnostics) -> None:
        if config["target"] == "nowhere":
            diagnostics.error("Bad target", "x", ("target",))

    def plan(self, context: Context[str], config: Object) -> None:
        context.diagnostics.warning(f"Would change {config['target']}", "x")

    def invoke(self, context: Context[str], config: Object) -> Iterator[str]:
        yield f"{context.session}: one of two"
        context.diagnostics.warning("Slow", "x")
        if config["target"] == "bad":
            raise KeyError("oops")
        yield "two of two"


class TinyProvider:
    """A provider with one type of each kind."""

    schema = Schema(description="x", attributes={"url": Attribute(description="x", type=cty.STRING, optional=True)})

    def __init__(self, thing: Thing) -> None:
        self.resources = {"test_thing": thing}
        self.data_sources = {"test_source": Source()}
        self.list_resources = {"test_thing": Search()}
        self.actions = {"test_operation": Operation()}
        self.stopped: list[str] = []

    def configure(self, config: Object, _diagnostics: Diagnostics) -> str | None:
        url: str | None = config["url"]
        return url

    def stop(self, session: str) -> None:
        self.stopped.append(session)


class Caller(ProviderCalls):
    """The small provider, configured."""

    def __init__(self) -> None:
        self.thing = Thing()
        self.provider = TinyProvider(self.thing)
        super().__init__(self.provider)
        self.call("ConfigureProvider", config=convert.value_to_pb(TinyProvider.schema.type, {"url": "u"}))

    def apply(self, prior: Object | None, planned: Object | None) -> Any:
        return self.call(
            "ApplyResourceChange",
            type_name="test_thing",
            prior_state=value(prior),
            planned_state=value(planned),
            config=value(planned),
            planned_private=b'{"count": 1}',
        )


def value(state: Object | None) -> pb.DynamicValue:
    return convert.value_to_pb(SCHEMA.type, state)


def state_of(message: pb.DynamicValue) -> Any:
    return convert.value_from_pb(SCHEMA.type, message)


def summaries(response: Any) -> list[str]:
    return [item.summary for item in response.diagnostics]


@pytest.fixture
def caller() -> Caller:
    return Caller()


REST = {"note": None, "size": 5, "secret": None}
PRIOR = {"name": "a", "id": "1", **REST}


def test_metadata_and_schemas(caller: Caller) -> None:
    schemas = caller.call("GetProviderSchema")
    assert schemas.server_capabilities.plan_destroy
    assert schemas.server_capabilities.get_provider_schema_optional
    assert schemas.resource_schemas["test_thing"].version == 1
    assert schemas.list_resource_schemas["test_thing"].block.attributes[0].name == "name"
    assert schemas.action_schemas["test_operation"].schema.block.attributes[0].name == "target"
    metadata = caller.call("GetMetadata")
    assert [item.type_name for item in metadata.data_sources] == ["test_source"]
    assert [item.type_name for item in metadata.list_resources] == ["test_thing"]
    assert [item.type_name for item in metadata.actions] == ["test_operation"]
    assert not caller.call("GetFunctions").diagnostics


def test_validate(caller: Caller) -> None:
    response = caller.call(
        "ValidateResourceConfig",
        type_name="test_thing",
        config=value({**REST, "name": UNKNOWN, "id": None, "note": "bad"}),
    )
    assert summaries(response) == ["Bad note"]
    assert response.diagnostics[0].attribute.steps[0].attribute_name == "note"


def test_write_only_values_need_a_terraform_that_knows_them(caller: Caller) -> None:
    request = {"type_name": "test_thing", "config": value({**PRIOR, "id": None, "secret": "hidden"})}
    response = caller.call("ValidateResourceConfig", **request)
    assert summaries(response) == ["Write-only attribute not supported"]
    assert "`secret`" in response.diagnostics[0].detail
    assert not response.diagnostics[0].attribute.steps, "Terraform would print the line with the secret"
    assert "hidden" not in str(response)
    able = pb.ClientCapabilities(write_only_attributes_allowed=True)
    assert not caller.call("ValidateResourceConfig", **request, client_capabilities=able).diagnostics


def test_write_only_values_are_in_no_plan_and_no_state(caller: Caller) -> None:
    secret = {**PRIOR, "secret": "hidden"}
    planned = caller.call(
        "PlanResourceChange", type_name="test_thing", proposed_new_state=value(secret), config=value(secret)
    )
    assert state_of(planned.planned_state)["secret"] is None
    caller.thing.step = lambda context: setattr(context, "state", context.config)
    applied = caller.apply(None, secret)
    assert state_of(applied.new_state)["secret"] is None
    caller.thing.found = secret
    read = caller.call("ReadResource", type_name="test_thing", current_state=value(PRIOR))
    assert state_of(read.new_state)["secret"] is None


def test_unknown_type(caller: Caller) -> None:
    assert summaries(caller.call("ValidateResourceConfig", type_name="test_nothing")) == ["Unknown resource type"]
    assert summaries(caller.call("ReadDataSource", type_name="test_nothing")) == ["Unknown data source type"]


def test_plan(caller: Caller) -> None:
    config = {**REST, "name": "b", "id": None}
    response = caller.call(
        "PlanResourceChange",
        type_name="test_thing",
        prior_state=value(PRIOR),
        proposed_new_state=value({**config, "id": "1"}),
        config=value(config),
        prior_private=b'{"count": 1}',
    )
    assert state_of(response.planned_state) == {**REST, "name": "b", "id": "1"}
    assert [path.steps[0].attribute_name for path in response.requires_replace] == ["name"]
    assert json.loads(response.planned_private) == {"count": 2, "planned": True}


def test_apply_is_told_from_a_plan(caller: Caller) -> None:
    """Terraform 1.16 returns the private data of the plan when it plans again at apply."""
    new = {"type_name": "test_thing", "proposed_new_state": value(PRIOR), "config": value({**PRIOR, "id": None})}
    planned = caller.call("PlanResourceChange", **new)
    again = caller.call("PlanResourceChange", **new, planned_private=planned.planned_private)
    assert caller.thing.applied == [False, True]
    assert json.loads(again.planned_private)["count"] == 2, "a new object has only the data of its plan"
    caller.call(
        "PlanResourceChange",
        **new,
        prior_state=value(PRIOR),
        prior_private=b'{"count": 7}',
        planned_private=again.planned_private,
    )
    assert caller.thing.counts == [1, 2, 8]


def test_no_state_contains_the_mark_of_a_plan(caller: Caller) -> None:
    request = {"type_name": "test_thing", "planned_state": value(PRIOR), "config": value(PRIOR)}
    created = caller.call("ApplyResourceChange", **request, planned_private=b'{"count": 1, "planned": true}')
    assert created.private == b'{"count": 1, "place": {"place": "u"}}'


def test_plan_of_a_destroy(caller: Caller) -> None:
    response = caller.call(
        "PlanResourceChange", type_name="test_thing", prior_state=value(PRIOR), proposed_new_state=value(None)
    )
    assert state_of(response.planned_state) is None
    assert summaries(response) == ["Going"]


def test_apply(caller: Caller) -> None:
    response = caller.apply(None, {**PRIOR, "id": UNKNOWN})
    assert state_of(response.new_state) == PRIOR
    assert response.private == b'{"count": 1, "place": {"place": "u"}}'
    assert state_of(caller.apply(PRIOR, None).new_state) is None


def test_bug_becomes_a_message_and_state_is_kept(caller: Caller, caplog: pytest.LogCaptureFixture) -> None:
    def broken(context: ApplyContext[str]) -> None:
        raise KeyError("oops")

    caller.thing.step = broken
    for prior, planned in ((PRIOR, {**PRIOR, "note": "x"}), (PRIOR, None)):
        response = caller.apply(prior, planned)
        assert state_of(response.new_state) == prior
        assert "bug in the provider" in response.diagnostics[0].detail
        assert "Traceback" not in response.diagnostics[0].detail
    assert "Traceback" in caplog.text
    assert state_of(caller.apply(None, PRIOR).new_state) is None


def test_no_secret_is_in_the_message_of_a_bug(caller: Caller, caplog: pytest.LogCaptureFixture) -> None:
    secret = "hidden\nin two lines"  # noqa: S105 - of this test

    def broken(context: ApplyContext[str]) -> None:
        raise KeyError(f"oops: {context.config['secret']}")

    caller.thing.step = broken
    response = caller.apply(PRIOR, {**PRIOR, "secret": secret})
    assert "oops: (sensitive value)" in response.diagnostics[0].detail
    assert "oops: (sensitive value)" in caplog.text
    assert "hidden" not in str(response) + caplog.text.replace("in two", "")
    assert "in two lines" not in caplog.text


def test_error_keeps_what_was_reached(caller: Caller) -> None:
    def half(context: ApplyContext[str]) -> None:
        context.state = {**PRIOR, "note": UNKNOWN}
        raise DiagnosticError.of("Half way", "x", ("note",))

    caller.thing.step = half
    response = caller.apply(None, {**PRIOR, "id": UNKNOWN, "note": "n"})
    assert state_of(response.new_state) == PRIOR
    assert summaries(response) == ["Half way"]


def test_unknown_in_a_new_state_is_a_bug(caller: Caller) -> None:
    caller.thing.step = lambda context: setattr(context, "state", context.planned)
    response = caller.apply(None, {**PRIOR, "id": UNKNOWN})
    assert summaries(response) == ["Incomplete result"]
    assert state_of(response.new_state) == {**PRIOR, "id": None}


def test_unreadable_request_keeps_the_state(caller: Caller) -> None:
    response = caller.call(
        "ApplyResourceChange",
        type_name="test_thing",
        prior_state=value(PRIOR),
        planned_state=pb.DynamicValue(msgpack=b"\xc1"),
        planned_private=b"{}",
    )
    assert state_of(response.new_state) == PRIOR
    assert summaries(response) == ["Value does not match the schema"]


def test_read(caller: Caller) -> None:
    request = {"type_name": "test_thing", "current_state": value(PRIOR)}
    assert state_of(caller.call("ReadResource", **request).new_state) is None
    caller.thing.found = {**PRIOR, "note": "new"}
    assert state_of(caller.call("ReadResource", **request).new_state)["note"] == "new"
    assert caller.thing.existing_names == ["a", "a"]


def test_upgrade(caller: Caller) -> None:
    raw = pb.RawState(json=json.dumps({"name": "a", "old": 1}).encode())
    response = caller.call("UpgradeResourceState", type_name="test_thing", version=1, raw_state=raw)
    assert state_of(response.upgraded_state) == {**PRIOR, "id": None}
    assert caller.thing.existing_names == ["a"]
    newer = caller.call("UpgradeResourceState", type_name="test_thing", version=2, raw_state=raw)
    assert summaries(newer) == ["State from a newer provider"]
    ancient = pb.RawState(flatmap={"name": "a"})
    old = caller.call("UpgradeResourceState", type_name="test_thing", version=0, raw_state=ancient)
    assert summaries(old) == ["Unreadable state"]


def test_each_step_of_an_upgrade_is_taken_once(caller: Caller) -> None:
    raw = pb.RawState(json=json.dumps({"name": "a", "remark": "r"}).encode())
    for version, note in ((0, "r"), (1, None)):
        response = caller.call("UpgradeResourceState", type_name="test_thing", version=version, raw_state=raw)
        assert state_of(response.upgraded_state)["note"] == note


def identity(name: str, place: str | None = "u") -> pb.ResourceIdentityData:
    return convert.identity_to_pb(Thing.identity, {"place": place, "name": name})


def identity_of(message: pb.ResourceIdentityData) -> Any:
    return convert.identity_from_pb(Thing.identity, message)


def test_identities_are_described_and_upgraded(caller: Caller) -> None:
    schema = caller.call("GetResourceIdentitySchemas").identity_schemas["test_thing"]
    assert schema.version == 1
    assert [(item.name, item.required_for_import, item.type) for item in schema.identity_attributes] == [
        ("place", False, b'"string"'),
        ("name", True, b'"string"'),
    ]
    request = {"type_name": "test_thing", "raw_identity": pb.RawState(json=b'{"name": "a"}')}
    assert caller.call("UpgradeResourceIdentity", version=0, **request).upgraded_identity == identity("a")
    assert identity_of(caller.call("UpgradeResourceIdentity", version=1, **request).upgraded_identity)["place"] is None
    newer = caller.call("UpgradeResourceIdentity", version=2, **request)
    assert summaries(newer) == ["Identity from a newer provider"]


def test_the_identity_is_in_every_response_once_it_is_known(caller: Caller) -> None:
    plan = {"type_name": "test_thing", "config": value({**PRIOR, "id": None})}
    created = caller.call("PlanResourceChange", proposed_new_state=value({**PRIOR, "id": UNKNOWN}), **plan)
    assert created.planned_identity == identity("a")
    late = value({**PRIOR, "name": UNKNOWN, "id": UNKNOWN})
    unknown = caller.call("PlanResourceChange", type_name="test_thing", proposed_new_state=late, config=late)
    assert not unknown.HasField("planned_identity")
    prior = {"prior_state": value(PRIOR), "prior_identity": identity("a")}
    kept = caller.call("PlanResourceChange", proposed_new_state=value(PRIOR), **prior, **plan)
    assert kept.planned_identity == identity("a")
    renamed = value({**PRIOR, "name": "b"})
    replaced = caller.call(
        "PlanResourceChange", type_name="test_thing", proposed_new_state=renamed, config=renamed, **prior
    )
    assert replaced.planned_identity == identity("b")
    assert caller.apply(None, {**PRIOR, "id": UNKNOWN}).new_identity == identity("a")
    assert not caller.apply(PRIOR, None).HasField("new_identity")
    caller.thing.found = PRIOR
    read = caller.call("ReadResource", type_name="test_thing", current_state=value(PRIOR))
    assert read.new_identity == identity("a")


def test_object_of_another_cluster_is_not_read(caller: Caller) -> None:
    """Terraform must not forget an object because another cluster does not have it."""
    response = caller.call(
        "ReadResource", type_name="test_thing", current_state=value(PRIOR), current_identity=identity("a", "other")
    )
    assert summaries(response) == ["Identity does not match"]
    assert state_of(response.new_state) == PRIOR
    assert response.new_identity == identity("a", "other")


def test_import_by_identity(caller: Caller) -> None:
    for place in (None, "u"):
        response = caller.call("ImportResourceState", type_name="test_thing", identity=identity("a", place))
        (imported,) = response.imported_resources
        assert (state_of(imported.state)["name"], imported.identity) == ("a", identity("a"))
    response = caller.call("ImportResourceState", type_name="test_thing", identity=identity("a", "other"))
    assert summaries(response) == ["Elsewhere"]
    assert not response.imported_resources


def test_import_and_move(caller: Caller) -> None:
    response = caller.call("ImportResourceState", type_name="test_thing", id="a")
    assert state_of(response.imported_resources[0].state) == {**PRIOR, "id": None, "size": None}
    assert summaries(caller.call("MoveResourceState", target_type_name="test_thing")) == ["Cannot move between types"]


def test_data_source_and_stop(caller: Caller) -> None:
    response = caller.call("ReadDataSource", type_name="test_source", config=pb.DynamicValue(msgpack=b"\x80"))
    assert convert.value_from_pb(Source.schema.type, response.state) == {"id": "u"}
    assert caller.call("StopProvider").Error == ""
    assert caller.provider.stopped == ["u"]


def test_unknown_provider_configuration_reads_nothing(caller: Caller) -> None:
    caller.call("ConfigureProvider", config=convert.value_to_pb(TinyProvider.schema.type, {"url": None}))
    response = caller.call("ReadResource", type_name="test_thing", current_state=value(PRIOR))
    assert state_of(response.new_state) == PRIOR


def searched(name: str | None = None) -> Any:
    return {"type_name": "test_thing", "config": convert.value_to_pb(Search.schema.type, {"name": name})}


def test_search(caller: Caller) -> None:
    assert not caller.call("ValidateListResourceConfig", **searched()).diagnostics
    found, other = caller.stream("ListResource", **searched(), limit=100)
    assert (found.display_name, found.identity, other.identity) == ("Thing a", identity("a"), identity("b"))
    assert not found.HasField("resource_object")
    found, _ = caller.stream("ListResource", **searched(), include_resource_object=True)
    assert state_of(found.resource_object) == PRIOR


@pytest.mark.parametrize(("name", "limit", "warning"), [("x", 2, "More elsewhere"), (None, 1, "Not all objects")])
def test_messages_of_a_search_come_first(caller: Caller, name: str | None, limit: int, warning: str) -> None:
    """Terraform stops reading as soon as it has as many objects as it wants."""
    message, *found = caller.stream("ListResource", **searched(name), limit=limit)
    assert message.diagnostic[0].summary.startswith(warning)
    assert not message.HasField("identity")
    assert len(found) == limit


def test_failed_search(caller: Caller) -> None:
    (failed,) = caller.stream("ListResource", **searched("bad"))
    assert not failed.HasField("identity")
    (message,) = failed.diagnostic
    assert (message.summary, message.attribute.steps[0].attribute_name) == ("Search failed", "name")
    (failed,) = caller.stream("ListResource", type_name="test_nothing")
    assert [item.summary for item in failed.diagnostic] == ["Unknown list resource type"]


@pytest.mark.parametrize(
    ("state", "config"),
    [
        ({**PRIOR, "note": "n"}, {"name": "a", "note": "n", "size": None, "id": None, "secret": None}),
        ({**PRIOR, "size": 6}, {"name": "a", "note": None, "size": 6, "id": None, "secret": None}),
        (None, None),
    ],
)
def test_generated_configuration_has_no_defaults(caller: Caller, state: Object | None, config: Object | None) -> None:
    response = caller.call("GenerateResourceConfig", type_name="test_thing", state=value(state))
    assert state_of(response.config) == config


def target(name: str) -> pb.DynamicValue:
    return convert.value_to_pb(Operation.schema.type, {"target": name})


def test_action(caller: Caller) -> None:
    assert not caller.call("ValidateActionConfig", type_name="test_operation", config=target("a")).diagnostics
    invalid = caller.call("ValidateActionConfig", type_name="test_operation", config=target("nowhere"))
    assert summaries(invalid) == ["Bad target"]
    assert invalid.diagnostics[0].attribute.steps[0].attribute_name == "target"
    request = {"action_type": "test_operation", "config": target("a")}
    assert summaries(caller.call("PlanAction", **request)) == ["Would change a"]
    *progress, last = caller.stream("InvokeAction", **request)
    assert [event.progress.message for event in progress] == ["u: one of two", "two of two"]
    assert summaries(last.completed) == ["Slow"]


def test_action_always_ends_with_one_completed_event(caller: Caller) -> None:
    progress, last = caller.stream("InvokeAction", action_type="test_operation", config=target("bad"))
    assert progress.progress.message == "u: one of two"
    assert summaries(last.completed) == ["Slow", "Unexpected error in the provider"]
    (last,) = caller.stream("InvokeAction", action_type="test_nothing")
    assert summaries(last.completed) == ["Unknown action type"]
    (last,) = caller.stream("InvokeAction", action_type="test_operation", config=pb.DynamicValue(msgpack=b"\xc1"))
    assert summaries(last.completed) == ["Value does not match the schema"]


def test_stop_does_not_wait_for_a_free_thread() -> None:
    released = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        pool.submit(released.wait, 30)
        server = grpc.server(pool, handlers=[Service(TinyProvider(Thing())).handler()])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
                assert channel.unary_unary("/tfplugin6.Provider/StopProvider")(b"", timeout=10) == b""
        finally:
            released.set()
            server.stop(None).wait()
