"""Lay out a disaster and its commands for a tired reader: the state, the number, and one next step. Pure.

The engine gives the facts. `--verbose` shows its sentences instead, with all codes and details.
"""

import argparse
import textwrap
from collections.abc import Iterable, Iterator, Sequence

from google.protobuf.timestamp_pb2 import Timestamp

from clusterlink_engine.base.printable import byte_size, command_line, counted, day_of, duration, printable, shown_name
from clusterlink_proto import v1

WIDTH = 100

_MAX_GROUPS = _MAX_SERVERS = 3
_LABEL = 15


def add_option(parser: argparse.ArgumentParser) -> None:
    """Add the option for the long form."""
    parser.add_argument("--verbose", action="store_true", help="show all details, codes and advice for Terraform")


def is_wanted(options: argparse.Namespace) -> bool:
    """Return whether a command has a short form, and the options ask for no other."""
    return not getattr(options, "verbose", True) and options.output not in ("json", "yaml")


def status(link: v1.LinkSummary, engine: v1.Engine, now: float) -> Iterator[str]:
    """Yield the lines of `status` for a link with a disaster. `now` is in seconds since 1970."""
    found, name, servers = link.disaster, link.name, _servers(link.bootstrap_servers)
    if found.stage == "SOURCE_DOWN":
        time = f" for {duration(max(now - found.since.ToSeconds(), 0))}" if found.HasField("since") else ""
        yield from paragraph(f"{name}: SOURCE DOWN{time} ({servers})")
        yield from _row("Cause", found.cause or "It does not respond.")
        yield from _row("Not copied", _with_later(found.records, now), found.records.caveat)
        yield from _command("  Wait, and lose nothing. Or: ", command_line("failover", [name]))
        return
    source = "UP" if found.is_source_up else "DOWN" if link.state == v1.LINK_STATE_UNAVAILABLE else "not checked yet"
    at = f" at {_clock(found.since, now)}" if found.HasField("since") else ""
    yield from paragraph(f"{name}: FAILED OVER{at}. The old source ({servers}) is {source}.")
    yield from _row("Only it has", _with_later(found.records, now), found.records.caveat)
    if found.is_source_written:
        yield from _row("NOW", "A producer still writes to the old source. Stop it, or move it.")
    elif found.has_direct_clients and not found.is_source_up:
        place = _local(engine.local_cluster_name, engine.local_bootstrap_servers)
        yield from _row("NOW", f"Run consumers and producers at {place}.")
    step, label = link.recovery.next_step, "NEXT" if found.is_source_up and not found.is_source_written else "LATER"
    if not found.can_fail_back:
        yield from _row(label, step.text)
    yield from _command(_head(label if found.can_fail_back else ""), step.code)
    for undo in link.recovery.other_steps if found.is_source_up else ():
        yield from _command(_head("Only a drill?"), undo.code)


def failover_question(preview: v1.Operation, now: float) -> Iterator[str]:
    """Yield what a failover would lose."""
    digest = preview.digest
    place = _local(digest.local_cluster_name, digest.local_servers)
    yield from paragraph(f"Fail over {counted(digest.topic_count, 'topic')} to {place}?")
    yield from _lost(digest, now)
    groups = preview.changes.groups
    if skipping := [shown_name(group.name) for group in groups if group.may_skip_records]:
        yield from _row("Skipped", f"These groups MAY SKIP RECORDS: {_some(skipping[:_MAX_GROUPS], len(skipping))}")
    if repeating := [group for group in groups if group.records]:
        amounts = [
            f"{shown_name(group.name)} up to {group.records:,}"
            if group.records > 0
            else f"{shown_name(group.name)} any"
            for group in repeating[:_MAX_GROUPS]
        ]
        yield from _row("Repeated", f"records that groups have processed: {_some(amounts, len(repeating))}")
    yield from _remarks(digest.remarks)
    yield "  No undo once applications have moved."


def failover_result(link: str, preview: v1.Operation, found: v1.Operation, now: float) -> Iterator[str]:
    """Yield what a failover has done that its preview has not shown, and the next steps."""
    digest = found.digest
    yield f"Failed over {counted(digest.topic_count, 'topic')}."
    if digest.records.records != preview.digest.records.records or not preview.plan.preview:
        yield from _lost(digest, now)
    yield from _news(preview, found)
    if digest.has_direct_clients:
        servers = ",".join(digest.local_servers)
        yield from _row("NOW", f"Start consumers, then producers, at {servers}.")
    if digest.next_step.code == command_line("failback", [link]):
        yield from _command(_head("LATER"), digest.next_step.code)
    elif digest.next_step.code:
        yield from _row("LATER", digest.next_step.text)
        yield from _command(_head(""), digest.next_step.code)


def failback_question(link: str, preview: v1.Operation) -> Iterator[str]:
    """Yield what a failback would set aside and copy, and what the applications have to do."""
    digest = preview.digest
    yield from paragraph(f"Fail back {counted(digest.topic_count, 'topic')} to {_remote(digest)}?")
    yield from _restores(preview, "it")
    groups = f", and the offsets of {counted(digest.returned_group_count, 'group')}"
    if digest.HasField("returned_records"):
        news = _amount(digest.returned_records, "new record", with_topics=False)
        yield from _row("It gets", news + (groups if digest.returned_group_count else ""))
    yield from _remarks(digest.remarks)
    if digest.has_direct_clients:
        stop = f"Stop the applications at {digest.local_cluster_name or 'the local cluster'}. It waits for that."
        yield from _row("To do", stop if digest.is_guarded else f"{stop} No guard refuses later writes.")
    if digest.HasField("returned_records"):
        yield from _command(_head("Only a drill?"), command_line("failover", [link], undo=True, keep_diverged=True))


def undo_question(preview: v1.Operation) -> Iterator[str]:
    """Yield what the undo of a failover would set aside and copy."""
    digest = preview.digest
    yield from paragraph(f"Mirror {counted(digest.topic_count, 'topic')} again from {_remote(digest)}?")
    yield from _restores(preview, digest.local_cluster_name or "the local cluster")
    yield from _remarks(digest.remarks)


def restore_result(headline: str, link: str, preview: v1.Operation, found: v1.Operation) -> Iterator[str]:
    """Yield what a failback or an undo has set aside, and the next steps."""
    digest, lost = found.digest, found.digest.to_replay
    yield headline
    if digest.records.records != preview.digest.records.records and digest.records.records:
        yield from _row("Set aside", f"{_amount(digest.records, with_topics=False)}, {_until(digest)}")
    yield from _news(preview, found)
    if digest.has_direct_clients:
        yield from _row("NOW", f"Start the applications at {','.join(digest.remote_servers)}.")
    if lost.records:
        yield from _command(
            _head("LATER"), command_line("replay", [link], topic=[each.mirror_topic for each in lost.largest])
        )
        if more := lost.topic_count - len(lost.largest):
            yield from _row("", f"`{command_line('set-aside list')}` shows {counted(more, 'more topic')}.")
    if digest.records.topic_count > lost.topic_count:
        yield from _command(_head("LATER"), command_line("set-aside save", [link, "saved/"]))


def paragraph(text: str, head: str = "", indent: str = "  ") -> list[str]:
    """Return a text in lines that are not too wide. Its own lines stay apart."""
    lines: list[str] = []
    for part in text.splitlines():
        first = indent if lines else head
        lines += textwrap.wrap(
            printable(part.strip()),
            WIDTH,
            initial_indent=first,
            subsequent_indent=indent,
            break_long_words=False,
            break_on_hyphens=False,
        )
    return lines


def _lost(digest: v1.Digest, now: float) -> Iterator[str]:
    if digest.HasField("records"):
        # A note has the loss of each route.
        whose = "without a route: " if digest.has_routes else ""
        yield from _row("Lost", whose + _with_later(digest.records, now), digest.records.caveat)


def _with_later(records: v1.RecordTotal, now: float) -> str:
    if not records.HasField("as_of"):
        return _amount(records)
    time = _clock(records.as_of, now, seconds=True)
    return (
        f"{_amount(records)},\nand any written after {time}"
        if records.records
        else f"only records written after {time}"
    )


def _restores(preview: v1.Operation, owner: str) -> Iterator[str]:
    digest, estimate = preview.digest, preview.copy_estimate
    if digest.HasField("records"):
        what = _amount(digest.records, with_topics=False) + f" that only {owner} has {_topics(digest.records)}"
        if preview.sets_aside:
            yield from _row("Set aside", f"{what},\n{_until(digest)}", digest.records.caveat)
        else:
            yield from _row("LOST FOR GOOD", what, digest.records.caveat)
    if digest.copied_again_count:
        topics = (
            f"{counted(digest.copied_again_count, 'topic')} ({_some(digest.copied_again, digest.copied_again_count)})"
        )
        yield from _row("Copied again", f"{topics}, with only one copy meanwhile")
    if estimate.lacks_disk_space or estimate.never_catches_up:
        yield from _remarks([] if estimate.text in digest.remarks else [estimate.text])
    elif estimate.HasField("seconds"):
        yield from _row("Takes", f"about {duration(max(estimate.seconds, 1))}, for {byte_size(estimate.record_bytes)}")


def _news(preview: v1.Operation, found: v1.Operation) -> Iterator[str]:
    shown = set(preview.digest.remarks if preview.preview or preview.plan.preview else ())
    return _remarks([text for text in found.digest.remarks if text not in shown])


def _remarks(texts: Sequence[str]) -> Iterator[str]:
    for text in texts:
        yield from _row("Note", text)


def _row(label: str, *texts: str) -> list[str]:
    return paragraph("\n".join(filter(None, texts)), _head(label), _head(""))


def _head(label: str) -> str:
    return f"  {label:{_LABEL}}"


def _command(head: str, command: str) -> Iterator[str]:
    """Yield a command that stays one for a shell if it needs several lines."""
    lines = textwrap.wrap(
        printable(command),
        WIDTH - 2,
        initial_indent=head,
        subsequent_indent=_head(""),
        break_long_words=False,
        break_on_hyphens=False,
    )
    yield from (f"{line} \\" for line in lines[:-1])
    yield from lines[-1:]


def _amount(total: v1.RecordTotal, noun: str = "record", *, with_topics: bool = True) -> str:
    if total.records <= 0:
        return f"an unknown number of {noun}s" if total.records else f"no {noun}s"
    amount = counted(total.records, noun) if total.is_exact else f"about {counted(total.records, noun)}"
    return f"{amount} {_topics(total)}" if with_topics else amount


def _topics(total: v1.RecordTotal) -> str:
    return f"({_some([f'{each.mirror_topic} {each.records:,}' for each in total.largest], total.topic_count)})"


def _some(texts: Iterable[str], count: int) -> str:
    shown = list(texts)
    return ", ".join(shown) + (f" and {count - len(shown):,} more" if count > len(shown) else "")


def _until(digest: v1.Digest) -> str:
    if digest.HasField("set_aside_until"):
        return f"until {day_of(digest.set_aside_until.ToMilliseconds())}"
    return "without a time limit"


def _servers(servers: Sequence[str]) -> str:
    return _some(servers[:_MAX_SERVERS], len(servers))


def _local(name: str, servers: Sequence[str]) -> str:
    return f"{name or 'the local cluster'} ({_servers(servers)})"


def _remote(digest: v1.Digest) -> str:
    return f"the remote cluster ({_servers(digest.remote_servers)})"


def _clock(time: Timestamp, now: float, *, seconds: bool = False) -> str:
    day = day_of(time.ToMilliseconds())
    clock = time.ToDatetime().strftime("%H:%M:%S UTC" if seconds else "%H:%M UTC")
    return clock if day == day_of(round(now * 1000)) else f"{clock} on {day}"
