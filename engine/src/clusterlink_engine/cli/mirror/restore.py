"""Commands that make an existing topic a mirror: `mirror truncate-and-restore`, `repair`, `adopt`, and `failover --undo`."""

import argparse
import sys
from collections.abc import Iterable, Sequence
from typing import Any

import grpc

from clusterlink_engine.base.printable import command_line, printable
from clusterlink_engine.cli.mirror.commands import show_mirror
from clusterlink_engine.cli.shared import brief, waiting
from clusterlink_engine.cli.shared.common import (
    add_question,
    ask,
    is_confirmed,
    require_names_or_all,
    suggestion,
)
from clusterlink_engine.cli.shared.estimates import show_with_estimate
from clusterlink_engine.cli.shared.operations import add_mirror_command, preview_request, require_copies
from clusterlink_engine.cli.shared.output import (
    is_for_scripts,
    name_of,
    print_error,
    print_prose,
    print_warning,
    table,
)
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE
from clusterlink_proto import v1
from clusterlink_proto.operations.table import OPERATIONS, Verb


def add(mirror: Any) -> None:
    """Add the commands."""
    for verb in (Verb.RESTORE, Verb.REPAIR, Verb.ADOPT):
        parser = add_mirror_command(mirror, OPERATIONS[verb], _change)
        if verb is Verb.ADOPT and (link := parser.option("--link")):
            link.required = True
        waiting.add_options(parser, started="the operation has started")
        add_question(parser)


def _change(channel: grpc.Channel, options: argparse.Namespace) -> int:
    require_names_or_all(options)
    return run(channel, options)


def run(channel: grpc.Channel, options: argparse.Namespace) -> int:
    """Show the preview of a restore, undo, repair or adoption, ask once, and watch the operation."""
    request = preview_request(options, options.row)
    preview: v1.Operation = ask(channel, request)
    require_copies(preview)
    due = _due(preview)
    has_refusals = _has_failures(channel, options, preview.changes.results)
    if has_refusals and not (due and _may_leave_some_out(options)):
        return EXIT_FAILURE
    _say_what_needs_nothing(options, preview)
    if due and brief.applies(options, preview):
        return _undo_briefly(channel, options, request, preview)
    code = _dry_run(options, preview) if options.dry_run else _carry_out(channel, options, request, preview)
    return code or (EXIT_FAILURE if has_refusals else 0)


def _may_leave_some_out(options: argparse.Namespace) -> bool:
    """Return whether the other topics go on if one is refused. Those of a failover return together, so they do not."""
    return bool(options.all) and options.row.verb in (Verb.REPAIR, Verb.ADOPT)


def _has_failed(result: v1.MirrorTopicResult) -> bool:
    return result.reason not in ("", "UNFINISHED")


def _accepted(preview: v1.Operation) -> list[v1.MirrorTopicResult]:
    return [result for result in preview.changes.results if not _has_failed(result)]


def _due(preview: v1.Operation) -> list[v1.MirrorTopicResult]:
    """Return the mirror topics whose change would begin now."""
    return [result for result in preview.changes.results if not (result.reason or result.mirror_topic.note)]


def _say_what_needs_nothing(options: argparse.Namespace, preview: v1.Operation) -> None:
    accepted = _accepted(preview)
    if not accepted:
        print(f"The link {options.link} has no {options.row.of_all}.", file=sys.stderr)
    for result in accepted:
        if result.mirror_topic.note:
            print(f"Nothing to do for {result.mirror_topic.name}: {result.mirror_topic.note}.", file=sys.stderr)


def _dry_run(options: argparse.Namespace, preview: v1.Operation) -> int:
    for text in preview.warnings:
        print_warning(text)
    _show(options, _accepted(preview), preview.copy_estimate if preview.HasField("copy_estimate") else None)
    sys.stdout.flush()
    if not is_for_scripts(options):
        for text in preview.preview:
            print_prose(printable(text))
    return 0


def _carry_out(
    channel: grpc.Channel, options: argparse.Namespace, request: v1.StartOperationRequest, preview: v1.Operation
) -> int:
    due = _due(preview)
    if due and not _is_confirmed(options, due, preview):
        return EXIT_FAILURE
    results = {result.name: result for result in _accepted(preview)}
    # A change that another command has begun is watched too.
    watched = [name for name, result in results.items() if result.reason or not result.mirror_topic.note]
    if watched:
        operation = waiting.carry_out(channel, options, request, preview)
        if operation.state == v1.OPERATION_STATE_WAITING:
            return _say_why_it_waits(operation)
        results.update((result.name, result) for result in waiting.results_of(operation, watched))
    return _finish(channel, options, list(results.values()))


def _undo_briefly(
    channel: grpc.Channel,
    options: argparse.Namespace,
    request: v1.StartOperationRequest,
    preview: v1.Operation,
) -> int:
    if options.dry_run:
        brief.show_dry_run(preview)
        return 0
    if not brief.is_agreed(options, preview):
        return EXIT_FAILURE
    found = waiting.carry_out(channel, options, request, preview, is_brief=True)
    if found.state == v1.OPERATION_STATE_WAITING:
        return _say_why_it_waits(found)
    results = waiting.results_of(found, [each.name for each in _due(preview)])
    if troubled := [result for result in results if result.reason or result.mirror_topic.error]:
        return _finish(channel, options, troubled)
    print(brief.result(preview, found) if found.digest.HasField("screen") else found.text)
    return 0


def _say_why_it_waits(found: v1.Operation) -> int:
    print_error(f"{found.text} `{command_line('cancel', [found.id])}` ends that wait.")
    return waiting.EXIT_WAITING


def _finish(channel: grpc.Channel, options: argparse.Namespace, results: Sequence[v1.MirrorTopicResult]) -> int:
    for result in filter(_has_failed, results):
        result.mirror_topic.error, result.mirror_topic.error_message = result.reason, result.message
    if _is_single(options) and options.wait:
        if results[0].mirror_topic.name:
            show_mirror(options, results[0].mirror_topic)
    else:
        _show(options, results)
    if _has_failures(channel, options, results):
        return EXIT_FAILURE
    if options.wait and any(result.reason for result in results):
        return waiting.EXIT_WAITING
    return EXIT_FAILURE if options.wait and any(result.mirror_topic.error for result in results) else 0


def _is_single(options: argparse.Namespace) -> bool:
    return len(options.names) == 1


def _has_failures(channel: grpc.Channel, options: argparse.Namespace, results: Iterable[v1.MirrorTopicResult]) -> bool:
    """Print why mirror topics are not restored, and return whether there are any."""
    failed = {result.message: result for result in results if _has_failed(result)}
    sys.stdout.flush()
    for message, result in failed.items():
        is_unknown = result.reason == "MIRROR_TOPIC_NOT_FOUND" and len(failed) == 1
        print_error(message + (suggestion(channel, result.name, options.link) if is_unknown else ""))
    return bool(failed)


def _restore_of(result: v1.MirrorTopicResult) -> v1.TopicTruncation:
    count = sum(partition.messages_truncated for partition in result.truncations)
    mirror = result.mirror_topic if result.mirror_topic.name else v1.MirrorTopic(name=result.name)
    return v1.TopicTruncation(mirror_topic=mirror, messages_truncated=count, partitions=result.truncations)


def _is_confirmed(options: argparse.Namespace, results: Sequence[v1.MirrorTopicResult], preview: v1.Operation) -> bool:
    lines = [*map(printable, preview.preview)]
    if any(cut.messages_truncated for result in results for cut in result.truncations):
        table(_table(options, results), sys.stderr)
    if preview.copy_estimate.is_long or preview.copy_estimate.lacks_disk_space:
        lines.append(preview.copy_estimate.text)
    return is_confirmed(options, "\n".join([*lines, *preview.warnings]))


def _show(
    options: argparse.Namespace, results: Sequence[v1.MirrorTopicResult], estimate: v1.CopyEstimate | None = None
) -> int:
    restores, response = [*map(_restore_of, results)], v1.ChangeMirrorTopicsResponse(results=results)
    for result in (result for result in response.results if result.reason == "UNFINISHED"):
        result.reason = result.message = ""  # Scripts take a reason for a failure.
    rows = _table(options, results)
    show_with_estimate(options, restores[0] if _is_single(options) else response, rows, estimate)
    return 0


def _by_partition(options: argparse.Namespace) -> bool:
    return _is_single(options) and options.row.verb is not Verb.ADOPT


def _table(options: argparse.Namespace, results: Sequence[v1.MirrorTopicResult]) -> list[tuple[str, ...]]:
    """Return the table with its header. That of a trim also has the offsets whose records the source has."""
    rows = [_header(options), *_rows(options, [*map(_restore_of, results)])]
    if not any(result.trimmed_offsets for result in results):
        return rows
    if _by_partition(options):
        left = dict(results[0].trimmed_offsets)  # A partition can have several rows.
        sizes = [str(left.pop(cut.partition, 0)) for cut in results[0].truncations]
    else:
        sizes = [str(sum(result.trimmed_offsets.values())) for result in results]
    return [(*row, size) for row, size in zip(rows, ["REMOVED", *sizes], strict=True)]


def _header(options: argparse.Namespace) -> tuple[str, ...]:
    return ("PARTITION", "TRUNCATED TO", "DISCARDED") if _by_partition(options) else ("NAME", "STATE", "DISCARDED")


def _rows(options: argparse.Namespace, restores: Sequence[v1.TopicTruncation]) -> list[tuple[str, str, str]]:
    if _by_partition(options):
        return [
            (str(partition.partition), _where(partition), str(partition.messages_truncated))
            for partition in restores[0].partitions
        ]
    return [
        (
            found.mirror_topic.name,
            name_of(v1.MirrorTopicState, found.mirror_topic.state or v1.MIRROR_TOPIC_STATE_CREATING),
            str(found.messages_truncated),
        )
        for found in restores
    ]


def _where(partition: v1.PartitionTruncation) -> str:
    end = partition.offset_truncated_to + partition.messages_truncated
    return f"(offsets below {end})" if partition.before_log_start else str(partition.offset_truncated_to)
