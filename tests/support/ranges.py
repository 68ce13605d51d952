"""Compare two topics without the engine, and check that they differ exactly where it says."""

from clusterlink_proto import v1
from tests.support import reading, topics
from tests.support.waiting import wait_until


def stored(engine, name):
    """Return the diverged ranges of a mirror topic as partition, first offset and end."""
    return [(each.partition, each.first_offset, each.end_offset) for each in engine.mirror(name).diverged_ranges]


def differences(one, other, name, *, is_compacted=False):
    """Return partition and offset of each committed record that two clusters do not both have, where both have that offset."""
    found, servers = set(), [cluster.bootstrap_servers for cluster in (one, other)]
    starts, ends = ([read(each, name) for each in servers] for read in (topics.log_starts, topics.log_ends))
    for index in ends[0]:
        window = range(max(each[index] for each in starts), min(each[index] for each in ends))
        ours, theirs = (_records(each, name, index, window) for each in servers)
        offsets = ours.keys() & theirs.keys() if is_compacted else ours.keys() | theirs.keys()
        found |= {(index, offset) for offset in offsets if ours.get(offset) != theirs.get(offset)}
    return found


def _records(servers, name, index, window):
    with reading.consumer(servers, "read_committed") as reader:
        found = reading.records(reader, name, index, window.start, window.stop)
        return {offset: reading.mirrored(content) for offset, content in found if offset in window}


def assert_differ_as_stored(engine, source, mirror, name, *, is_compacted=False):
    """Wait until the mirror has caught up. Then each stored range must begin with a difference, and none may be outside."""

    def has_caught_up():
        theirs, ours = (topics.log_ends(cluster.bootstrap_servers, name) for cluster in (source, mirror))
        states = (v1.MIRROR_TOPIC_STATE_ACTIVE, v1.MIRROR_TOPIC_STATE_DEGRADED)
        return engine.mirror(name).state in states and all(ours.get(index, -1) >= end for index, end in theirs.items())

    wait_until(has_caught_up, f"{name} to catch up")
    found, ranges = differences(source, mirror, name, is_compacted=is_compacted), stored(engine, name)
    outside = {
        (index, offset)
        for index, offset in found
        if not any(index == at and first <= offset < end for at, first, end in ranges)
    }
    assert not outside, f"{name} differs outside of {ranges}: {sorted(outside)[:10]}"
    ends = topics.log_ends(source.bootstrap_servers, name)
    assert all((index, first) in found for index, first, _ in ranges if first < ends[index]), (
        ranges,
        sorted(found)[:10],
    )
    assert engine.state(name) == ("DEGRADED" if ranges else "ACTIVE")
    return ranges
