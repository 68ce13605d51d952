"""Store the transitions of commands, and report what happened to each mirror topic."""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from clusterlink_engine.base.errors import ClusterlinkError, RequestError
from clusterlink_engine.lifecycle.status.continuations import TopicPair
from clusterlink_engine.model.continuation import Truncation
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.transition_table import Unchanged
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore

Transition = Callable[[MirrorTopic], MirrorTopic | Unchanged]
"""A command of `model.transitions` with its arguments."""

Decision = MirrorTopic | Unchanged | ClusterlinkError


class Outcome(NamedTuple):
    """Result of a command for one mirror topic.

    Attributes:
        name: Name of the mirror topic.
        mirror: Its current record. None if it does not exist any more.
        error: Reason why it was not changed. None if the command succeeded.
        note: Why a command that succeeded had nothing to do. Empty if it had.
        truncations: Records that a restore deletes, and that the other topic lacks.
        pair: Comparison of both topics, in the preview of a restore, undo, repair or rebuild.
        trimmed: Number of all offsets that a trim removes, by partition.
        idle_ends: Log ends of the failed or paused partitions, in the preview of a rebuild.
    """

    name: str
    mirror: MirrorTopic | None
    error: ClusterlinkError | None = None
    note: str = ""
    truncations: Sequence[Truncation] | None = None
    trimmed: Mapping[int, int] = {}
    idle_ends: Mapping[int, int] = {}
    pair: TopicPair | None = None

    def record(self) -> MirrorTopic:
        """Return the record after a command that does not delete it, or raise the error."""
        if self.error is not None:
            raise self.error
        assert self.mirror is not None, self.name  # noqa: S101 - a missing mirror topic is an error
        return self.mirror


def decide(state: StateStore, name: str, link: str, transition: Transition) -> Decision:
    """Return what a transition does with the stored record of a mirror topic, without storing it."""
    try:
        return transition(state.mirror(name, link))
    except RequestError as error:
        return error


async def carry_out(
    state: StateStore,
    decide_all: Callable[[], Mapping[str, Decision]],
    *,
    validate_only: bool,
    beside: Callable[[Sequence[MirrorTopic]], Mapping[str, Stored]] = lambda _: {},
) -> list[Outcome]:
    """Store the decisions about mirror topics in one transaction. `decide_all` sees the state right before it.

    `beside` gets the changed mirror topics, and returns further records by key.

    Raises:
        StateError: Nothing was stored.
    """
    decisions: Mapping[str, Decision] = {}
    earlier: dict[str, MirrorTopic | None] = {}

    def changes() -> Mapping[str, Stored | None]:
        nonlocal decisions, earlier
        decisions = decide_all()
        earlier = {name: state.mirrors.get(name) for name in decisions}
        changed = [decision for decision in decisions.values() if isinstance(decision, MirrorTopic)]
        return {**{key_of("mirror", mirror.name): mirror for mirror in changed}, **beside(changed)}

    if changes() and not validate_only:  # A command without an effect does not wait for the state topic.
        await state.transact(changes)
    return [
        Outcome(
            name,
            decision if isinstance(decision, MirrorTopic) and not validate_only else earlier[name],
            decision if isinstance(decision, ClusterlinkError) else None,
            decision.note if isinstance(decision, Unchanged) else "",
        )
        for name, decision in decisions.items()
    ]


async def apply(
    state: StateStore, names: Sequence[str], link: str, transition: Transition, *, validate_only: bool = False
) -> list[Outcome]:
    """Apply a transition to each of some mirror topics, in one transaction.

    Raises:
        StateError: Nothing was stored.
    """
    return await carry_out(
        state, lambda: {name: decide(state, name, link, transition) for name in names}, validate_only=validate_only
    )


async def apply_one(
    state: StateStore, name: str, link: str, transition: Transition, *, validate_only: bool = False
) -> Outcome:
    """Apply a transition to one mirror topic.

    Raises:
        RequestError: The mirror topic does not exist, or its state does not allow this.
        StateError: Nothing was stored.
    """
    (outcome,) = await apply(state, [name], link, transition, validate_only=validate_only)
    outcome.record()
    return outcome
