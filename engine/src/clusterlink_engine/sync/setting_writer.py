"""Write the settings of a mirror topic to a cluster that may reject or ignore them, or whose clients undo them."""

import asyncio
import logging
from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from clusterlink_engine.admin.destruction import OwnerChose
from clusterlink_engine.admin.topic_admin import Settings, TopicAdmin
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.seeding_settings import NO_RETENTION
from clusterlink_engine.model.setting_limits import MAX_BYTES, TUNING, is_harmless
from clusterlink_engine.model.topic_settings import (
    ALLOWING,
    FORCED,
    allows,
    differing,
    raised_to_legal,
)
from clusterlink_engine.sync.contested import Contested
from clusterlink_engine.sync.mirror_access import MirrorAccess
from clusterlink_engine.sync.task import (
    LEFT_ALONE,
    MISCONFIGURATION_ERROR,
    NO_EFFECT,
    POLICY_VIOLATION_ERROR,
    VALUE_ADJUSTED,
    TaskError,
)
from clusterlink_engine.wire.error_codes import Code, settings_behind

log = logging.getLogger(__name__)

# Delay before a rejected or ignored setting is tried again, because the policy of the destination may have
# changed. It is longer if no record depends on the setting.
_REFUSED_SECONDS = 30.0
_HARMLESS_SECONDS = 600.0

# Error codes that mean a limit of the cluster, and not a fault.
_LIMITS = (Code.POLICY_VIOLATION, Code.INVALID_CONFIG)


class _Refused(NamedTuple):
    """Value that the destination rejected. It is tried again at `again_at`, on the clock of the event loop."""

    value: str
    error: BrokerRefusedError
    again_at: float
    is_harmless: bool


class _Concession(NamedTuple):
    """Temporary settings of a mirror topic, until its partitions reach these offsets. Others caused rejected batches."""

    settings: Mapping[str, str]
    until: Mapping[int, int]


_NOTHING = _Concession({}, {})


class SettingWriter:
    """Writer of the settings of one mirror topic. All times are on the event loop's clock.

    Attributes:
        applied: Settings that were applied.
        refused: Settings that the destination rejected.
        ceiling: Highest `max.message.bytes` that the destination allows, or 0 if it has rejected none.
        changed_at: Time of the last change by the engine, or of its first look at the topic.
    """

    def __init__(self, destination: TopicAdmin, access: MirrorAccess) -> None:
        self.applied: dict[str, str] = {}
        self.refused: dict[str, _Refused] = {}
        self.ceiling = 0
        self.changed_at = asyncio.get_running_loop().time()
        self._destination = destination
        self._access = access
        # Applied settings that the topic has not shown since, and the time before which one is not applied again.
        self._ignored: set[str] = set()
        self._ignored_until: dict[str, float] = {}
        self._contested = Contested()
        self._concession = _NOTHING

    @property
    def is_conceding(self) -> bool:
        """Whether the topic has temporary settings. See `concede`."""
        return self._concession is not _NOTHING

    def concede(self, name: str, wanted: Mapping[str, str]) -> Mapping[str, str]:
        """Return settings with which the destination accepts rejected batches, until all older records are copied.

        A source topic that became compacted may still have records without keys. If its
        `segment.bytes` was lowered, it may have larger batches. The source keeps them, but a topic
        with the new settings rejects them.
        """
        writing = self._access.writing(name)
        behind = {cause for each in writing.values() for cause in settings_behind(each.error)}
        refusing = {cause: ALLOWING[cause] for cause in behind if not allows(wanted, [cause])}
        if refusing:
            until = {index: each.source_end for index, each in writing.items()}
            self._concession = _Concession({**self._concession.settings, **refusing}, until)
            log.info("%s has the settings %s until its older records are copied", name, refusing)
        elif all(each.log_end >= self._concession.until.get(index, 0) for index, each in writing.items()):
            self._concession = _NOTHING
        return self._concession.settings

    async def apply(
        self,
        mirror: MirrorTopic,
        wanted: Mapping[str, str],
        source: Mapping[str, str],
        present: Mapping[str, str],
    ) -> int:
        """Apply the wanted settings that are due. Return the number of restored ones, which another client had changed."""
        now = asyncio.get_running_loop().time()
        changes = differing(wanted, present)
        drifted = sorted(name for name, value in changes.items() if self.applied.get(name) == value)
        self._ignored = (self._ignored & set(drifted)) | (changes.keys() - drifted)
        for name in drifted:
            self._contested.changed(name, now)
        for name in self._resting(self._ignored.intersection(drifted), now):
            del changes[name]
        drifted = [name for name in drifted if name not in self._ignored]
        still_refused = {
            name: refused
            for name, refused in self.refused.items()
            if changes.get(name) == refused.value and now < refused.again_at
        }
        changes = {name: value for name, value in changes.items() if name not in still_refused}
        self.changed_at = now if changes else self.changed_at
        reason = OwnerChose(mirror, source)
        refusals = await self._destination.alter_what_is_allowed(mirror.name, changes, reason) if changes else {}
        if refusals:
            wanted = {**wanted, **await self._substitute(mirror, refusals, source, present)}
        self.refused = still_refused
        for name, error in refusals.items():
            is_demanded = name in mirror.overrides or name in self._concession.settings
            harmless = error.code in _LIMITS and not is_demanded and is_harmless(name, wanted[name], present)
            again_at = now + (_HARMLESS_SECONDS if harmless else _REFUSED_SECONDS)
            self.refused[name] = _Refused(wanted[name], error, again_at, harmless)
        self.applied = {name: value for name, value in wanted.items() if name not in self.refused}
        if drifted:
            log.warning("another client changed %s of %s, which follow %s", drifted, mirror.name, mirror.source_topic)
        if changes:
            log.info("settings of %s follow %s: %s", mirror.name, mirror.source_topic, changes)
        return len(drifted)

    def _resting(self, ignored: Collection[str], now: float) -> set[str]:
        """Return the settings that the destination has ignored repeatedly, and that are not due for another attempt."""
        resting = {name: until for name, until in self._ignored_until.items() if name in ignored and now < until}
        due = self._contested.now(now).keys() & set(ignored) - resting.keys()
        self._ignored_until = resting | {
            name: now + (_HARMLESS_SECONDS if name in TUNING else _REFUSED_SECONDS) for name in due
        }
        return set(resting)

    async def _substitute(
        self,
        mirror: MirrorTopic,
        refusals: dict[str, BrokerRefusedError],
        source: Settings,
        present: Settings,
    ) -> dict[str, str]:
        """Apply the next best values of rejected settings that mirroring needs.

        Returns:
            The values that are good enough. Their errors are removed from `refusals`.
        """
        others = {name: source[name] for name in refusals if name in FORCED and name in source}
        if mirror.own_retention:  # That of the source could delete the only copy of records.
            others = {name: value for name, value in others.items() if name not in NO_RETENTION}
        if MAX_BYTES in others:
            self.ceiling = await self._access.max_bytes(mirror.name) or whole_number(present.get(MAX_BYTES))
            others[MAX_BYTES] = str(self.ceiling)
        changes, reason = differing(others, present), OwnerChose(mirror, source)
        rejected = await self._destination.alter_what_is_allowed(mirror.name, changes, reason) if changes else {}
        # A concession means that the source has a larger batch than its present limit allows.
        is_usable = MAX_BYTES in others.keys() - rejected.keys() - self._concession.settings.keys()
        if is_usable and whole_number(source[MAX_BYTES]) <= self.ceiling:
            del refusals[MAX_BYTES]
            return {MAX_BYTES: others[MAX_BYTES]}
        return {}

    def errors(
        self,
        mirror: MirrorTopic,
        wanted: Mapping[str, str],
        source: Mapping[str, str],
        present: Mapping[str, str],
    ) -> Iterator[TaskError]:
        """Yield the problems with the settings of a mirror topic."""
        for name, refused in self.refused.items():
            if refused.is_harmless and is_harmless(name, refused.value, present):
                yield _left_alone(mirror, name, refused.value, "does not allow")
                continue
            code = POLICY_VIOLATION_ERROR if refused.error.code == Code.POLICY_VIOLATION else MISCONFIGURATION_ERROR
            text = f'Cannot set {name}={refused.value} on the mirror topic "{mirror.name}": {refused.error}'
            if name == MAX_BYTES and self.ceiling:
                text = (
                    f'The cluster allows at most {name}={self.ceiling} for the mirror topic "{mirror.name}", and its '
                    f"source has {source.get(name)}. Mirroring stops at a larger batch. Raise the cluster's limit, or "
                    "lower the setting at the source."
                )
            yield TaskError(code, text, ends_with_mirroring=name in FORCED)
        for name, value in raised_to_legal(source, present).items():
            if wanted.get(name) == value:
                text = (
                    f'The mirror topic "{mirror.name}" has {name}={value}, because its cluster does not allow the '
                    "source's "
                    f"value {source[name]}. Change it at the source, or remove {name} from the link's "
                    "topic_config_sync."
                )
                yield TaskError(VALUE_ADJUSTED, text, is_retriable=False, ends_with_mirroring=True)
        for name, times in self._contested.now(asyncio.get_running_loop().time()).items():
            if name in self._ignored and name in TUNING and name not in mirror.overrides:
                yield _left_alone(mirror, name, wanted.get(name, ""), "ignores")
                continue
            if name in self._ignored:
                text = (
                    f'The cluster ignores {name}={wanted.get(name)} on the mirror topic "{mirror.name}": '
                    "IncrementalAlterConfigs has no effect, or another client undoes it at once."
                )
                yield TaskError(NO_EFFECT, text, ends_with_mirroring=True)
                continue
            text = (
                f'Another client keeps changing {name} of the mirror topic "{mirror.name}": {times} times so far. '
                f"The engine sets it to {wanted.get(name)} each time, but records may be lost in between. Exclude "
                "mirror topics from the tool that manages topics there."
            )
            yield TaskError(MISCONFIGURATION_ERROR, text, ends_with_mirroring=True)


def _left_alone(mirror: MirrorTopic, name: str, value: str, verb: str) -> TaskError:
    text = (
        f'The cluster {verb} {name}={value} on the mirror topic "{mirror.name}". No records are lost because of that.'
    )
    return TaskError(LEFT_ALONE, text, is_retriable=False)
