"""Invariant 5: what an operator sees before a decision is true."""

from clusterlink_proto import v1
from tests.operators.scene import REMOTE, Violation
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
        # Below its log start, a mirror has left out records on purpose, or its own retention has ended.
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
