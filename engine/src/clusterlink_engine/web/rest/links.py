"""Routes for links and their properties."""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Mapping
from contextlib import nullcontext
from http import HTTPStatus
from weakref import WeakValueDictionary

from clusterlink_engine.base.errors import FailedPreconditionError, InvalidArgumentError, NotFoundError
from clusterlink_engine.base.printable import counted, printable
from clusterlink_engine.web.rest import bodies, properties
from clusterlink_engine.web.rest.call import Call
from clusterlink_engine.web.rest.documents import Document, Listing
from clusterlink_proto import v1

log = logging.getLogger(__name__)


async def list_all(call: Call) -> Listing:
    """Describe all links."""
    links, names = await call.client.links(call.view), await _topic_names(call, "")
    with_tasks = call.flag("include_tasks")
    return Listing(
        "KafkaLinkDataList", (call.documents.link(link, names[link.name], with_tasks=with_tasks) for link in links)
    )


async def get(call: Call) -> Document:
    """Describe a link."""
    link = await call.link()
    names = await _topic_names(call, link.name)
    return call.documents.link(link, names[link.name], with_tasks=call.flag("include_tasks"))


async def _topic_names(call: Call, link: str) -> Mapping[str, list[str]]:
    """Return the names of the mirror topics of one link or of all, by link."""
    found: v1.ListMirrorTopicsResponse = await call.client.send(v1.ListMirrorTopicsRequest(link=link))
    names = defaultdict(list)
    async with call.client.turns:
        for mirror in filter(call.view.lists, found.mirror_topics):
            names[mirror.link].append(mirror.name)
    return names


async def create(call: Call) -> HTTPStatus:
    """Create a link. The engine always contacts the remote cluster for that, because it needs its id."""
    call.require_local()
    wanted = await call.body(bodies.NewLink)
    if wanted.destination_cluster_id:
        raise InvalidArgumentError(
            "Source-initiated links have no half at the source here, because `clusterlink connect` replaces it. Create only "
            "the DESTINATION link, with connection.mode=INBOUND."
        )
    link = v1.Link(name=call.query.get("link_name", ""))
    link.remote_cluster.cluster_id = wanted.source_cluster_id or wanted.remote_cluster_id or ""
    async with call.client.turns:
        change = properties.write(link, {config.name: config.value for config in wanted.configs or ()})
    is_tried = call.validate_only and call.flag("validate_link", default=True)
    await call.client.send(
        v1.CreateLinkRequest(link=link, validate_only=call.validate_only, contact_remote_cluster=is_tried)
    )
    if not call.validate_only:
        _log(link, change)
    return HTTPStatus.CREATED


async def delete(call: Call) -> HTTPStatus:
    """Delete a link. `force` has no effect, because the mirror topics would be left without their settings."""
    call.require_local()
    if not call.validate_only:
        await call.client.send(v1.DeleteLinkRequest(name=call.path["link"]))
    elif count := (await call.link()).mirror_topic_count:
        raise FailedPreconditionError(
            f"The link has {counted(count, 'mirror topic')}; delete, promote or fail over each of them first.",
            reason="LINK_HAS_MIRROR_TOPICS",
        )
    return HTTPStatus.NO_CONTENT


class Configs:
    """Routes for the properties of links."""

    def __init__(self) -> None:
        # An update replaces whole groups of fields, so two at a time would overwrite each other.
        self._updates: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def list_all(self, call: Call) -> Listing:
        """Describe all properties."""
        link = await call.link()
        return Listing(
            "KafkaLinkConfigDataList", (call.documents.config(link, entry) for entry in properties.read(link))
        )

    async def get(self, call: Call) -> Document:
        """Describe a property."""
        link, name = await call.link(), call.path["name"]
        async with call.client.turns:
            entry = next((found for found in properties.read(link) if found.name == name), None)
        if entry is None:
            raise NotFoundError(f'Links have no property "{printable(name, 100)}"; list their configs for the names.')
        return call.documents.config(link, entry)

    async def put(self, call: Call) -> HTTPStatus:
        """Set a property."""
        value = (await call.body(bodies.ConfigValue)).value
        return await self._update(call, {call.path["name"]: value}, validate_only=call.validate_only)

    async def delete(self, call: Call) -> HTTPStatus:
        """Restore the default of a property."""
        return await self._update(call, {call.path["name"]: None}, validate_only=call.validate_only)

    async def alter(self, call: Call) -> HTTPStatus:
        """Change several properties, or none if one is refused."""
        wanted = await call.body(bodies.Alterations)
        values = {config.name: None if config.operation == "DELETE" else config.value for config in wanted.data}
        return await self._update(call, values, validate_only=call.validate_only or bool(wanted.validate_only))

    async def _update(self, call: Call, values: Mapping[str, str | None], *, validate_only: bool) -> HTTPStatus:
        call.require_local()
        async with nullcontext() if validate_only else self._updates.setdefault(call.path["link"], asyncio.Lock()):
            link = await call.link()
            async with call.client.turns:
                change = properties.write(link, values)
            request = v1.UpdateLinkRequest(link=link, validate_only=validate_only)
            request.update_mask.paths.extend(change.fields)
            await call.client.send(request)
        if not validate_only:
            _log(link, change)
        return HTTPStatus.NO_CONTENT


def _log(link: v1.Link, change: properties.PropertyChange) -> None:
    """Log the notes about a change, because the response has no place for them."""
    for note in change.notes:
        log.warning("link %s: %s", link.name, printable(note))
