"""Plans that reality or the configuration contradicts: values that change before apply, and renamed resources."""

from collections.abc import Iterator

import pytest

from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from clusterlink_provider.framework.cty import SetValue
from clusterlink_provider.resources.provider import ClusterlinkProvider
from tests.support.fake_engine import FakeEngine
from tests.support.provider_calls import ProviderCalls
from tests.support.terraform_core import Object, Stored, TerraformCore

_RECREATED = "Object is destroyed and created again"


@pytest.fixture
def engine() -> Iterator[FakeEngine]:
    engine = FakeEngine().start()
    engine.create_source_topic("orders", 6)
    link = v1.Link(name="a", mode=v1.LINK_MODE_DESTINATION)
    link.remote_cluster.bootstrap_servers.append("broker-1:9092")
    EngineClient(engine.endpoint).create_link(link, token="", seconds=5)
    yield engine
    engine.stop()


def _core(engine: FakeEngine, type_name: str) -> TerraformCore:
    return TerraformCore(ProviderCalls(ClusterlinkProvider({})), type_name, engine.endpoint)


def _mirror(core: TerraformCore, **given: str) -> Object:
    return {**dict.fromkeys(core.attributes), "link": "a", "source_topic": "orders", **given}


def test_reported_values_may_change_between_plan_and_apply(engine: FakeEngine) -> None:
    """The source topic gets more partitions, and an operator moves replicas, while the plan waits for its approval."""
    core = _core(engine, "clusterlink_mirror_topic")
    stored, _ = core.apply(core.plan(Stored(), _mirror(core)), _mirror(core))
    paused = _mirror(core, status="PAUSED")
    plan = core.plan(stored, paused)
    topic = engine.topics["orders"]
    topic.partition_count, topic.replication_factor = 12, 3
    stored, messages = core.apply(plan, paused)
    assert messages == []
    assert topic.paused
    refreshed, _ = core.refresh(stored)
    assert refreshed.value is not None
    assert (refreshed.value["partitions"], refreshed.value["replication_factor"]) == (12, 3)
    assert core.plan(stored, paused).action == "no-op"


@pytest.mark.parametrize("type_name", ["clusterlink_link", "clusterlink_mirror_topic"])
@pytest.mark.parametrize("is_created_first", [False, True])
def test_a_renamed_resource_needs_a_moved_block(engine: FakeEngine, type_name: str, is_created_first: bool) -> None:
    core = _core(engine, type_name)
    config = _mirror(core)
    if type_name == "clusterlink_link":
        remote = core.attributes["remote_cluster"].nested
        assert remote is not None
        servers = {**dict.fromkeys(remote), "bootstrap_servers": SetValue(["broker-1:9092"])}
        config = {**dict.fromkeys(core.attributes), "name": "b", "remote_cluster": servers}
    stored, _ = core.apply(core.plan(Stored(), config), config)
    core.begin_walk()
    stored, _ = core.refresh(stored)
    steps = [(stored, None), (Stored(), config)]
    first, second = (core.plan_change(*step) for step in (steps[::-1] if is_created_first else steps))
    assert _RECREATED not in [message.summary for message in first.diagnostics]
    assert _RECREATED in [message.summary for message in second.diagnostics]
    tainted = core.begin_walk() or core.refresh(stored)[1] or core.plan_change(Stored(), config).diagnostics
    assert tainted == [], "a tainted resource is planned as a create alone"


@pytest.mark.parametrize("is_destroyed_first", [False, True])
def test_elements_of_a_list_that_take_the_places_of_others(engine: FakeEngine, is_destroyed_first: bool) -> None:
    """With `count`, the removal of one element gives its resource to the next one, which exists until that is replaced."""
    engine.create_source_topic("payments")
    core = _core(engine, "clusterlink_mirror_topic")
    orders, payments = _mirror(core), _mirror(core, source_topic="payments")
    first, _ = core.apply(core.plan(Stored(), orders), orders)
    second, _ = core.apply(core.plan(Stored(), payments), payments)
    core.begin_walk()
    steps = [(core.refresh(first)[0], payments), (core.refresh(second)[0], None)]
    plans = [core.plan_change(*step) for step in (steps[::-1] if is_destroyed_first else steps)]
    assert sorted(plan.action for plan in plans) == ["delete", "replace"]
    summaries = [message.summary for plan in plans for message in plan.diagnostics]
    assert [summary for summary in summaries if summary != "Topic keeps unlimited retention"] == [_RECREATED]


def _saved(engine, before, after):
    """Return the core, a saved plan between two configurations, and the second one."""
    core = _core(engine, "clusterlink_mirror_topic")
    stored, _ = core.apply(core.plan(Stored(), _mirror(core, **before)), _mirror(core, **before))
    return core, core.plan(stored, _mirror(core, **after)), _mirror(core, **after)


def test_an_apply_sends_only_what_its_plan_has_changed(engine):
    config = {"a": "1", "b": "1", "c": "1"}
    core, plan, wanted = _saved(engine, {"config": config}, {"config": {"a": "2", "b": "1"}})
    topic = engine.topics["orders"]
    topic.retention_ms, topic.paused, topic.auto_repair = -1, True, True
    topic.config.update(b="3", d="4")
    stored, messages = core.apply(plan, wanted)
    assert messages == []
    assert (topic.retention_ms, topic.paused, topic.auto_repair) == (-1, True, True)
    assert dict(topic.config) == {"a": "2", "b": "3", "d": "4"}
    core.begin_walk()
    refusal = core.plan_change(core.refresh(stored)[0], wanted).diagnostics
    assert "Apply would undo a change from outside" in [message.summary for message in refusal]


def test_an_apply_does_not_replace_a_retention_that_its_plan_has_not_seen(engine):
    core, plan, wanted = _saved(engine, {"retention_ms": 1000}, {"retention_ms": 2000, "status": "PAUSED"})
    engine.topics["orders"].retention_ms = -1
    _, messages = core.apply(plan, wanted)
    assert [message.summary for message in messages] == ["Object was changed after the plan"]
    assert (engine.topics["orders"].retention_ms, engine.topics["orders"].paused) == (-1, False)
