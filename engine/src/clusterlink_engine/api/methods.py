"""Methods of the API: convert the request, call a command of the leader, and convert the result."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import TypeVar

from clusterlink_engine.aio import CallerTurns
from clusterlink_engine.api import convert, convert_mirrors
from clusterlink_engine.api.calls import Method
from clusterlink_engine.api.events import list_events
from clusterlink_engine.api.overview import OverviewMethods
from clusterlink_engine.api.request_limits import check_link_update
from clusterlink_engine.api.verifications import verification_methods
from clusterlink_engine.lifecycle.commands.bulk_changes import Outcome
from clusterlink_engine.lifecycle.leader import Leader
from clusterlink_engine.model.resources import Link, MirrorTopic, Phase
from clusterlink_proto import v1

Stored = TypeVar("Stored", Link, MirrorTopic, Outcome)
Description = TypeVar("Description", v1.Link, v1.MirrorTopic, v1.MirrorTopicResult)


def methods_of(leader: Leader) -> Mapping[str, Mapping[str, Method]]:
    """Return all methods, by service and name."""
    overview = OverviewMethods(leader, partial(_mirror_topic, leader))
    return {
        "EngineService": {
            "GetEngine": overview.engine,
            "GetStatus": overview.status,
            "GetHistory": overview.history,
            "ListEvents": partial(list_events, leader),
        },
        "LinkService": {**_link_methods(leader), "ListConsumerGroups": overview.consumer_groups},
        "MirrorTopicService": {
            **_mirror_methods(leader),
            **_stop_methods(leader),
            **verification_methods(leader.verifications),
        },
    }


def _link_methods(leader: Leader) -> dict[str, Method]:
    links, describe = leader.links, partial(_link, leader)

    async def create(request: v1.CreateLinkRequest) -> v1.Link:
        spec = convert.link_spec(request.link)
        link = await links.create(
            spec, request.client_token, validate_only=request.validate_only, replaces=request.replaces
        )
        return describe(link)

    async def update(request: v1.UpdateLinkRequest) -> v1.Link:
        known = leader.state.links.get(request.link.name)
        check_link_update(request.link, v1.Link() if known is None else convert.link(known, None, None, 0, None))
        fields = list(request.update_mask.paths)
        spec = convert.changed_link_spec(request.link, fields)
        return describe(await links.update(spec, fields, validate_only=request.validate_only))

    async def get(request: v1.GetLinkRequest) -> v1.Link:
        return describe(links.get(request.name))

    async def list_all(_: v1.ListLinksRequest) -> v1.ListLinksResponse:
        return v1.ListLinksResponse(links=await _described(leader.turns, links.list(), describe))

    async def delete(request: v1.DeleteLinkRequest) -> v1.DeleteLinkResponse:
        await links.delete(request.name)
        return v1.DeleteLinkResponse()

    async def pause(request: v1.PauseLinkRequest) -> v1.Link:
        return describe(await links.pause(request.name))

    async def resume(request: v1.ResumeLinkRequest) -> v1.Link:
        return describe(await links.resume(request.name))

    async def check(request: v1.CheckLinkRequest) -> v1.CheckLinkResponse:
        seconds = convert.check_seconds(request.timeout_ms)
        return convert.checks(await leader.permissions.check(request.name, request.source_topics, seconds))

    async def check_new(request: v1.CheckNewLinkRequest) -> v1.CheckLinkResponse:
        spec, seconds = convert.link_spec(request.link), convert.check_seconds(request.timeout_ms)
        return convert.checks(await links.check_new(spec, request.source_topics, seconds))

    return {
        "CheckLink": check,
        "CheckNewLink": check_new,
        "CreateLink": create,
        "GetLink": get,
        "ListLinks": list_all,
        "UpdateLink": update,
        "DeleteLink": delete,
        "PauseLink": pause,
        "ResumeLink": resume,
    }


def _mirror_methods(leader: Leader) -> dict[str, Method]:
    topics, describe = leader.mirror_topics, partial(_mirror_topic, leader)

    async def create(request: v1.CreateMirrorTopicRequest) -> v1.MirrorTopic:
        spec = convert_mirrors.mirror_spec(request.mirror_topic)
        return describe(await topics.create(spec, request.client_token, validate_only=request.validate_only))

    async def update(request: v1.UpdateMirrorTopicRequest) -> v1.MirrorTopic:
        wanted = request.mirror_topic
        mirror = await topics.update(
            wanted.name,
            wanted.link,
            dict(wanted.config),
            list(request.update_mask.paths),
            replication_factor=wanted.replication_factor,
            validate_only=request.validate_only,
        )
        return describe(mirror)

    async def get(request: v1.GetMirrorTopicRequest) -> v1.MirrorTopic:
        await leader.lags.look([leader.state.mirror(request.name, request.link)])
        async with leader.turns:  # It can have thousands of partitions.
            return describe(leader.state.mirror(request.name, request.link), partitions=True)

    async def list_all(request: v1.ListMirrorTopicsRequest) -> v1.ListMirrorTopicsResponse:
        return v1.ListMirrorTopicsResponse(
            mirror_topics=await _described(leader.turns, topics.list(request.link, request.names), describe)
        )

    async def rebuild(request: v1.RebuildMirrorTopicRequest) -> v1.MirrorTopic:
        return describe(await topics.rebuild(request.name, request.link))

    async def clear_warnings(request: v1.ClearMirrorTopicWarningsRequest) -> v1.MirrorTopic:
        return describe(await topics.clear_warnings(request.name, request.link))

    async def delete(request: v1.DeleteMirrorTopicRequest) -> v1.DeleteMirrorTopicResponse:
        await topics.delete(request.name, request.link, convert_mirrors.disposal(request.topic_disposal))
        return v1.DeleteMirrorTopicResponse()

    async def pause(request: v1.PauseMirrorTopicRequest) -> v1.MirrorTopic:
        return describe(await topics.pause(request.name, request.link))

    async def resume(request: v1.ResumeMirrorTopicRequest) -> v1.MirrorTopic:
        return describe(await topics.resume(request.name, request.link))

    return {
        "CreateMirrorTopic": create,
        "GetMirrorTopic": get,
        "ListMirrorTopics": list_all,
        "UpdateMirrorTopic": update,
        "DeleteMirrorTopic": delete,
        "RebuildMirrorTopic": rebuild,
        "ClearMirrorTopicWarnings": clear_warnings,
        "PauseMirrorTopic": pause,
        "ResumeMirrorTopic": resume,
    }


def _stop_methods(leader: Leader) -> dict[str, Method]:
    """Return the methods that stop, reverse or restore mirroring."""
    stops, describe = leader.stop_commands, partial(_mirror_topic, leader)

    async def promote(request: v1.PromoteMirrorTopicRequest) -> v1.MirrorTopic:
        mirror = await stops.promote(request.name, request.link, validate_only=request.validate_only)
        return describe(mirror, partitions=True)

    async def cancel_promote(request: v1.CancelPromoteMirrorTopicRequest) -> v1.MirrorTopic:
        return describe(await stops.cancel_promote(request.name, request.link))

    async def failover(request: v1.FailoverMirrorTopicRequest) -> v1.MirrorTopic:
        mirror = await stops.failover(request.name, request.link, validate_only=request.validate_only)
        return describe(mirror, partitions=True)

    async def reverse(request: v1.ReverseMirrorTopicRequest) -> v1.MirrorTopic:
        only = request.validate_only
        to = convert_mirrors.direction(request.direction)
        mirror = await stops.reverse(request.name, request.link, paused=request.paused, to=to, validate_only=only)
        return describe(mirror, partitions=True)

    async def change(request: v1.ChangeMirrorTopicsRequest) -> v1.ChangeMirrorTopicsResponse:
        outcomes = await leader.bulk_changes.run(convert_mirrors.change(request))
        results = await _described(leader.turns, outcomes, partial(convert_mirrors.result, describe=describe))
        return v1.ChangeMirrorTopicsResponse(results=results)

    async def restore(
        request: v1.TruncateAndRestoreMirrorTopicRequest,
    ) -> v1.TruncateAndRestoreMirrorTopicResponse:
        mirror, truncations = await leader.restores.truncate_and_restore(
            request.name, request.link, request.start_offset, validate_only=request.validate_only
        )
        return convert_mirrors.truncations(describe(mirror), truncations)

    return {
        "PromoteMirrorTopic": promote,
        "CancelPromoteMirrorTopic": cancel_promote,
        "FailoverMirrorTopic": failover,
        "ReverseMirrorTopic": reverse,
        "ChangeMirrorTopics": change,
        "TruncateAndRestoreMirrorTopic": restore,
    }


async def _described(
    turns: CallerTurns, found: Iterable[Stored], describe: Callable[[Stored], Description]
) -> list[Description]:
    """Describe many objects."""
    descriptions = []
    async with turns:
        for one in found:
            await turns.share()
            descriptions.append(describe(one))
    return descriptions


def _link(leader: Leader, link: Link) -> v1.Link:
    count = sum(mirror.phase is not Phase.STOPPED for mirror in leader.mirror_topics.list(link.name))
    return convert.link(
        link, leader.local_worker.find(link.name), leader.state_tracker.link(link), count, leader.guard.method
    )


def _mirror_topic(leader: Leader, mirror: MirrorTopic, *, partitions: bool = False) -> v1.MirrorTopic:
    runtime, entered = leader.local_worker.find(mirror.link), leader.state_tracker.mirror(mirror)
    if runtime is None or entered is None:
        return convert_mirrors.mirror_topic(mirror, None)
    progress = {
        index: leader.state.progress(mirror.name, mirror.topic_id, index)
        for index in range(mirror.partition_count if partitions else 0)
    }
    statuses = leader.coordinator.statuses(mirror.name)
    now = convert_mirrors.MirrorNow(
        entered,
        runtime.error,
        leader.state.failures(mirror),
        leader.state.warnings(mirror),
        statuses,
        leader.lags.of(mirror, statuses),
        {index: found.lost_offsets for index, found in progress.items()},
        leader.reconciler.waits_for(mirror.name)
        or leader.local_worker.doubts(mirror.name)
        or leader.guard.obstacle(mirror),
    )
    return convert_mirrors.mirror_topic(mirror, now, partitions=partitions)
