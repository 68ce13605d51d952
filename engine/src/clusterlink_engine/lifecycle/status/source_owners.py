"""Find the former sources that belong to another link by now, so that no restore deletes or changes them.

A restore asks the cluster itself. The watch exists so that `status` does not advise a failback that would be refused.
"""

import asyncio
import logging
from collections.abc import Iterable
from contextlib import suppress

from clusterlink_engine.admin.failback_notes import read_notes
from clusterlink_engine.admin.joint_requests import shared
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.continuations import Continuations, has_equal_records
from clusterlink_engine.model.admission import owned_by_other
from clusterlink_engine.model.link_scope import Owner
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.topic_settings import belongs_to_a_link
from clusterlink_proto.operations.table import Verb

log = logging.getLogger(__name__)

# The delay between two looks grows with the number of topics, so that their CPU time stays small.
_PAUSE_SECONDS = 1.0
_PAUSE_SECONDS_PER_TOPIC = 0.02

# A cluster that is down must not delay the looks at the others for long.
_LOOK_SECONDS = 30.0


async def other_owner(context: LeaderContext, continuations: Continuations, mirror: MirrorTopic) -> Owner | None:
    """Return what has taken over the former source of a STOPPED mirror topic, if anything has.

    Raises:
        FailedPreconditionError: Both topics were replaced.
        KafkaError: A cluster does not respond.
    """
    site = context.local_worker.flow(mirror).source
    topic = await site.topics.find(mirror.source_topic)
    if topic is None:
        return None
    _, explicit = await site.admin.settings_and_own(topic.name)
    if belongs_to_a_link(explicit):
        return Owner.LINK
    if topic.topic_id != mirror.source_topic_id:
        # A topic that a client has created by using it has none of the old records.
        pair = await continuations.of(mirror, Verb.RESTORE)
        if has_equal_records(pair.found):
            return Owner.RECOVERY
    if not mirror.is_failed_over:
        return None
    note = (await shared(read_notes, site.cluster)).get(topic.name)
    is_foreign = note is not None and note.link_id != context.state.links[mirror.link].link_id
    return Owner.RECOVERY if note and is_foreign and note.at > mirror.failed_over_at else None


async def require_own(context: LeaderContext, continuations: Continuations, mirror: MirrorTopic) -> None:
    """Raise FailedPreconditionError if a restore must not touch the former source. See `other_owner`."""
    if owner := await other_owner(context, continuations, mirror):
        raise owned_by_other(mirror, owner)


class SourceOwners:
    """Watch of the former sources of all mirror topics that were failed over."""

    def __init__(self, context: LeaderContext, continuations: Continuations) -> None:
        self._context = context
        self._continuations = continuations
        self._owners: dict[tuple[str, int], Owner] = {}

    def of(self, mirror: MirrorTopic) -> Owner | None:
        """Return the last result of `other_owner`."""
        return self._owners.get(_key(mirror)) if self._owners else None

    async def look(self, mirrors: Iterable[MirrorTopic]) -> None:
        """Ask the clusters now. If one does not respond, the last result stays."""
        await all_of(map(self._look, filter(_is_watched, mirrors)))

    async def run(self) -> None:
        """Look again and again."""
        while True:
            watched = [*filter(_is_watched, self._context.state.mirrors.values())]
            for gone in self._owners.keys() - set(map(_key, watched)):
                del self._owners[gone]
            try:
                await asyncio.wait_for(self.look(watched), _LOOK_SECONDS)
            except TimeoutError:
                pass
            except Exception:
                # A remote cluster may send data that no version of Kafka sends. The engine has other work.
                log.exception("unexpected error in the watch of the owners of former sources")
            await asyncio.sleep(_PAUSE_SECONDS + _PAUSE_SECONDS_PER_TOPIC * len(watched))

    async def _look(self, mirror: MirrorTopic) -> None:
        runtime = self._context.local_worker.find(mirror.link)
        if runtime is None or not runtime.is_started:
            return
        with suppress(ClusterlinkError):
            if owner := await other_owner(self._context, self._continuations, mirror):
                self._owners[_key(mirror)] = owner
            else:
                self._owners.pop(_key(mirror), None)


def _is_watched(mirror: MirrorTopic) -> bool:
    return mirror.is_failed_over and mirror.phase is Phase.STOPPED and mirror.name == mirror.source_topic


def _key(mirror: MirrorTopic) -> tuple[str, int]:
    return mirror.name, mirror.failed_over_at
