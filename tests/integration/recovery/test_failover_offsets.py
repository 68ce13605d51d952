"""After a failover, groups repeat records and never skip them."""

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AclOperation, AclPermissionType

from tests.support import cutover, groups, rights, topics, ways
from tests.support.clusters import DESTINATION, SOURCE
from tests.support.cutover import add_records, as_json, linked, offset_errors
from tests.support.waiting import wait_until


def _age(engine):
    (group,) = as_json(engine, "link", "group", "list", "link")["groups"]
    return group["offsets_age_ms"]


def test_offsets_are_never_ahead_of_the_output(source_cluster, destination_cluster, start_engine, topic_name):
    inbox, output = names = [f"{topic_name}-in", f"{topic_name}-out"]
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    engine = linked(source_cluster, start_engine(), topic_name, names)

    def wait_until_copied(offset):
        wait_until(lambda: groups.committed(there, topic_name, inbox, 1) == {0: offset}, f"the offset {offset}")

    groups.commit(here, topic_name, inbox, {0: 20})
    wait_until_copied(20)
    other = cutover.transactional(source_cluster, topic_name)
    other.begin_transaction()
    other.produce(output, b"holds the partition back")
    other.flush(30)
    add_records(source_cluster, output, 40)
    groups.commit(here, topic_name, inbox, {0: 60})
    wait_until(lambda: _age(engine) > 3000, "the offsets to grow old")
    assert groups.committed(there, topic_name, inbox, 1) == {0: 20}
    ages = [
        float(line.split()[1])
        for line in engine.metrics().splitlines()
        if line.startswith("clusterlink_consumer_offsets_age")
    ]
    assert ages[0] > 2
    preview = engine.run("mirror", "failover", *names, "--dry-run").stderr
    assert "and repeats at least 40 records that it has committed since" in preview
    assert "SKIP" not in preview

    assert output in offset_errors(engine)["OFFSETS_WAIT"]
    groups.commit(here, f"{topic_name}-new", inbox, {0: 60})  # Without an offset, it would start at the end.
    start = topics.log_starts(there, inbox)
    wait_until(lambda: groups.committed(there, f"{topic_name}-new", inbox, 1) == start, "the log start")

    engine.pause(output)  # A paused mirror holds nothing back, so the group is named.
    wait_until_copied(60)
    assert "MAY SKIP RECORDS" in engine.run("mirror", "failover", *names, "--dry-run").stderr
    engine.resume(output)
    assert engine.stop() == 0
    engine = start_engine(state_topic=engine.state_topic)
    wait_until(lambda: "OFFSETS_WAIT" in offset_errors(engine), "the wait")
    assert "would skip records" in engine.run("link", "readiness", "link", code=1).stdout
    other.commit_transaction(60)
    wait_until(lambda: not offset_errors(engine), "the report to end")
    wait_until(lambda: "SKIP" not in engine.run("mirror", "failover", *names, "--dry-run").stderr, "the warning to end")


def test_the_last_committed_offset_is_copied_while_the_next_transaction_is_open(
    source_cluster, destination_cluster, start_engine, topic_name
):
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    topics.create(here, topic_name)
    producer = cutover.transactional(source_cluster, topic_name)
    with groups.member(here, topic_name, topic_name) as member:
        for offset in (30, 50):
            producer.begin_transaction()
            producer.send_offsets_to_transaction(
                [TopicPartition(topic_name, 0, offset)], member.consumer_group_metadata(), 60
            )
            if offset == 30:
                producer.commit_transaction(60)
        linked(source_cluster, start_engine(), topic_name, [topic_name])
        wait_until(lambda: groups.committed(there, topic_name, topic_name, 1) == {0: 30}, "the committed offset")
        producer.abort_transaction(60)


@pytest.mark.nightly
@pytest.mark.empty_topics  # Without DESCRIBE on the cluster, seeding takes a minute.
def test_a_failover_asks_the_source_how_much_is_missing(source_cluster, secured_clusters, start_engine, topic_name):
    """The engine has stopped fetching, because it has lost its permissions on the mirror."""
    local, state_topic = secured_clusters[1], f"_state-{topic_name}"
    rights.grant(local.bootstrap_servers, "alice", rights.local(topic_name, state_topic))
    engine = start_engine(
        local.sasl_bootstrap_servers,
        state_topic=state_topic,
        settings=ways.plain_text("alice", "s", "PLAIN").settings(),
    )
    linked(source_cluster, engine, topic_name, [topic_name])
    denied = rights.acl(topic_name, "User:alice", AclOperation.ALL, AclPermissionType.DENY)
    rights.create(local.bootstrap_servers, denied)
    add_records(source_cluster, topic_name, 1)
    wait_until(lambda: engine.mirror(topic_name).lag.age_ms > 2000, "the fetches to stop")
    add_records(source_cluster, topic_name, 99)
    assert engine.mirror(topic_name).lag.records <= 1
    assert "100 records of 1 partition are missing" in engine.run("mirror", "failover", topic_name, "--no-wait").stderr
    rights.delete(local.bootstrap_servers, denied)
    cutover.wait_for_state(engine, [topic_name], "STOPPED")
    assert engine.mirror(topic_name).missing_at_failover.records == 100


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("side", "is_leader"),
    [
        ("source", False),
        ("source", True),
        ("destination", False),
        ("destination", True),
    ],
)
def test_a_coordinator_that_hangs_delays_only_its_own_groups(start_cluster, start_engine, topic_name, side, is_leader):
    """Its requests for groups get no response, while it stays in its cluster. It may also lead the partition."""
    clusters = {
        role: start_cluster(nodes=2 if role == side else 1, name=role, past=past)
        for role, past in (("source", SOURCE), ("destination", DESTINATION))
    }
    here, there = (cluster.bootstrap_servers for cluster in clusters.values())
    names = [f"{topic_name}-{number}" for number in range(12)]
    with cutover.behind_proxies(clusters[side]) as proxies:
        through = ",".join(proxy.bootstrap_servers for proxy in proxies.values())
        engine = start_engine(through if side == "destination" else there)
        linked(clusters["source"], engine, topic_name, [topic_name], bootstrap=through if side == "source" else "")

        def at(offset):
            return {name for name in names if groups.committed(there, name, topic_name, 1) == {0: offset}}

        for name in names:
            groups.commit(here, name, topic_name, {0: 11})
        wait_until(lambda: at(11) == set(names), "all groups")
        admin = topics.admin(clusters[side].bootstrap_servers)
        nodes = {name: found.result(30).coordinator.id for name, found in admin.describe_consumer_groups(names).items()}
        leader = topics.leaders(clusters[side].bootstrap_servers, topic_name)[0]
        late, hanging = next((name, node) for name, node in nodes.items() if (node == leader) == is_leader)
        others = {name for name in names if nodes[name] != hanging}
        assert others
        proxies[hanging].stall(frozenset({8, 9, 16}))  # OffsetCommit, OffsetFetch and ListGroups
        wait_until(lambda: proxies[hanging].held, "a request to hang")
        for offset in (12, 13, 14):
            for name in names:
                groups.commit(here, name, topic_name, {0: offset})
            wait_until(lambda offset=offset: at(offset) == others, "the groups of the other coordinator")
        ages = {
            one["name"]: one["offsets_age_ms"] for one in as_json(engine, "link", "group", "list", "link")["groups"]
        }
        assert ages[late] > max(ages[name] for name in others)
        proxies[hanging].heal()
        wait_until(lambda: at(14) == set(names), "all groups")


def _with_held_output(source, destination, engine, name, **link):
    """Let a group commit 60 while its output is delayed, after 20 was copied. Return the topics, and a reader of the copy."""
    inbox, output = names = [f"{name}-in", f"{name}-out"]
    linked(source, engine, name, names, **link)

    def copied():
        return groups.committed(destination.bootstrap_servers, name, inbox, 1)

    groups.commit(source.bootstrap_servers, name, inbox, {0: 20})
    wait_until(lambda: copied() == {0: 20}, "the first offset")
    other = cutover.transactional(source, name)
    other.begin_transaction()
    other.produce(output, b"holds the partition back")
    other.flush(30)
    add_records(source, output, 40)
    groups.commit(source.bootstrap_servers, name, inbox, {0: 60})
    wait_until(lambda: _age(engine) > 3000, "a run that waits for the output")
    return inbox, output, other, copied


@pytest.mark.nightly
def test_a_source_that_dies_during_the_wait_leaves_the_safe_offsets(
    start_cluster, destination_cluster, start_engine, topic_name
):
    source, engine = start_cluster(), start_engine()
    *_, copied = _with_held_output(source, destination_cluster, engine, topic_name)
    source.nodes[0].kill()
    wait_until(lambda: _age(engine) > 16_000 or copied() != {0: 20}, "further runs")
    assert copied() == {0: 20}


@pytest.mark.nightly
def test_an_output_that_is_failed_over_first_still_holds_offsets_back(
    source_cluster, destination_cluster, start_engine, topic_name
):
    engine = start_engine()
    _, output, other, copied = _with_held_output(source_cluster, destination_cluster, engine, topic_name)
    engine.run("mirror", "failover", output)
    age = _age(engine)
    wait_until(lambda: _age(engine) > age + 3000 or copied() != {0: 20}, "further runs")
    assert copied() == {0: 20}
    assert output in offset_errors(engine)["OUTPUT_LEFT_BEHIND"]
    other.abort_transaction(30)
    engine.run("mirror", "delete", output, "--yes")
    wait_until(lambda: copied() == {0: 60}, "the advice to help")


@pytest.mark.nightly
def test_the_promote_of_an_input_waits_for_a_stuck_output(
    source_cluster, destination_cluster, start_engine, topic_name
):
    engine = start_engine()
    inbox, output, other, copied = _with_held_output(source_cluster, destination_cluster, engine, topic_name)
    engine.run("mirror", "promote", inbox, output, "--no-wait")
    cutover.wait_for_detail(engine, inbox, "may have written to")
    assert copied() == {0: 20}
    other.abort_transaction(30)
    cutover.wait_for_state(engine, [inbox, output], "STOPPED")
    assert copied() == {0: 60}


@pytest.mark.change
def test_the_offsets_of_a_connector_wait_for_its_output(source_cluster, destination_cluster, start_engine, topic_name):
    engine, output, offsets = start_engine(), f"{topic_name}-out", f"{topic_name}-connect-offsets"
    linked(source_cluster, engine, topic_name, [output, offsets])
    other = cutover.transactional(source_cluster, topic_name)
    other.begin_transaction()
    other.produce(output, b"holds the partition back")
    other.flush(30)
    add_records(source_cluster, output, 40)
    add_records(source_cluster, offsets, 1)
    wait_until(lambda: f"their output: {output}" in str(engine.status()), "the reason")
    assert topics.log_ends(destination_cluster.bootstrap_servers, offsets) == {0: cutover.RECORDS}
    assert engine.mirror(offsets).lag.records == 1
    other.abort_transaction(30)

    def has_followed():
        add_records(source_cluster, offsets, 1)  # A connector that never rests.
        return topics.log_ends(destination_cluster.bootstrap_servers, offsets)[0] > cutover.RECORDS + 3

    wait_until(has_followed, "the offsets to follow")
    engine.run("mirror", "promote", output, offsets, "--together", "--yes")
    ends = [topics.log_ends(each.bootstrap_servers, offsets) for each in (source_cluster, destination_cluster)]
    assert ends[0] == ends[1]


@pytest.mark.nightly
def test_a_position_in_an_open_transaction_waits_for_its_output(
    source_cluster, destination_cluster, start_engine, topic_name
):
    engine, output, offsets = start_engine(), f"{topic_name}-out", f"{topic_name}-connect-offsets"
    linked(source_cluster, engine, topic_name, [output, offsets])
    slow, first, second = (cutover.transactional(source_cluster, f"{topic_name}-{task}") for task in range(3))
    for task, names in ((slow, [output]), (first, [offsets]), (second, [output, offsets])):
        task.begin_transaction()
        for name in names:
            task.produce(name, b"value")
            task.flush(30)
    first.commit_transaction(30)

    def copied():
        return topics.log_ends(destination_cluster.bootstrap_servers, offsets)[0] - cutover.RECORDS

    wait_until(lambda: copied() == 1, "the first position")
    second.commit_transaction(30)
    wait_until(lambda: copied() > 1 or f"their output: {output}" in str(engine.status()), "the reason")
    assert copied() == 1
    slow.abort_transaction(30)
    wait_until(lambda: copied() > 1, "the second position")
