"""Acknowledge the records that only the former source of a STOPPED mirror topic has."""

from clusterlink_engine.lifecycle.commands.outcomes import Outcome, apply_one
from clusterlink_engine.lifecycle.status.former_sources import FormerSources
from clusterlink_engine.model import transitions
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.transition_table import Unchanged
from clusterlink_engine.state.store import StateStore


async def acknowledge_former_source(
    state: StateStore, watch: FormerSources, name: str, link: str, *, validate_only: bool = False
) -> Outcome:
    """Store that a user knows of the records that were last seen at the former source of a mirror topic.

    The former source is not read again, because the user cannot know of newer records.

    Raises:
        NotFoundError: The mirror topic does not exist.
        FailedPreconditionError: It is not STOPPED.
        StateError: Nothing was stored.
    """

    def acknowledged(mirror: MirrorTopic) -> MirrorTopic | Unchanged:
        reading = watch.reading(mirror)
        if reading is None or not (watch.of(mirror) and reading.unacknowledged(mirror)):
            return transitions.acknowledge(mirror, {})
        return transitions.acknowledge(mirror, reading.ends, reading.successor_id)

    async with state.locked("mirror", name, validate_only=validate_only):
        return await apply_one(state, name, link, acknowledged, validate_only=validate_only)
