"""Copy the settings of consumer groups, such as `share.auto.offset.reset`, to the cluster of the mirror topics.

A setting is copied when the engine first sees it, and when it changes at the source. So the two directions of a link do
not undo each other's changes.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial

from clusterlink_engine.admin.consumer_groups import CONSUMER, SHARE, STREAMS
from clusterlink_engine.admin.group_settings import alter_settings, has_group_settings, own_settings
from clusterlink_engine.base.printable import quoted_name, some_of
from clusterlink_engine.sync.task import GROUP_SETTINGS_REFUSED, LEFT_ALONE, TaskError, task_error
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error

# Shortest time between two reads of the settings of a group.
_AGAIN_SECONDS = 5.0

# The same for a group without the permission. Brokers log each denial.
_DENIED_SECONDS = 60.0

# A group that was not seen for this time is forgotten.
_FORGET_SECONDS = 600.0


@dataclass(slots=True)
class _Known:
    """Settings of a group that were copied last, when to read them again, and the error of the last attempt."""

    copied: Mapping[str, str]
    again_at: float = 0.0
    error: TaskError | None = None


class GroupSettingsSync:
    """Settings of the selected groups of one link, in one direction."""

    def __init__(self, source: Cluster, destination: Cluster, may_write: Callable[[], Awaitable[bool]]) -> None:
        self._source = source
        self._destination = destination
        self._may_write = may_write
        self._known: dict[str, _Known] = {}

    async def sync(self, types: Mapping[str, str], prefix: str, *, at_once: bool = False) -> list[TaskError]:
        """Copy the settings of groups, and return the errors.

        Args:
            types: Type of each group, by its name at the source.
            prefix: Prefix of their names on the destination.
            at_once: Whether to read settings again that were read a moment ago.

        Raises:
            KafkaError: A cluster does not respond.
        """
        now = asyncio.get_running_loop().time()
        self._known = {name: known for name, known in self._known.items() if known.again_at > now - _FORGET_SECONDS}
        known = {name: self._known.setdefault(name, _Known({}, now)) for name in types}
        due = [name for name in types if at_once or known[name].again_at <= now]
        if due and await has_group_settings(self._source):
            found, denied = await self._source.hedged(partial(own_settings, self._source, due))
            changed = {name: settings for name, settings in found.items() if settings != known[name].copied}
            errors = await self._copy(changed, known, prefix) if changed else {}
            for name in due:
                known[name].again_at = now + (_DENIED_SECONDS if name in denied else _AGAIN_SECONDS)
                known[name].error = (
                    self._unreadable(name, types[name], denied[name]) if name in denied else errors.get(name)
                )
        return [result.error for result in known.values() if result.error is not None]

    async def _copy(
        self, changed: Mapping[str, Mapping[str, str]], known: Mapping[str, _Known], prefix: str
    ) -> dict[str, TaskError]:
        if not await has_group_settings(self._destination):
            why = f"the {self._destination.side} cluster has no settings of groups, which need Kafka 4.0."
            return {name: _refused(name, settings, why) for name, settings in changed.items() if settings}
        if not await self._may_write():
            return {}
        changes = {
            prefix + name: {**dict.fromkeys(known[name].copied), **settings} for name, settings in changed.items()
        }
        refusals = await alter_settings(self._destination, changes)
        errors = {}
        for name, settings in changed.items():
            if (refusal := refusals.get(prefix + name)) is None:
                known[name].copied = settings
            elif refusal.code == Code.GROUP_AUTHORIZATION_FAILED or refusal.retriable:
                errors[name] = task_error(refusal)
            else:
                errors[name] = _refused(name, settings, str(refusal))
        return errors

    def _unreadable(self, group: str, kind: str, code: int) -> TaskError | None:
        """Return what it means that the settings of a group cannot be read. Classic groups use none."""
        if kind == SHARE:  # Without `share.auto.offset.reset`, it skips the records of new partitions.
            return task_error(
                broker_error(code, f"Reading the settings of the share group {quoted_name(group)}", self._source.side)
            )
        if kind in (CONSUMER, STREAMS) and code == Code.GROUP_AUTHORIZATION_FAILED:
            text = (
                f"The settings of the group {quoted_name(group)} are not copied. If it has "
                "any, grant DESCRIBE_CONFIGS on the group."
            )
            return TaskError(LEFT_ALONE, text, is_retriable=False)
        return None


def _refused(group: str, settings: Mapping[str, str], why: str) -> TaskError:
    text = f"The settings of the group {quoted_name(group)} ({some_of(sorted(settings))}) are not copied: {why}"
    return TaskError(GROUP_SETTINGS_REFUSED, text, is_retriable=False)
