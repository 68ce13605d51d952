"""Topics continue in place after logs were cut, at high offsets, behind a route, and while the engine is killed."""

import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from kio.schema.alter_share_group_offsets.v0 import request as share

from clusterlink_engine.devkit import ports
from clusterlink_proto import v1
from tests.support import calls, groups, produce, reading, segments, set_aside, topics
from tests.support.clusters import AS_WRITTEN, DESTINATION, SOURCE
from tests.support.cutover import RECORDS, linked, logged_errors, transactional, wait_for_state
from tests.support.ranges import assert_differ_as_stored, differences
from tests.support.waiting import wait_until
from tests.switchover.gateway import GatewayProcess

_BOTH_WAYS = v1.LINK_MODE_BIDIRECTIONAL
_KEEP = "--differences=keep"
_MAX_WRITES = 40

# Offset at which the old cluster has failed over, with the records that it is going to lose.
_FAILOVER = RECORDS + 200


def _write(cluster, name, count, seed):
    produce.write(cluster.bootstrap_servers, name, produce.random_bytes(count, 100, seed=seed))


def _end(cluster, name):
    return topics.log_ends(cluster.bootstrap_servers, name)[0]


def _ids(engine, name):
    return {engine.mirror(name).topic_id, engine.mirror(name).source_topic_id}


def _offset(cluster, group, name):
    return groups.committed(cluster.bootstrap_servers, group, name, 1).get(0)


def _commit(cluster, group, name, offset):
    groups.commit(cluster.bootstrap_servers, group, name, {0: offset})


def _segment(cluster, name):
    return max(Path(cluster.directory).rglob(f"{name}-0/*.log"))


def _restart_with(cluster, sizes):
    """Kill the only broker, and start it with some segment files cut to a size."""
    (node,) = cluster.nodes
    node.kill()
    for path, size in sizes.items():
        with path.open("r+b") as file:
            file.truncate(size)
    node.start()


@pytest.mark.change
@pytest.mark.parametrize("keeps", [pytest.param(False, marks=pytest.mark.nightly), True], ids=["default", "keep"])
def test_the_old_cluster_returns_with_logs_that_were_cut(
    source_cluster, destination_cluster, start_engine, topic_name, keeps
):
    old, new, group, stays = source_cluster, destination_cluster, f"{topic_name}-group", f"stays-{topic_name}"
    growth = {
        f"{topic_name}-shorter": 0,
        f"{topic_name}-below": 50,
        f"{topic_name}-same": 200,
        f"{topic_name}-beyond": 250,
    }
    engine = linked(old, start_engine(), topic_name, growth, mode=_BOTH_WAYS)
    sizes = {path: path.stat().st_size for path in (_segment(old, name) for name in growth)}
    for name in growth:
        _write(old, name, _FAILOVER - RECORDS, seed=1)
        engine.wait_until_caught_up(name, old)
        _commit(old, stays, name, _FAILOVER)
    before = {name: _ids(engine, name) for name in growth}
    engine.run("failover", "link", "--yes")
    _restart_with(old, sizes)
    for name, count in growth.items():
        wait_until(lambda name=name: _end(old, name) == RECORDS, "the shorter log")
        _write(old, name, count, seed=2)
        _write(new, name, 20, seed=3)
        _commit(old, group, name, _FAILOVER)
        _commit(new, group, name, RECORDS + 10)

    failback = ["failback", "link", "--yes", *[_KEEP] * keeps]
    if keeps:
        assert f'the group "{group}" has not passed' in engine.run(*failback, "--verbose", code=3).stdout
        for name in filter(growth.get, growth):
            _commit(new, group, name, _FAILOVER + 20)
    engine.run(*failback)

    for name, count in growth.items():
        is_kept, end = keeps and count > 0, RECORDS + count
        _write(old, name, 5, seed=4)
        assert assert_differ_as_stored(engine, old, new, name) == [(0, RECORDS, end)] * is_kept
        assert (_ids(engine, name) == before[name]) == (keeps or not count)
        # Inside a range, the group has read none of the records that this cluster has there.
        moved = RECORDS if end > _FAILOVER + 20 else _FAILOVER + 20
        assert _offset(old, group, name) == (moved if is_kept else RECORDS + 10), name
        # The group that has not moved has read the lost records, which the other cluster brings back.
        assert _offset(old, stays, name) == (min(end, _FAILOVER) if is_kept else RECORDS if count else _FAILOVER), name


@pytest.mark.nightly
def test_a_log_above_32_bits_continues_in_each_use(source_cluster, destination_cluster, start_engine, topic_name):
    old, new, name, group = source_cluster, destination_cluster, topic_name, f"{topic_name}-group"
    shape = segments.Shape(records=2000, partitions=1, start=2**32 + 7, is_transactional=True, abort_every=5)
    for cluster in (old, new):
        topics.create(cluster.bootstrap_servers, name, config=AS_WRITTEN, is_empty=True)
    segments.plant(old, {name: shape})
    segments.plant(new, {name: shape})
    new.nodes[0].kill()
    _segment(new, name).write_bytes(_segment(old, name).read_bytes())  # Each planted log has its own timestamps.
    new.nodes[0].start()
    engine = linked(old, start_engine(), name, [], mode=_BOTH_WAYS)
    engine.run("mirror", "create", name, "--link", "link", "--adopt")
    before = _ids(engine, name)

    def check(seed):
        _write(old, name, 30, seed)
        found = assert_differ_as_stored(engine, old, new, name)
        assert _ids(engine, name) == before
        return found

    assert check(1) == []
    for seed, back in enumerate((["failover", "link", "--undo"], ["failback", "link"]), 2):
        engine.run("failover", "link", "--yes")
        _write(old if "--undo" in back else new, name, 30, 10 + seed)
        engine.run(*back, "--yes")
        assert check(seed) == []

    parted = _end(old, name)
    engine.run("failover", "link", "--yes")
    _write(old, name, 9, seed=4)
    _write(new, name, 2, seed=5)
    _commit(new, group, name, parted + 2)
    engine.run("failback", "link", "--yes", _KEEP)
    assert (check(6), _offset(old, group, name)) == ([(0, parted, parted + 9)], parted)

    stray = _end(new, name)
    _write(new, name, 1, seed=7)
    wait_for_state(engine, [name], "FAILED")
    engine.run("mirror", "repair", name, _KEEP, "--yes")
    assert check(8) == [(0, parted, parted + 9), (0, stray, stray + 1)]
    engine.run("mirror", "repair", name, "--differences", "trim", "--yes")
    assert (check(9), topics.log_starts(new.bootstrap_servers, name)) == ([], {0: stray + 1})
    assert topics.log_starts(old.bootstrap_servers, name) == {0: shape.start}
    engine.verify("link")


def _before_failback(engine, old, new, name):
    engine.run("failover", "link", "--yes")
    _write(old, name, 30, seed=1)
    _write(new, name, 5, seed=2)
    _commit(old, name, name, RECORDS + 40)
    _commit(new, name, name, RECORDS + 5)
    return ["failback", "link", "--yes", _KEEP], [(0, RECORDS, RECORDS + 30)], RECORDS


def _before_undo(engine, old, new, name):
    engine.run("failover", "link", "--yes")
    _write(new, name, 8, seed=1)
    _write(old, name, 20, seed=2)
    _commit(old, name, name, RECORDS - 20)
    _commit(new, name, name, RECORDS + 8)
    return ["failover", "link", "--undo", "--yes", _KEEP], [(0, RECORDS, RECORDS + 8)], RECORDS - 20


def _before_trim(engine, old, new, name):
    _write(new, name, 2, seed=1)
    wait_for_state(engine, [name], "FAILED")
    _write(old, name, 20, seed=2)
    _commit(old, name, name, RECORDS + 10)
    return ["mirror", "repair", name, "--differences", "trim", "--yes"], [], RECORDS + 10


def _before_adoption(engine, old, _, name):
    _write(old, name, 20, seed=1)
    _commit(old, name, name, RECORDS + 10)
    engine.run("link", "update", "link", "--include-topics", name)
    return ["mirror", "adopt", "--link", "link", "--all", "--yes"], [], RECORDS + 10


def _is_killed_during(engine, write, command):
    """Run a command, and return whether the engine has made so many writes to its state. Then it was killed and started."""
    engine.crash_at(f"write:{write}:after")
    with ThreadPoolExecutor(1) as operator:
        run = operator.submit(engine.run, *command)
        wait_until(lambda: run.done() or not engine.running, "the end of the command or of the engine")
        is_killed = run.exception() is not None if run.done() else True
        if is_killed:
            assert engine.wait() == -signal.SIGKILL
        engine.kill()
        engine.start()
    return is_killed


@pytest.mark.nightly
@pytest.mark.parametrize(
    "prepare",
    [_before_failback, _before_undo, _before_trim, _before_adoption],
    ids=["failback", "undo", "trim", "adoption"],
)
def test_the_engine_is_killed_after_each_write(source_cluster, destination_cluster, start_engine, topic_name, prepare):
    old, new = source_cluster, destination_cluster
    for write in range(1, _MAX_WRITES):
        name = f"{topic_name}-{write}"
        engine = linked(old, start_engine(), name, [name])
        before, settings = _ids(engine, name), topics.settings(old.bootstrap_servers, name)
        if prepare is _before_adoption:
            engine.close()
            engine = linked(old, start_engine(), name, [])
        command, ranges, offset = prepare(engine, old, new, name)
        is_killed = _is_killed_during(engine, write, command)
        engine.run(*command)

        _write(old, name, 10, seed=3)
        assert (assert_differ_as_stored(engine, old, new, name), _ids(engine, name)) == (ranges, before)
        wait_until(
            lambda name=name, offset=offset: _offset(old, name, name) == _offset(new, name, name) == offset,
            f"the group to be at {offset} on both clusters",
        )
        start = RECORDS + 2 if prepare is _before_trim else topics.log_starts(old.bootstrap_servers, name)[0]
        assert topics.log_starts(new.bootstrap_servers, name) == {0: start}
        assert topics.settings(old.bootstrap_servers, name) == settings
        stray = f"Another client wrote offsets {RECORDS} to {RECORDS + 1} "
        assert not [line for line in logged_errors(engine) if prepare is not _before_trim or stray not in line]
        engine.close()
        if not is_killed:
            break
    assert (is_killed, write > 1) == (False, True)


@pytest.mark.nightly
def test_a_route_moves_no_group_into_or_before_a_kept_tail(
    source_cluster, destination_cluster, start_engine, topic_name
):
    old, new, name, group = source_cluster, destination_cluster, topic_name, f"{topic_name}-group"
    engine = linked(old, start_engine(), name, [name], mode=_BOTH_WAYS)
    address = f"127.0.0.1:{ports.free_ports(3).start}"
    engine.run("route", "create", "apps", "--link", "link", "--advertise", address, f"--topic={name}")
    gateway = GatewayProcess("apps", "gateway", address, engine, engine.log_file.parent)
    away = ["switchover", "apps", "--to", "local", "--max-pause", "20s", "--yes"]
    try:
        gateway.start()
        engine.pause(name)
        _write(old, name, 30, seed=1)
        engine.run("route", "failover", "apps", "--yes", "--skip-offsets", "0")
        _write(new, name, 5, seed=2)
        _commit(new, group, name, RECORDS + 2)

        failback = ["failback", "link", "--yes", _KEEP]
        assert f'the group "{group}" has not passed' in engine.run(*failback, "--timeout", "20", code=3).stdout
        _commit(new, group, name, RECORDS + 5)
        engine.run(*failback)
        assert _offset(old, group, name) == RECORDS  # It has read none of the tail.
        _write(old, name, 10, seed=3)
        assert assert_differ_as_stored(engine, old, new, name) == [(0, RECORDS, RECORDS + 30)]
        _commit(old, group, name, RECORDS + 30)
        wait_until(lambda: _offset(new, group, name) == RECORDS + 30, "the offset sync to go on")

        for offset in (RECORDS - 10, RECORDS, RECORDS + 29):
            _commit(old, group, name, offset)
            refused = engine.run(*away, code=1)
            assert f'the group "{group}" has not passed' in " ".join((refused.stdout + refused.stderr).split())
        _commit(old, group, name, RECORDS + 30)
        engine.run(*away)
        assert _offset(new, group, name) == RECORDS + 30
        _write(new, name, 10, seed=4)
        assert assert_differ_as_stored(engine, new, old, name) == [(0, RECORDS, RECORDS + 30)]
    finally:
        gateway.kill()


@pytest.mark.nightly
def test_a_cut_has_taken_the_commit_of_a_transaction(source_cluster, destination_cluster, start_engine, topic_name):
    """The coordinator has ended the transaction, so no timeout ends it in the log."""
    old, new, name = source_cluster, destination_cluster, topic_name
    engine = linked(old, start_engine(), name, [name], mode=_BOTH_WAYS)
    producer = transactional(old, name)
    producer.begin_transaction()
    producer.produce(name, b"committed")
    producer.flush(30)
    sizes = {_segment(old, name): _segment(old, name).stat().st_size}
    producer.commit_transaction(30)
    wait_until(lambda: _end(new, name) == RECORDS + 2, "the copy of the transaction")
    engine.run("failover", "link", "--yes")
    _restart_with(old, sizes)
    _write(new, name, 5, seed=1)

    refused = engine.run("failback", "link", "--yes", _KEEP, "--timeout", "15", "--verbose", code=1).stderr
    assert "kafka-transactions.sh" in refused
    engine.run("failback", "link", "--yes")
    assert assert_differ_as_stored(engine, old, new, name) == []


@pytest.mark.nightly
def test_a_former_source_loses_a_tail_that_was_set_aside(source_cluster, destination_cluster, start_engine, topic_name):
    """Other records get the same offsets."""
    old, new, name = source_cluster, destination_cluster, topic_name
    engine = linked(old, start_engine(), name, [name], mode=_BOTH_WAYS)
    engine.run("failover", "link", "--yes")
    sizes = {_segment(old, name): _segment(old, name).stat().st_size}
    _write(old, name, 5, seed=1)
    wait_until(lambda: len(set_aside.aside(engine, new, name)) == 5, "the first tail to be set aside")
    _restart_with(old, sizes)
    _write(old, name, 5, seed=2)
    engine.run("failback", "link", "--yes")
    engine.run("replay", "link", "--yes")
    written = [record.value for seed in (1, 2) for record in produce.random_bytes(5, 100, seed=seed)]
    assert [record.value for record in set_aside.replayed(old, name)] == written


@pytest.mark.nightly
def test_keeping_deletes_nothing_if_the_source_starts_after_the_old_end(
    source_cluster, destination_cluster, start_engine, topic_name
):
    old, new, name = source_cluster, destination_cluster, topic_name
    engine = linked(old, start_engine(), name, [name], mode=_BOTH_WAYS)
    engine.run("failover", "link", "--yes")
    _write(old, name, 10, seed=1)
    _write(new, name, 100, seed=2)
    topics.delete_records(new.bootstrap_servers, name, {0: RECORDS + 50})
    before = reading.visible(old.bootstrap_servers, name)

    engine.run("failback", "link", "--yes", _KEEP)
    _write(old, name, 10, seed=3)
    wait_until(lambda: _end(new, name) == _end(old, name), "the mirror to catch up")
    assert reading.visible(old.bootstrap_servers, name)[: len(before)] == before
    assert differences(old, new, name) == set()


@pytest.mark.nightly
def test_a_promote_waits_for_a_share_group_before_a_range(start_cluster, start_engine, topic_name):
    old, new = (
        start_cluster(groups.SHARE_VERSION, 1, groups.SHARE_GROUPS, past=past) for past in (SOURCE, DESTINATION)
    )
    name, group = topic_name, f"{topic_name}-group"
    engine = linked(old, start_engine(new.bootstrap_servers), name, [name])
    _write(new, name, 8, seed=1)
    wait_for_state(engine, [name], "FAILED")
    _write(old, name, 20, seed=2)
    engine.run("mirror", "repair", name, _KEEP, "--yes")
    assert assert_differ_as_stored(engine, old, new, name) == [(0, RECORDS, RECORDS + 8)]

    _set_start(old, group, name, RECORDS + 2)
    engine.promote(name)
    wait_until(
        lambda: engine.state(name) == "STOPPED" or "has not passed" in engine.mirror(name).state_detail, "a verdict"
    )
    assert f'the group "{group}" has not passed' in engine.mirror(name).state_detail, engine.state(name)
    _set_start(old, group, name, RECORDS + 8)
    wait_for_state(engine, [name], "STOPPED")


def _set_start(cluster, group, name, offset):
    """Set the start offset of a share group without members."""
    partition = share.AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=offset)
    topic = share.AlterShareGroupOffsetsRequestTopic(topic_name=name, partitions=(partition,))
    request = share.AlterShareGroupOffsetsRequest(group_id=group, topics=(topic,))
    calls.call(calls.coordinator_of(cluster, group, calls.GROUP), request)


@pytest.mark.nightly
def test_no_group_skips_records_that_only_the_old_cluster_has_deleted(
    source_cluster, destination_cluster, start_engine, topic_name
):
    old, new, name, group = source_cluster, destination_cluster, topic_name, f"{topic_name}-group"
    engine = linked(old, start_engine(), name, [name], mode=_BOTH_WAYS)
    engine.run("failover", "link", "--yes")
    topics.delete_records(old.bootstrap_servers, name, {0: RECORDS - 10})
    _write(new, name, 20, seed=1)
    _commit(new, group, name, RECORDS - 30)

    assert group in engine.run("failback", "link", "--yes", "--verbose", code=3).stdout
    _commit(new, group, name, RECORDS - 10)
    # The check uses the offsets that the offset sync has read last.
    wait_until(lambda: engine.run("failback", "link", "--yes", "--verbose"), "the failback to go on", pause=1)
    assert (assert_differ_as_stored(engine, old, new, name), _offset(old, group, name)) == ([], RECORDS - 10)


@pytest.mark.nightly
@pytest.mark.parametrize("choice", [_KEEP, "--differences=trim"])
def test_a_mirror_that_is_ahead_of_its_source_is_reversed(
    source_cluster, destination_cluster, start_engine, topic_name, choice
):
    old, new, name, group = source_cluster, destination_cluster, topic_name, f"{topic_name}-group"
    engine = linked(old, start_engine(), name, [name], mode=_BOTH_WAYS)
    engine.run("failover", "link", "--yes")
    _write(new, name, 8, seed=1)
    _write(old, name, 3, seed=2)
    engine.run("failover", "link", "--undo", "--yes", choice)
    _commit(old, group, name, RECORDS + 3)
    before = reading.visible(old.bootstrap_servers, name)

    engine.run("mirror", "reverse-and-start", name, "--yes")
    _write(new, name, 10, seed=3)
    assert assert_differ_as_stored(engine, new, old, name) == [(0, RECORDS, RECORDS + 3)] * (choice == _KEEP)
    assert reading.visible(old.bootstrap_servers, name)[: len(before)] == before
    assert _offset(new, group, name) == (RECORDS if choice == _KEEP else RECORDS + 8)
