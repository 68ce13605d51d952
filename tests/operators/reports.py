"""Invariant 5: what an operator sees before a decision is true."""

from clusterlink_proto import v1
from tests.operators.scene import LINK, REMOTE, Violation
from tests.support.waiting import MAX_WAIT


def preview(engine, scene):
    """Return the results of the preview of a failover."""
    request = v1.ChangeMirrorTopicsRequest(
        action=v1.MIRROR_TOPIC_ACTION_FAILOVER, names=list(scene.mirrors), validate_only=True
    )
    return engine.mirror_topics.ChangeMirrorTopics(request, timeout=MAX_WAIT).results if scene.mirrors else []


def understated_loss(results, scene, ledger):
    """Yield where a preview is below the ledger's loss at the time that it names, unless it says that it does not know.

    The scene must be newer than the preview, because records are copied meanwhile.
    """
    for result in results:
        mirror, lag = scene.mirrors.get(result.name), result.mirror_topic.lag
        if mirror is None or result.reason or lag.unknown_partitions or mirror.place not in scene.logs:
            continue
        source, copy = ledger.copies[mirror.source], ledger.copies[mirror.place]
        if (source.id, copy.id) != (result.mirror_topic.source_topic_id, result.mirror_topic.topic_id):
            continue
        present = scene.records(mirror.source) if mirror.source in scene.logs else source.had - source.ended
        lost = {
            record for record in present - copy.had if ledger.acknowledged.get(record, 0) < lag.as_of.ToMilliseconds()
        }
        # `false_facts` counts those below its log start.
        lost = {record for record in lost if record.offset >= scene.logs[mirror.place].starts.get(record.partition, 0)}
        if len(lost) > lag.records + lag.diverged:
            yield Violation(5, "a preview understates the loss", f"{mirror} lacks {sorted(lost)}, not {lag.records}")


def false_health(engine, scene, ledger):
    """Yield the selected topics that are not being copied although `status` has no problem."""
    if scene.link is None or engine.status().problem_count:
        return
    copied = {
        place
        for mirror in scene.mirrors.values()
        if mirror.is_copying or mirror.is_pending
        for place in (mirror.source, mirror.place)
    }
    for place in scene.logs.keys() - copied:
        if place.side == REMOTE and scene.selects(place.name) and place.name not in ledger.detached:
            yield Violation(5, "healthy although a topic is not copied", place)


def false_facts(scene):
    """Yield where the engine's description of a mirror topic differs from what both clusters show."""
    for mirror in scene.mirrors.values():
        if not (scene.is_connected and scene.has_source(mirror) and mirror.place in scene.logs):
            continue
        source, copy, said = scene.logs[mirror.source], scene.logs[mirror.place], mirror.message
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


def first_copies(scene, ledger):
    """Return the working mirror topics that lack records from before they began to copy."""

    def lacks_some(mirror):
        starts, since = scene.logs[mirror.place].starts, mirror.message.state_since.ToMilliseconds()
        lacking = mirror.outside_ranges(scene.records(mirror.source) - ledger.copies[mirror.place].had)
        return any(
            each.offset >= starts.get(each.partition, 0) and ledger.acknowledged.get(each, 0) < since
            for each in lacking
        )

    working = (mirror for mirror in scene.mirrors.values() if mirror.is_copying and mirror.place in scene.logs)
    return [mirror for mirror in working if scene.has_source(mirror) and lacks_some(mirror)]
