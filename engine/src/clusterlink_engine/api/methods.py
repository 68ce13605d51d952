"""Methods of the API: convert the request, call a command of the leader, and convert the result."""

import asyncio
from collections.abc import Awaitable, Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from clusterlink_engine.admin.registries import unseen_registry
from clusterlink_engine.api import convert, convert_mirrors
from clusterlink_engine.api.calls import Method
from clusterlink_engine.api.copies import add_estimate, estimate_copy, estimate_new_link, filter_warnings
from clusterlink_engine.api.events import list_events
from clusterlink_engine.api.mirror_messages import add_usage, in_turns, mirror_message
from clusterlink_engine.api.operations import operation_methods
from clusterlink_engine.api.overview import OverviewMethods
from clusterlink_engine.api.previews import consequences, preview_response
from clusterlink_engine.api.readiness import get_link_readiness
from clusterlink_engine.api.record_sets import record_set_methods
from clusterlink_engine.api.request_limits import check_link_update
from clusterlink_engine.api.requests import operation_of
from clusterlink_engine.api.routes import route_methods
from clusterlink_engine.api.verifications import verification_methods
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.checks.facts.link.observed import DISK_SPACE
from clusterlink_engine.checks.facts.preview import (
    ChosenFeatures,
    LinkChange,
    Rebuild,
    RemovalRequest,
    Retention,
    SetsLeft,
    UnseenRegistry,
)
from clusterlink_engine.checks.finding import Severity
from clusterlink_engine.checks.link_check import Results
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.lifecycle.commands.link_removal import delete_with_automatic_topics
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model.estimates import PlannedCopy
from clusterlink_engine.model.links import EARLIEST, LATEST, Link
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.operations.decisions import restore_preview
from clusterlink_engine.operations.facts import Preview
from clusterlink_engine.operations.findings import Fate
from clusterlink_engine.operations.gathering import Gatherer, compared_in
from clusterlink_engine.operations.words import long
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb


def methods_of(leader: Leader) -> Mapping[str, Mapping[str, Method]]:
    """Return all methods, by service and name."""
    overview = OverviewMethods(leader)
    return {
        "EngineService": {
            "GetEngine": overview.engine,
            "GetStatus": overview.status,
            "GetHistory": overview.history,
            "ListEvents": partial(list_events, leader),
            "ListLocalTopics": overview.local_topics,
        },
        "LinkService": {
            **_link_methods(leader),
            "ListConsumerGroups": overview.consumer_groups,
            "ListSourceTopics": overview.source_topics,
        },
        "MirrorTopicService": {
            **_mirror_methods(leader),
            "ChangeMirrorTopics": partial(_change, leader),
            **record_set_methods(leader),
            **verification_methods(leader.commands.verifications),
        },
        "RouteService": route_methods(leader),
        "OperationService": operation_methods(leader),
    }


def _link_methods(leader: Leader) -> dict[str, Method]:
    links, describe = leader.commands.links, partial(_link, leader)

    async def create(request: v1.CreateLinkRequest) -> v1.Link:
        spec = convert.link_spec(request.link)
        link = await links.create(
            spec, request.client_token, validate_only=request.validate_only, replaces=request.replaces
        )
        return await _tried(leader, request, link, None, ())

    async def update(request: v1.UpdateLinkRequest) -> v1.Link:
        known = leader.state.links.get(request.link.name)
        check_link_update(request.link, v1.Link() if known is None else convert.link(known, None, None, 0, None))
        fields = list(request.update_mask.paths)
        spec = convert.changed_link_spec(request.link, fields, known.topic_prefix if known else "")
        link = await links.update(spec, fields, validate_only=request.validate_only)
        return await _tried(leader, request, link, known, fields)

    async def get(request: v1.GetLinkRequest) -> v1.Link:
        return describe(leader.state.link(request.name))

    async def list_all(_: v1.ListLinksRequest) -> v1.ListLinksResponse:
        found = [link for _, link in sorted(leader.state.links.items())]
        return v1.ListLinksResponse(links=await in_turns(leader.turns, found, describe))

    async def delete(request: v1.DeleteLinkRequest) -> v1.DeleteLinkResponse:
        left = await leader.services.descriptions.of(
            mirror.name for mirror in leader.commands.mirror_topics.list(request.name)
        )
        if request.detach_automatic_mirror_topics:
            await delete_with_automatic_topics(links, leader.commands.mirror_topics, leader.state.link(request.name))
        else:
            await links.delete(request.name)
        sets = SetsLeft(request.name, leader.services.accounts.in_sets(request.name))
        return v1.DeleteLinkResponse(
            consequences=[
                *consequences(RemovalRequest(list(left.values()))),
                *consequences(sets),
                *_registry_warnings(leader, request.name),
            ]
        )

    async def pause(request: v1.PauseLinkRequest) -> v1.Link:
        return describe(await links.set_paused(request.name, paused=True))

    async def resume(request: v1.ResumeLinkRequest) -> v1.Link:
        return describe(await links.set_paused(request.name, paused=False))

    async def check(request: v1.CheckLinkRequest) -> v1.CheckLinkResponse:
        seconds = convert.check_seconds(request.timeout_ms)
        link, topics = leader.state.link(request.name), request.source_topics
        return await _checked(leader, leader.permissions.check(link.name, topics, seconds), link, topics, seconds)

    async def check_new(request: v1.CheckNewLinkRequest) -> v1.CheckLinkResponse:
        spec, seconds = convert.link_spec(request.link), convert.check_seconds(request.timeout_ms)
        link, topics = await links.validated(spec), request.source_topics
        return await _checked(leader, leader.link_check.check_new(link, topics, seconds), link, topics, seconds)

    return {
        "CheckLink": check,
        "CheckNewLink": check_new,
        "EstimateCopy": partial(estimate_copy, leader),
        "EstimateNewLink": partial(estimate_new_link, leader),
        "GetLinkReadiness": partial(get_link_readiness, leader),
        "CreateLink": create,
        "GetLink": get,
        "ListLinks": list_all,
        "UpdateLink": update,
        "DeleteLink": delete,
        "PauseLink": pause,
        "ResumeLink": resume,
    }


async def _checked(
    leader: Leader, check: Awaitable[Results], link: Link, topics: Collection[str], seconds: float
) -> v1.CheckLinkResponse:
    """Describe the results of a link check, and estimate the copy within the same time limit."""
    response, copy = v1.CheckLinkResponse(), PlannedCopy(link, topics, with_automatic=True)
    results, warnings, _ = await asyncio.gather(
        check, filter_warnings(leader, link, seconds), add_estimate(leader, response, copy, seconds)
    )
    response.consequences.extend(warnings)
    if response.copy_estimate.lacks_disk_space:
        text = "the copy does not fit on the disks, so it would pause before they are full"
        results = {**results, DISK_SPACE: DISK_SPACE.found("DISK_FULL", Severity.WARNING, text)}
    response.MergeFrom(convert.checks(results))
    return response


def _registry_warnings(leader: Leader, link: str) -> list[v1.Consequence]:
    warnings = leader.commands.links.take_registry_warnings(link)
    return [v1.Consequence(code="SCHEMA_REGISTRY", text=text) for text in warnings]


def _features(link: Link) -> tuple[object, ...]:
    return link.consumer_offset_sync, link.auto_create_mirror_topics, link.acl_sync


async def _tried(leader: Leader, request: Any, link: Link, stored: Link | None, fields: Collection[str]) -> v1.Link:
    """Describe a created or changed link. A dry run first contacts the remote cluster, if the caller wants that."""
    note = ""
    if request.validate_only and request.contact_remote_cluster:
        link, note = await leader.commands.links.try_out(link, stored, fields)
    described = _link(leader, link)
    described.validation_note = note
    if request.contact_remote_cluster or not request.validate_only:
        described.consequences.extend(_registry_warnings(leader, link.name))
        described.consequences.extend(consequences(await leader.sides.look(link)))
    if stored is not None:
        described.consequences.extend(consequences(LinkChange(stored, link, [*leader.state.mirrors_of(link.name)])))
    if stored is None or _features(stored) != _features(link):
        described.consequences.extend(consequences(ChosenFeatures(link)))
    has_new_filters = stored is None or stored.auto_create_mirror_topics != link.auto_create_mirror_topics
    if has_new_filters and (request.contact_remote_cluster or not request.validate_only):
        described.consequences.extend(await filter_warnings(leader, link))
    return described


def _mirror_methods(leader: Leader) -> dict[str, Method]:
    topics, describe, done = leader.commands.mirror_topics, partial(mirror_message, leader), partial(_done, leader)

    async def create(request: v1.CreateMirrorTopicRequest) -> v1.MirrorTopic:
        spec = convert_mirrors.mirror_spec(request)
        message = describe(await topics.create(spec, request.client_token, validate_only=request.validate_only))
        destination = leader.local_worker[spec.link].flow(spec.direction).destination.cluster
        with suppress(KafkaError):  # The mirror topic exists by now.
            if doubt := await unseen_registry(destination, message.name):
                message.consequences.extend(consequences(UnseenRegistry(doubt)))
        if request.validate_only and request.estimate_copy:
            link, replicas = leader.state.link(spec.link), message.replication_factor
            await add_estimate(
                leader, message, PlannedCopy(link, [spec.source_topic], spec.direction, replicas=replicas)
            )
        return message

    async def update(request: v1.UpdateMirrorTopicRequest) -> v1.MirrorTopic:
        wanted = convert_mirrors.mirror_spec(v1.CreateMirrorTopicRequest(mirror_topic=request.mirror_topic))
        outcome = await topics.update(wanted, list(request.update_mask.paths), validate_only=request.validate_only)
        message = done(outcome)
        if request.validate_only and "retention_ms" in request.update_mask.paths:
            retention_ms = wanted.retention_ms or leader.state.link(outcome.record().link).retention_ms
            message.consequences.extend(consequences(Retention(outcome.record(), retention_ms)))
        return message

    async def get(request: v1.GetMirrorTopicRequest) -> v1.MirrorTopic:
        await leader.status.lags.look([leader.state.mirror(request.name, request.link)])
        async with leader.turns:  # It can have thousands of partitions.
            return describe(leader.state.mirror(request.name, request.link), partitions=True)

    async def clear_warnings(request: v1.ClearMirrorTopicWarningsRequest) -> v1.MirrorTopic:
        outcome = await topics.clear_warnings(request.name, request.link)
        if leader.status.recorder.losses.forget(outcome.record().link, outcome.name):
            leader.status.overview.outdate()
            await leader.status.overview.look()
            outcome = outcome._replace(note="")
        return done(outcome)

    return {
        "CreateMirrorTopic": create,
        "GetMirrorTopic": get,
        "ListMirrorTopics": partial(_list_mirrors, leader),
        "UpdateMirrorTopic": update,
        "ClearMirrorTopicWarnings": clear_warnings,
    }


async def _list_mirrors(leader: Leader, request: v1.ListMirrorTopicsRequest) -> v1.ListMirrorTopicsResponse:
    topics, describe = (
        leader.commands.mirror_topics,
        partial(mirror_message, leader, partitions=request.include_partitions),
    )
    await leader.status.lags.look(topics.list(request.link, request.names) if request.include_partitions else ())
    described = await in_turns(leader.turns, topics.list(request.link, request.names), describe)
    if request.include_usage:
        await add_usage(leader, described)
    return convert_mirrors.listing(described)


async def _change(leader: Leader, request: v1.ChangeMirrorTopicsRequest) -> v1.ChangeMirrorTopicsResponse:
    wanted = operation_of(request)
    outcomes = await leader.commands.bulk_changes.run(wanted, validate_only=request.validate_only)
    describe = partial(mirror_message, leader, partitions=request.include_partitions)
    results = await in_turns(leader.turns, outcomes, partial(convert_mirrors.result, describe=describe))
    preview = await leader.services.previews.of_change(wanted, outcomes) if request.validate_only else Preview()
    response = preview_response(preview)
    response.results.extend(results)
    if wanted.kind is Verb.REBUILD and request.validate_only:
        await _describe_rebuild(leader, wanted, outcomes[0], response.results[0].mirror_topic)
    return response


async def _describe_rebuild(leader: Leader, wanted: Operation, outcome: Outcome, message: v1.MirrorTopic) -> None:
    """Add the consequences and the cost to the preview of a rebuild."""
    if outcome.error is not None or outcome.note:
        return
    message.idle_log_ends.update(outcome.idle_ends)
    # The source may have been re-created after the mirror topic had failed for another reason.
    mirror = leader.state.mirror(message.name)
    link = leader.state.link(mirror.link)
    flow, start = leader.local_worker.flow(mirror), mirror.start_on(link)
    is_same = await flow.source.cluster.unchanged({message.source_topic: message.source_topic_id})
    if start == LATEST and not mirror.origin.start and not (is_same and leader.state.started_late(mirror, link)):
        start = EARLIEST
    facts = await Gatherer(leader.services, wanted).last_copies([outcome])
    only_here = restore_preview.last_copies(wanted, compared_in([outcome]), facts)
    text = long.text(only_here) if only_here else ""
    are_lost = only_here is None or only_here.fate is not Fate.SET_ASIDE
    described = leader.services.descriptions.look(mirror).described
    message.consequences.extend(consequences(Rebuild(described, not is_same, start, text, are_lost)))
    await add_estimate(leader, message, PlannedCopy(link, [mirror.source_topic], mirror.direction, start))


def _done(leader: Leader, outcome: Outcome) -> v1.MirrorTopic:
    """Describe the mirror topic after a command for it alone, or raise the error of the command."""
    message = mirror_message(leader, outcome.record())
    message.note = outcome.note
    return message


def _link(leader: Leader, link: Link) -> v1.Link:
    count = sum(mirror.phase is not Phase.STOPPED for mirror in leader.commands.mirror_topics.list(link.name))
    return convert.link(
        link, leader.local_worker.find(link.name), leader.status.state_tracker.link(link), count, leader.guard.method
    )
