"""An engine with wrong, slow, incomplete or missing responses.

The plugin reports them, and the state stays correct.

Each Terraform call that reaches the engine is tested with each fault. The fault affects all calls
of the engine's API at once, including the read after an error.
"""

import threading
from collections.abc import Callable, Iterator
from typing import Any

import grpc
import pytest

from clusterlink_proto import follow, v1
from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider import engine_client
from clusterlink_provider.framework import cty
from clusterlink_provider.resources.actions import running
from clusterlink_provider.resources.mirror_topic import plan as mirror_topic_plan
from clusterlink_provider.resources.provider import ClusterlinkProvider
from tests.support.fake_engine import FakeEngine, Fault, RawResponse
from tests.support.fake_routes import FakeRoutes
from tests.support.provider_calls import ProviderCalls
from tests.support.terraform_core import Object, Stored, TerraformCore

pytestmark = pytest.mark.change


_PROVIDER = ProviderCalls(ClusterlinkProvider({}))
LINK = TerraformCore(_PROVIDER, "clusterlink_link", "")
MIRROR = TerraformCore(_PROVIDER, "clusterlink_mirror_topic", "")
ROUTE = TerraformCore(_PROVIDER, "clusterlink_route", "")

_REMOTE = {"bootstrap_servers": cty.SetValue(["127.0.0.1:29092"]), "cluster_id": None, "security_protocol": None}
_SYNC = {"interval_ms": 7000, "include": None}


def _config(core: TerraformCore, **given: Any) -> Object:
    return dict.fromkeys(core.attributes) | given


LINKS = _config(LINK, name="a", remote_cluster=_REMOTE | {"sasl": None, "tls": None}, timeouts=None)
MIRRORS = _config(MIRROR, link="a", source_topic="orders")
ROUTES = _config(ROUTE, name="apps", link="a", advertise="kafka:9192")
CONFIGS = {LINK: LINKS, MIRROR: MIRRORS, ROUTE: ROUTES}
CHANGED = {
    ROUTE: ROUTES | {"max_pause": "9s", "topics": cty.SetValue(["orders"]), "active": "LOCAL"},
    LINK: LINKS | {"paused": True, "topic_config_sync": _SYNC},
    MIRROR: MIRRORS | {"status": "PAUSED", "config": {"segment.bytes": "1048576"}},
}


def _each(message: Any, change: Callable[[Any], None]) -> Any:
    """Change a response, or each element of a list."""
    lists = [item for name in ("links", "mirror_topics", "routes") for item in getattr(message, name, ())]
    if isinstance(message, v1.SwitchoverResponse):
        lists = [message.route]
    for item in lists or [message]:
        change(item)
    return message


def _set(**values: Any) -> Callable[[Any], Any]:
    def change(item: Any) -> None:
        for name, value in values.items():
            if name in item.DESCRIPTOR.fields_by_name:
                setattr(item, name, value)

    return lambda message: _each(message, change)


def _clear(*names: str) -> Callable[[Any], Any]:
    def change(item: Any) -> None:
        for name in names or list(item.DESCRIPTOR.fields_by_name):
            if name in item.DESCRIPTOR.fields_by_name:
                item.ClearField(name)

    return lambda message: _each(message, change)


def _huge(message: Any) -> Any:
    for name in ("error_message", "version", "state_detail"):
        if name in message.DESCRIPTOR.fields_by_name:
            setattr(message, name, "x" * 5_000_000)
    if isinstance(message, v1.ListLinksResponse):
        message.links.extend(v1.Link(name=f"other-{number}", mode=v1.LINK_MODE_DESTINATION) for number in range(10_000))
    if isinstance(message, v1.ListMirrorTopicsResponse):
        message.mirror_topics.extend(v1.MirrorTopic(name=f"other-{number}", link="a") for number in range(10_000))
    return message


_ERRORS = {
    f"code {code.name}": Fault(code, reason="SOMETHING_NEW")
    for code in grpc.StatusCode
    if code is not grpc.StatusCode.OK
}
FAULTS = {
    **_ERRORS,
    "details that are none": Fault(grpc.StatusCode.INTERNAL, details=b"\xff\xff\xff"),
    "details about nothing": Fault(grpc.StatusCode.INVALID_ARGUMENT, details=b"\x1a\x04\x0a\x02zz"),
    "no message": Fault(grpc.StatusCode.FAILED_PRECONDITION, message=""),
    "a huge message": Fault(grpc.StatusCode.FAILED_PRECONDITION, message="x" * 100_000),
    "not protobuf": Fault(change=lambda _: RawResponse(b"\xff" * 20)),
    "wrong types": Fault(change=lambda _: RawResponse(b"\x08\x01\x12\x02\x08\x01\x18\xff\x01")),
    "cut off": Fault(change=lambda message: RawResponse(message.SerializeToString()[:-1])),
    "text that is none": Fault(change=lambda _: RawResponse(b"\x0a\x02\xff\xfe")),
    "nothing at all": Fault(change=_clear()),
    "no name": Fault(change=_clear("name")),
    "another name": Fault(change=_set(name="z", link="z")),
    "no parts": Fault(
        change=_clear("remote_cluster", "topic_config_sync", "consumer_offset_sync", "acl_sync", "limits", "config")
    ),
    "unknown states": Fault(change=_set(state=99, phase=99)),
    "an unknown mode": Fault(change=_set(mode=99)),
    "an unknown direction": Fault(change=_set(direction=99)),
    "an unknown side": Fault(change=_set(active=99)),
    "no pause": Fault(change=_clear("max_pause_ms")),
    "an unknown way to stop": Fault(change=_set(stop=99)),
    "numbers out of range": Fault(change=_set(partition_count=-1, replication_factor=-(2**31), mirror_topic_count=-5)),
    "huge responses": Fault(change=_huge),
    "slow": Fault(delay=0.7),
}
# One error is enough where nothing is changed.
_SOME_FAULTS = {
    name: fault for name, fault in FAULTS.items() if name not in _ERRORS or name == "code PERMISSION_DENIED"
}
_METHODS = (
    *("CreateLink", "GetLink", "ListLinks", "UpdateLink", "DeleteLink", "PauseLink", "ResumeLink"),
    *("CreateMirrorTopic", "GetMirrorTopic", "ListMirrorTopics", "UpdateMirrorTopic", "ChangeMirrorTopics"),
    *("CreateRoute", "GetRoute", "ListRoutes", "UpdateRoute", "DeleteRoute", "Switchover"),
)
_KINDS = [*_METHODS, *(f"{name}(validate_only)" for name in _METHODS)]


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeEngine]:
    """Provide an engine with a link and a mirror topic, and a provider with short timeouts."""
    for module in (engine_client, mirror_topic_plan):
        for name in ("READ_SECONDS", "_CHECK_SECONDS"):
            if hasattr(module, name):
                monkeypatch.setattr(module, name, 1.0)
    monkeypatch.setattr("clusterlink_provider.resources.link.plan.READ_SECONDS", 1.0)
    monkeypatch.setattr(follow, "_LOOK_SECONDS", 0.05)
    monkeypatch.setattr(running, "_LOOK_SECONDS", 0.01)
    engine = FakeEngine().start()
    engine.create_source_topic("orders", 2)
    FakeRoutes(engine)
    LINK._endpoint = MIRROR._endpoint = ROUTE._endpoint = engine.endpoint
    yield engine
    engine.stop()


def _stored(engine: FakeEngine, *more: TerraformCore) -> dict[TerraformCore, Stored]:
    """Create a link, a mirror topic and more without faults."""
    found = {}
    for core in (LINK, MIRROR, *more):
        config = CONFIGS[core]
        found[core], diagnostics = core.apply(core.plan(Stored(), config), config)
        assert not diagnostics
    return found


def _judge(diagnostics: list[pb.Diagnostic]) -> bool:
    """Check the messages, and return whether there are errors."""
    for item in diagnostics:
        text = f"{item.summary}: {item.detail}"
        assert item.summary
        assert len(item.detail) > 20, text
        assert len(item.detail) < 6000, text[:200]
        for word in ("Traceback", "bug in the provider", "Unexpected error", "object at 0x", "NoneType"):
            assert word not in text, text[:2000]
    return any(item.severity == pb.Diagnostic.ERROR for item in diagnostics)


def _break(engine: FakeEngine, fault: Fault) -> None:
    # The provider reads the version first, so it is correct.
    engine.always.update(dict.fromkeys(_KINDS, fault))


def _quickly(config: Object) -> Object:
    return config | {"timeouts": {"create": "400ms", "update": "400ms", "delete": "400ms"}}


@pytest.mark.parametrize("fault", FAULTS.values(), ids=FAULTS.keys())
def test_every_call_of_terraform(engine: FakeEngine, fault: Fault) -> None:
    stored = _stored(engine, ROUTE)
    # The route is first, because it needs the others.
    for core in (ROUTE, LINK, MIRROR):
        config, before, changed = CONFIGS[core], stored[core], _quickly(CHANGED[core])
        new = config if core is MIRROR else config | {"name": "b"}
        plans = {
            "create": core.plan(Stored(), _quickly(new)),
            "update": core.plan(before, changed),
            "delete": core.plan(before, None),
        }
        _break(engine, fault)
        core.begin_walk()
        # A refresh returns an error or the same object. It forgets the object only if the engine
        # says that it does not exist.
        read, diagnostics = core.refresh(before)
        if _judge(diagnostics):
            assert read == before
        elif fault.code is grpc.StatusCode.NOT_FOUND:
            assert read.value is None
        else:
            assert read.value is not None
            assert read.value["id"] == before.value["id"]  # type: ignore[index]
        for given, prior in ((config, Stored()), (changed, before), (None, before)):
            _judge(core.plan_change(prior, given).diagnostics)
        for what, given in (
            ("create", new),
            ("update", changed),
            ("delete", None),
        ):
            _apply(engine, core, what, plans[what], given)
        engine.always.clear()


def _apply(engine: FakeEngine, core: TerraformCore, what: str, plan: Any, config: Object | None) -> None:
    if plan.action == "error":
        return
    prior = plan.prior
    after, diagnostics = core._change(prior, plan.planned, config, plan.private)
    if _judge(diagnostics):
        if what == "create":
            # The state is empty or contains the object under its name. Terraform taints it, and
            # checks it in the next refresh.
            assert after.value is None or after.value["id"] is not None
        elif after.value is not None:
            assert after.value["id"] == prior.value["id"]
        else:
            # The object is gone, because the engine has said that it does not exist.
            assert what == "update"
            assert engine.always["GetLink"].code is grpc.StatusCode.NOT_FOUND
    elif what == "delete":
        assert after.value is None
    else:
        assert cty.is_wholly_known(after.value)


@pytest.mark.nightly(but="^(?!huge responses)")
@pytest.mark.parametrize("fault", _SOME_FAULTS.values(), ids=_SOME_FAULTS.keys())
def test_rebuilding_and_failing_over(engine: FakeEngine, fault: Fault) -> None:
    """Operations that delete data or cannot be undone either succeed, or the object stays in the state."""
    stored = _stored(engine)
    engine.fail_mirror_topic("orders")
    rebuilt = _quickly(MIRRORS | {"on_failed": "REBUILD"})
    rebuilding = MIRROR.plan(stored[MIRROR], rebuilt)
    _break(engine, fault)
    MIRROR.begin_walk()
    after, diagnostics = MIRROR._change(rebuilding.prior, rebuilding.planned, rebuilt, rebuilding.private)
    assert after.value is not None
    assert after.value["id"] == rebuilding.prior.value["id"]  # type: ignore[index]
    _judge(diagnostics)
    engine.always.clear()
    failing_over = _quickly(LINKS | {"on_destroy": "FAILOVER"})
    plan = LINK.plan(stored[LINK], failing_over)
    link, diagnostics = LINK.apply(plan, failing_over)
    assert not _judge(diagnostics)
    destroying = LINK.plan(link, None)
    _break(engine, fault)
    LINK.begin_walk()
    after, diagnostics = LINK._change(destroying.prior, None, None, destroying.private)
    if _judge(diagnostics):
        assert after.value is not None
        assert after.value["id"] == "a"
    else:
        assert after.value is None


def test_a_link_is_destroyed_although_a_mirror_topic_cannot_be_created(engine: FakeEngine) -> None:
    """Its source is gone, so it stays CREATING: there is nothing to fail over to, and the engine refuses that."""
    stored = _stored(engine)
    topic = engine.topics["orders"]
    topic.state, topic.state_detail = v1.MIRROR_TOPIC_STATE_CREATING, "The remote cluster cannot be reached."
    failing_over = _quickly(LINKS | {"on_destroy": "FAILOVER"})
    link, diagnostics = LINK.apply(LINK.plan(stored[LINK], failing_over), failing_over)
    assert not _judge(diagnostics)
    destroying = LINK.plan(link, None)
    LINK.begin_walk()
    after, diagnostics = LINK._change(destroying.prior, None, None, destroying.private)
    assert not _judge(diagnostics)
    assert after.value is None
    assert engine.disposals == {"orders": v1.TOPIC_DISPOSAL_KEEP_TOPIC}


_VERSIONS = ("", "abc", "0.0.9", "0.1.0", "0.2.0", "0.3.0", "0.4.0", "0", "-1.-1", "٠.١")


@pytest.mark.parametrize("version", _VERSIONS)
def test_unsupported_engine_versions(engine: FakeEngine, version: str) -> None:
    engine.version = version
    (error,) = LINK.begin_walk()
    assert error.summary == "Engine is too old"
    assert engine.endpoint in error.detail


@pytest.mark.parametrize("version", ["0.6.0", "0.6.99-rc1+build", "1.0.0", "99999999999.1"])
def test_supported_engine_versions(engine: FakeEngine, version: str) -> None:
    engine.version = version
    assert not _judge(LINK.begin_walk())


@pytest.mark.parametrize("fault", _SOME_FAULTS.values(), ids=_SOME_FAULTS.keys())
def test_configure(engine: FakeEngine, fault: Fault) -> None:
    engine.always["GetEngine"] = fault
    monkey = pytest.MonkeyPatch()
    monkey.setattr("clusterlink_provider.resources.provider._CONNECT_SECONDS", 0.4)
    try:
        _judge(LINK.begin_walk())
    finally:
        monkey.undo()


@pytest.mark.parametrize("fault", _SOME_FAULTS.values(), ids=_SOME_FAULTS.keys())
@pytest.mark.parametrize("name", ["engine", "link", "links", "mirror_topic", "mirror_topics", "route", "routes"])
def test_data_sources(engine: FakeEngine, fault: Fault, name: str) -> None:
    _stored(engine, ROUTE)
    _break(engine, fault)
    LINK.begin_walk()
    type_name = f"clusterlink_{name}"
    source = ClusterlinkProvider({}).data_sources[type_name]
    given = {"engine": {}, "link": {"name": "a"}, "links": {}, "mirror_topic": {"link": "a", "name": "orders"}}
    given |= {"route": {"name": "apps"}, "routes": {}}
    config = dict.fromkeys(source.schema.attributes) | given.get(name, {"link": None})
    value = pb.DynamicValue(msgpack=cty.encode(source.schema.type, config))
    response = _PROVIDER.call("ReadDataSource", type_name=type_name, config=value)
    if not _judge(list(response.diagnostics)):
        assert cty.is_wholly_known(cty.decode(source.schema.type, response.state.msgpack))


def test_incomplete_list_loses_no_object(engine: FakeEngine) -> None:
    """If a list is incomplete, the missing objects are requested by name, and stay in the state."""
    stored = _stored(engine)
    for name in ("ListLinks", "ListMirrorTopics"):
        engine.always[name] = Fault(change=_clear())
    LINK.begin_walk()
    for core, before in stored.items():
        read, diagnostics = core.refresh(before)
        assert not diagnostics
        assert read.value == before.value


def test_connection_that_breaks(engine: FakeEngine) -> None:
    """The engine disappears during a create. Terraform keeps the object until the engine can be asked."""
    config = LINKS | {"name": "b", "timeouts": {"create": "2s", "update": None, "delete": None}}
    plan = LINK.plan(Stored(), config)
    LINK.begin_walk()

    seen = threading.Event()

    def leave(response: Any) -> Any:
        assert engine.server is not None
        engine.server.stop(0)
        seen.wait(30)  # the response is never sent
        return response

    engine.always["CreateLink"] = Fault(change=leave)
    after, diagnostics = LINK._change(Stored(), plan.planned, config, b"")
    seen.set()
    assert _judge(diagnostics)
    assert after.value is not None
    assert after.value["name"] == "b"
    engine.always.clear()
    engine.start()
    LINK.begin_walk()
    read, diagnostics = LINK.refresh(after)
    assert not diagnostics
    assert read.value is not None
    assert read.value["link_id"] == engine.links["b"].link_id


def test_states_of_a_newer_engine_are_shown_by_number(engine: FakeEngine) -> None:
    stored = _stored(engine)
    _break(engine, FAULTS["unknown states"])
    for core, attribute in ((LINK, "state"), (MIRROR, "observed_status")):
        core.begin_walk()
        read, diagnostics = core.refresh(stored[core])
        assert not diagnostics
        assert read.value is not None
        assert read.value[attribute] == "UNKNOWN_99"
        # This does not cause a change.
        assert core.plan_change(read, LINKS if core is LINK else MIRRORS).action == "no-op"


@pytest.mark.parametrize("name", ["an unknown mode", "another name", "no name"])
def test_unknown_enum_values_are_rejected(engine: FakeEngine, name: str) -> None:
    stored = _stored(engine)
    _break(engine, FAULTS[name])
    plan = LINK.plan(stored[LINK], LINKS)
    assert plan.action == "error"
    assert plan.diagnostics[0].summary == "Unexpected response from the engine"
    assert "upgrade the provider" in plan.diagnostics[0].detail
