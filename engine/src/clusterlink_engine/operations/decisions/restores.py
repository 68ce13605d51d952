"""Decide which restores, undos and repairs start now, so that they change only what their user has confirmed.

`model.treatment` says whether a topic continues or is deleted. That is asked twice. The preview asks, and its confirmation
stores the topics to delete and their log ends. Each command asks again, and gets that as `Accepted`. It is refused if the topic
has received records since. It is also refused if it would delete a topic that the preview has not named, unless that topic has
never had a record.

The step of the deletion then sets aside all records that only this topic has. If it cannot, the topic stays. It skips this only
with `--discard`.
"""

from collections.abc import Iterable, Mapping, Sequence

from clusterlink_engine.model.mirrors import MAX_NEW_COPIES, MirrorTopic
from clusterlink_engine.model.operations import Accepted, Confirmation, Operation, checksum, loss_of
from clusterlink_engine.operations.facts import ComparedTopic, Validation
from clusterlink_engine.operations.plan import OperationPlan, OperationStage

AT_ONCE = 250
"""Restores in one plan. They share their requests, and the user can still cancel those of later plans."""


def confirming(confirmation: Confirmation, request: Operation, topics: Iterable[ComparedTopic]) -> Confirmation:
    """Add the log ends in a preview, and the topics that it deletes, to its confirmation."""
    losses: dict[int, tuple[int, ...]] = {}
    deleted = set()
    for topic in topics:
        losses |= loss_of(topic.mirror, topic.logs.trimmed() | topic.logs.ends)
        if request.treatment(topic.logs).is_copied_again:
            deleted.add(checksum(topic.mirror.name, topic.mirror.direction))
    return confirmation.model_copy(update={"losses": losses, "deleted": frozenset(deleted)})


def candidates(
    request: Operation, mirrors: Sequence[MirrorTopic], all_of_link: Iterable[MirrorTopic], *, is_confirmed: bool = True
) -> dict[str, Operation]:
    """Return the command for each of some mirror topics whose turn it is, by its name.

    Without `is_confirmed`, the confirmation does not say which topics are deleted, so all may be.
    """
    confirmed = request.confirmation
    continuing = [mirror for mirror in mirrors if not confirmed.deletes(mirror)]
    to_delete = [mirror for mirror in mirrors if confirmed.deletes(mirror)]
    # The engine would let further deletions wait anyway. Until they have started, the user can still cancel them.
    free_turns = max(MAX_NEW_COPIES - sum(mirror.is_copied_again for mirror in all_of_link), 0)
    commands = {}
    for mirror in [*continuing[:AT_ONCE], *to_delete[:free_turns]]:
        may_delete = confirmed.deletes(mirror) or not is_confirmed
        accepted = Accepted(confirmed.accepted_ends(mirror), may_delete)
        commands[mirror.name] = request.step(request.topic_verb, [mirror.name], accepted=accepted)
    return commands


def plan(commands: Mapping[str, Operation], validations: Iterable[Validation]) -> OperationPlan:
    """Return the commands that have passed their dry run as steps."""
    steps = [commands[validation.name] for validation in validations if not validation.error]
    return OperationPlan(stage=OperationStage.RESTORING, steps=steps)
