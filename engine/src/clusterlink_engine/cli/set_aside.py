"""Commands `clusterlink set-aside list`, `save` and `drop`."""

import argparse
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

import grpc

from clusterlink_engine.base.printable import byte_size, command_line, counted, some_of
from clusterlink_engine.cli.shared import brief
from clusterlink_engine.cli.shared.common import UsageError, add_question, ask, is_confirmed, require_link, verb
from clusterlink_engine.cli.shared.output import is_for_scripts, print_error, show, table
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE, Parser, add_global_options
from clusterlink_engine.cli.shared.saving import save_set
from clusterlink_proto import v1
from clusterlink_proto.suggestions import similar

_HEADER = ("SET", "LINK", "TOPIC", "CLUSTER", "CAUSE", "RECORDS", "SIZE", "STATUS")

# Sets in `status`, so that it fits on one screen.
_MAX_SHOWN = 5

# Ids in one request.
_AT_ONCE = 1000


def add(parser: Parser) -> None:
    """Add the commands."""
    add_global_options(parser, is_shown=False)
    verbs = parser.add_commands()
    listing = verb(verbs, "list", "list the sets of records, with their counts and their status", _list)
    listing.add_argument("link", nargs="?", default="", metavar="LINK", help="name of the link; by default all")
    save = verb(verbs, "save", "write sets to files of JSON lines; needs the role admin", _save)
    save.add_argument("link", type=_not_empty, metavar="LINK", help="name of the link")
    save.add_argument("folder", type=_not_empty, metavar="DIR", help="folder that gets one file for each set")
    drop = verb(verbs, "drop", "delete sets for good; needs the role admin, and asks for confirmation", _drop)
    drop.add_argument("link", type=_not_empty, metavar="LINK", help="name of the link")
    drop.add_argument("--all", action="store_true", help="drop all sets of the link")
    add_question(drop)
    for each in (listing, save, drop):
        each.add_argument(
            "--topic", action="append", default=[], metavar="MIRROR_TOPIC", help="only its sets; repeatable"
        )
        each.add_argument("--set", action="append", default=[], metavar="ID", help="only this set; repeatable")


def _not_empty(text: str) -> str:
    """Refuse the value of an unset shell variable, which would mean all links."""
    if not text:
        raise argparse.ArgumentTypeError("it is empty")
    return text


def status_lines(status: v1.Status) -> Iterator[str]:
    """Yield what the long form of `status` says about sets."""
    if sets := status.record_sets[:_MAX_SHOWN]:
        yield ""
        yield "Set aside:"
        for each in sets:
            where = f"{each.mirror_topic} ({each.link}, {each.cluster} cluster)"
            yield f"  {counted(each.records, 'record')} of {where}: {_fate(each)}"
        if more := status.record_set_count - len(sets):
            yield f"  and {counted(more, 'more set')}: {command_line('set-aside list')}"
    for screen in status.screens:
        if screen.kind == "LOST_RECORDS":
            yield ""
            yield brief.text(screen)


def _fate(each: v1.RecordSet) -> str:
    """Say what has become of the records of a set."""
    statuses = Counter[str]()
    for part in each.parts:
        statuses[part.status.lower()] += part.records
    if each.replayed_records > statuses["unmirrored"]:
        statuses["replayed"] = each.replayed_records - statuses["unmirrored"]
    if len(statuses) > 1:
        return ", ".join(f"{count:,} {name}" for name, count in statuses.items())
    return next(iter(statuses), "spare")  # The account leaves out the test records of a drill.


def _selected(channel: grpc.Channel, options: argparse.Namespace) -> list[v1.RecordSet]:
    """Return the sets that the options name. The sets of a deleted link stay, so it is looked up only if it has none."""
    sets = ask(channel, v1.ListRecordSetsRequest(link=options.link)).sets
    if options.link and not sets:
        require_link(channel, options.link)
    unknown = {*options.topic} - {each.mirror_topic for each in sets} | {*options.set} - {each.id for each in sets}
    if unknown:
        listing = command_line("set-aside list", [options.link] if options.link else [])
        hint = similar(min(unknown), [each.mirror_topic for each in sets])
        raise UsageError(f"there is no set for {some_of(sorted(unknown))}; `{listing}` shows all.{hint}")
    is_all = not (options.topic or options.set)
    return [each for each in sets if is_all or each.mirror_topic in options.topic or each.id in options.set]


def _list(channel: grpc.Channel, options: argparse.Namespace) -> int:
    return _show(options, _selected(channel, options))


def _save(channel: grpc.Channel, options: argparse.Namespace) -> int:
    sets = _selected(channel, options)
    with_records = [each for each in sets if each.records or not each.gone_records]
    if not options.set:  # A set that has lost all its records stays only as a notice.
        sets = with_records
    folder = Path(options.folder)
    saved = {}
    for each in with_records:
        path, saved[each.id] = save_set(channel, each, folder)
        kind = "test record" if each.is_of_drill else "record"
        print(f"Saved {counted(saved[each.id], kind)} of {each.mirror_topic} to {path}.", file=sys.stderr)
    for name, records in saved.items():  # That needs the state topic, so it comes after all files.
        ask(channel, v1.MarkRecordSetSavedRequest(id=name, records=records))
    if is_for_scripts(options) or not sets:
        _show(options, sets)
    if (missing := sum(each.records + each.gone_records for each in sets) - sum(saved.values())) > 0:
        print_error(f"{counted(missing, 'record')} could not be saved, because the topic of the sets has lost them.")
        return EXIT_FAILURE
    return 0


def _drop(channel: grpc.Channel, options: argparse.Namespace) -> int:
    if options.all == bool(options.topic or options.set):
        raise UsageError("name what to drop with --topic or --set, or use --all")
    sets = _selected(channel, options)
    if not sets:
        return _show(options, sets)
    table([_HEADER, *map(_row, sets)], sys.stderr)
    records = sum(each.records for each in sets)
    question = f"This deletes {counted(records, 'record')}, which may have no other copy."
    if not is_confirmed(
        options, question if records else "Their records are already gone. This removes the sets from the list."
    ):
        return EXIT_FAILURE
    for start in range(0, len(sets), _AT_ONCE):
        ask(
            channel,
            v1.DropRecordSetsRequest(link=options.link, ids=[each.id for each in sets[start : start + _AT_ONCE]]),
        )
    print(f"Dropped {counted(len(sets), 'set')}.", file=sys.stderr)
    return _show(options, sets) if is_for_scripts(options) else 0


def _show(options: argparse.Namespace, sets: Sequence[v1.RecordSet]) -> int:
    if not sets and not is_for_scripts(options):
        print("No records are set aside.", file=sys.stderr)
        return 0
    return show(options, v1.ListRecordSetsResponse(sets=sets), _HEADER, map(_row, sets))


def _row(each: v1.RecordSet) -> tuple[str, ...]:
    cause = "DRILL" if each.is_of_drill else each.cause
    if not each.is_complete:
        cause += " (incomplete)"
    amounts = f"{each.records:,}", byte_size(each.bytes)
    return each.id, each.link, each.mirror_topic, each.cluster, cause, *amounts, _explained(each)


def _explained(each: v1.RecordSet) -> str:
    reasons = dict.fromkeys(part.reason for part in each.parts if part.reason)
    return f"{_fate(each)}: {'; '.join(reasons)}" if reasons else _fate(each)
