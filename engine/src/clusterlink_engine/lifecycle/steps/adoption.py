"""Compare topics of unknown origin with their sources, record by record: the step of the phase COMPARING."""

import logging
from collections.abc import Mapping, Sequence
from time import monotonic
from typing import NamedTuple

from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import AlreadyExistsError
from clusterlink_engine.base.printable import counted
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.step import Waits
from clusterlink_engine.lifecycle.steps.creation import SOURCE_FIELD
from clusterlink_engine.lifecycle.steps.storing import store_step
from clusterlink_engine.lifecycle.verifications import Verification, Verifications, Wanted
from clusterlink_engine.model import transitions
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.state.records import key_of

log = logging.getLogger(__name__)

SAVE_IT_FIRST = "That topic may have the only copy of its records. Save them with a consumer before you remove it."

# Terabytes take days.
_LIMIT_SECONDS = 30 * 86_400.0

# Time after which topics are compared again that could not be read.
_RETRY_SECONDS = 20.0


class _Running(NamedTuple):
    """Verification of mirror topics, with the records that they had at its start."""

    verification: Verification
    mirrors: Mapping[str, MirrorTopic]


class Adoption:
    """Step of mirror topics in the phase COMPARING. A new engine leader compares an unfinished topic from its start."""

    def __init__(self, context: LeaderContext, verifications: Verifications) -> None:
        self._state, self._local_worker = context.state, context.local_worker
        self._verifications = verifications
        self._running: dict[str, _Running] = {}  # By link.
        self._refused: dict[str, tuple[MirrorTopic, str]] = {}
        self._retry_at: dict[str, float] = {}

    def refusal(self, name: str, same: MirrorTopic | None = None) -> AlreadyExistsError | None:
        """Return why a topic was not adopted. With `same`, only if both topics are unchanged, so that they are read once."""
        if name not in self._refused:
            return None
        mirror, why = self._refused[name]
        return not_adopted(name, why) if same is None or _logs(same) == _logs(mirror) else None

    async def compare(self, mirrors: Sequence[MirrorTopic]) -> Waits:
        """Let the topics of one link be compared, and continue or give up those that have a result.

        Raises:
            ClusterlinkError: The verification cannot start, or a cluster does not respond.
        """
        link = mirrors[0].link
        running = self._running.get(link)
        waits: dict[str, str | Exception | None] = {}
        if running is not None:
            own = [mirror for mirror in mirrors if running.mirrors.get(mirror.name) is mirror]
            found = await all_of(self._judge(mirror, running.verification) for mirror in own)
            waits = dict(zip((mirror.name for mirror in own), found, strict=True))
        waiting = [mirror for mirror in mirrors if isinstance(waits.get(mirror.name, ""), str)]
        if running is not None and running.verification.is_active:
            self._verifications.get(running.verification.id)  # Otherwise it counts as abandoned.
        elif waiting and (
            not waits.keys() & {mirror.name for mirror in waiting}
            or monotonic() > self._retry_at.setdefault(link, monotonic() + _RETRY_SECONDS)
        ):
            self._retry_at.pop(link, None)
            wanted = Wanted(link, [mirror.name for mirror in waiting], seconds=_LIMIT_SECONDS)
            verification = await self._verifications.start(wanted, "", validate_only=False)
            self._running[link] = _Running(verification, {mirror.name: mirror for mirror in waiting})
        return {mirror.name: waits.get(mirror.name, "waiting for its turn to be compared") for mirror in mirrors}

    async def _judge(self, mirror: MirrorTopic, verification: Verification) -> str | Exception | None:
        why = verification.verdicts.get(mirror.name)
        if why is None:
            if verification.current == mirror.name:
                done, total = verification.records - verification.records_before, await self._offsets(mirror)
                return f"comparing it with its source: {counted(done, 'record')} of at most {total:,}"
            if problem := verification.uncompared.get(mirror.name) or verification.detail:
                return f"it could not be compared, and is compared again: {problem}"
            return "waiting for its turn to be compared"
        topics = self._local_worker.flow(mirror).destination.topics
        topic = await topics.find(mirror.name)
        if (
            topic is None
            or topic.topic_id != mirror.topic_id
            or await topics.log_ends(topic) != mirror.origin.start_offsets
        ):
            why = "another client has changed it during the comparison"
        if not why:
            earlier = [key for kind in ("detached", "former") if self._state.get(key := key_of(kind, mirror.name))]
            await store_step(self._state, mirror, transitions.compared, others=dict.fromkeys(earlier))
            self._refused.pop(mirror.name, None)
            return None
        self._refused[mirror.name] = mirror, why
        await store_step(self._state, mirror, lambda _: None)
        return not_adopted(mirror.name, why)

    async def _offsets(self, mirror: MirrorTopic) -> int:
        topics = self._local_worker.flow(mirror).destination.topics
        starts = await topics.log_starts(await topics.visible(mirror.name))
        return sum(end - starts[index] for index, end in mirror.origin.start_offsets.items())


def not_adopted(name: str, why: str) -> AlreadyExistsError:
    """Return the error for an existing topic that cannot become a mirror. `why` is a clause."""
    return AlreadyExistsError(
        f'The topic "{name}" was not adopted, because {why}. Nothing has changed. Give the mirror topic another name. '
        + SAVE_IT_FIRST,
        field=SOURCE_FIELD,
        reason="TOPIC_DIFFERS",
    )


def _logs(mirror: MirrorTopic | None) -> object:
    return mirror and (mirror.topic_id, mirror.source_topic_id, mirror.origin.start_offsets)
