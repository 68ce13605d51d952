"""Decide the promote, failover, reverse, restore, undo or repair of mirror topics. `progress` judges each of them."""

from collections.abc import Collection, Iterable, Mapping, Sequence

from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.operations.decisions import restore_preview, restores
from clusterlink_engine.operations.decisions.progress import CHANGED_SINCE, Tracker, target_of
from clusterlink_engine.operations.facts import Preview, RestoreFacts
from clusterlink_engine.operations.findings import Extent
from clusterlink_engine.operations.plan import OperationPlan, TopicResult
from clusterlink_engine.operations.steps import Step
from clusterlink_proto.operations.table import Verb

# Findings of the readiness check, by the code of the consequence that says the same.
_REPEATED = {"NO_FAILBACK": "FAILBACK", "FAILBACK_NEEDS_MODE": "FAILBACK", "GROUPS_NOT_COPIED": "GROUP_OFFSETS"}


def preview(
    request: Operation,
    results: Mapping[str, TopicResult],
    changing: Iterable[Described],
    effects: Preview,
    facts: RestoreFacts,
    at: int,
) -> OperationPlan:
    """Return the result that each mirror topic would have, with the confirmation for those that change."""
    confirmed = frozenset(checksum(topic.name, target_of(request, topic)) for topic in changing)
    plan = OperationPlan(
        results=results,
        total=len(results),
        notes=[Extent(len(facts.topics))],
        topics=_without_repetitions(effects),
        confirmation=restores.confirming(Confirmation(at=at, topics=confirmed), request, facts.topics),
    )
    return restore_preview.described(plan, request, facts)


def _without_repetitions(effects: Preview) -> Preview:
    repeated = {_REPEATED.get(consequence.code) for consequence in effects.consequences}
    return effects._replace(readiness=[entry for entry in effects.readiness if entry[1].code not in repeated])


def first_results(
    request: Operation, names: Iterable[str], confirmed: Collection[str], others: Mapping[str, TopicResult]
) -> dict[str, TopicResult]:
    """Return the results with which an operation begins, in the order of the names that its request means.

    `others` has the result of a dry run for each of these mirror topics that is not confirmed.
    """
    results = {name: TopicResult() for name in names if name in confirmed or request.names}
    for name, result in others.items():
        if not result.changes:
            results[name] = result
        elif request.names:  # A request for all topics does not mean those that have appeared since its preview.
            results[name] = CHANGED_SINCE
    return results


def steps(request: Operation, tracker: Tracker, names: Sequence[str]) -> list[Step]:
    """Return the commands that start the change of some mirror topics, unless they become mirrors."""
    if not request.kind.is_reverse:
        return [request.step(request.kind, names, direction=None)] if names else []
    # With the direction, a reverse that has ended since the preview is not reversed again.
    directions = dict.fromkeys(tracker.targets[name] for name in names)
    return [
        request.step(request.kind, [name for name in names if tracker.targets[name] is direction], direction=direction)
        for direction in directions
    ]


def cancellation(request: Operation, unfinished: Iterable[MirrorTopic], *, has_started: bool) -> list[Step] | None:
    """Return the steps that take back promotes and reverses that wait, or None if nothing can be spared any more."""
    if request.kind in (Verb.FAILOVER, Verb.UNBLOCK):
        return None
    waiting = [mirror.name for mirror in unfinished if mirror.phase is Phase.PROMOTING and mirror.stop is request.kind]
    if waiting:
        return [request.step(Verb.CANCEL, waiting)]
    return None if has_started else []
