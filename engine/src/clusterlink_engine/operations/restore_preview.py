"""Say what restores, undos or repairs do with their topics: bytes, time and risk."""

import asyncio
from collections.abc import Sequence

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.printable import byte_size, command_line, counted, duration, some_of
from clusterlink_engine.checks.copy_estimates import Estimated, PlannedCopy
from clusterlink_engine.checks.permissions import WITHOUT_MARKERS
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model import diverged, spans
from clusterlink_engine.model.continuation import Continuation, Differences
from clusterlink_engine.model.links import EARLIEST
from clusterlink_engine.model.mirrors import MirrorTopic, by_flow
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.routes import other_side, source_side
from clusterlink_engine.operations import last_copies
from clusterlink_engine.operations.plan import Digest, OperationPlan
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_proto.operations.table import Verb

_Topics = Sequence[tuple[MirrorTopic, Continuation]]


async def describe(
    services: LeaderServices, operation: Operation, outcomes: Sequence[Outcome], plan: OperationPlan
) -> None:
    """Add to a preview what moves where, and the cost of all its copies if they have the same link and direction.

    It raises the errors of `last_copies.describe`.
    """
    compared = [(each.mirror, each.pair) for each in outcomes if each.mirror and each.pair]
    if not compared:
        return
    said = await last_copies.describe(
        services.last_copies, compared, operation.differences, discards=operation.discards
    )
    digest = plan.digest
    notes, plan.estimate = await _copies(
        services, operation, [(mirror, pair.found) for mirror, pair in compared], said.fate, digest
    )
    plan.fate = said.fate
    digest.topic_count, digest.records, digest.set_aside_until = len(compared), said.records, said.until
    digest.details.update(said.notes[:1] if said.fate is last_copies.Fate.CANNOT_BE_SET_ASIDE else said.notes)
    plan.notes += [*said.notes, *notes]
    plan.warnings += [*said.warnings, *_heads(operation, [(mirror, pair.found) for mirror, pair in compared])]
    if operation.topic_verb is Verb.RESTORE:
        if plan.estimate and not plan.estimate.path.has_markers:
            plan.warnings.append(f"The cluster of the new mirrors allows no markers, so {WITHOUT_MARKERS}.")
        for link in sorted({mirror.link for mirror, _ in compared}):
            some = [each for each in compared if each[0].link == link]
            found = await last_copies.describe_return(services.last_copies, services.state.link(link), some)
            if found.note:
                plan.notes.append(digest.covers(found.note))
                digest.returned_records, digest.returned_group_count = found.records, found.group_count


async def _copies(
    services: LeaderServices, operation: Operation, topics: _Topics, fate: last_copies.Fate | None, digest: Digest
) -> tuple[list[str], Estimated | None]:
    differences, verb = operation.differences, operation.topic_verb
    # Each topic is compared and started. A failback also reverses it, which stops it and starts it again.
    passes = 4 if operation.kind is Verb.FAILBACK else 2
    is_alike = len(by_flow(mirror for mirror, _ in topics)) == 1
    way = topics[0][0].direction.reversed if verb is Verb.RESTORE else topics[0][0].direction
    source, own = (
        f"the {side} cluster" if is_alike else "the other cluster"
        for side in (source_side(way), other_side(source_side(way)))
    )

    async def cost(some: _Topics, chosen: Differences) -> Estimated | None:
        copied = {
            mirror.topic_id if verb is Verb.RESTORE else mirror.source_topic_id: _continued_at(mirror, found)
            for mirror, found in some
            if not found.is_copied_again(chosen)
        }
        names, link = [mirror.source_topic for mirror, _ in some], services.state.link(topics[0][0].link)
        planned = PlannedCopy(link, names, way, operation.start or EARLIEST, copied=copied, passes=passes)
        return await services.estimates.of(planned) if is_alike else None

    kept = [each for each in topics if not each[1].why_not(differences)]
    deleted = [each for each in topics if each[1].is_copied_again(differences)]
    may_keep = differences is Differences.RECOPY and any(not found.why_not(Differences.KEEP) for _, found in deleted)
    of_kept, of_deleted, of_all, of_keeping = await asyncio.gather(
        cost(kept, differences),
        cost(deleted, differences),
        cost(topics if kept and deleted else (), differences),
        cost(topics if may_keep else (), Differences.KEEP),
    )
    notes, too = [], " The source's records there are set aside too." if fate is last_copies.Fate.SET_ASIDE else ""
    if kept:
        where = "continues where it is" if len(kept) == 1 else "continue where they are"
        notes.append(digest.covers(f"{_named(kept)} {where}: {_cost(of_kept, 'to copy')}."))
        if differences is Differences.TRIM and any(found.trimmed() for _, found in kept):
            notes.append(_trimmed(kept))
        elif any(found.tail for _, found in kept):
            notes.append(_differing(kept) + too)
    if deleted:
        differs, they = ("differs", "It is") if len(deleted) == 1 else ("differ", "They are")
        only_differs = differences is Differences.RECOPY and any(found.tail for _, found in deleted)
        why = (
            f"{differs} from {source}"
            if only_differs
            else f"cannot continue, because {deleted[0][1].why_not(differences)}"
        )
        notes.append(
            f"{_named(deleted)} {why}. {they} deleted on {own} and copied again: "
            f"{_cost(of_deleted, 'with only one copy', is_late=True)}."
        )
        if only_differs:
            digest.copied_again = [mirror.name for mirror, _ in deleted]
            digest.details.add(notes[-1])
    if may_keep:
        still = [each for each in deleted if each[1].is_copied_again(Differences.KEEP)]
        size = f", and copy {byte_size(of_keeping.cost.size)}" if of_keeping and of_keeping.cost else ""
        differing = [each for each in deleted if not each[1].why_not(Differences.KEEP) and each[1].tail]
        then = f" {_differing(differing)}{too}" if differing else ""
        notes.append(
            f"--keep-diverged would delete {f'only the compacted {_named(still)}' if still else 'nothing'}{size}.{then}"
        )
        digest.details.add(notes[-1])
    return notes, of_all or of_kept or of_deleted


def _heads(operation: Operation, topics: _Topics) -> list[str]:
    """Return a warning about the topics that continue without older records of their sources."""
    late = [
        each
        for each in topics
        if not each[1].why_not(operation.differences) and any(log.head for log in each[1].partitions.values())
    ]
    if not late:
        return []
    count = sum(log.head for _, found in late for log in found.partitions.values())
    rebuild = command_line("mirror rebuild", [late[0][0].name])
    remedy = f"`{rebuild}` copies them afterwards."
    if operation.kind is Verb.FAILBACK:
        restore = command_line("mirror truncate-and-restore", [late[0][0].name])
        remedy = (
            f"Applications will not find them there. To copy them, run `{restore}` and `{rebuild}` before the failback."
        )
    return [
        f"{_named(late)} would continue without {counted(count, 'older offset')} that only the source has. {remedy}"
    ]


def _continued_at(mirror: MirrorTopic, found: Continuation) -> dict[int, int]:
    """Return the offsets from which partitions are copied. A repair copies nothing for the working ones."""
    return dict.fromkeys(range(mirror.partition_count), 2**63) | found.ends


def _named(topics: _Topics) -> str:
    return last_copies.named([mirror.name for mirror, _ in topics])


def _cost(estimate: Estimated | None, words: str, *, is_late: bool = False) -> str:
    if estimate is None or estimate.cost is None:
        return f"an unknown amount, for a time {words}" if is_late else f"an unknown amount {words}"
    size, time = byte_size(estimate.cost.size), f"about {duration(max(estimate.cost.seconds, 1))}"
    return f"{size}, {time} {words}" if is_late else f"{size} {words}, {time}"


def _differing(topics: _Topics) -> str:
    retentions, count = (
        [found.retention_ms for _, found in topics if found.tail],
        sum(found.tail for _, found in topics),
    )
    until = diverged.until(now_ms() + max(retentions) if min(retentions) >= 0 else 0)
    return f"Then {counted(count, 'offset')} {'differs' if count == 1 else 'differ'} between the clusters {until}."


def _trimmed(topics: _Topics) -> str:
    places = [
        f"{mirror.name}-{index} below offset {end}"
        for mirror, found in topics
        for index, end in found.trimmed().items()
    ]
    removed = sum(sum(found.trim_sizes(Differences.TRIM).values()) for _, found in topics)
    shared = sum(spans.size(spans.common(found.equal, spans.below(found.trimmed()))) for _, found in topics)
    return (
        f"The mirror loses all records of {some_of(places, 3)}: {counted(removed, 'offset')}. Its source then has the only "
        f"copy of {shared:,} of them."
    )
