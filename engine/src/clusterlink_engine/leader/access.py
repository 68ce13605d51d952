"""Access of links to the leader, for processes that may not lead yet."""

from collections.abc import Callable, Sequence
from uuid import uuid4

from clusterlink_engine.base.errors import StateUnavailableError
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.specs import MirrorTopicSpec
from clusterlink_engine.model.states import WriteGuardMethod
from clusterlink_engine.model.stored import Named
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.sync.group_offsets import LogRange
from clusterlink_engine.sync.mirror_access import Writing


class LeaderAccess:
    """Functions of the leader that links call at any time. See `runtime.roles.LeaderFunctions`."""

    def __init__(self, leader: Callable[[], Leader | None]) -> None:
        """Configure the access. `leader` returns the leader if it is this process, or None."""
        self._leader = leader

    def state(self) -> StateStore | None:
        """Return the state store, or None if this process does not lead."""
        leader = self._leader()
        return leader.state if leader is not None else None

    async def create_mirror(self, link: str, source_topic: str, direction: Direction) -> None:
        """Create the mirror topic of a source topic automatically. Do nothing if this process does not lead."""
        leader = self._leader()
        if leader is not None:
            spec = MirrorTopicSpec(link, source_topic, automatic=True, direction=direction)
            await leader.commands.mirror_topics.create(spec, uuid4().hex, validate_only=False)

    async def store(self, records: Sequence[Named]) -> None:
        """Store records of sync tasks.

        Raises:
            StateUnavailableError: This process does not lead, or the state topic cannot be written now.
        """
        await self._writable().write(*records)

    async def store_of_link(self, link: Link, record: Named) -> None:
        """Store what a link has changed outside the state, such as the ACLs that it has created.

        A link can be deleted during a run of its ACL sync. If the record remained, the next link of that name would
        delete these ACLs.

        Raises:
            StateUnavailableError: The link was deleted, or see `store`.
        """
        state = self._writable()

        def check() -> None:
            stored = state.links.get(link.name)
            if stored is None or stored.link_id != link.link_id:
                raise StateUnavailableError(f'The link "{link.name}" was deleted.')

        await state.write(record, guard=check)

    async def forget_groups(self, names: Sequence[str]) -> None:
        """Delete stored consumer groups (`SyncedGroup`) by name.

        Raises:
            StateUnavailableError: See `store`.
        """
        await self._writable().write(gone=[key_of("group", name) for name in names])

    def _writable(self) -> StateStore:
        state = self.state()
        if state is None:
            raise StateUnavailableError("This process does not lead, so it cannot write the state.")
        return state

    def is_above_acls(self) -> bool | None:
        """Return whether ACLs of the local cluster have no effect on the engine, or None while that is unknown."""
        leader = self._leader()
        if leader is None or leader.guard.method is None:
            return None
        return leader.guard.method is WriteGuardMethod.ACL or leader.settings.local_cluster.uses_iam

    def logs(self, topic: str) -> dict[int, LogRange]:
        """Return log start and log end of the partitions of a mirror topic, without failed and unknown ones."""
        leader = self._leader()
        statuses = leader.coordinator.processes.statuses(topic) if leader is not None else {}
        return {
            index: (max(status.log_start, 0), status.log_end)
            for index, status in statuses.items()
            if status.log_end >= 0 and not status.has_failed
        }

    def writing(self, topic: str) -> dict[int, Writing]:
        """Return the write status of the partitions of a mirror topic, without failed ones."""
        leader = self._leader()
        statuses = leader.coordinator.processes.statuses(topic) if leader is not None else {}
        return {
            index: Writing(status.log_end, status.source_high_watermark, status.write_error)
            for index, status in statuses.items()
            if not status.has_failed
        }
