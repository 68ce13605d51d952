"""A cutover and its failback with the real Terraform, on real clusters with applications."""

import time

import pytest
from confluent_kafka import Consumer, Producer

from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.engine import RealEngine
from tests.acceptance.terraform import Run, Terraform
from tests.support import aging, groups, produce, reading, topics
from tests.support.cutover import commit
from tests.support.waiting import wait_until

LINK = "clusterlink_link.old"
RECORDS = 100


def link(engine: RealEngine, prefix: str, extra: str = "") -> str:
    """Return a link that copies the offsets of the groups with a prefix."""
    return f"""
resource "clusterlink_link" "old" {{
  name           = "old"
  remote_cluster = {{ bootstrap_servers = ["{engine.remote_bootstrap}"] }}
  consumer_offset_sync = {{
    enable        = true
    interval_ms   = 1000
    group_filters = [{{ name = "{prefix}", pattern_type = "PREFIXED", filter_type = "INCLUDE" }}]
  }}
  {extra}
}}
"""


def mirror(label: str, topic: str, extra: str = "") -> str:
    return f"""
resource "clusterlink_mirror_topic" "{label}" {{
  link         = clusterlink_link.old.name
  source_topic = "{topic}"
  {extra}
}}
"""


def warnings(run: Run) -> str:
    return "\n".join(f"{item['summary']}: {item['detail']}" for item in run.diagnostics("warning"))


def _fill(engine: RealEngine, topic: str) -> None:
    """Create a source topic that ends at `RECORDS`."""
    engine.create_source_topic(topic)
    produce.write(engine.remote_bootstrap, topic, produce.random_bytes(RECORDS - aging.LOG_END, size=20))


def _wait_for_records(engine: RealEngine, topic: str) -> None:
    wait_until(lambda: topics.log_ends(engine.local_bootstrap, topic) == {0: RECORDS}, f"the records of {topic}")
    engine.wait_until_active(topic)


def _process(member: Consumer, producer: Producer, inbox: str, outputs: list[str], offsets: range) -> None:
    """Write one result for each offset to all outputs, and commit, as an application with at-least-once does."""
    errors = []
    for offset in offsets:
        for output in outputs:
            producer.produce(output, b"result %d" % offset * 20, on_delivery=lambda error, _: errors.append(error))
    assert not producer.flush(60)
    assert not any(errors)
    commit(member, inbox, offsets.stop)


def _accepts(engine: RealEngine, topic: str) -> bool:
    try:
        produce.write(engine.remote_bootstrap, topic, produce.random_bytes(1, size=100))
    except AssertionError:
        return False
    return True


@pytest.mark.nightly(but="^at once$")
@pytest.mark.parametrize("order", ["at once", "outputs first", "outputs first, with a block"])
def test_several_resources_are_promoted_while_a_group_works_off_a_backlog(
    terraform: Terraform, engine: RealEngine, client: EngineClient, topic_name: str, order: str
) -> None:
    """Each resource promotes alone. With more than Terraform works on at a time, outputs can come before the input."""
    inbox, *outputs = (f"{topic_name}-{name}" for name in ("in", "a", "b"))
    _fill(engine, inbox)
    for name in outputs:
        engine.create_source_topic(name)

    def config(status: str, *, is_blocked: bool) -> str:
        wanted = f'status = "{status}"\n  promote = {{ block_producers = {str(is_blocked).lower()} }}'
        plain = wanted.replace("{ block", '{ quiet_for = "3s", block') if "block" in order else f'status = "{status}"'
        after = "" if order == "at once" else "\n  depends_on = [clusterlink_mirror_topic.a]"
        text = link(engine, topic_name) + mirror("a", outputs[0], plain) + mirror("b", outputs[1], plain)
        return text + mirror("in", inbox, wanted + after)

    terraform.write(config("ACTIVE", is_blocked=True))
    terraform.apply()
    engine.wait_until_active()
    producer = Producer({"bootstrap.servers": engine.remote_bootstrap})
    with groups.member(engine.remote_bootstrap, topic_name, inbox) as member:
        _process(member, producer, inbox, outputs, range(20))
        _wait_for_records(engine, inbox)
        terraform.write(config("PROMOTED", is_blocked=True))
        running = terraform.start("apply", "-json", "-auto-approve")
        wait_until(lambda: all(one.stop for one in client.list_mirror_topics("old", outputs)), "the promotes")
        for offset in range(20, RECORDS, 20):
            time.sleep(0.4)  # The speed of the application.
            assert v1.MIRROR_TOPIC_STATE_STOPPED not in {one.state for one in client.list_mirror_topics("old")}
            _process(member, producer, inbox, outputs, range(offset, offset + 20))
        applied = terraform.finish(running)
    assert applied.code == 0, applied.output
    assert f"{topic_name} has 80 records left; the operation waits for it" in warnings(applied)
    assert "The last write to the source was" in warnings(applied)
    assert "has the warning" not in warnings(applied)
    assert groups.committed(engine.local_bootstrap, topic_name, inbox, 1) == {0: RECORDS}
    assert [len(reading.visible(engine.local_bootstrap, name)) for name in outputs] == [
        aging.VISIBLE_RECORDS + RECORDS
    ] * 2
    assert terraform.state["clusterlink_mirror_topic.in"]["producers_blocked"]
    assert not _accepts(engine, inbox)
    terraform.write(config("PROMOTED", is_blocked=False))
    assert "Producers will be unblocked" in warnings(terraform.apply())
    terraform.expect_no_changes()
    wait_until(lambda: _accepts(engine, inbox), "the source to accept records")


@pytest.mark.nightly
def test_a_group_that_never_finishes(terraform: Terraform, engine: RealEngine, topic_name: str) -> None:
    """Both promotes time out, and go on with other options."""
    first, second = names = [f"{topic_name}-a", f"{topic_name}-b"]
    for name in names:
        _fill(engine, name)
    base = link(engine, topic_name)
    terraform.write(base + mirror("a", first) + mirror("b", second))
    terraform.apply()
    engine.wait_until_active()
    with groups.member(engine.remote_bootstrap, topic_name, first) as member:
        commit(member, first, 40)
        waiting = mirror("a", first, 'status = "PROMOTED"\n  timeouts = { update = "3s" }')
        terraform.write(base + waiting + mirror("b", second))
        terraform.apply(check=False).error("not stopped yet", "has not processed 60 records", "`ignore_groups`")
        base += mirror("a", first, 'status = "PROMOTED"\n  promote = { ignore_groups = true }')
        terraform.step(base + mirror("b", second), {"clusterlink_mirror_topic.a": "update"})
    patient = 'status = "PROMOTED"\n  promote = { quiet_for = "1h" }\n  timeouts = { update = "2s" }'
    terraform.write(base + mirror("b", second, patient))
    for _ in range(2):
        terraform.apply(check=False).error("not stopped yet", "has to be quiet")
    terraform.step(base + mirror("b", second, 'status = "PROMOTED"'), {"clusterlink_mirror_topic.b": "update"})
    assert terraform.state["clusterlink_mirror_topic.b"]["observed_status"] == "STOPPED"
    assert "unlimited retention" not in warnings(terraform.plan("-destroy"))


def test_a_link_becomes_bidirectional_after_a_failover(
    terraform: Terraform, engine: RealEngine, client: EngineClient, topic_name: str
) -> None:
    _fill(engine, topic_name)
    groups.commit(engine.remote_bootstrap, topic_name, topic_name, {0: 70})
    # A group without members at the source repeats nothing.
    with groups.member(engine.remote_bootstrap, topic_name, topic_name):
        terraform.write(link(engine, topic_name) + mirror("o", topic_name))
        terraform.apply()
        _wait_for_records(engine, topic_name)
        wait_until(lambda: client.list_consumer_groups("old", "").groups, "the offsets to be copied")
        stopped = mirror("o", topic_name, 'status = "FAILED_OVER"')
        terraform.write(
            link(engine, topic_name) + stopped + 'data "clusterlink_consumer_groups" "all" {\n  link = "old"\n}\n'
        )
        said = warnings(terraform.apply())
    assert f"{topic_name} has offsets that are" in said
    assert "and repeats what it has read since" in said
    assert "A failback needs `clusterlink link update old --mode BIDIRECTIONAL`" in said
    (group,) = terraform.state["data.clusterlink_consumer_groups.all"]["groups"]
    assert (group["name"], group["may_skip_records"], group["offsets_age_seconds"] < 60) == (topic_name, False, True)
    before = terraform.state[LINK]["link_id"]
    terraform.step(link(engine, topic_name, 'mode = "BIDIRECTIONAL"') + stopped, {LINK: "update"})
    assert terraform.state[LINK]["link_id"] == before
    restore = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_TRUNCATE_AND_RESTORE, names=[topic_name])
    (found,) = client.preview_operation(v1.StartOperationRequest(change=restore, validate_only=True)).changes.results
    assert (found.reason, sum(cut.messages_truncated for cut in found.truncations)) == ("", 0)
    terraform.write(link(engine, topic_name) + stopped)
    assert terraform.plan().actions == {LINK: "replace"}


def test_a_link_is_destroyed_by_detaching_its_automatic_mirror_topics(
    terraform: Terraform, engine: RealEngine, client: EngineClient, topic_name: str
) -> None:
    _fill(engine, topic_name)
    automatic = f"""auto_create_mirror_topics = {{
    enable  = true
    filters = [{{ name = "{topic_name}", pattern_type = "LITERAL", filter_type = "INCLUDE" }}]
  }}
"""
    terraform.write(link(engine, topic_name, automatic))
    terraform.apply()
    wait_until(
        lambda: {one.state for one in client.list_mirror_topics()} == {v1.MIRROR_TOPIC_STATE_ACTIVE}, "the topic"
    )
    _wait_for_records(engine, topic_name)
    refused = terraform.apply("-destroy", check=False)
    assert 'first apply on_destroy = "DETACH"' in warnings(refused)
    refused.error("LINK_HAS_MIRROR_TOPICS")
    terraform.write(link(engine, topic_name, f'{automatic}  on_destroy = "DETACH"'))
    terraform.apply()
    assert "keep their data, and unlimited retention" in warnings(terraform.apply("-destroy"))
    assert not client.list_links()
    assert len(reading.visible(engine.local_bootstrap, topic_name)) == aging.VISIBLE_RECORDS + RECORDS - aging.LOG_END
    assert topics.settings(engine.local_bootstrap, topic_name)["retention.ms"] == "-1"
