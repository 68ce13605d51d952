"""Routes for mirror topics."""

import re
from collections.abc import Sequence
from http import HTTPStatus
from typing import TypeAlias

from clusterlink_engine.api import convert
from clusterlink_engine.base.errors import FailedPreconditionError, NotFoundError, PermissionDeniedError
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.names import is_internal
from clusterlink_engine.web.rest import bodies
from clusterlink_engine.web.rest.call import Call
from clusterlink_engine.web.rest.documents import Document, Listing, failure_in
from clusterlink_engine.web.rest.errors import UNKNOWN_TOPIC, ErrorResponse, failure_of_result
from clusterlink_engine.web.rest.view import ClusterView
from clusterlink_proto import v1

Action: TypeAlias = "v1.MirrorTopicAction.ValueType"

ACTIONS = {
    "pause": v1.MIRROR_TOPIC_ACTION_PAUSE,
    "resume": v1.MIRROR_TOPIC_ACTION_RESUME,
    "promote": v1.MIRROR_TOPIC_ACTION_PROMOTE,
    "failover": v1.MIRROR_TOPIC_ACTION_FAILOVER,
    "reverse-and-start-mirror": v1.MIRROR_TOPIC_ACTION_REVERSE_AND_START,
    "reverse-and-pause-mirror": v1.MIRROR_TOPIC_ACTION_REVERSE_AND_PAUSE,
    "truncate-and-restore": v1.MIRROR_TOPIC_ACTION_TRUNCATE_AND_RESTORE,
}
_REVERSALS = (v1.MIRROR_TOPIC_ACTION_REVERSE_AND_START, v1.MIRROR_TOPIC_ACTION_REVERSE_AND_PAUSE)
_RESTORE = v1.MIRROR_TOPIC_ACTION_TRUNCATE_AND_RESTORE

_RETENTION = re.compile(r"-1|[1-9][0-9]{0,17}")


async def list_all(call: Call) -> Listing:
    """Describe the mirror topics of a link, or of all links. A link that does not exist has none."""
    view, status = call.view, call.query.get("mirror_status", "").upper()
    found = await _list(call, v1.ListMirrorTopicsRequest(link=call.path.get("link", ""), include_partitions=True))
    links = {link.name for link in await call.client.links(view)}
    listed = (
        mirror
        for mirror in found
        if mirror.link in links and view.lists(mirror) and status in ("", view.status(mirror))
    )
    return Listing("KafkaMirrorDataList", map(call.documents.mirror, listed))


async def get(call: Call) -> Document:
    """Describe a mirror topic."""
    link = await call.link()
    mirror: v1.MirrorTopic = await call.client.send(v1.GetMirrorTopicRequest(name=call.path["topic"], link=link.name))
    if not call.view.lists(mirror):
        raise NotFoundError(_elsewhere(call.view, link, mirror), reason="MIRROR_TOPIC_NOT_FOUND")
    async with call.client.turns:
        return call.documents.mirror(mirror, with_errors=call.flag("include_state_transition_errors"))


async def create(call: Call) -> HTTPStatus:
    """Create a mirror topic."""
    call.require_local()
    wanted = await call.body(bodies.NewMirror)
    mirror = v1.MirrorTopic(
        link=call.path["link"],
        source_topic=wanted.source_topic_name,
        name=wanted.mirror_topic_name or "",
        replication_factor=max(wanted.replication_factor or 0, 0),  # Kafka's clients write -1 for the default.
        config={config.name: config.value for config in wanted.configs or () if config.value is not None},
    )
    # In Cluster Linking, this setting applies to the mirror too. In `config` it would apply only after a promote.
    if _RETENTION.fullmatch(mirror.config.get("retention.ms", "")):
        mirror.retention_ms = int(mirror.config.pop("retention.ms"))
    await call.client.send(v1.CreateMirrorTopicRequest(mirror_topic=mirror, validate_only=call.validate_only))
    return HTTPStatus.CREATED


async def change(call: Call, action: Action) -> Listing | ErrorResponse:
    """Apply an action to mirror topics. Each of them has its own result."""
    view, selection = call.view, await call.body(bodies.Selection)
    in_detail = call.flag("include_partition_level_truncation_data")
    request = v1.ChangeMirrorTopicsRequest(action=action, validate_only=call.validate_only, include_partitions=True)
    request.differences = call.query.get("differences", "")
    link = await call.link()
    names = list(dict.fromkeys(selection.mirror_topic_names or ()))
    mirrors = await _list(call, v1.ListMirrorTopicsRequest(link=link.name, names=names))
    async with call.client.turns:
        names = names or [mirror.name for mirror in mirrors if _applies(action, view, mirror)]
        results = {
            mirror.name: v1.MirrorTopicResult(name=mirror.name, reason="OTHER_CLUSTER", message=text)
            for mirror in mirrors
            if (text := _obstacle(action, view, link, mirror))
        }
    request.link = link.name
    request.names.extend(name for name in names if name not in results)
    if action in _REVERSALS:
        request.direction = view.away  # As in Confluent's API, the cluster of the request gets the source.
    if request.names:
        response: v1.ChangeMirrorTopicsResponse = await call.client.send(request)
        results |= {result.name: result for result in response.results}
    # Confluent's provider ignores the results, and would wait five minutes for a change that was refused.
    if view.is_for_provider and len(names) == 1 and (failure := failure_in(results[names[0]])):
        return failure
    return Listing(
        "KafkaPromoteMirror",
        (
            call.documents.result(link, results[name], is_restore=action == _RESTORE, in_detail=in_detail)
            for name in names
        ),
    )


def _applies(action: Action, view: ClusterView, mirror: v1.MirrorTopic) -> bool:
    """Return whether an action for all mirror topics of a link includes this one."""
    if action == _RESTORE:
        return _is_stopped(mirror) and not view.has_mirror(mirror)
    return view.has_mirror(mirror) and not _is_stopped(mirror)


def _obstacle(action: Action, view: ClusterView, link: v1.Link, mirror: v1.MirrorTopic) -> str | None:
    """Return why an action would change the topic on the wrong cluster, or None if it would not."""
    if action in _REVERSALS:  # It has no effect if the mirror is on the other cluster already.
        return None
    if action != _RESTORE:
        return None if view.has_mirror(mirror) else _elsewhere(view, link, mirror)
    # For a mirror on this cluster, it is a repeated request, which has no effect.
    if view.has_mirror(mirror) != _is_stopped(mirror):
        return None
    if not _is_stopped(mirror):
        return _elsewhere(view, link, mirror)
    return (
        f'A restore changes the former source of "{mirror.name}", so send it to the cluster '
        f'"{view.other_id(link)}". The link must be BIDIRECTIONAL.'
    )


async def delete(call: Call, *, deletes_stopped: bool) -> HTTPStatus | ErrorResponse:
    """Delete a topic of the cluster in the path, if it is a mirror. See `Http.rest_deletes_stopped_topics`."""
    view, name = call.view, call.path["topic"]
    found = await _list(call, v1.ListMirrorTopicsRequest(names=[name]))
    links = {link.name: link for link in await call.client.links(view)}
    if not found or found[0].link not in links:
        raise NotFoundError(
            f'The topic "{name}" is not a mirror topic, and the engine deletes no other topics.', reason=UNKNOWN_TOPIC
        )
    mirror, link = found[0], links[found[0].link]
    async with call.client.turns:
        _check_deletion(view, link, mirror, deletes_stopped=deletes_stopped)
    disposal = v1.TOPIC_DISPOSAL_DELETE_TOPIC_WITH_DATA if _is_stopped(mirror) else v1.TOPIC_DISPOSAL_DELETE_TOPIC
    if call.validate_only:
        return HTTPStatus.NO_CONTENT
    request = v1.ChangeMirrorTopicsRequest(
        action=v1.MIRROR_TOPIC_ACTION_DELETE, link=link.name, names=[name], topic_disposal=disposal
    )
    (result,) = (await call.client.send(request)).results
    if result.reason:
        return failure_of_result(result.reason, result.message, is_transient=result.is_transient)
    return HTTPStatus.NO_CONTENT


def _check_deletion(view: ClusterView, link: v1.Link, mirror: v1.MirrorTopic, *, deletes_stopped: bool) -> None:
    """Raise RequestError if a deletion would remove other records than copies, or would not last."""
    keep = "To keep the topic, remove it from Terraform's state with a `removed` block."
    if not view.has_mirror(mirror):  # The API would delete the topic on the other cluster.
        raise PermissionDeniedError(
            f"{_elsewhere(view, link, mirror)} Nothing was deleted. {keep}", reason="SOURCE_TOPIC_PROTECTED"
        )
    if mirror.stop == v1.MIRROR_TOPIC_STOP_REVERSE:  # It can be on the other cluster a moment later.
        raise FailedPreconditionError(
            f'The mirror topic "{mirror.name}" is being reversed, so it was not deleted.', reason="STOPPING"
        )
    if _is_stopped(mirror) and not deletes_stopped:
        raise PermissionDeniedError(
            f'The topic "{mirror.name}" is a normal topic now, and applications may have written to it, so it was not '
            f"deleted. {keep} To delete such topics, set http.rest_deletes_stopped_topics in the settings of the engine.",
            reason="STOPPED_TOPIC_PROTECTED",
        )
    automatic = convert.changed_link_spec(link, ()).auto_create_mirror_topics
    source = mirror.source_topic
    if view.is_local and automatic.enable and not is_internal(source) and select(automatic.filters, [source]):
        raise FailedPreconditionError(
            f'The link "{link.name}" would re-create the mirror topic "{mirror.name}" at once, so it was not deleted. '
            "Exclude it in auto.create.mirror.topics.filters first.",
            reason="CREATED_AUTOMATICALLY",
        )


async def _list(call: Call, request: v1.ListMirrorTopicsRequest) -> Sequence[v1.MirrorTopic]:
    response: v1.ListMirrorTopicsResponse = await call.client.send(request)
    return response.mirror_topics


def _is_stopped(mirror: v1.MirrorTopic) -> bool:
    return mirror.state == v1.MIRROR_TOPIC_STATE_STOPPED


def _elsewhere(view: ClusterView, link: v1.Link, mirror: v1.MirrorTopic) -> str:
    return f'The topic "{mirror.name}" on this cluster is the source; its mirror is on the cluster "{view.other_id(link)}".'
