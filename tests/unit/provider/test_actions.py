"""The actions on the wire, with a client that sends what Terraform 1.14 and later send.

Each action is run, interrupted in each way, repeated, and loses its engine. The engine is in memory.
`tests/acceptance/test_actions.py` runs them with Terraform, and with a real engine.
"""

import re
import threading
import time
from collections.abc import Iterator
from typing import Any

import grpc
import pytest

from clusterlink_proto import follow, v1
from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert
from clusterlink_provider.framework.cty import UNKNOWN, SetValue
from clusterlink_provider.resources.actions import running
from clusterlink_provider.resources.provider import ClusterlinkProvider
from tests.acceptance.resident import ResidentProvider
from tests.support import fake_advice
from tests.support.fake_engine import FakeEngine, Fault
from tests.support.waiting import MAX_WAIT, wait_until

_ACTIONS = ClusterlinkProvider({}).actions
_REVERSED = v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
_STOPPED = v1.MIRROR_TOPIC_STATE_STOPPED


class Client:
    """Calls of a provider over its socket. Each client has a provider of its own."""

    def __init__(self, socket: str, endpoint: str) -> None:
        self._channel = grpc.insecure_channel(f"unix:{socket}")
        schema = ClusterlinkProvider.schema.type
        config = dict.fromkeys(schema.attributes or ()) | {"endpoint": endpoint}
        response = self.call("ConfigureProvider", config=convert.value_to_pb(schema, config))
        assert not response.diagnostics, response

    def _method(self, name: str, kind: str) -> Any:
        response = pb.InvokeAction.Event if name == "InvokeAction" else getattr(pb, name).Response
        return getattr(self._channel, kind)(
            f"/tfplugin6.Provider/{name}",
            request_serializer=lambda message: message.SerializeToString(),
            response_deserializer=response.FromString,
        )

    def call(self, name: str, **fields: Any) -> Any:
        """Call a method."""
        return self._method(name, "unary_unary")(getattr(pb, name).Request(**fields), timeout=MAX_WAIT)

    def plan(self, action: str, **config: Any) -> str:
        """Return what the plan says. It never fails, because the same run may change the reason."""
        found = self.call("PlanAction", action_type=f"clusterlink_{action}", config=_config(action, config)).diagnostics
        assert all(item.severity == pb.Diagnostic.WARNING for item in found)
        return _text(found)

    def begin(self, action: str, **config: Any) -> Any:
        """Start an action, and return its stream."""
        request = pb.InvokeAction.Request(action_type=f"clusterlink_{action}", config=_config(action, config))
        return self._method("InvokeAction", "unary_stream")(request, timeout=MAX_WAIT)

    def invoke(self, action: str, **config: Any) -> tuple[str, str]:
        """Run an action, and return its progress and its errors."""
        return _end(self.begin(action, **config))

    def close(self) -> None:
        """Close the connection."""
        self._channel.close()


def _config(action: str, given: dict[str, Any]) -> pb.DynamicValue:
    schema = _ACTIONS[f"clusterlink_{action}"].schema.type
    values = {name: SetValue(value) if isinstance(value, list) else value for name, value in given.items()}
    return convert.value_to_pb(schema, dict.fromkeys(schema.attributes or ()) | {"link": "dr"} | values)


def _text(diagnostics: Any) -> str:
    return "\n".join(f"{item.summary}: {item.detail}" for item in diagnostics)


def _end(stream: Any) -> tuple[str, str]:
    *progress, last = list(stream)
    assert all(event.HasField("progress") for event in progress)
    assert last.HasField("completed"), "every stream ends with exactly one event of this kind"
    errors = [item for item in last.completed.diagnostics if item.severity == pb.Diagnostic.ERROR]
    return "\n".join(event.progress.message for event in progress), _text(errors)


@pytest.fixture
def engine() -> Iterator[FakeEngine]:
    """Provide an engine with a link and two mirror topics."""
    engine = FakeEngine().start()
    engine.links["dr"] = v1.Link(name="dr", mode=v1.LINK_MODE_BIDIRECTIONAL)
    for name in ("orders", "trades"):
        engine.topics[name] = v1.MirrorTopic(
            link="dr",
            name=name,
            source_topic=name,
            partition_count=1,
            state=v1.MIRROR_TOPIC_STATE_ACTIVE,
            direction=v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL,
        )
    yield engine
    engine.stop()


@pytest.fixture
def client(engine: FakeEngine, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    monkeypatch.setattr(running, "_LOOK_SECONDS", 0.02)
    monkeypatch.setattr(follow, "_LOOK_SECONDS", 0.02)
    monkeypatch.setattr(follow, "LINE_SECONDS", 0.0)
    with ResidentProvider() as provider:
        client = Client(str(provider.socket), engine.endpoint)
        yield client
        client.close()


def _fail_over(engine: FakeEngine) -> None:
    """Put both mirror topics into the state after a failover."""
    for topic in engine.topics.values():
        topic.state, topic.stop = _STOPPED, v1.MIRROR_TOPIC_STOP_FAILOVER


Case = tuple[str, dict[str, Any]]
REVERSE: Case = ("reverse", {"direction": "LOCAL_TO_REMOTE"})
RESTORE: Case = ("truncate_and_restore", {"direction": "LOCAL_TO_REMOTE", "mirror_topics": ["orders", "trades"]})
FAILOVER: Case = ("failover", {})
PROMOTE: Case = ("promote", {"together": True})
VERIFY: Case = ("verify", {})
CHECK: Case = ("check_link", {})
CHANGES = [REVERSE, RESTORE, FAILOVER, PROMOTE]
ALL = [*CHANGES, VERIFY, CHECK]

# Call of the engine that each action consists of.
CALLS = {
    **dict.fromkeys(("reverse", "truncate_and_restore", "failover", "promote"), "StartOperation"),
    "verify": "VerifyMirrorTopics",
    "check_link": "CheckLink",
}


def _prepare(engine: FakeEngine, action: str) -> None:
    if action == "truncate_and_restore":
        _fail_over(engine)


def _is_done(engine: FakeEngine, action: str) -> bool:
    if action in ("failover", "promote"):
        return all(topic.state == _STOPPED for topic in engine.topics.values())
    return all(
        topic.direction == _REVERSED and topic.state == v1.MIRROR_TOPIC_STATE_ACTIVE for topic in engine.topics.values()
    )


# What the plan says, and the last line of the run.
TEXTS = {
    "reverse": (
        "Reverse of 2 mirror topics of the link dr: orders, trades: When the consumer groups have finished",
        "2 of 2",
    ),
    "truncate_and_restore": ("have 6 records that only the remote cluster has.", "2 of 2"),
    "failover": (
        "The topics become normal topics now, with the records that they have.",
        "4 records of 2 partitions are missing as of 2027",
    ),
    "promote": ("The topics become normal topics as soon as they have all records", "2 of 2 mirror topics promoted."),
    "verify": ("The engine reads up to 14 records from each cluster.", "No difference was found."),
    "check_link": ("", "0 requirements of the link dr met"),
}


@pytest.mark.parametrize(("action", "config"), ALL)
def test_plan_and_run(client: Client, engine: FakeEngine, action: str, config: dict[str, Any]) -> None:
    engine.truncations = [v1.PartitionTruncation(partition=0, offset_truncated_to=7, messages_truncated=3)]
    _prepare(engine, action)
    planned, done = TEXTS[action]
    assert planned in client.plan(action, **config)
    assert not any(topic.stop == v1.MIRROR_TOPIC_STOP_REVERSE for topic in engine.topics.values())
    assert not engine.verifications
    progress, errors = client.invoke(action, **config)
    assert (errors, done in progress.splitlines()[-1]) == ("", True), progress
    assert (action, config) not in CHANGES or _is_done(engine, action)


@pytest.mark.parametrize(("action", "config"), CHANGES)
def test_a_second_run_changes_nothing(client: Client, engine: FakeEngine, action: str, config: dict[str, Any]) -> None:
    _prepare(engine, action)
    for _ in range(2):
        assert client.invoke(action, **config)[1] == ""
        assert _is_done(engine, action)
    assert "has nothing to do" in client.plan(action, **config)
    assert len(engine.changes) == 1


@pytest.mark.parametrize(("action", "config"), CHANGES)
def test_stopped_in_the_middle_and_continued(
    client: Client, engine: FakeEngine, action: str, config: dict[str, Any]
) -> None:
    """Terraform calls StopProvider after the first interrupt, and waits."""
    _prepare(engine, action)
    engine.waits_for = "a broker is restarting"
    stream = client.begin(action, **config)
    assert "0 of 2 mirror topics" in next(stream).progress.message
    while "a broker is restarting" not in next(stream).progress.message:
        pass
    client.call("StopProvider")
    _, errors = _end(stream)
    assert "before it was interrupted. 0 of 2 mirror topics" in errors
    assert "Started, and continued by the engine: orders (a broker is restarting), trades" in errors
    engine.waits_for = ""
    client.call("ConfigureProvider", config=_provider(engine.endpoint))
    assert client.invoke(action, **config)[1] == ""
    assert _is_done(engine, action)


@pytest.mark.parametrize(("action", "config"), ALL)
def test_no_progress_after_an_interrupt(
    client: Client, engine: FakeEngine, action: str, config: dict[str, Any]
) -> None:
    """Terraform 1.14 and 1.15 would crash."""
    _prepare(engine, action)
    interrupted = threading.Event()
    call = CALLS[action]
    engine.inject(call, Fault(change=lambda response: response if interrupted.wait(MAX_WAIT) else None))
    stream = client.begin(action, **config)
    if action == "check_link":
        next(stream)  # It is sent before the call.
    wait_until(lambda: call in engine.calls, "the call")
    client.call("StopProvider")
    interrupted.set()
    assert _end(stream)[0] == ""


def _provider(endpoint: str) -> pb.DynamicValue:
    schema = ClusterlinkProvider.schema.type
    return convert.value_to_pb(schema, dict.fromkeys(schema.attributes or ()) | {"endpoint": endpoint})


@pytest.mark.parametrize(("action", "config"), [*CHANGES, VERIFY])
def test_a_cancelled_call_ends_the_run(client: Client, engine: FakeEngine, action: str, config: dict[str, Any]) -> None:
    """Terraform does not read the stream any more, so the provider must notice by itself."""
    _prepare(engine, action)
    engine.waits_for = "a broker is restarting"
    stream = client.begin(action, **config)
    next(stream)
    stream.cancel()
    if action == "verify":
        wait_until(lambda: "CancelVerification" in engine.calls, "the end of the verification")
        return

    def is_quiet() -> bool:
        before = len(engine.calls)
        time.sleep(0.3)
        return len(engine.calls) == before

    wait_until(is_quiet, "the end of the run")


@pytest.mark.parametrize(("action", "config"), [*CHANGES, VERIFY])
def test_time_limit(client: Client, engine: FakeEngine, action: str, config: dict[str, Any]) -> None:
    _prepare(engine, action)
    engine.waits_for = "a broker is restarting"
    _, errors = client.invoke(action, **config, timeout="300ms")
    assert "within 0.3 s (timeout)" in errors
    assert "nvoke the action again" in errors
    assert action != "verify" or "CancelVerification" in engine.calls


@pytest.mark.parametrize(("action", "config"), [*CHANGES, VERIFY])
def test_the_engine_restarts_in_the_middle(
    client: Client, engine: FakeEngine, action: str, config: dict[str, Any]
) -> None:
    """A new leader continues changes, but does not know verifications, which start again."""
    _prepare(engine, action)
    engine.waits_for = "a broker is restarting"
    stream = client.begin(action, **config)
    next(stream)
    engine.stop()
    engine.verifications.clear()
    engine.waits_for = ""
    engine.start()
    progress, errors = _end(stream)
    assert errors == "", progress
    assert action == "verify" or _is_done(engine, action)


@pytest.mark.parametrize(("action", "config"), [*CHANGES, VERIFY])
def test_the_engine_is_gone(
    client: Client, engine: FakeEngine, action: str, config: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("clusterlink_provider.engine_client.READ_SECONDS", 0.3)
    monkeypatch.setattr(follow, "ABSENT_SECONDS", 0.1)
    _prepare(engine, action)
    engine.waits_for = "a broker is restarting"
    stream = client.begin(action, **config)
    next(stream)
    engine.stop()
    _, errors = _end(stream)
    assert "Lost the connection to the engine" in errors
    assert "nvoke the action again" in errors
    if action != "verify":
        assert "0 of 2 mirror topics" in errors
        assert "continued by the engine: orders" in errors


@pytest.mark.parametrize(("action", "config"), CHANGES)
def test_a_lost_response_does_not_repeat_the_change(
    client: Client, engine: FakeEngine, action: str, config: dict[str, Any]
) -> None:
    """Above all, it does not reverse the direction twice."""
    _prepare(engine, action)
    lost = Fault(grpc.StatusCode.UNAVAILABLE, after=True)
    engine.inject("StartOperation", lost)
    _, errors = client.invoke(action, **config)
    assert errors == ""
    assert _is_done(engine, action)


def test_one_refusal_does_not_stop_the_others(client: Client, engine: FakeEngine) -> None:
    engine.topics["trades"].state = _STOPPED
    names = ["orders", "trades"]
    assert "will fail for 1 mirror topic unless this run" in client.plan("reverse", **REVERSE[1], mirror_topics=names)
    _, errors = client.invoke("reverse", direction="LOCAL_TO_REMOTE", mirror_topics=names)
    assert "1 mirror topic of the link dr could not be reversed: trades (The mirroring of the topic" in errors
    assert "1 of 2 mirror topics reversed." in errors


def test_an_operation_that_another_client_cancels_is_not_started_again(client: Client, engine: FakeEngine) -> None:
    engine.waits_for = "a broker is restarting"
    stream = client.begin("reverse", direction="LOCAL_TO_REMOTE", mirror_topics=["orders"])
    next(stream)
    with engine.lock:
        engine._cancel(engine.topics["orders"], v1.ChangeMirrorTopicsRequest())
    assert "the operation was cancelled; it is a mirror topic as before" in _end(stream)[1]


def test_missing_objects_are_found_before_anything_changes(client: Client, engine: FakeEngine) -> None:
    _, errors = client.invoke("failover", mirror_topics=["orders", "typo"])
    assert "typo (There is no mirror topic typo). Nothing was changed." in errors
    assert not engine.changes
    for action, config in ALL:
        values = {**config, "link": "typo"}
        _, errors = client.invoke(action, **values)
        assert errors, action
        assert action == "check_link" or "typo" in client.plan(action, **values)


def test_a_plan_with_unknown_values_says_nothing(client: Client) -> None:
    for action, config in ALL:
        assert client.plan(action, **{**config, "link": UNKNOWN}) == ""


def test_the_plan_names_the_groups_and_what_a_failback_needs(client: Client, engine: FakeEngine) -> None:
    assert "groups with members" not in client.plan("promote")
    engine.groups = [v1.AffectedGroup(name="billing", synchronized=True, records=5, offsets_age_ms=3000)]
    assert "billing has 5 records left; the operation waits for it" in client.plan("reverse", **REVERSE[1])
    assert "it is not waited for" in client.plan("promote", ignore_groups=True)
    engine.links["dr"].mode = v1.LINK_MODE_DESTINATION
    client.call("ConfigureProvider", config=_provider(engine.endpoint))
    planned = client.plan("failover")
    assert "billing has offsets that are 3 s old, and repeats what it has read since" in planned
    assert 'In Terraform, set `mode = "BIDIRECTIONAL"`' in planned


@pytest.mark.parametrize(("action", "config"), [("promote", {}), ("failover", {}), REVERSE])
def test_the_plan_warns_of_what_is_not_ready(client: Client, engine: FakeEngine, action: str, config: Any) -> None:
    engine.findings = [
        v1.ReadinessFinding(code="USERS", status=v1.READINESS_STATUS_NOT_READY, text="ann cannot log in."),
        v1.ReadinessFinding(code="QUOTAS", status=v1.READINESS_STATUS_WARNING, text="A quota differs."),
        v1.ReadinessFinding(
            code="VISIBLE_MARKERS", status=v1.READINESS_STATUS_WARNING, text="t has markers.", names=["t"]
        ),
    ]
    planned = client.plan(action, **config)
    assert f"Not ready for a {action} on the link dr" in planned
    assert "USERS: ann cannot log in." in planned
    assert "t has markers." in planned
    assert "quota" not in planned


def test_a_failover_works_with_an_engine_that_sends_no_texts(
    client: Client, engine: FakeEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fake_advice, "with_texts", lambda response, *_: response)
    engine.groups = [v1.AffectedGroup(name="billing", synchronized=True, records=5)]
    assert "Failover of 2 mirror topics" in client.plan("failover")
    assert not client.invoke("failover")[1]


def test_a_promote_that_waits_gets_new_options_and_its_block_can_be_lifted(client: Client, engine: FakeEngine) -> None:
    engine.waits_for = "a group"
    for options in ({"quiet_for": "2s"}, {"block_producers": True, "together": True}):
        assert "(timeout)" in client.invoke("promote", **options, timeout="300ms")[1]
    assert [request.together for request in engine.changes] == [False, True]
    assert engine.topics["orders"].stop_options == v1.StopOptions(quiet_for_ms=2000, block_producers=True)
    assert "Promote is in progress" in client.plan("promote")
    assert '"orders" is being stopped' in client.invoke("unblock_producers", mirror_topics=["orders"])[1]
    engine.waits_for, engine.warnings = "", [v1.MirrorTopicWarning(code="OFFSETS_REFUSED", message="billing")]
    assert "OFFSETS_REFUSED: orders, trades: billing." in _text(list(client.begin("promote"))[-1].completed.diagnostics)
    assert "Unblocking of 2 mirror topics" in client.plan("unblock_producers")
    for count in (2, 0):
        progress, errors = client.invoke("unblock_producers")
        assert (progress.splitlines()[-1], errors) == (f"{count} of {count} mirror topics unblocked.", "")
    assert not any(topic.producers_blocked for topic in engine.topics.values())


def test_the_plan_of_a_restore_names_the_deleted_topics_and_their_cluster(client: Client, engine: FakeEngine) -> None:
    _fail_over(engine)
    engine.truncations = [v1.PartitionTruncation(partition=0, offset_truncated_to=120, messages_truncated=17)]
    assert re.search(
        r"\(orders, trades\).* They are deleted on the remote cluster", client.plan(RESTORE[0], **RESTORE[1])
    )


def test_a_failover_does_not_count_as_a_promote(client: Client, engine: FakeEngine) -> None:
    _fail_over(engine)
    assert "is already stopped" in client.invoke("promote", mirror_topics=["orders"])[1]


@pytest.mark.parametrize(("action", "config"), [REVERSE, RESTORE])
def test_invisible_transactions(client: Client, engine: FakeEngine, action: str, config: dict[str, Any]) -> None:
    _prepare(engine, action)
    engine.sees_transactions = False
    assert "Transactions are invisible" in client.invoke(action, **config)[1]
    assert client.invoke(action, **config, ignore_transactions=True)[1] == ""
    assert _is_done(engine, action)


def test_a_restore_needs_names_or_all(client: Client, engine: FakeEngine) -> None:
    _fail_over(engine)
    for selection in ({}, {"all": False}, {"all": True, "mirror_topics": ["orders"]}):
        assert "Set either" in client.invoke("truncate_and_restore", direction="LOCAL_TO_REMOTE", **selection)[1]
    assert not engine.calls.count("StartOperation")


def test_a_restore_deletes_what_cannot_be_set_aside_only_on_request(client: Client, engine: FakeEngine) -> None:
    engine.topics["orders"].state = _STOPPED
    engine.truncations = [v1.PartitionTruncation(partition=0, offset_truncated_to=7, messages_truncated=2)]
    engine.operations.set_aside_obstacle = "the engine lacks WRITE"
    assert "cannot be set aside" in client.invoke("truncate_and_restore", direction="LOCAL_TO_REMOTE", all=True)[1]
    assert engine.topics["orders"].state == _STOPPED
    progress, errors = client.invoke("truncate_and_restore", direction="LOCAL_TO_REMOTE", all=True, discard=True)
    assert (errors, "1 of 1" in progress) == ("", True)


def test_a_repeated_restore_does_not_claim_that_nothing_is_lost(client: Client, engine: FakeEngine) -> None:
    _fail_over(engine)
    engine.waits_for = "a broker is restarting"
    assert "(timeout)" in client.invoke(RESTORE[0], **RESTORE[1], timeout="300ms")[1]
    engine.waits_for = ""
    assert client.invoke(RESTORE[0], **RESTORE[1])[0].endswith(
        "The number of lost records is unknown for 2 partitions."
    )


def test_differences_fail_the_run(client: Client, engine: FakeEngine) -> None:
    difference = v1.RecordDifference(
        mirror_topic="orders", partition=3, offset=17, kind="value", source="a", mirror="b"
    )
    engine.verified = v1.Verification(
        state=v1.VERIFICATION_STATE_DIFFERENT, difference_count=1, differences=[difference]
    )
    _, errors = client.invoke("verify")
    assert "1 difference found" in errors
    assert "* orders, partition 3, offset 17: value (source: a; mirror: b)" in errors
    uncompared = v1.NotCompared(mirror_topic="trades", reason="was deleted")
    engine.verified = v1.Verification(state=v1.VERIFICATION_STATE_INCOMPLETE, not_compared=[uncompared])
    assert "Not compared: trades (was deleted)." in client.invoke("verify")[1]


def test_a_link_that_lacks_something(client: Client, engine: FakeEngine) -> None:
    row: dict[str, Any] = {
        "side": v1.LINK_SIDE_REMOTE,
        "needed_by": "mirroring",
        "detail": "denied",
        "command": "kafka-acls --add",
    }
    present = v1.LinkCheck(check="connection", status=v1.CHECK_STATUS_PRESENT)
    engine.checks = [present, v1.LinkCheck(check="READ", status=v1.CHECK_STATUS_MISSING, **row)]
    progress, errors = client.invoke("check_link", source_topics=["orders"])
    assert (errors, "1 requirement of the link dr met, 1 not met" in progress) == ("", True)
    engine.checks[1].required = True
    _, errors = client.invoke("check_link")
    assert "Link does not work" in errors
    assert "READ (remote cluster), needed by mirroring: denied\n    kafka-acls --add" in errors
    engine.inject("CheckLink", Fault(delay=2))
    stream = client.begin("check_link")
    next(stream)
    client.call("StopProvider")
    assert "Check was interrupted" in _end(stream)[1]
