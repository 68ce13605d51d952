"""Creates mirror topics automatically for the topics that the link's filters select.

These are topics of the remote cluster, and new topics of the local cluster while that is the active one.

Topics that are mirrors themselves are not selected. Otherwise clusters that mirror everything from
each other would mirror each other's mirrors endlessly. The remote cluster has a separate engine, so
its mirror topics are recognized by their settings (`is_mirror`).

A policy may reject all these settings. Then the name reveals a copy of a copy: each link adds its
prefix in front, so the name of such a topic ends with that of the link's own mirror topic
(`_is_copy_of_ours`).
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Container, Mapping, Sequence
from itertools import islice
from typing import Protocol

from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.base.errors import AlreadyExistsError, ClusterlinkError
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.model.active_side import OlderTopics, following
from clusterlink_engine.model.filters import Filter, named, select
from clusterlink_engine.model.ineffective import only_mirrors
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.names import MAX_TOPIC_NAME, is_internal
from clusterlink_engine.model.properties import value_of
from clusterlink_engine.model.stored import Named
from clusterlink_engine.model.topic_settings import belongs_to_a_link
from clusterlink_engine.sync.task import (
    LEFT_ALONE,
    NOTHING_SELECTED,
    TOO_MANY,
    TOPIC_EXISTS_ERROR,
    SyncTask,
    TaskError,
    task_error,
)
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error

log = logging.getLogger(__name__)

# Maximum number of mirror topics that are created at the same time. They take the same steps together, so
# they share the requests to the clusters. While a busy broker creates the logs of a thousand topics, it may
# not respond to heartbeats for longer than a session, and then the engine process would lose its work.
_CREATES_AT_ONCE = 100

# Maximum number of mirror topics for a link that still creates new ones automatically. The remote
# cluster determines the number of topics.
_MAX_TOPICS = 10_000

_DESCRIBED_AT_ONCE = 500
_LOOK_AGAIN_SECONDS = 60.0


_TOO_MANY_TOPICS = TaskError(
    TOO_MANY,
    f"More topics match the filters, but a link with {_MAX_TOPICS:,} mirror topics creates no more automatically. "
    "Exclude "
    "topics, or create these mirror topics yourself.",
    is_retriable=False,
)


class AutoCreateMirror(SyncTask):
    """Automatic creation of mirror topics for one link. It runs every `metadata.max.age.ms`.

    Attributes:
        chained: Selected topics that the last run left out because they are mirrors of a third cluster.
        useless_filters: Sentences about the filters that matched only mirror topics in the last run.
    """

    name = "AutoCreateMirror"

    def __init__(
        self,
        source: Cluster,
        admin: TopicAdmin,
        link: Callable[[], Link],
        known: Callable[[], Collection[str]],
        create: Callable[[str, str], Awaitable[object]],
        detached: Callable[[], Collection[str]] = tuple,
        destination: Cluster | None = None,
    ) -> None:
        """Configure the task.

        Args:
            source: Source cluster.
            admin: Administration of its topics.
            link: Returns the current link.
            known: Returns the source topics that this link mirrors, has mirrored, or must not
                mirror.
            create: Creates a mirror topic for a link and a source topic.
            detached: Returns those of `known` that a user has detached.
            destination: Cluster of the mirrors, if the source can have copies of its topics.
        """
        super().__init__(link)
        self._source = source
        self._admin = admin
        self._known = known
        self._create = create
        self._detached = detached
        self._destination = destination
        self.chained: Sequence[str] = ()
        self.useless_filters = ""
        self._mirrors: dict[str, float] = {}  # Source topics that were mirrors, with the time of that observation.

    @property
    def is_enabled(self) -> bool:
        """Whether the link has enabled automatic mirror topics."""
        return self._link().auto_create_mirror_topics.enable

    @property
    def interval_ms(self) -> int:
        """Interval between two runs in milliseconds."""
        return value_of(self._link().config, "metadata.max.age.ms")

    async def work(self) -> list[TaskError]:
        """Create the missing mirror topics."""
        link, known = self._link(), self._known()
        filters = link.auto_create_mirror_topics.filters
        names = await self._source.topic_names()
        errors = await self._forbidden(named(filters).difference(names))
        selected, new = await asyncio.to_thread(_selected, filters, names, known)
        if not selected and not errors:
            self.chained, self.useless_filters = (), ""
            text = f"No topic of the {self._source.side} cluster matches the filters."
            return [TaskError(NOTHING_SELECTED, text, is_retriable=False)]
        new = await self._eligible(new, names)
        room = max(_MAX_TOPICS - len(known), 0)
        found = await self._without_mirrors(new, room + 1, errors)
        errors += await self._left_out(selected, [name for name in new if name in self._mirrors])
        copies = await asyncio.to_thread(copies_of_ours, found, link.topic_prefix, [*selected, *known])
        errors.extend(_left_alone(name, link.topic_prefix) for name in copies)
        found = [name for name in found if name not in copies]
        if len(found) > room:
            errors.append(_TOO_MANY_TOPICS)

        async def create(topic: str) -> None:
            try:
                await self._create(link.name, topic)
            except AlreadyExistsError as error:
                text = f"{error} To keep the topic as it is, exclude it with the filters of the link."
                errors.append(TaskError(TOPIC_EXISTS_ERROR, text, is_retriable=False))
            except ClusterlinkError as error:
                errors.append(task_error(error))

        for first in range(0, min(len(found), room), _CREATES_AT_ONCE):
            await asyncio.gather(*map(create, found[first : min(first + _CREATES_AT_ONCE, room)]))
        return errors

    async def _left_out(self, selected: Collection[str], mirrors: Sequence[str]) -> list[TaskError]:
        """Return notes about the selected topics that get no mirror. `mirrors` are mirror topics themselves."""
        there = frozenset(await self._destination.topic_names() if mirrors and self._destination else ())
        there -= {
            self._link().topic_prefix + name for name in self._known()
        }  # The link's own mirrors are no originals.
        self.chained = [name for name in mirrors if not is_named_after(name, there)]
        detached = sorted(name for name in self._detached() if name in selected)
        filters = self._link().auto_create_mirror_topics.filters
        self.useless_filters = await asyncio.to_thread(only_mirrors, filters, selected, mirrors) if mirrors else ""
        notes = [TaskError(NOTHING_SELECTED, self.useless_filters, is_retriable=False)] if self.useless_filters else []
        return notes + [
            TaskError(LEFT_ALONE, f"Left out, because {why}: {some_of(names)}. `mirror create` mirrors them.", False)
            for names, why in ((self.chained, "they are mirror topics themselves"), (detached, "they were detached"))
            if names
        ]

    async def _eligible(self, new: list[str], _names: Collection[str]) -> list[str]:
        """Return those of the selected topics without a mirror that may get one. `_names` are all of the cluster."""
        return new

    async def _without_mirrors(self, topics: Sequence[str], most: int, errors: list[TaskError]) -> list[str]:
        """Return topics that are not mirror topics of another engine: all of them, or at least `most`.

        A mirror topic is checked again after some time, because it becomes a normal topic when it
        is promoted.
        """
        now = asyncio.get_running_loop().time()
        self._mirrors = {name: at for name, at in self._mirrors.items() if now - at < _LOOK_AGAIN_SECONDS}
        unknown = (name for name in topics if name not in self._mirrors)
        found: list[str] = []
        while len(found) < most and (some := list(islice(unknown, _DESCRIBED_AT_ONCE))):
            settings, refusals = await self._admin.own_settings_of_each(some)
            for name, own in settings.items():
                if belongs_to_a_link(own):
                    self._mirrors[name] = now
                else:
                    found.append(name)
            # The topic may just have been deleted.
            errors.extend(task_error(error) for error in refusals if error.code != Code.UNKNOWN_TOPIC_OR_PARTITION)
        return found

    async def _forbidden(self, unseen: Collection[str]) -> list[TaskError]:
        """Report topics that the engine may not describe.

        The list omits them, but a request by name returns an error.
        """
        found = (await self._source.metadata(unseen)).topics if unseen else {}
        return [
            task_error(broker_error(topic.error, f'Describing the topic "{name}"', self._source.side))
            for name, topic in found.items()
            if topic.error == Code.TOPIC_AUTHORIZATION_FAILED
        ]


class Records(Protocol):
    """Stored records by name, as `state.view.View` has them."""

    @property
    def mirrors(self) -> Mapping[str, MirrorTopic]:
        """Mirror topics of all links."""

    def managed_topics(self) -> set[str]:
        """Return the local topics that belong to a mirror topic, or did until a user ended that."""

    def older_topics(self, link: Link) -> OlderTopics | None:
        """Return the topics that the local cluster had when it became active, if that is stored."""


class AutoCreateOutbound(AutoCreateMirror):
    """Automatic creation of mirrors on the remote cluster, while the link writes there. See `model.active_side`."""

    def __init__(
        self,
        local: Cluster,
        admin: TopicAdmin,
        link: Callable[[], Link],
        view: Callable[[], Records],
        create: Callable[[str, str], Awaitable[object]],
        store: Callable[[Sequence[Named]], Awaitable[None]],
    ) -> None:
        """Configure the task. `store` writes records to the state. See `AutoCreateMirror` for the others."""
        super().__init__(local, admin, link, lambda: view().managed_topics(), create)
        self._view = view
        self._store = store

    @property
    def is_enabled(self) -> bool:
        """Whether the link has enabled automatic mirror topics, and a reverse or restore has made it write there."""
        if not (super().is_enabled and self._has_mirrors(Direction.LOCAL_TO_REMOTE)):
            return False
        # Topics that test applications create must not reach production's cluster.
        link = self._link().name
        return not any(mirror.is_in_drill and mirror.link == link for mirror in self._view().mirrors.values())

    def _has_mirrors(self, direction: Direction) -> bool:
        return bool(following(self._view().mirrors.values(), self._link().name, direction))

    async def _eligible(self, new: list[str], names: Collection[str]) -> list[str]:
        if (older := self._view().older_topics(self._link())) is not None:
            return older.newer(new)
        # The filters are newer than the reverse, or the state was migrated.
        if self.is_enabled and not self._has_mirrors(Direction.REMOTE_TO_LOCAL):
            await self._store([OlderTopics.of(self._link(), names)])
            log.info("link %s mirrors new local topics from now on, and leaves the older topics", self._link().name)
        return []


def _selected(
    filters: Collection[Filter], names: Collection[str], known: Collection[str]
) -> tuple[frozenset[str], list[str]]:
    """Return the names that the filters select, and those of them that are unknown. Run this in a thread."""
    selected = [name for name in select(filters, names) if len(name) <= MAX_TOPIC_NAME and not is_internal(name)]
    return frozenset(selected), [name for name in selected if name not in known]


def is_named_after(topic: str, originals: Container[str]) -> bool:
    """Return whether a name ends with one of `originals`, as that of a mirror topic does, with or without a prefix."""
    return any(topic[start:] in originals for start in range(min(len(topic), MAX_TOPIC_NAME)))


def copies_of_ours(topics: Collection[str], prefix: str, originals: Collection[str]) -> dict[str, None]:
    """Return the remote topics that seem to be copies of the link's mirror topics, in order. Run this in a thread."""
    known = frozenset(originals)
    return {name: None for name in sorted(topics) if _is_copy_of_ours(name, prefix, known)}


def _is_copy_of_ours(topic: str, prefix: str, originals: Collection[str]) -> bool:
    """Return whether the name of a remote topic ends with that of a mirror topic of the link.

    Args:
        topic: Name of the remote topic.
        prefix: Prefix of the link's mirror topics. Without one, names do not grow.
        originals: Remote topics that the link mirrors or is about to mirror.
    """
    at = topic.find(prefix) if prefix else -1
    while at >= 0:
        before, rest = topic[: at + len(prefix)], topic[at + len(prefix) :]
        # With the prefix "us.", "status.orders" is not a copy of "orders". Other links may have prefixes
        # that end with a letter, but then the next copy has the same beginning twice.
        is_whole = at == 0 or not topic[at - 1].isalnum()
        if rest in originals and (is_whole or rest.startswith(before)):
            return True
        at = topic.find(prefix, at + 1)
    return False


def _left_alone(topic: str, prefix: str) -> TaskError:
    text = (
        f'The remote topic "{topic}" seems to be a copy of a mirror topic of this link, because its name contains '
        "the prefix "
        f'"{prefix}" and the name of another topic. It is not mirrored automatically. If it is not a copy, create its '
        "mirror topic yourself. Otherwise exclude it with a filter."
    )
    return TaskError(LEFT_ALONE, text, is_retriable=False)
