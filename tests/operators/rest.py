"""State that the engine has to reach by itself after each step. What is missing at the deadline is a violation."""

from clusterlink_proto import v1
from tests.operators.snapshot import LOCAL, REMOTE, Violation

LONG_WAIT_MS = 3_600_000
"""Value of `--quiet-for` with which a promote or reverse waits until it is cancelled."""


def may_wait(snapshot, mirror):
    """Return whether an operation of a mirror topic has a reason not to end."""
    if mirror.stop == "FAILOVER" and mirror.place.side == LOCAL:
        return False
    if not snapshot.is_connected:
        return True
    if mirror.state in ("CREATING", "PENDING_SETUP_FOR_RESTORE"):
        return mirror.source not in snapshot.logs or mirror.message.paused
    is_patient = mirror.message.stop_options.quiet_for_ms >= LONG_WAIT_MS and mirror.stop != "FAILOVER"
    if mirror.stop not in ("", "FAILOVER") and (
        "has not passed" in mirror.message.state_detail or _is_ahead(snapshot, mirror)
    ):
        return True
    return is_patient or (mirror.stop != "FAILOVER" and not snapshot.has_source(mirror))


def _is_ahead(snapshot, mirror):
    """Return whether a mirror has continued behind the end of its source."""
    source, log = snapshot.logs.get(mirror.source), snapshot.logs.get(mirror.place)
    return bool(source and log) and any(end > source.ends.get(index, end) for index, end in log.ends.items())


def unrest(snapshot, ledger):
    """Yield everything that the engine still has to do."""
    if snapshot.is_connected and snapshot.link.state != v1.LINK_STATE_ACTIVE:
        yield Violation(4, "the link does not recover", snapshot.link.error_message)
    if snapshot.link and snapshot.link.remote_cluster.cluster_id == snapshot.local_id:
        yield Violation(1, "a topic can mirror itself", "the link has accepted the local cluster as its remote one")
    meets_another = (
        snapshot.is_built_again and not (snapshot.is_cut or snapshot.link.paused) and REMOTE in snapshot.running
    )
    if meets_another and snapshot.link.state != v1.LINK_STATE_FAILED:
        yield Violation(4, "another cluster is not noticed", v1.LinkState.Name(snapshot.link.state))
    changing = set()
    for mirror in snapshot.mirrors.values():
        yield from _of_mirror(snapshot, mirror, ledger)
        if mirror.is_pending or (mirror.is_stopped and not snapshot.is_connected and mirror.stop != "FAILOVER"):
            changing |= {mirror.source, mirror.place}
        elif not (snapshot.is_connected or mirror.place.side == LOCAL) or _may_be_blocked(snapshot, mirror):
            changing.add(mirror.place if mirror.is_reversed else mirror.source)
    for place, log in snapshot.logs.items():
        choices = ledger.copies[place].choices
        if choices.role == "normal" and place not in changing:
            yield from choices.compare(place, log.settings)
            yield from choices.compare_explicit(place, log.explicit)
            yield from _invented(snapshot, place, ledger)
    yield from _of_filters(snapshot, ledger)


def _may_be_blocked(snapshot, mirror):
    """Return whether the engine cannot yet take back the producer block of an operation that was given up."""
    return not snapshot.is_connected and mirror.message.producers_blocked


def _of_mirror(snapshot, mirror, ledger):
    if mirror.is_stopped or may_wait(snapshot, mirror):
        if snapshot.is_connected and mirror.is_copying:
            yield Violation(4, "a lost source is not noticed", mirror)
    elif mirror.is_copying and not mirror.is_pending and mirror.place in snapshot.logs:
        yield from _differences(snapshot, mirror, ledger)
    elif mirror.is_pending or mirror.state not in ("PAUSED", "FAILED"):
        yield Violation(4, f"{mirror.state} does not end", mirror)


def _differences(snapshot, mirror, ledger):
    """Yield how a mirror that says that it copies differs from its source."""
    source, log, choices = (
        snapshot.logs[mirror.source],
        snapshot.logs[mirror.place],
        ledger.copies[mirror.place].choices,
    )
    # After a kept tail or a trim, the mirror waits at the end of it for its source.
    kept = {each.partition: each.end_offset for each in mirror.message.diverged_ranges}
    if {
        index: max(end, kept.get(index, 0), log.starts.get(index, 0)) for index, end in source.ends.items()
    } != log.ends:
        yield Violation(4, "the mirror does not catch up", f"{mirror} ends at {log.ends}, not {source.ends}")
    elif missing := {
        one for one in mirror.outside_ranges(source.records - log.records) if one.offset >= log.starts[one.partition]
    }:
        # Each cluster compacts when it likes.
        newest = {(record.partition, record.key): record for record in sorted(source.records)}
        if not choices.is_compacted or missing & set(newest.values()):
            yield Violation(1, "records are not copied", f"{mirror} lacks {sorted(missing)}")
    elif choices.follows and any(log.starts[index] < start for index, start in source.starts.items()):
        yield Violation(2, "deletions are not followed", f"{mirror} starts at {log.starts}, not {source.starts}")
    yield from choices.compare(mirror.place, log.settings)
    yield from _invented(snapshot, mirror.place, ledger)


def _invented(snapshot, place, ledger):
    if invented := snapshot.records(place) - ledger.acknowledged.keys():
        yield Violation(1, "records are invented", f"{place} shows {sorted(invented)[:3]}")


def _of_filters(snapshot, ledger):
    """Yield the new topics of the active side that the link should mirror automatically."""
    if not snapshot.is_connected or any(mirror.is_stopped for mirror in snapshot.mirrors.values()):
        return
    for place in snapshot.unmirrored(snapshot.active_side):
        if snapshot.selects(place.name) and ledger.copies[place].is_new:
            yield Violation(3, "a new topic stays behind", f"{place} matches the filters, and is not mirrored")
