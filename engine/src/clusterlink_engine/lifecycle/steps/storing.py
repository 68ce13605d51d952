"""Functions that the steps of the reconciler share."""

import logging
from collections.abc import Callable, Mapping, Sequence
from typing import NoReturn

from clusterlink_engine.base.errors import BrokerRefusedError, FailedPreconditionError, is_retriable
from clusterlink_engine.model import transitions
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import FormerMirror, MirrorTopic
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)


Change = Callable[[MirrorTopic], MirrorTopic | None]
"""Result of a step, applied to the stored record. It returns None to delete the record."""


async def store_step(
    state: StateStore, mirror: MirrorTopic, change: Change, *, others: Mapping[str, Stored | None] | None = None
) -> bool:
    """Store the result of a step for one mirror topic, and return whether it was stored. See `store_steps`."""
    return bool(await store_steps(state, [(mirror, change)], others=others))


async def store_steps(
    state: StateStore,
    results: Sequence[tuple[MirrorTopic, Change]],
    *,
    others: Mapping[str, Stored | None] | None = None,
) -> set[str]:
    """Store the results of a step in one transaction, and return the names of the changed mirror topics.

    A mirror topic is left alone if a command has changed its course since the step began, and so is its joint stop.

    Args:
        state: State store.
        results: Each record with which the step began, and its change.
        others: Other records to store if any mirror topic is changed, by key. None deletes a record.

    Raises:
        StateError: Nothing was stored.
    """
    changed: dict[str, MirrorTopic | None] = {}

    def decide() -> Mapping[str, Stored | None]:
        overtaken = [mirror for mirror, _ in results if _course(state.mirrors.get(mirror.name)) != _course(mirror)]
        names, joint_stops = {mirror.name for mirror in overtaken}, {mirror.joint_stop for mirror in overtaken} - {None}
        changed.clear()
        for mirror, change in results:
            if mirror.name not in names and mirror.joint_stop not in joint_stops:
                changed[mirror.name] = change(state.mirrors[mirror.name])
        records = {key_of("mirror", name): record for name, record in changed.items()}
        return {**(others or {}), **records} if records else {}

    await state.transact(decide)
    for mirror, _ in results:
        after = changed.get(mirror.name) or mirror
        for warning, text in after.warnings.items() - mirror.warnings.items():
            log.warning("mirror topic %s: %s: %s", mirror.name, warning, text)
    return set(changed)


def _course(mirror: MirrorTopic | None) -> object:
    return mirror and (mirror.phase, mirror.stopping, mirror.joint_stop)


async def undo_step(
    state: StateStore, mirror: MirrorTopic, error: BrokerRefusedError | FailedPreconditionError
) -> NoReturn:
    """Restore the earlier record of a mirror topic, because a step was rejected.

    Raises:
        BrokerRefusedError: A retry may succeed, or there is no earlier record. The step is tried
            again.
        FailedPreconditionError: The earlier record was restored.
    """
    if is_retriable(error) or mirror.before is None:
        raise error
    # Delete the saved offsets, unless consumer groups still need them after an earlier restore.
    is_saved = mirror.name in state.offsets and not mirror.before.is_restoring
    saved = [key_of("offsets", mirror.name)] if is_saved else []
    await store_step(state, mirror, transitions.refused, others=dict.fromkeys(saved))
    reason = error.name if isinstance(error, BrokerRefusedError) else error.reason
    raise FailedPreconditionError(
        f'{error} The mirror topic "{mirror.name}" was not changed.', field="name", reason=reason
    ) from error


def record_keys(state: StateStore, mirror: MirrorTopic) -> tuple[str, ...]:
    """Return the keys of all records of a mirror topic."""
    saved = [key_of("offsets", mirror.name)] if mirror.name in state.offsets else []
    groups = state.group_keys({mirror.name})
    return (key_of("mirror", mirror.name), *state.partition_keys(mirror.name), *groups, *saved)


def removal_changes(state: StateStore, mirror: MirrorTopic) -> dict[str, Stored | None]:
    """Return the changes that remove a mirror topic from the state, while its topic on the local cluster remains.

    A record remains that the topic was a mirror topic of the link.
    """
    former = FormerMirror(name=mirror.name, link=mirror.link)
    return {**dict.fromkeys(record_keys(state, mirror)), key_of("former", mirror.name): former}


def link_of(state: StateStore, name: str) -> Link:
    """Return a link.

    Raises:
        NotFoundError: There is no link of that name.
    """
    return state.link(name, "mirror_topic.link")
