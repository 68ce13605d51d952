"""Track the states of links and mirror topics, and the time at which each state started."""

import asyncio
import logging
from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime

from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.event_recorder import EventRecorder
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import STARTING, MirrorTopic, Phase
from clusterlink_engine.model.states import (
    Entered,
    LinkState,
    MirrorTopicFacts,
    MirrorTopicState,
    follow,
    mirror_topic_state,
)

log = logging.getLogger(__name__)

# Shortest time between two checks. A state that lasts less may not be noticed.
_LOOK_SECONDS = 0.5

# The time between two checks is at least this multiple of their duration, which is some milliseconds
# for ten thousand partitions.
_LOOK_PAUSE = 200


class StateTracker:
    """Checks all states periodically, because most of them change without a request."""

    def __init__(self, context: LeaderContext, recorder: EventRecorder) -> None:
        self._recorder = recorder
        self._view, self._local_worker, self._processes = context
        # By ids that are never reused, so a re-created link or topic does not continue the state of the old one.
        self._links: dict[str, Entered[LinkState]] = {}
        self._mirrors: dict[tuple[str, str], Entered[MirrorTopicState]] = {}

    async def run(self) -> None:
        """Check all states periodically until cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            began = loop.time()
            links, mirrors = list(self._view.links.values()), list(self._view.mirrors.values())
            self._report(links, mirrors)
            for gone in self._links.keys() - {link.link_id for link in links}:
                del self._links[gone]
            for missing in self._mirrors.keys() - {_key(mirror) for mirror in mirrors}:
                del self._mirrors[missing]
            await asyncio.sleep(max(_LOOK_SECONDS, _LOOK_PAUSE * (loop.time() - began)))

    def _report(self, links: Sequence[Link], mirrors: Sequence[MirrorTopic]) -> None:
        """Determine all states, and report the changes as events."""
        states: dict[str, LinkState] = {}
        for link in links:
            entered, runtime = self.link(link), self._local_worker.find(link.name)
            if entered is not None and runtime is not None:
                states[link.name] = entered.state
                self._recorder.link(link, entered, runtime)
                self._recorder.tasks(link)
        for mirror in mirrors:
            found = self.mirror(mirror)
            if found is not None and mirror.link in states:
                self._recorder.mirror(mirror, found, states[mirror.link])

    def counts(self) -> Counter[tuple[str, MirrorTopicState]]:
        """Return the number of mirror topics by link and state, as of the last check."""
        entered = ((mirror.link, self._mirrors.get(_key(mirror))) for mirror in self._view.mirrors.values())
        return Counter((link, each.state) for link, each in entered if each is not None)

    def losses(self) -> Counter[tuple[str, str]]:
        """Return the offsets that were lost recently, by link and mirror topic."""
        return self._recorder.losses.totals()

    def link(self, link: Link) -> Entered[LinkState] | None:
        """Return the current state of a link, or None if the link is not running."""
        runtime = self._local_worker.find(link.name)
        if runtime is None:
            return None
        before = self._links.get(link.link_id)
        entered = self._links[link.link_id] = follow(before, runtime.link_state(link), datetime.now(UTC))
        if entered is not before:
            _log(f"link {link.name}", entered.state)
        return entered

    def latest(self, mirror: MirrorTopic) -> Entered[MirrorTopicState] | None:
        """Return the state of a mirror topic as of the last check, which costs less than a new one.

        Every command checks the state of its mirror topic, so this is the state that its caller saw.
        """
        return self._mirrors.get(_key(mirror)) or self.mirror(mirror)

    def mirror(self, mirror: MirrorTopic) -> Entered[MirrorTopicState] | None:
        """Return the current state of a mirror topic, or None if its link is not running."""
        runtime = self._local_worker.find(mirror.link)
        if runtime is None:
            return None
        before = self._mirrors.get(_key(mirror))
        state = self._mirror_state(mirror, runtime.link_state(self._view.links[mirror.link]))
        entered = self._mirrors[_key(mirror)] = follow(before, state, datetime.now(UTC))
        if entered is not before:
            _log(f"mirror topic {mirror.name}", entered.state)
        return entered

    def _mirror_state(self, mirror: MirrorTopic, link: LinkState) -> MirrorTopicState:
        glance = self._processes.glance(mirror.name)
        is_stopping = mirror.phase in (Phase.PROMOTING, Phase.FINISHING, Phase.RELEASING)
        turns = mirror.is_being_reversed
        if mirror.direction is Direction.LOCAL_TO_REMOTE and link is LinkState.UNAVAILABLE:
            link = LinkState.ACTIVE  # The source is the local cluster, and only the mirror cannot be reached.
        return mirror_topic_state(
            MirrorTopicFacts(
                link=link,
                exists=mirror.phase not in (Phase.DELETING, Phase.DETACHING)
                and (mirror.is_restoring or mirror.phase not in STARTING),
                is_stopped=mirror.phase is Phase.STOPPED,
                is_stopping=is_stopping and not turns,
                is_synchronizing=is_stopping and turns,
                is_reversing=mirror.phase is Phase.REVERSING,
                is_clearing=mirror.phase is Phase.CLEARING and mirror.is_restoring,
                is_restoring=mirror.is_restoring,
                has_failed=bool(self._view.failures(mirror)),
                paused=mirror.paused,
                is_source_readable=glance.is_readable and not mirror.waits_for_source_drill,
                # The state says it, too: after a restart no process has looked at the partitions yet.
                is_seeding=mirror.phase is Phase.SEEDING or glance.is_seeding or self._view.has_fillers(mirror),
                has_warnings=bool(self._view.warnings(mirror)),
            )
        )


def _key(mirror: MirrorTopic) -> tuple[str, str]:
    return mirror.name, mirror.topic_id


def _log(what: str, state: LinkState | MirrorTopicState) -> None:
    log.info("%s is %s%s", what, state, " temporarily" if state.ends_by_itself else "")
