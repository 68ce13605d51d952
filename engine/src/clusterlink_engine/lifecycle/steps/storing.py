"""Functions that the steps of the reconciler share."""

import logging
from collections.abc import Mapping
from typing import NoReturn

from clusterlink_engine.errors import BrokerRefusedError, FailedPreconditionError, is_retriable
from clusterlink_engine.model.resources import FormerMirror, Link, MirrorTopic, Stored
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)


async def store_step(
    state: StateStore,
    mirror: MirrorTopic,
    values: Mapping[str, object] | None,
    *,
    others: Mapping[str, Stored | None] | None = None,
    warnings: Mapping[MirrorWarning, str] | None = None,
) -> MirrorTopic | None:
    """Store the result of a step, unless a command has changed the phase of the mirror topic in the meantime.

    Args:
        state: State store.
        mirror: Record with which the step started.
        values: New values by field name. None deletes the record.
        others: Other records to store in the same transaction, by key. None deletes a record.
        warnings: Reasons why the mirror topic may differ from its source because of this step, as whole sentences.
            They are part of the same write. Otherwise they would remain if the process died before the step was
            stored, although the next attempt may succeed.

    Returns:
        The mirror topic as it is stored now, or None if it was deleted.

    Raises:
        StateError: Nothing was stored.
    """

    def decide() -> Mapping[str, Stored | None]:
        stored = state.mirrors.get(mirror.name)
        if stored is None or stored.phase is not mirror.phase:
            return {}
        if values is None:
            return {**(others or {}), key_of("mirror", mirror.name): None}
        for warning, text in (warnings or {}).items():
            log.warning("mirror topic %s: %s: %s", mirror.name, warning, text)
        known = {"warnings": {**stored.warnings, **warnings}} if warnings else {}
        return {**(others or {}), key_of("mirror", mirror.name): stored.model_copy(update={**values, **known})}

    await state.transact(decide)
    return state.mirrors.get(mirror.name)


async def undo_step(state: StateStore, mirror: MirrorTopic, error: BrokerRefusedError) -> NoReturn:
    """Restore the earlier record of a mirror topic, because the cluster has rejected a step.

    Raises:
        BrokerRefusedError: A retry may succeed, or there is no earlier record. The step is tried
            again.
        FailedPreconditionError: The earlier record was restored.
    """
    if is_retriable(error) or mirror.before is None:
        raise error
    # Delete the saved offsets, unless consumer groups still need them after an earlier restore.
    is_saved = mirror.name in state.offsets and not mirror.before.restoring
    saved = [key_of("offsets", mirror.name)] if is_saved else []
    await store_step(state, mirror, dict(mirror.before), others=dict.fromkeys(saved))
    raise FailedPreconditionError(
        f'{error} The mirror topic "{mirror.name}" was not changed.', field="name", reason=error.name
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
