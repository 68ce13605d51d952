"""Whether mirror topics can be guarded, and which, and what a refusal means."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from clusterlink_engine.base.errors import BrokerRefusedError, Side
from clusterlink_engine.lifecycle import write_guard
from clusterlink_engine.lifecycle.write_guard import BrokerView, WriteGuard, possible_method, topics_with_acls
from clusterlink_engine.model.acls import denial
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.states import WriteGuardMethod
from clusterlink_engine.model.synced import GuardAcl
from clusterlink_proto.operations.table import Verb

CANARY = denial("canary", "DESCRIBE")
PROVEN = BrokerView(frozenset({CANARY}), is_allowed=True, is_open=False)
UNAWARE = BrokerView(frozenset(), is_allowed=True, is_open=False)
DENIED = BrokerView(frozenset({CANARY}), is_allowed=False, is_open=False)
NO_RIGHT = BrokerView(frozenset(), is_allowed=False, is_open=False)


@pytest.mark.parametrize(
    ("sightings", "method"),
    [
        ([PROVEN], WriteGuardMethod.ACL),
        ([PROVEN, PROVEN], WriteGuardMethod.ACL),
        ([PROVEN, UNAWARE], None),
        ([PROVEN, None], None),
        ([UNAWARE], None),
        ([None], None),
        ([PROVEN, DENIED], WriteGuardMethod.DETECTION_ONLY),
        ([None, DENIED], WriteGuardMethod.DETECTION_ONLY),
        ([NO_RIGHT], WriteGuardMethod.DETECTION_ONLY),
    ],
)
def test_only_a_super_user_of_every_broker_may_guard(
    sightings: list[BrokerView | None], method: WriteGuardMethod | None
) -> None:
    assert possible_method(CANARY, sightings) is method


def test_acls_speak_of_topics_by_their_names_or_prefixes() -> None:
    prefixed = denial("ord").model_copy(update={"pattern_type": "PREFIXED"})
    assert topics_with_acls({"orders", "a", "b"}, {prefixed, denial("a"), denial("orde")}) == {"orders", "a"}
    assert topics_with_acls({"a", "b"}, {denial("*")}) == {"a", "b"}
    assert topics_with_acls({"a", "b"}, ()) == set()


@pytest.mark.parametrize(("name", "code"), [("SECURITY_DISABLED", 54), ("CLUSTER_AUTHORIZATION_FAILED", 31)])
async def test_a_guard_rejects_the_writes_of_the_engine_only_if_there_is_an_authorizer(
    monkeypatch: pytest.MonkeyPatch, name: str, code: int
) -> None:
    """Without one, the partitions of a promoted topic have to wait for their writes in doubt."""
    refusal = BrokerRefusedError("No.", side=Side.LOCAL, code=code, name=name, retriable=False)
    monkeypatch.setattr(write_guard, "describe_acls", AsyncMock(side_effect=refusal))
    state: Any = SimpleNamespace(denials={"t": GuardAcl(name="t")}, links={}, mirrors={}, listeners=[])
    cluster: Any = SimpleNamespace(metadata=AsyncMock(return_value=SimpleNamespace(brokers={1: None})))
    guard = WriteGuard(state, cluster, "_state", is_on=True, may_write=AsyncMock(return_value=True))
    assert guard.lifting("t", give_up=True)  # Nothing is known yet.
    with pytest.raises(BrokerRefusedError):
        await guard._update()
    assert guard.is_stuck("t") is (name != "SECURITY_DISABLED")
    assert not guard.lifting("t", give_up=True)


async def test_a_guard_remains_until_no_process_writes_to_the_topic(monkeypatch: pytest.MonkeyPatch) -> None:
    """The phase RELEASING is stored earlier. A process that waits for a broker can still have partitions then."""
    mirror = MirrorTopic(
        name="t", link="a", source_topic="t", source_topic_id="1", partition_count=1, replication_factor=1
    )
    released = mirror.model_copy(update={"phase": Phase.RELEASING, "stop": Verb.FAILOVER})
    delete = AsyncMock(return_value=[(0, "")])
    canary = GuardAcl(name="_state-guard", operation="DESCRIBE").acl
    for name, response in (("describe_acls", {canary, denial("t")}), ("may_describe", True), ("may_be_open", False)):
        monkeypatch.setattr(write_guard, name, AsyncMock(return_value=response))
    monkeypatch.setattr(write_guard, "delete_acls", delete)
    state: Any = SimpleNamespace(
        denials={"t": GuardAcl(name="t")}, links={"a": None}, mirrors={"t": released}, listeners=[], write=AsyncMock()
    )
    cluster: Any = SimpleNamespace(metadata=AsyncMock(return_value=SimpleNamespace(brokers={1: None})))
    guard = WriteGuard(state, cluster, "_state", is_on=True, may_write=AsyncMock(return_value=True))
    await guard._update()
    delete.assert_not_called()
    assert guard.lifting("t", give_up=True)
    await guard._update()
    delete.assert_called_once_with(cluster, [denial("t")])
