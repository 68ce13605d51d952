"""Find out which topic settings a cluster allows, with requests that only validate."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from math import inf
from typing import NamedTuple

from clusterlink_engine.admin import topic_creation
from clusterlink_engine.admin.brokers import broker_settings
from clusterlink_engine.admin.destruction import Changes
from clusterlink_engine.admin.joint_requests import JointRequests, shared
from clusterlink_engine.admin.topic_admin import Settings, TopicAdmin, apply_allowed
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError
from clusterlink_engine.model.names import unused_name_like
from clusterlink_engine.model.setting_limits import MAX_BYTES
from clusterlink_engine.model.topic_settings import differing
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import is_about_settings

NO_CEILING = 2**31 - 1
"""Highest value that Kafka itself accepts for `max.message.bytes`."""

HIDDEN_DEFAULTS = frozenset({"segment.ms", "segment.jitter.ms", "flush.ms"})
"""Settings whose defaults brokers do not show for a topic that sets them."""

# Each of these broker settings turns the log cleaner off.
_NO_CLEANER = {"log.cleaner.enable": "false", "log.cleaner.threads": "0"}

# A cluster that rejects even this size does not allow to change the setting.
_MIN_CEILING = 1 << 16


class Candidate(NamedTuple):
    """Topic that does not exist, and for which settings are tried."""

    name: str
    partitions: int = 1
    replication_factor: int = -1


class TopicLimits:
    """Limits of one cluster for the settings of topics.

    A policy of the cluster can depend on the topic, so each method takes one. All methods raise `KafkaError` if a
    request fails for another reason than a setting, for example because a permission is missing.
    """

    def __init__(self, cluster: Cluster, admin: TopicAdmin) -> None:
        self._cluster = cluster
        self._admin = admin
        self._ceiling = NO_CEILING  # Result of the last search.
        self._searching = asyncio.Lock()
        self._hidden = JointRequests(self._find_hidden, most=inf)

    async def defaults(self, new: Candidate) -> Settings:
        """Return the settings that a new topic would have. Empty if the cluster does not show them."""
        return await self._shown(new, {})

    async def has_cleaner(self) -> bool:
        """Return False if a broker shows that its log cleaner is off."""
        return await shared(_has_cleaner, self._cluster)

    async def hidden_defaults(self, topic: str) -> Settings:
        """Return the defaults of `HIDDEN_DEFAULTS` for an existing topic. Empty if the cluster refuses to tell."""
        return await self._hidden.ask(topic, None)

    async def _find_hidden(self, topics: Mapping[str, None]) -> dict[str, Settings]:
        try:
            shown = await self.defaults(Candidate(unused_name_like(min(topics))))
        except BrokerRefusedError:
            shown = {}
        # A controller responds with its own defaults. If those of the brokers differ, a wrong retention would do harm.
        hidden: Settings = {name: shown[name] for name in HIDDEN_DEFAULTS.intersection(shown)}
        return dict.fromkeys(topics, hidden)

    async def allows(self, new: Candidate, settings: Settings) -> bool:
        """Return whether the cluster would create a topic with these settings, and would ignore none of them."""
        try:
            return not await self._ignored(new, settings)
        except BrokerRefusedError as error:
            if not is_about_settings(error.code):
                raise
            return False

    async def not_allowed(self, new: Candidate, settings: Settings) -> set[str]:
        """Return the settings of a new topic that the cluster would reject or ignore."""
        accepted: dict[str, str] = {}
        ignored: set[str] = set()

        async def ask(part: Changes) -> None:
            wanted = {**accepted, **{key: settings[key] for key in part}}
            ignored.update(await self._ignored(new, wanted))
            accepted.update(wanted)

        return (await apply_allowed(settings, ask)).keys() | ignored

    async def allows_change(self, topic: str, settings: Settings) -> bool:
        """Return whether the cluster would accept these settings for an existing topic."""
        try:
            await self._admin.validate(topic, settings)
        except BrokerRefusedError as error:
            if not is_about_settings(error.code):
                raise
            return False
        return True

    async def max_bytes_of_new(self, new: Candidate) -> int:
        """Return the highest `max.message.bytes` that a new topic can have, or 0 if it cannot be set."""
        return await self._search(lambda size: self.allows(new, {MAX_BYTES: str(size)}))

    async def max_bytes(self, topic: str) -> int:
        """Return the highest `max.message.bytes` that an existing topic can get, or 0 if it cannot be changed."""
        return await self._search(lambda size: self.allows_change(topic, {MAX_BYTES: str(size)}))

    async def _search(self, is_allowed: Callable[[int], Awaitable[bool]]) -> int:
        """Return the highest allowed size. Most topics have the same one, so the last result is tried first."""
        async with self._searching:
            last = self._ceiling
            if await is_allowed(last) and (last == NO_CEILING or not await is_allowed(last + 1)):
                return last
            if not await is_allowed(_MIN_CEILING):
                return 0
            allowed, rejected = _MIN_CEILING, NO_CEILING + 1
            while rejected - allowed > 1:
                middle = (allowed + rejected) // 2
                allowed, rejected = (middle, rejected) if await is_allowed(middle) else (allowed, middle)
            self._ceiling = allowed
            return allowed

    async def _ignored(self, new: Candidate, settings: Settings) -> Mapping[str, str]:
        shown = await self._shown(new, settings)
        return differing({key: value for key, value in settings.items() if key in shown}, shown)

    async def _shown(self, new: Candidate, settings: Settings) -> Settings:
        topic = topic_creation.NewTopic(new.partitions, new.replication_factor, settings)
        return await topic_creation.settings_of_new(self._cluster, new.name, topic)


async def _has_cleaner(cluster: Cluster) -> bool:
    try:
        node = min((await cluster.metadata([])).brokers)
        settings = await broker_settings(cluster, node, _NO_CLEANER) or {}
    except KafkaError:
        return True  # One broker that is down must not stop a copy, and seeding notices a cleaner that is off.
    return settings.items().isdisjoint(_NO_CLEANER.items())
