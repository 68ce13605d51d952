"""Read and change settings of topics, and add partitions. Any broker can process these requests."""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from kafka.protocol.admin import (
    CreatePartitionsRequest,
    CreatePartitionsResponse,
)

from clusterlink_engine.admin.brokers import TOPIC, by_name, described
from clusterlink_engine.admin.destruction import NO_REASON, Changes, Reason, alter_topics
from clusterlink_engine.admin.joint_requests import JointRequests
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.model.cleaner_holds import without_hold
from clusterlink_engine.model.topic_settings import CLEANUP_POLICY, RETENTION
from clusterlink_engine.wire.cluster import Cluster, as_many
from clusterlink_engine.wire.error_codes import broker_error, is_about_settings
from clusterlink_engine.wire.last_result import LastResult

_CREATE_PARTITIONS = (1, 3)  # API key 37
OWN = 1  # Source of a setting that belongs to the topic itself: DYNAMIC_TOPIC_CONFIG.
_TIMEOUT_MS = 30_000

Settings = Mapping[str, str]
LastSettings = LastResult[Sequence["_Described"]]

_NO_LIMIT = "-1"
_FACTORS = {"hours": 3_600_000, "minutes": 60_000}


class TopicSettings(NamedTuple):
    """Effective settings of a topic, including defaults, and those of the topic itself."""

    effective: Settings
    own: Settings


class _Described(NamedTuple):
    """Response of a broker about one topic. It is an error if `error_code` is not 0."""

    resource_name: str
    error_code: int
    error_message: str | None
    settings: TopicSettings


class TopicAdmin:
    """Administration of a cluster's topics."""

    def __init__(self, cluster: Cluster) -> None:
        """Set the cluster."""
        self._cluster = cluster
        self._descriptions = JointRequests(self._describe)
        self._defaults = JointRequests(self._describe_defaults)
        self._alterations = JointRequests(partial(alter_topics, cluster))

    async def settings(self, topics: Collection[str]) -> dict[str, Settings]:
        """Return the effective settings of each topic, including defaults.

        Raises:
            BrokerRefusedError: A topic does not exist, or the engine may not describe it.
            KafkaError: No broker could be reached.
        """
        if len(topics) == 1:
            (topic,) = topics
            return {topic: (await self.settings_and_own(topic)).effective}
        found, errors = await self.settings_of_each(topics)
        for error in errors:
            raise error
        return found

    async def settings_of_each(
        self, topics: Collection[str], last: LastSettings | None = None
    ) -> tuple[dict[str, Settings], list[BrokerRefusedError]]:
        """Return the effective settings of topics, including defaults, and the errors of topics that failed.

        Set `last` if the same topics are read again and again.

        Raises:
            KafkaError: No broker could be reached.
        """
        found, errors = await self.settings_and_own_of_each(topics, last)
        return {topic: settings.effective for topic, settings in found.items()}, errors

    async def settings_and_own(self, topic: str) -> TopicSettings:
        """Return the effective settings of a topic, and those of the topic itself, without defaults.

        Raises:
            KafkaError: See `settings`.
        """
        return await self._descriptions.ask(topic, None)

    async def own_settings_of_each(
        self, topics: Collection[str]
    ) -> tuple[dict[str, Settings], list[BrokerRefusedError]]:
        """Return the settings of the topics themselves, without defaults, and the errors of topics that failed.

        Raises:
            KafkaError: No broker could be reached.
        """
        found, errors = await self.settings_and_own_of_each(topics)
        return {topic: settings.own for topic, settings in found.items()}, errors

    async def unchanged(self, topic_ids: Mapping[str, str]) -> set[str]:
        """Return the topics that still have these ids. See `Cluster.unchanged`."""
        return await self._cluster.unchanged(topic_ids)

    async def settings_and_own_of_each(
        self, topics: Collection[str], last: LastSettings | None = None
    ) -> tuple[dict[str, TopicSettings], list[BrokerRefusedError]]:
        """Return the effective and the own settings of topics, and the errors of topics that failed."""
        found = await self._describe(dict.fromkeys(topics), last) if topics else {}
        errors = [found[topic] for topic in sorted(found)]
        return (
            {topic: result for topic, result in found.items() if not isinstance(result, BrokerRefusedError)},
            [error for error in errors if isinstance(error, BrokerRefusedError)],
        )

    async def defaults(self, topic: str) -> Settings:
        """Return the values that a topic would have without its own settings, as far as the cluster tells. Raise KafkaError."""
        return await self._defaults.ask(topic, None)

    async def _describe_defaults(self, topics: Mapping[str, None]) -> dict[str, Settings]:
        results = await described(self._cluster, -1, TOPIC, topics, with_synonyms=True)
        found = {result.resource_name: _defaults_of(result.configs) for result in results}
        return {topic: found.get(topic, {}) for topic in topics}

    async def _describe(
        self, topics: Mapping[str, None], last: LastSettings | None = None
    ) -> dict[str, TopicSettings | BrokerRefusedError]:
        """Return the settings of each topic, or its error."""
        what = f"Reading the settings of {len(topics)} topics"
        response = await described(self._cluster, -1, TOPIC, topics, use=_settings_of, last=last)
        return {
            topic: broker_error(
                result.error_code,
                f'Reading the settings of the topic "{topic}"',
                self._cluster.side,
                result.error_message,
            )
            if result.error_code
            else result.settings
            for topic, result in by_name(self._cluster, what, response, topics).items()
        }

    async def alter(self, topic: str, changes: Changes, reason: Reason = NO_REASON) -> None:
        """Change some settings of a topic, and leave the others as they are. Those that remove records need a reason.

        Raises:
            BrokerRefusedError: A setting is unknown, or its value is not allowed. Nothing was
                changed.
            KafkaError: The request failed. The settings may have been changed.
        """
        if not changes:
            return
        await self._alterations.ask(topic, (changes, reason))

    async def validate(self, topic: str, changes: Changes) -> None:
        """Check that the cluster would accept a change of settings.

        Raises:
            KafkaError: See `alter`.
        """
        if error := (await alter_topics(self._cluster, {topic: (changes, NO_REASON)}, validate_only=True))[topic]:
            raise error

    async def alter_what_is_allowed(
        self, topic: str, changes: Changes, reason: Reason = NO_REASON
    ) -> dict[str, BrokerRefusedError]:
        """Change all settings of a topic that the cluster accepts, and return the errors of the others by name.

        If `cleanup.policy` is rejected, retention stays disabled too. Otherwise a topic that should
        be compacted, but is not, would lose all its records.

        Raises:
            BrokerRefusedError: The error is not about a value, for example because a permission or
                the topic is missing.
            KafkaError: The request failed. Some settings may have been changed.
        """
        alter = partial(self.alter, topic, reason=reason)
        policy = {name: value for name, value in changes.items() if name == CLEANUP_POLICY}
        limits = [name for name in RETENTION if changes.get(name, _NO_LIMIT) != _NO_LIMIT]
        if not policy or not limits:
            return await apply_allowed(changes, alter)
        try:
            await alter(changes)
        except BrokerRefusedError as error:
            if not is_about_settings(error.code):
                raise
        else:
            return {}
        refusals = await apply_allowed(policy, alter)
        rest = {name: value for name, value in changes.items() if name != CLEANUP_POLICY}
        for name in limits if refusals else ():
            del rest[name]
            refusals[name] = _skipped(name, refusals[CLEANUP_POLICY])
        return {**refusals, **await apply_allowed(rest, alter)}

    async def grow(self, topic: str, partition_count: int) -> None:
        """Increase the number of partitions of a topic.

        Raises:
            BrokerRefusedError: For example with INVALID_PARTITIONS if the topic already has this
                number of partitions.
            KafkaError: The request failed. The partitions may have been added.
        """
        entry = CreatePartitionsRequest.CreatePartitionsTopic(name=topic, count=partition_count, assignments=None)
        request = CreatePartitionsRequest(topics=[entry], timeout_ms=_TIMEOUT_MS, validate_only=False)
        response = await self._cluster.call_controller(
            request,
            CreatePartitionsResponse,
            _CREATE_PARTITIONS,
            lambda reply: (result.error_code for result in reply.results),
        )
        result = as_many(self._cluster, "CreatePartitions", response.results, 1)[0]
        if result.error_code:
            what = f'Adding partitions to the topic "{topic}"'
            raise broker_error(result.error_code, what, self._cluster.side, result.error_message)


def _defaults_of(entries: Sequence[Any]) -> Settings:
    """Return the first synonym of each setting that the topic does not set itself. Some of brokers have another unit."""
    found = {}
    for entry in entries:
        first = next((each for each in entry.synonyms or () if each.source != OWN and each.value is not None), None)
        if first is not None and (factor := _FACTORS.get(first.name.rpartition(".")[2])):
            found[entry.name] = str(max(int(first.value) * factor, -1))
        elif first is not None:
            found[entry.name] = first.value
    return found


def _settings_of(response: Any) -> Sequence[_Described]:
    """Convert a response to DescribeConfigs. Topics with the same settings share one object, to save memory."""
    shared: dict[tuple[tuple[str, str, bool], ...], TopicSettings] = {}
    found = []
    for result in response.results:
        values = [entry for entry in result.configs if entry.value is not None]
        key = tuple((entry.name, entry.value, entry.config_source == OWN) for entry in values)
        if key not in shared:
            own = {entry.name: entry.value for entry in values if entry.config_source == OWN}
            shared[key] = TopicSettings(*without_hold({entry.name: entry.value for entry in values}, own))
        found.append(_Described(result.resource_name, result.error_code, result.error_message, shared[key]))
    return found


async def apply_allowed(changes: Changes, apply: Callable[[Changes], Awaitable[None]]) -> dict[str, BrokerRefusedError]:
    """Apply settings together, or in ever smaller groups if one is rejected, and return the errors by name.

    Args:
        changes: Settings to apply.
        apply: Applies some of them completely or not at all.

    Raises:
        BrokerRefusedError: The error is not about a value.
        KafkaError: Raised by `apply`.
    """
    refusals = await _apply_by_halves(changes, apply)
    while 0 < len(refusals) < len(changes):
        # Some settings limit each other (min.compaction.lag.ms and max.compaction.lag.ms), so a
        # rejected value may be valid now.
        changes = {name: changes[name] for name in refusals}
        refusals = await _apply_by_halves(changes, apply)
    return refusals


async def _apply_by_halves(
    changes: Changes, apply: Callable[[Changes], Awaitable[None]]
) -> dict[str, BrokerRefusedError]:
    if not changes:
        return {}
    try:
        await apply(changes)
    except BrokerRefusedError as error:
        if not is_about_settings(error.code):
            raise
        if len(changes) == 1:
            return dict.fromkeys(changes, error)
    else:
        return {}
    names = list(changes)
    middle = len(names) // 2
    first, second = ({name: changes[name] for name in part} for part in (names[:middle], names[middle:]))
    return {**await _apply_by_halves(first, apply), **await _apply_by_halves(second, apply)}


def _skipped(name: str, cause: BrokerRefusedError) -> BrokerRefusedError:
    text = f"{name} was not changed, because retention would delete records while {CLEANUP_POLICY} is wrong. {cause}"
    return BrokerRefusedError(text, side=cause.side, code=cause.code, name=cause.name, retriable=False)
