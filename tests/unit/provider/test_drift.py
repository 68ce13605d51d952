"""Which changes from outside a plan repairs, and which it refuses to undo. The engine is in memory."""

from collections.abc import Callable
from typing import Any

import pytest

from clusterlink_proto import v1
from clusterlink_provider.framework.cty import SetValue
from clusterlink_provider.plugin.parent import is_destroy
from clusterlink_provider.resources.provider import ClusterlinkProvider
from tests.support.fake_engine import FakeEngine
from tests.support.provider_calls import ProviderCalls
from tests.support.terraform_core import Object, Plan, Stored, TerraformCore

_UNDOES = "Apply would undo a change from outside"


class _Resource:
    """A resource that was applied."""

    def __init__(self, engine: FakeEngine, type_name: str, **given: Any) -> None:
        self.core = TerraformCore(ProviderCalls(ClusterlinkProvider({})), type_name, engine.endpoint)
        self.config: Object = dict.fromkeys(self.core.attributes) | given
        if "remote_cluster" in given:
            remote = self.core.attributes["remote_cluster"].nested or {}
            self.config["remote_cluster"] = dict.fromkeys(remote) | given["remote_cluster"]
        self.stored = Stored()
        assert self.apply() == "create"

    def plan(self, **changes: Any) -> Plan:
        return self.core.plan(self.stored, self.config | changes)

    def apply(self, **changes: Any) -> str:
        plan = self.plan(**changes)
        self.stored, diagnostics = self.core.apply(plan, self.config | changes)
        assert not diagnostics
        return plan.action

    def refusal(self) -> str:
        """Return why the plan fails. A refresh that is stored must not change that."""
        (error,) = self.plan().diagnostics
        self.stored = self.core.refresh(self.stored)[0]
        assert (error.summary, self.plan().diagnostics) == (_UNDOES, [error])
        return error.detail


@pytest.fixture
def link(fake_engine: FakeEngine) -> _Resource:
    remote = {"bootstrap_servers": SetValue(["old:9092"])}
    return _Resource(fake_engine, "clusterlink_link", name="dr", remote_cluster=remote)


def _mirror(engine: FakeEngine, **given: Any) -> _Resource:
    engine.create_source_topic("orders")
    return _Resource(engine, "clusterlink_mirror_topic", link="dr", source_topic="orders", **given)


def _fail_over(engine: FakeEngine) -> None:
    engine.topics["orders"].MergeFrom(
        v1.MirrorTopic(state=v1.MIRROR_TOPIC_STATE_STOPPED, stop=v1.MIRROR_TOPIC_STOP_FAILOVER)
    )


def _reverse(engine: FakeEngine) -> None:
    engine.topics["orders"].direction = v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE


_STEPS = {
    "    paused = true\n": v1.Link(paused=True),
    "    consumer_offset_sync = {\n      enable = false\n    }\n": v1.Link(
        consumer_offset_sync=v1.ConsumerOffsetSync(enable=False)
    ),
    '      bootstrap_servers = ["new:9092", "old:9092"]\n': v1.Link(
        remote_cluster=v1.RemoteCluster(bootstrap_servers=["new:9092"])
    ),
}


@pytest.mark.parametrize("move", [_fail_over, _reverse])
@pytest.mark.parametrize("lines", _STEPS)
def test_a_change_of_a_link_is_repaired_unless_a_mirror_topic_has_moved(
    fake_engine: FakeEngine, link: _Resource, lines: str, move: Callable[[FakeEngine], None]
) -> None:
    _mirror(fake_engine)
    fake_engine.links["dr"].MergeFrom(_STEPS[lines])
    assert link.plan().action == "update"
    move(fake_engine)
    assert lines in link.refusal()
    assert link.core.plan(link.stored, None).action == "delete"


def test_other_settings_are_repaired_during_a_recovery(fake_engine: FakeEngine, link: _Resource) -> None:
    mirror = _mirror(fake_engine)
    _reverse(fake_engine)
    fake_engine.links["dr"].config["request.timeout.ms"] = "1"
    fake_engine.links["dr"].acl_sync.interval_ms = 9000
    fake_engine.topics["orders"].paused = True
    assert (link.apply(), mirror.apply()) == ("update", "update")
    assert (link.plan().action, mirror.plan().action) == ("no-op", "no-op")


def test_a_new_mode_never_replaces_a_link_with_mirror_topics(fake_engine: FakeEngine, link: _Resource) -> None:
    fake_engine.links["dr"].mode = v1.LINK_MODE_BIDIRECTIONAL
    assert link.plan().action == "replace"
    _mirror(fake_engine)
    assert '    mode = "BIDIRECTIONAL"\n' in link.refusal()
    assert link.apply(mode="BIDIRECTIONAL") == "update"
    assert link.plan(mode="BIDIRECTIONAL").action == "no-op"
    assert link.plan().action == "replace", "this is an edit now"


def test_a_link_stays_with_a_rebuilt_cluster_after_the_failback(fake_engine: FakeEngine, link: _Resource) -> None:
    remote = fake_engine.links["dr"].remote_cluster
    remote.cluster_id = "rebuilt"
    assert link.plan().action == "no-op"
    remote.bootstrap_servers[:] = ["new:9092"]
    assert 'bootstrap_servers = ["new:9092"]' in link.refusal()
    link.config["remote_cluster"] |= {"cluster_id": "remote-cluster"}
    assert 'cluster_id = "rebuilt"' in link.refusal()


@pytest.mark.usefixtures("link")
def test_a_reversed_mirror_topic_is_neither_paused_again_nor_shortened(fake_engine: FakeEngine) -> None:
    mirror = _mirror(fake_engine, status="PAUSED", retention_ms=60_000)
    topic = fake_engine.topics["orders"]
    topic.paused, topic.state, topic.retention_ms = False, v1.MIRROR_TOPIC_STATE_ACTIVE, -1
    refusal = mirror.refusal()
    assert "retention_ms = -1" in refusal, "the shorter one would delete records, also without a reverse"
    assert "status" not in refusal
    _reverse(fake_engine)
    assert '    retention_ms = -1\n    status = "ACTIVE"\n' in mirror.refusal()


@pytest.mark.usefixtures("link")
def test_only_a_create_uses_the_initial_direction(fake_engine: FakeEngine) -> None:
    mirror = _mirror(fake_engine, initial_direction="LOCAL_TO_REMOTE")
    assert fake_engine.topics["orders"].direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
    ((imported, generated),) = mirror.core.search()
    for stored in (mirror.stored, imported):
        for config in (mirror.config, generated):
            assert mirror.core.plan(stored, config).action == "no-op"


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("destroy -auto-approve", True),
        ("-chdir=destroy apply -destroy", True),
        ("plan -out=x -destroy=true", True),
        ("apply -destroy -destroy=false", False),
        ("apply -var destroy", False),
        ("apply destroy", False),
        ("", False),
    ],
)
def test_commands_that_destroy(command: str, expected: bool) -> None:
    assert is_destroy(command.split()) is expected
