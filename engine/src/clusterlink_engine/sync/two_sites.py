"""Groups that move between two active sites, each of which mirrors the other's topics with a prefix.

Each engine writes only to its own cluster. Beside the offsets on its mirrors, it copies those back that a group has on the
other site's mirrors of local topics. For both, a group without local members follows the other site.
"""

from collections.abc import Awaitable, Callable, Container, Mapping
from contextlib import closing
from typing import NamedTuple

from clusterlink_engine.admin.consumer_groups import SHARE, describe_listed
from clusterlink_engine.admin.group_membership import GROUP, find_coordinators
from clusterlink_engine.admin.group_offsets import Offsets, commit_offsets, fetch_offsets, is_in_use, read_offsets
from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import all_of, both
from clusterlink_engine.model.filters import remote_prefixes
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.topic_settings import is_mirror
from clusterlink_engine.sync.source_offsets import reading_errors
from clusterlink_engine.sync.task import CONSUMER_GROUP_IN_USE_ERROR, TaskError, task_error
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition


class Following:
    """Rule for the offsets that a group without local members takes from the other site. No I/O."""

    def __init__(self) -> None:
        # For each partition: the last local offset, and the highest one of the other site that does not count.
        self._known: dict[str, dict[TopicPartition, tuple[int, int]]] = {}
        self._void: dict[tuple[str, TopicPartition], int] = {}

    def taken(
        self,
        group: str,
        theirs: Offsets,
        ours: Offsets,
        *,
        has_members_there: bool,
        void: Container[TopicPartition] = (),
    ) -> Offsets:
        """Return those of their offsets that replace ours, or equal them. Only a site with members moves a group back.

        An offset of theirs that is `void` now does not count later either.
        """
        known, found = self._known.setdefault(group, {}), {}
        for key, committed in theirs.items():
            if key in void:
                self._void[group, key] = committed.offset
            if self._void.get((group, key)) == committed.offset:
                continue
            own = ours[key].offset if key in ours else -1
            before, highest = known.get(key, (-1, -1))
            # After a reset, the other site has a copy of what was committed here before.
            copy = committed.offset if own < before else -1
            highest = own if own == committed.offset else max(highest, own, copy)
            known[key] = own, highest
            if own == committed.offset or has_members_there or committed.offset > highest or key not in ours:
                found[key] = committed
        return found


class Returning(NamedTuple):
    """Offsets of the groups of one remote coordinator on the mirrors of local topics, by their local names."""

    offsets: Mapping[str, Offsets]
    ends: Mapping[TopicPartition, int]
    working: Container[str]
    errors: list[TaskError]


def at_both_sites(group: str) -> TaskError:
    """Return the error of a group that has members at both sites."""
    text = f'The group "{group}" has members at both sites, so none of its offsets are copied. Stop it at one of them.'
    return TaskError(CONSUMER_GROUP_IN_USE_ERROR, text, is_retriable=False)


class ReturnedOffsets:
    """Copies offsets from the remote mirrors of local topics back to these. Methods raise KafkaError."""

    def __init__(self, remote: Cluster, local: Cluster, may_write: Callable[[], Awaitable[bool]]) -> None:
        self._remote, self._local, self._may_write = remote, local, may_write
        self._remote_admin, self._local_admin = TopicAdmin(remote), TopicAdmin(local)
        self._remote_topics, self._topics = Topics(remote, self._remote_admin), Topics(local, self._local_admin)
        self._following = Following()
        self._written: dict[int, Mapping[str, Offsets]] = {}

    async def read(self, node: int, link: Link) -> Returning:
        """Return the offsets of the groups of one remote coordinator."""
        listed = {each.group_id: each for each in await describe_listed(self._remote, node) if each.type != SHARE}
        prefixes = remote_prefixes(link.consumer_offset_sync.group_filters, listed)
        found, refusals = await fetch_offsets(self._remote, node, prefixes)
        names = {
            topic: topic.removeprefix(prefixes[group])
            for group, offsets in found.items()
            for topic, _ in offsets
            if topic.startswith(prefixes[group])
        }
        logs = await self._logs(names)
        # The other engine commits the start of a mirror for a group that is further back. The group has not read that far.
        offsets = {
            group: {
                (names[topic], index): value
                for (topic, index), value in own.items()
                if topic.startswith(prefixes[group])
                and (log := logs.get((topic, index))) is not None
                and (value.offset > log[0] or not log[0])
            }
            for group, own in found.items()
        }
        return Returning(
            {group: own for group, own in offsets.items() if own},
            {(names[topic], index): end for (topic, index), (_, end) in logs.items()},
            {name for name, group in listed.items() if group.has_members},
            [*reading_errors(self._remote, refusals)],
        )

    def has_moved(self, node: int, found: Returning) -> bool:
        """Return whether groups have committed since the last `write`, so that their output may not be here yet."""
        return found.offsets != self._written.get(node, {})

    async def write(self, node: int, found: Returning) -> list[TaskError]:
        """Commit offsets for the groups that have no local members."""
        nodes, unknown = await find_coordinators(self._local, list(found.offsets), GROUP) if found.offsets else ({}, {})
        errors = [*found.errors, *reading_errors(self._local, unknown)]
        for there in set(nodes.values()):
            working = {each.group_id for each in await describe_listed(self._local, there) if each.has_members}
            with closing(await self._local.open(there)) as connection:
                for group in (group for group in nodes if nodes[group] == there):
                    if not await self._may_write() or (ours := await read_offsets(connection, group)) is None:
                        continue
                    theirs, is_there = found.offsets[group], group in found.working
                    # An offset beyond the log is of an earlier topic of that name.
                    void = {key for key, value in theirs.items() if value.offset > found.ends[key]}
                    taken = self._following.taken(group, theirs, ours, has_members_there=is_there, void=void)
                    changes = {
                        key: value
                        for key, value in taken.items()
                        if key not in ours or 0 <= ours[key].offset != value.offset
                    }
                    if group in working:
                        errors += [at_both_sites(group)] if is_there else []
                    elif changes:
                        codes = {*(await commit_offsets(connection, group, changes)).values()}
                        what = f'Committing offsets of the group "{group}"'
                        errors += [
                            task_error(broker_error(code, what, self._local.side))
                            for code in codes
                            if code and not is_in_use(code)
                        ]
        self._written[node] = found.offsets
        return errors

    async def _logs(self, names: Mapping[str, str]) -> dict[TopicPartition, tuple[int, int]]:
        """Return the remote log start and the local log end, for remote mirrors of local topics that are no mirrors."""
        theirs, _ = await self._remote_admin.own_settings_of_each(names)
        ours, _ = await self._local_admin.own_settings_of_each(set(names.values()))

        async def read(there: str, here: str) -> dict[TopicPartition, tuple[int, int]]:
            if not is_mirror(theirs.get(there, {})) or here not in ours or is_mirror(ours[here]):
                return {}
            mirror, topic = await both(self._remote_topics.find(there), self._topics.find(here))
            if mirror is None or topic is None:
                return {}
            starts, ends = await both(self._remote_topics.log_starts(mirror), self._topics.reachable_log_ends(topic))
            return {(there, index): (starts[index], end) for index, end in ends.items() if index in starts}

        return {key: log for some in await all_of(read(*each) for each in names.items()) for key, log in some.items()}
