"""Say what has become of the records in the sets of a link, and what to do with them next."""

from collections import Counter
from collections.abc import Iterator, Sequence

from clusterlink_engine.base.printable import command_line, counted
from clusterlink_engine.model.lost_records import INTERRUPTED, Part, RecordStatus, having
from clusterlink_engine.model.record_totals import RecordTotal
from clusterlink_engine.model.screens import NEXT, Row, Screen, few, records_of, until

LOST_RECORDS = "LOST_RECORDS"

# Limits of the rows with reasons, and of the topics or sets in a command.
_MAX_REASONS = 3
_MAX_NAMES = 2

_TO_SAVE = (RecordStatus.TRANSACTIONAL, RecordStatus.UNREPLAYABLE)


def screen(link: str, state: str, parts: Sequence[Part], now: int) -> Screen | None:
    """Return the screen of a link that works, if records wait in its sets or have vanished. `state` describes the link."""
    unsettled = [part for part in parts if not part.is_settled]
    if not unsettled:
        return None
    gone = having(unsettled, RecordStatus.GONE)
    waiting = [part for part in unsettled if part.status is not RecordStatus.GONE]
    rows = []
    if gone:
        rows.append(Row("GONE", f"{records_of(total(gone))}: expired or deleted, and neither replayed nor saved"))
    if stale := sorted({part.topic for part in waiting if part.reason == INTERRUPTED}):
        rows.append(Row("STALE", f"{few(stale)}: {INTERRUPTED}"))
    if not having(waiting, RecordStatus.REPLAYABLE):  # Otherwise the replay names the others.
        rows += left_out("Set aside", waiting)
    if waiting:
        is_one = sum(part.records for part in waiting) == 1
        news = f"{amount(waiting)} {'is' if is_one else 'are'} set aside {kept_until(waiting, now)}."
    else:
        news = "Acknowledged records are lost."
    if step := next_step(link, parts):
        rows.append(step._replace(text="") if step.command and waiting else step)  # The rows above have its number.
    return Screen(f"{link}: {state}. {news}", rows, LOST_RECORDS)


def next_step(link: str, parts: Sequence[Part], label: str = NEXT) -> Row | None:
    """Return the one step that comes next for the records in the sets of a link. None if they need none now."""
    if replayable := having(parts, RecordStatus.REPLAYABLE):
        return Row(label, f"Replay {_at_most(replayable)}:", command_line("replay", [link]))
    # A replay of transactions could double an application's output, so that is never the step to paste.
    if to_save := having(parts, *_TO_SAVE):
        topics = sorted({part.topic for part in to_save})
        command = command_line("set-aside save", [link, "saved/"], topic=topics if len(topics) <= _MAX_NAMES else [])
        return Row(label, f"Save {amount(to_save)}:", command)
    if having(parts, RecordStatus.UNMIRRORED):
        return Row(label, "Let their mirrors catch up. Resume them if they are paused.")
    if gone := having(parts, RecordStatus.GONE):
        # A set that has lost only a part may have records that wait.
        waiting = {part.set_name for part in parts if part.status is not RecordStatus.GONE and not part.is_settled}
        sets = [part.set_name for part in gone if part.set_name not in waiting]
        if len(sets) > _MAX_NAMES and len(gone) == len(parts):
            return Row(label, "Accept the loss:", command_line("set-aside drop", [link], all=True))
        if sets:
            return Row(label, "Accept the loss:", command_line("set-aside drop", [link], set=sets[:_MAX_NAMES]))
    return None


def left_out(label: str, parts: Sequence[Part]) -> Iterator[Row]:
    """Yield a row for each reason why records are not simply replayed."""
    by_reason: dict[tuple[RecordStatus, str], list[Part]] = {}
    for part in having(parts, *_TO_SAVE, RecordStatus.WAITING, RecordStatus.UNMIRRORED):
        by_reason.setdefault((part.status, part.reason), []).append(part)
    groups = list(by_reason.values())
    for group in groups[:_MAX_REASONS]:
        yield Row(label, why_left_out(group))
    if others := [part for group in groups[_MAX_REASONS:] for part in group]:
        yield Row(label, f"{records_of(total(others))} more. For their reasons:", command_line("set-aside list"))


def why_left_out(parts: Sequence[Part]) -> str:
    """Return sentences about records that have the same status and reason."""
    records = records_of(total(parts))
    first = parts[0]
    if first.status is RecordStatus.UNMIRRORED:
        return f"{records}: replayed, but not mirrored yet."
    if first.status is RecordStatus.TRANSACTIONAL:
        topic = first.topic if all(part.topic == first.topic for part in parts) else "TOPIC"
        option = f"--topic={topic}" if topic.startswith("-") else f"--topic {topic}"
        naming = f"Replay them with {option}, unless an application writes them again by itself."
        return f"{records}: {first.reason}. {naming}"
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


def kept_until(parts: Sequence[Part], now: int) -> str:
    """Return until when all records of some parts are kept."""
    return until(min((part.until for part in parts if part.until), default=0), now)


def _at_most(parts: Sequence[Part]) -> str:
    return amount(parts) if all(part.is_exact for part in parts) else f"up to {amount(parts)}"
