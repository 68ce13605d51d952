"""Invariant 5: what an operator sees before a decision is true."""

from clusterlink_proto import v1
from tests.operators.snapshot import LINK, REMOTE, Violation
from tests.support.waiting import MAX_WAIT


def preview(engine, snapshot):
    """Return the results of the preview of a failover."""
    request = v1.ChangeMirrorTopicsRequest(
        action=v1.MIRROR_TOPIC_ACTION_FAILOVER, names=list(snapshot.mirrors), validate_only=True
    )
    return engine.mirror_topics.ChangeMirrorTopics(request, timeout=MAX_WAIT).results if snapshot.mirrors else []


def understated_loss(results, snapshot, ledger):
    """Yield where a preview is below the ledger's loss at the time that it names, unless it says that it does not know.

    The snapshot must be newer than the preview, because records are copied meanwhile.
    """
    for result in results:
        mirror, lag = snapshot.mirrors.get(result.name), result.mirror_topic.lag
        if mirror is None or result.reason or lag.unknown_partitions or mirror.place not in snapshot.logs:
            continue
        source, copy = ledger.copies[mirror.source], ledger.copies[mirror.place]
        if (source.id, copy.id) != (result.mirror_topic.source_topic_id, result.mirror_topic.topic_id):
            continue
        present = snapshot.records(mirror.source) if mirror.source in snapshot.logs else source.had - source.ended
        lost = {
            record for record in present - copy.had if ledger.acknowledged.get(record, 0) < lag.as_of.ToMilliseconds()
        }
        # `false_facts` counts those below its log start.
        lost = {
            record for record in lost if record.offset >= snapshot.logs[mirror.place].starts.get(record.partition, 0)
        }
        if len(lost) > lag.records + lag.diverged:
            yield Violation(5, "a preview understates the loss", f"{mirror} lacks {sorted(lost)}, not {lag.records}")


def false_health(engine, snapshot, ledger):
    """Yield the selected topics that are not being copied although `status` has no problem."""
    if snapshot.link is None or engine.status().problem_count:
        return
    copied = {
        place
        for mirror in snapshot.mirrors.values()
        if mirror.is_copying or mirror.is_pending
        for place in (mirror.source, mirror.place)
    }
    for place in snapshot.logs.keys() - copied:
        if place.side == REMOTE and snapshot.selects(place.name) and place.name not in ledger.detached:
            yield Violation(5, "healthy although a topic is not copied", place)


def false_facts(snapshot):
    """Yield where the engine's description of a mirror topic differs from what both clusters show."""
    for mirror in snapshot.mirrors.values():
        if not (snapshot.is_connected and snapshot.has_source(mirror) and mirror.place in snapshot.logs):
            continue
        source, copy, said = snapshot.logs[mirror.source], snapshot.logs[mirror.place], mirror.message
        older = sum(max(start - source.starts.get(index, start), 0) for index, start in copy.starts.items())
        if mirror.is_copying and said.lag.left_out != older:
            yield Violation(5, "older records are miscounted", f"{mirror} lacks {older}, not {said.lag.left_out}")
        if mirror.is_stopped and said.producers_blocked and source.settings["max.message.bytes"] != "78":
            yield Violation(5, "a lifted block is reported", mirror)


def is_ready(engine):
    """Return whether the link is said to be ready for a failover."""
    found = engine.links.GetLinkReadiness(v1.GetLinkReadinessRequest(link=LINK), timeout=MAX_WAIT).findings
    return all(
        each.status != v1.READINESS_STATUS_NOT_READY and each.status != v1.READINESS_STATUS_UNKNOWN for each in found
    )


def first_copies(snapshot, ledger):
    """Return the working mirror topics that lack records from before they began to copy."""

    def lacks_some(mirror):
        starts, since = snapshot.logs[mirror.place].starts, mirror.message.state_since.ToMilliseconds()
        lacking = mirror.outside_ranges(snapshot.records(mirror.source) - ledger.copies[mirror.place].had)
        return any(
            each.offset >= starts.get(each.partition, 0) and ledger.acknowledged.get(each, 0) < since
            for each in lacking
        )

    working = (mirror for mirror in snapshot.mirrors.values() if mirror.is_copying and mirror.place in snapshot.logs)
    return [mirror for mirror in working if snapshot.has_source(mirror) and lacks_some(mirror)]
