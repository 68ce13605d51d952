"""Give a mirror topic the settings that its link does not copy from the source, and the retention of that link."""

from collections.abc import Callable
from functools import partial

from clusterlink_engine.admin.destruction import OwnerChose
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.destroyed import DestructionHistory
from clusterlink_engine.model import transitions
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic, Phase
from clusterlink_engine.model.seeds import Seed
from clusterlink_engine.model.topic_settings import FORCED, retention_while_mirrored, shortens_retention
from clusterlink_engine.model.transition_table import Unchanged

Update = Callable[[MirrorTopic], MirrorTopic | Unchanged]


class OwnSettings:
    """Changes of these settings. Topic config sync would wait for a source that may be lost. All methods raise KafkaError."""

    def __init__(self, context: LeaderContext, history: DestructionHistory) -> None:
        self._state, self._local_worker, self._history = context.state, context.local_worker, history

    def lacks_link_retention(self, mirror: MirrorTopic) -> bool:
        """Return whether the link of a working mirror topic has another retention for it."""
        link = self._state.links.get(mirror.link)
        is_working = mirror.phase in MIRRORED and mirror.stop is None
        return (
            link is not None and is_working and mirror.retention_ms != (mirror.chosen_retention_ms or link.retention_ms)
        )

    async def inherit_retention(self, seen: MirrorTopic) -> None:
        """Give a mirror topic the retention of its link: the step of one that lacks it."""
        async with self._state.locked("mirror", seen.name):
            mirror = self._state.mirrors.get(seen.name)
            if mirror is None or not self.lacks_link_retention(mirror):
                return
            link_ms = self._state.links[mirror.link].retention_ms
            update = partial(
                transitions.update, config=mirror.config, link_ms=link_ms, repairs_itself=mirror.repairs_itself
            )
            await self.apply(mirror, update)

            def changed(stored: MirrorTopic) -> MirrorTopic | None:
                found = update(stored) if stored.stop is None else None
                return found if isinstance(found, MirrorTopic) else None

            await self._state.change(self._state.mirrors, mirror.name, changed)

    async def apply(self, mirror: MirrorTopic, update: Update) -> None:
        """Change the topic as an update of its record needs: apply an own retention, and reset removed settings."""
        updated = update(mirror)
        if (
            isinstance(updated, Unchanged)
            or mirror.direction is Direction.LOCAL_TO_REMOTE
            or mirror.phase is Phase.COMPARING
        ):
            return
        # Mirroring overrides some settings. A reset of the retention would let brokers delete records.
        changes: dict[str, str | None] = dict.fromkeys(mirror.config.keys() - updated.config.keys() - FORCED.keys())
        end = self._local_worker.flow(mirror).destination
        if shortens_retention(mirror.own_retention, updated.own_retention, mirror.desired):
            await self._history.before_retention(end.topics, mirror, updated.retention_ms)
        if updated.retention_ms != mirror.retention_ms and mirror.phase is Phase.ACTIVE:
            changes |= retention_while_mirrored(updated.own_retention, mirror.desired)
        await end.admin.alter(mirror.name, changes, OwnerChose(updated.changed(desired={}, seed=Seed())))
