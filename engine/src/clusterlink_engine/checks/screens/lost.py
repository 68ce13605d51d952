"""Say what has become of the records in the sets of a link, and what to do with them next."""

from collections import Counter
from collections.abc import Iterator, Sequence

from clusterlink_engine.base.printable import command_line, counted
from clusterlink_engine.model.lost_records import INTERRUPTED, NOT_COUNTED, Part, RecordStatus, having
from clusterlink_engine.model.record_totals import RecordTotal
from clusterlink_engine.model.screens import NEXT, Row, Screen, few, records_of

LOST_RECORDS = "LOST_RECORDS"

# Limits of the rows with reasons, and of the topics or sets in a command. The next step has the others.
_MAX_REASONS = 3
_MAX_NAMES = 10


def screen(link: str, state: str, parts: Sequence[Part]) -> Screen | None:
    """Return the screen of a link that works, if records wait in its sets or have vanished. `state` describes the link."""
    unsettled = [part for part in parts if not part.is_settled]
    if not unsettled:
        return None
    waiting = [part for part in unsettled if part.status is not RecordStatus.GONE]
    rows = list(gone(unsettled))
    if stale := sorted({part.topic for part in waiting if part.reason == INTERRUPTED}):
        rows.append(Row("STALE", f"{few(stale)}: {INTERRUPTED}"))
    if not having(waiting, RecordStatus.REPLAYABLE):  # Otherwise the replay names the others.
        rows += left_out("Set aside", waiting)
    if waiting:
        is_one = sum(part.records for part in waiting) == 1
        news = f"{amount(waiting)} {'is' if is_one else 'are'} set aside."
    else:
        news = "Acknowledged records are lost."
    if step := next_step(link, parts):
        rows.append(step)
    return Screen(f"{link}: {state}. {news}", rows, LOST_RECORDS)


def next_step(link: str, parts: Sequence[Part], label: str = NEXT) -> Row | None:
    """Return the one step that comes next for the records in the sets of a link. None if they need none now."""
    parts = [part for part in parts if not part.is_settled]
    if replayable := having(parts, RecordStatus.REPLAYABLE):
        return Row(label, f"Replay {_at_most(replayable)}:", command_line("replay", [link]))
    not_replayable = having(parts, RecordStatus.TRANSACTIONAL, RecordStatus.UNREPLAYABLE)
    if transactional := _of_first_topics([part for part in not_replayable if _is_of_transactions(part)]):
        text = f"Replay {amount(transactional)}, unless an exactly-once application writes them again by itself:"
        return Row(label, text, command_line("replay", [link], topic=_topics(transactional)))
    if not_replayable:
        topics = _topics(not_replayable)
        command = command_line("set-aside save", [link, "saved/"], topic=topics if len(topics) <= _MAX_NAMES else [])
        return Row(label, f"Save {amount(not_replayable)}:", command)
    if having(parts, RecordStatus.UNMIRRORED):
        return Row(label, "Let their mirrors catch up. Resume them if they are paused.")
    # A set that has lost only a part may have records that wait.
    waiting = {part.set_name for part in parts if part.status is not RecordStatus.GONE}
    if sets := [part.set_name for part in having(parts, RecordStatus.GONE) if part.set_name not in waiting]:
        return Row(label, "Accept the loss:", command_line("set-aside drop", [link], set=sets[:_MAX_NAMES]))
    return None


def _is_of_transactions(part: Part) -> bool:
    return part.status is RecordStatus.TRANSACTIONAL and part.reason != NOT_COUNTED


def _topics(parts: Sequence[Part]) -> list[str]:
    return sorted({part.topic for part in parts})


def _of_first_topics(parts: Sequence[Part]) -> list[Part]:
    first = _topics(parts)[:_MAX_NAMES]
    return [part for part in parts if part.topic in first]


def gone(parts: Sequence[Part]) -> Iterator[Row]:
    """Yield a row for the records that have vanished, if there are any."""
    if vanished := having(parts, RecordStatus.GONE):
        yield Row("GONE", f"{records_of(total(vanished))}: deleted before they were replayed or saved")


def left_out(label: str, parts: Sequence[Part]) -> Iterator[Row]:
    """Yield a row for each reason why records are not simply replayed."""
    by_reason: dict[tuple[RecordStatus, str], list[Part]] = {}
    statuses = (RecordStatus.TRANSACTIONAL, RecordStatus.UNREPLAYABLE, RecordStatus.WAITING, RecordStatus.UNMIRRORED)
    for part in having(parts, *statuses):
        by_reason.setdefault((part.status, part.reason), []).append(part)
    groups = list(by_reason.values())
    for group in groups[:_MAX_REASONS]:
        yield Row(label, why_left_out(group))
    if others := [part for group in groups[_MAX_REASONS:] for part in group]:
        yield Row(label, f"{records_of(total(others))} more. For their reasons:", command_line("set-aside list"))
    yield from gone(parts)


def why_left_out(parts: Sequence[Part]) -> str:
    """Return sentences about records that have the same status and reason."""
    records = records_of(total(parts))
    first = parts[0]
    if first.status is RecordStatus.UNMIRRORED:
        return f"{records}: replayed, but not mirrored yet."
    if first.status is RecordStatus.TRANSACTIONAL:
        return f"{records}: {first.reason}."
    yet = " yet" if first.status is RecordStatus.WAITING else ""
    return f"{records} cannot be replayed{yet}, because {first.reason}."


def total(parts: Sequence[Part]) -> RecordTotal:
    """Add up some parts by their topics."""
    by_topic = Counter[str]()
    for part in parts:
        by_topic[part.topic] += part.records
    return RecordTotal(by_topic)


def amount(parts: Sequence[Part]) -> str:
    """Return the number of the records of some parts, with its noun."""
    return counted(sum(part.records for part in parts), "record")


def _at_most(parts: Sequence[Part]) -> str:
    return amount(parts) if all(part.is_exact for part in parts) else f"up to {amount(parts)}"
