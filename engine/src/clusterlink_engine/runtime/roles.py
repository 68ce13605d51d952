"""Interfaces between a link and the other parts of its process."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.stored import Named
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.roles import Watcher
from clusterlink_engine.sync.group_offsets import LogRange
from clusterlink_engine.sync.mirror_access import Writing
from clusterlink_engine.wire.metadata import Metadata


class TopicObserver(Protocol):
    """Part that notices changes of the topics on both clusters, and stores what they mean for mirror topics."""

    def source_seen(self, link: str, direction: Direction, metadata: Metadata) -> None:
        """Process the metadata of a link's source cluster."""

    def mirror_seen(self, link: str | None, direction: Direction, metadata: Metadata) -> None:
        """Process the metadata of the cluster with the mirror topics. Without a link, it is the local cluster."""

    async def store_desired(self, mirror: MirrorTopic, desired: Mapping[str, str]) -> None:
        """Store the settings that a mirror topic gets when it becomes a normal topic."""

    async def warn(self, mirror: MirrorTopic, message: str) -> None:
        """Store why records may be missing on a mirror topic."""


class LeaderFunctions(Protocol):
    """Functions of the leader that only the sync tasks use, which run only in the process that leads."""

    async def create_mirror(self, link: str, source_topic: str, direction: Direction) -> None:
        """Create the mirror topic of a source topic automatically."""

    async def store(self, records: Sequence[Named]) -> None:
        """Store records of sync tasks."""

    async def store_of_link(self, link: Link, record: Named) -> None:
        """Store what a link has changed outside the state, unless the link was deleted."""

    async def forget_groups(self, names: Sequence[str]) -> None:
        """Delete stored consumer groups (`SyncedGroup`) by name."""

    def is_above_acls(self) -> bool | None:
        """Return whether ACLs of the local cluster have no effect on the engine, or None while that is unknown."""

    def logs(self, topic: str) -> Mapping[int, LogRange]:
        """Return log start and log end of the partitions of a mirror topic, without failed and unknown ones."""

    def writing(self, topic: str) -> Mapping[int, Writing]:
        """Return the write status of the partitions of a mirror topic, without failed ones."""


@dataclass(frozen=True, slots=True)
class Listeners:
    """Other parts of the process that a link calls.

    Attributes:
        topics: Observer of the topics on both clusters.
        leader: Functions of the leader.
        retired: Called when a cursor has stopped and has no more requests in flight.
        may_write: Returns whether this process is still the leader. Called directly before each request that writes.
        watcher: Called with the events of cursors.
    """

    topics: TopicObserver
    leader: LeaderFunctions
    retired: Callable[[Cursor], None]
    may_write: Callable[[], Awaitable[bool]]
    watcher: Watcher[Cursor]
