"""Methods and messages for the sets of records that were set aside."""

import asyncio
from collections.abc import Sequence

from clusterlink_engine.api import convert_mirrors
from clusterlink_engine.api.calls import Method
from clusterlink_engine.base.errors import NotFoundError
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model.lost_records import Part, RecordStatus
from clusterlink_engine.model.record_sets import RecordSet
from clusterlink_engine.set_aside.encoding import as_written
from clusterlink_engine.wire.records.contents import Record
from clusterlink_proto import v1


def record_set_methods(leader: Leader) -> dict[str, Method]:
    """Return the methods by name."""
    sets = leader.sets

    async def list_all(request: v1.ListRecordSetsRequest) -> v1.ListRecordSetsResponse:
        return v1.ListRecordSetsResponse(sets=messages(leader, sets.list(request.link)))

    async def read(request: v1.ReadRecordSetRequest) -> v1.ReadRecordSetResponse:
        topic = sets.get(request.id).source_topic
        return await asyncio.to_thread(_page, topic, *await sets.read(request.id, request.position))

    async def drop(request: v1.DropRecordSetsRequest) -> v1.DropRecordSetsResponse:
        if others := [name for name in request.ids if request.link not in ("", sets.get(name).link)]:
            text = f'The set "{others[0]}" does not belong to the link "{request.link}", so nothing was dropped.'
            raise NotFoundError(text, field="ids", reason="RECORD_SET_NOT_FOUND")
        await sets.drop(set(request.ids))
        return v1.DropRecordSetsResponse()

    async def mark_saved(request: v1.MarkRecordSetSavedRequest) -> v1.MarkRecordSetSavedResponse:
        await sets.mark_saved(request.id, request.records)
        return v1.MarkRecordSetSavedResponse()

    return {"ListRecordSets": list_all, "ReadRecordSet": read, "MarkRecordSetSaved": mark_saved, "DropRecordSets": drop}


def worth_showing(leader: Leader) -> list[RecordSet]:
    """Return the sets that have records which wait, or are gone."""
    sets = leader.sets.list()
    parts = leader.services.accounts.by_set(sets)
    return [each for each in sets if not all(part.is_settled for part in parts[each.name])]


def messages(leader: Leader, sets: Sequence[RecordSet]) -> list[v1.RecordSet]:
    """Describe sets."""
    parts = leader.services.accounts.by_set(sets)
    return [_message(each, parts[each.name]) for each in sets]


def _message(found: RecordSet, parts: Sequence[Part]) -> v1.RecordSet:
    is_taken = any(part.status in (RecordStatus.REPLAYABLE, RecordStatus.TRANSACTIONAL) for part in parts)
    reasons = (part.reason for part in parts if part.reason and found.to_replay and not is_taken)
    message = v1.RecordSet(
        id=found.name,
        link=found.link,
        mirror_topic=found.mirror_topic,
        source_topic=found.source_topic,
        cluster=found.side,
        topic=found.topic,
        topic_id=found.topic_id,
        cause=found.cause,
        records=found.records,
        bytes=found.tally.size,
        newer_records=found.tally.newer,
        is_complete=found.is_complete,
        has_lost_records=bool(found.to_replay),
        replayed_records=found.loss.records,
        replay_obstacle=next(reasons, ""),
        gone_records=found.gone,
        is_of_drill=found.is_of_drill,
        parts=map(_part, parts),
    )
    if found.saved_at:
        message.saved_at.FromMilliseconds(found.saved_at)
    message.created_at.FromMilliseconds(found.created_at)
    return message


def _part(part: Part) -> v1.RecordSetPart:
    return v1.RecordSetPart(status="SAVED" if part.is_saved else part.status, records=part.records, reason=part.reason)


def _page(topic: str, records: Sequence[tuple[int, Record]], position: int | None) -> v1.ReadRecordSetResponse:
    described = (convert_mirrors.record(as_written(record), partition) for partition, record in records)
    return v1.ReadRecordSetResponse(records=described, next_position=position, source_topic=topic)
