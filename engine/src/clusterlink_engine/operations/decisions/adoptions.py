"""Decide the adoption of existing local topics as mirror topics of a link. A refused one does not affect the others."""

from collections.abc import Mapping, Sequence

from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.model.copy_cost import step_seconds
from clusterlink_engine.model.estimates import Estimated, PlannedCopy
from clusterlink_engine.model.links import EARLIEST, Direction, Link
from clusterlink_engine.model.mirrors import STARTING, MirrorTopic
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.operations.findings import ComparedWithSource, Found, Notice
from clusterlink_engine.operations.plan import UNFINISHED, OperationPlan, TopicResult

# What `verify` reads in a second from each cluster, if the network allows it.
_BYTES_PER_SECOND = 20_000_000


def foreseen(validated: Mapping[str, TopicResult], mirrors: Mapping[str, MirrorTopic]) -> dict[str, TopicResult]:
    """Return the results of a preview. An adoption that has begun already is UNFINISHED."""
    running = [name for name in validated if name in mirrors and mirrors[name].phase in STARTING]
    return {**validated, **dict.fromkeys(running, TopicResult(UNFINISHED))}


def new(results: Mapping[str, TopicResult]) -> list[str]:
    """Return the topics of a preview whose adoption would begin."""
    return [name for name, result in results.items() if result == TopicResult()]


def comparison(link: Link, names: Sequence[str]) -> PlannedCopy:
    """Return the copy that has the size of the comparison of some topics."""
    return PlannedCopy(link, [name.removeprefix(link.topic_prefix) for name in names], start=EARLIEST, passes=2)


def preview(results: Mapping[str, TopicResult], estimate: Estimated | None, at: int) -> OperationPlan:
    """Return what the comparison costs, and the confirmation."""
    # A dry run that is still pending has shown the user nothing.
    confirmed = frozenset(_key(name) for name, result in results.items() if result.changes and not result.is_pending)
    notes = [_compared(names, estimate), Notice.EFFECT_OF_ADOPTION] if (names := new(results)) else []
    return OperationPlan(
        results=results, total=len(results), notes=notes, confirmation=Confirmation(at=at, topics=confirmed)
    )


def _compared(names: Sequence[str], estimate: Estimated | None) -> Found:
    if estimate is None or estimate.cost is None:
        return ComparedWithSource(names, None, 0)
    size = estimate.cost.size
    return ComparedWithSource(names, size, size / _BYTES_PER_SECOND + max(step_seconds(len(names), estimate.path), 1))


def is_confirmed(request: Operation, name: str) -> bool:
    """Return whether the preview had a topic."""
    return _key(name) in request.confirmation.topics


def _key(name: str) -> int:
    return checksum(name, Direction.REMOTE_TO_LOCAL)


def of_existing(mirror: MirrorTopic, topic: Described) -> TopicResult:
    """Return the result of an adoption that has begun."""
    return TopicResult(UNFINISHED, topic.state_detail) if mirror.phase in STARTING else TopicResult()


def of_gone(refusal: ClusterlinkError | None) -> TopicResult:
    """Return the result of an adoption whose mirror topic is gone. Only the leader that has refused it knows why."""
    if refusal is not None:
        return TopicResult(refusal.reason, str(refusal))
    return TopicResult("CANCELLED", "it was refused or deleted in the meantime; see `clusterlink events`")
