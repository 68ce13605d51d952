"""Groups that move between two active sites, each of which mirrors the other's topics with a prefix.

Each engine writes only to its own cluster. Beside the offsets on its mirrors, it copies those back that a group has on the
other site's mirrors of local topics. For both, a group without local members follows the other site.
"""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import closing

from clusterlink_engine.admin.consumer_groups import SHARE, describe_listed
from clusterlink_engine.admin.group_membership import GROUP, find_coordinators
from clusterlink_engine.admin.group_offsets import Offsets, commit_offsets, fetch_offsets, is_in_use, read_offsets
from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import all_of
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
        # Highest local offset since both sites last agreed. A lower one is a reset, which the other site must not undo.
        self._highest: dict[str, dict[TopicPartition, int]] = {}

    def taken(self, group: str, theirs: Offsets, ours: Offsets, *, has_members_there: bool) -> Offsets:
        """Return those of their offsets that replace ours, or equal them. Only a site with members moves a group back."""
        highest, found = self._highest.setdefault(group, {}), {}
        for key, committed in theirs.items():
            own = ours[key].offset if key in ours else -1
            highest[key] = own if own == committed.offset else max(highest.get(key, -1), own)
            if own == committed.offset or has_members_there or committed.offset > highest[key] or key not in ours:
                found[key] = committed
        return found


def at_both_sites(group: str) -> TaskError:
    """Return the error of a group that has members at both sites."""
    text = f'The group "{group}" has members at both sites, so none of its offsets are copied. Stop it at one of them.'
    return TaskError(CONSUMER_GROUP_IN_USE_ERROR, text, is_retriable=False)


class ReturnedOffsets:
    """Copies offsets from the remote mirrors of local topics back to these."""

    def __init__(self, remote: Cluster, local: Cluster, may_write: Callable[[], Awaitable[bool]]) -> None:
        self._remote, self._local, self._may_write = remote, local, may_write
        self._remote_admin, self._local_admin = TopicAdmin(remote), TopicAdmin(local)
        self._topics = Topics(local, self._local_admin)
        self._following = Following()

    async def sync(self, node: int, link: Link) -> list[TaskError]:
        """Copy the offsets of the groups of one remote coordinator. Raise KafkaError if a cluster does not respond."""
        listed = {each.group_id: each for each in await describe_listed(self._remote, node) if each.type != SHARE}
        prefixes = remote_prefixes(link.consumer_offset_sync.group_filters, listed)
        found, refusals = await fetch_offsets(self._remote, node, prefixes)
        names = {
            topic: topic.removeprefix(prefixes[group])
            for group, offsets in found.items()
            for topic, _ in offsets
            if topic.startswith(prefixes[group])
        }
        ends = await self._ends(names)
        nodes, unknown = await find_coordinators(self._local, list(found), GROUP) if ends else ({}, {})
        errors = [*reading_errors(self._remote, refusals), *reading_errors(self._local, unknown)]
        for there in set(nodes.values()):
            working = {each.group_id for each in await describe_listed(self._local, there) if each.has_members}
            with closing(await self._local.open(there)) as connection:
                for group in (group for group in nodes if nodes[group] == there):
                    # An offset beyond the log is of an earlier topic of that name.
                    theirs = {
                        (names[topic], index): value
                        for (topic, index), value in found[group].items()
                        if topic.startswith(prefixes[group]) and value.offset <= ends.get(topic, {}).get(index, -1)
                    }
                    is_there = listed[group].has_members
                    if (
                        not theirs
                        or not await self._may_write()
                        or (ours := await read_offsets(connection, group)) is None
                    ):
                        continue
                    taken = self._following.taken(group, theirs, ours, has_members_there=is_there)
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
        return errors

    async def _ends(self, names: Mapping[str, str]) -> dict[str, Mapping[int, int]]:
        """Return the local log ends, by the names of remote topics that are mirrors now, of local ones that are none."""
        theirs, _ = await self._remote_admin.own_settings_of_each(names)
        ours, _ = await self._local_admin.own_settings_of_each(set(names.values()))
        pairs = [(there, here) for there, here in names.items() if is_mirror(theirs.get(there, {})) and here in ours]

        async def ends(name: str) -> Mapping[int, int]:
            topic = None if is_mirror(ours[name]) else await self._topics.find(name)
            return {} if topic is None else await self._topics.reachable_log_ends(topic)

        return dict(zip((there for there, _ in pairs), await all_of(ends(here) for _, here in pairs), strict=True))
