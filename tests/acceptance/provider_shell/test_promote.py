"""The options of a promote over several applies, and plans of many promotes."""

from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from clusterlink_proto import follow, v1
from clusterlink_proto.operations.table import Verb
from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.terraform import Run, Terraform
from tests.support.fake_engine import FakeEngine, Fault
from tests.support.stops import stop_mirror_topic
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


ORDERS = "clusterlink_mirror_topic.o"
LINK = """
resource "clusterlink_link" "x" {
  name           = "a"
  remote_cluster = { bootstrap_servers = ["127.0.0.1:29092"] }
}
"""
_PREVIEW = "ChangeMirrorTopics(validate_only)"


def config(options: str = "", *, status: str = "PROMOTED", timeout: str = "200ms") -> str:
    return f"""{LINK}
resource "clusterlink_mirror_topic" "o" {{
  link         = clusterlink_link.x.name
  source_topic = "orders"
  status       = "{status}"
  timeouts     = {{ update = "{timeout}" }}
  {f"promote = {{ {options} }}" if options else ""}
}}
"""


def titles(run: Run) -> set[str]:
    return {warning["summary"] for warning in run.diagnostics("warning")}


@pytest.fixture
def applied(terraform: Terraform, fake_engine: FakeEngine, monkeypatch: pytest.MonkeyPatch) -> Terraform:
    """Provide a mirror topic that is ACTIVE."""
    monkeypatch.setattr(follow, "_LOOK_SECONDS", 0.02)
    fake_engine.create_source_topic("orders")
    terraform.write(config(status="ACTIVE"))
    terraform.apply()
    return terraform


@pytest.mark.parametrize("end", ["seeded", "failed over", "deleted"])
def test_a_promote_waits_while_the_mirror_topic_is_seeded(applied, fake_engine, monkeypatch, end) -> None:
    monkeypatch.setattr(follow, "_LOOK_SECONDS", 0.02)
    topic = fake_engine.topics["orders"]
    topic.state = v1.MIRROR_TOPIC_STATE_SEEDING
    applied.write(config(timeout="1m"))
    fake_engine.calls.clear()
    with ThreadPoolExecutor(1) as pool:
        apply = pool.submit(applied.apply, check=False)
        wait_until(lambda: apply.done() or fake_engine.calls.count("WatchOperation") > 5, "apply to poll")
        assert not topic.stop
        if end == "seeded":
            topic.state = v1.MIRROR_TOPIC_STATE_ACTIVE
            assert not apply.result().diagnostics("error")
            assert (topic.state, topic.stop) == (v1.MIRROR_TOPIC_STATE_STOPPED, v1.MIRROR_TOPIC_STOP_PROMOTE)
        elif end == "failed over":
            topic.stop, topic.state = v1.MIRROR_TOPIC_STOP_FAILOVER, v1.MIRROR_TOPIC_STATE_STOPPED
            apply.result().error("permanently stopped", "FAILED_OVER")
        else:
            del fake_engine.topics["orders"]
            apply.result().error("Mirror topic was deleted")


def test_a_promote_is_not_sent_if_seeding_takes_too_long(applied: Terraform, fake_engine: FakeEngine) -> None:
    fake_engine.topics["orders"].state = v1.MIRROR_TOPIC_STATE_SEEDING
    applied.write(config())
    applied.apply(check=False).error("not seeded yet", "timeouts.update")
    assert not fake_engine.topics["orders"].stop


def test_a_promote_that_waits_follows_the_configuration(applied: Terraform, fake_engine: FakeEngine) -> None:
    topic = fake_engine.topics["orders"]
    fake_engine.waits_for = "the group billing has not processed 5 records"
    for options, expected, cancels in (
        ('quiet_for = "1h"', v1.StopOptions(quiet_for_ms=3_600_000), 0),
        ('quiet_for = "1h"', v1.StopOptions(quiet_for_ms=3_600_000), 0),  # No change, and apply waits again.
        ('quiet_for = "2s", block_producers = true', v1.StopOptions(quiet_for_ms=2000, block_producers=True), 0),
        ("ignore_groups = true", v1.StopOptions(ignore_groups=True), 1),
    ):
        applied.write(config(options, timeout="500ms"))
        applied.apply(check=False).error("not stopped yet", "billing")
        assert (topic.stop_options, fake_engine.count(Verb.CANCEL)) == (expected, cancels)
    assert [change.action for change in fake_engine.changes].count(
        v1.MIRROR_TOPIC_ACTION_PROMOTE
    ) == 4  # A repeated one changes nothing.
    fake_engine.waits_for = ""
    applied.step(config("ignore_groups = true", timeout="1m"), {ORDERS: "update"})
    assert topic.state == v1.MIRROR_TOPIC_STATE_STOPPED


@pytest.mark.nightly
def test_warnings_are_shown_if_the_promote_ends_between_two_applies(
    applied: Terraform, fake_engine: FakeEngine
) -> None:
    fake_engine.waits_for = "a group"
    applied.write(config())
    applied.apply(check=False).error("not stopped yet")
    fake_engine.waits_for, fake_engine.warnings = (
        "",
        [v1.MirrorTopicWarning(code="OFFSETS_REFUSED", message="billing")],
    )
    EngineClient(fake_engine.endpoint).get_mirror_topic("orders")  # Each read completes one step.
    assert titles(applied.step(config(), {})) == {"Mirror topic has the warning OFFSETS_REFUSED"}
    assert not titles(applied.plan())


@pytest.mark.nightly
def test_a_block_that_an_operator_lifts_stays_lifted(applied: Terraform, fake_engine: FakeEngine) -> None:
    applied.step(config("block_producers = true", timeout="1m"), {ORDERS: "update"})
    assert applied.state[ORDERS]["producers_blocked"]
    EngineClient(fake_engine.endpoint).unblock_producers("orders", "a", seconds=30)
    assert not titles(applied.step(config("block_producers = true", timeout="1m"), {}))
    assert not applied.state[ORDERS]["producers_blocked"]
    assert not titles(applied.step(config(timeout="1m"), {ORDERS: "update"}))
    assert fake_engine.count(Verb.UNBLOCK) == 1


@pytest.mark.nightly
def test_the_block_of_an_operator_is_kept_also_after_an_import(applied: Terraform, fake_engine: FakeEngine) -> None:
    client, blocking = EngineClient(fake_engine.endpoint), v1.StopOptions(block_producers=True)
    stop_mirror_topic(client, "orders", "a", v1.MIRROR_TOPIC_STOP_PROMOTE, seconds=30, options=blocking)
    applied.step(config('quiet_for = "1s"', timeout="1m"), {ORDERS: "update"})
    applied.run("state", "rm", ORDERS)
    applied.write(config().replace('timeouts     = { update = "200ms" }', ""))
    applied.run("import", ORDERS, "a/orders")
    applied.expect_no_changes()
    assert applied.state[ORDERS]["producers_blocked"]
    assert fake_engine.count(Verb.UNBLOCK) == fake_engine.count(Verb.CANCEL) == 0


@pytest.mark.nightly
def test_an_unblock_that_fails_is_planned_again(applied: Terraform, fake_engine: FakeEngine) -> None:
    applied.step(config("block_producers = true", timeout="1m"), {ORDERS: "update"})
    fake_engine.inject("ChangeMirrorTopics", Fault(grpc.StatusCode.UNAVAILABLE, reason="SOURCE_UNAVAILABLE"))
    applied.write(config(timeout="1m"))
    applied.apply(check=False).error("Cannot unblock the producers")
    applied.step(config(timeout="1m"), {ORDERS: "update"})
    assert not fake_engine.topics["orders"].producers_blocked


@pytest.mark.nightly
def test_apply_ends_when_an_operator_cancels_the_promote(applied: Terraform, fake_engine: FakeEngine) -> None:
    fake_engine.waits_for = "a group"
    applied.write(config(timeout="1h"))
    running = applied.start("apply", "-json", "-auto-approve")
    wait_until(lambda: fake_engine.topics["orders"].stop, "the promote")
    EngineClient(fake_engine.endpoint).cancel_promote("orders", "a", seconds=30)
    applied.finish(running).error("Another client has cancelled the promote")


@pytest.mark.nightly(but="^20$")
@pytest.mark.parametrize("count", [20, 300])
def test_a_plan_of_many_promotes_makes_few_calls_and_says_little(
    terraform: Terraform, fake_engine: FakeEngine, count: int
) -> None:
    many = f"""{LINK}
resource "clusterlink_mirror_topic" "o" {{
  count        = {count}
  link         = clusterlink_link.x.name
  source_topic = "t${{count.index}}"
  status       = "ACTIVE"
}}
"""
    for number in range(count):
        fake_engine.create_source_topic(f"t{number}")
    terraform.write(many)
    terraform.apply()
    fake_engine.calls.clear()
    terraform.write(many.replace("ACTIVE", "PROMOTED"))
    assert titles(terraform.plan()) == {"Terraform cannot undo this"}
    assert fake_engine.calls.count(_PREVIEW) == 6
    fake_engine.groups = [v1.AffectedGroup(name="billing", synchronized=True, records=5)]
    found = {warning["summary"]: warning["detail"] for warning in terraform.plan().diagnostics("warning")}
    del found["Terraform cannot undo this"]
    (only_warning,) = found.values()
    assert "billing" in only_warning
    assert "other mirror topics of the link a" in only_warning
    terraform.write(LINK)
    assert titles(terraform.plan()) == {"Topic keeps unlimited retention"}
    assert "GetMirrorTopic" not in fake_engine.calls
