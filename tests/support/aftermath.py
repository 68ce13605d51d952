"""What every judge of applications checks besides the records: committed offsets and topic settings.

An application can read every record once and still be harmed. If it has stopped committing, it repeats everything at its
next restart. If its topic has got the defaults of the other cluster, it loses records a week later.
"""

from tests.support import topics
from tests.support.waiting import MAX_WAIT, wait_until


def settings_of(bootstrap, names):
    """Return the effective settings and the number of partitions of topics."""
    found = topics.admin(bootstrap).list_topics(timeout=MAX_WAIT).topics
    return {name: {**topics.settings(bootstrap, name), "partitions": len(found[name].partitions)} for name in names}


def changed_settings(before, after):
    """Return a fault for each setting that differs between two results of `settings_of`."""
    return [
        f"{topic} has {name}={after[topic].get(name)} instead of {value}"
        for topic, settings in before.items()
        for name, value in settings.items()
        if after[topic].get(name) != value
    ]


def wrong_offsets(committed, record_ends, log_ends):
    """Return a fault for each partition in which a group that has read everything would repeat or skip records.

    Args:
        committed: Offsets of the group, by partition.
        record_ends: Offset after the last record. Markers may follow it.
        log_ends: Offset of the next record that is written.
    """
    return [
        f"{place} is committed at {committed.get(place)}, but its records end at {end} and its log at {log_ends[place]}"
        for place, end in sorted(record_ends.items())
        if not end <= committed.get(place, -1) <= log_ends[place]
    ]


def assert_settle(faults, what):
    """Wait until a function returns no faults. Clients commit, and links copy, at intervals."""

    def are_gone():
        found = faults()
        assert not found, found
        return True

    wait_until(are_gone, what, pause=0.5)
