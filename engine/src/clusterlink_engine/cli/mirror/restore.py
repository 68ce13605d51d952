"""Command `clusterlink mirror truncate-and-restore`."""

import argparse
import sys
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import grpc

from clusterlink_engine.cli.mirror.commands import show_mirror
from clusterlink_engine.cli.shared import waiting
from clusterlink_engine.cli.shared.common import (
    UsageError,
    add_question,
    add_transactions_option,
    ask,
    is_confirmed,
    require_names_or_all,
    suggestion,
    verb,
)
from clusterlink_engine.cli.shared.estimates import show_with_estimate
from clusterlink_engine.cli.shared.output import name_of, print_error, print_warning, table
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE
from clusterlink_engine.printable import command_line, counted
from clusterlink_proto import discarded, v1

_Restore = v1.TruncateAndRestoreMirrorTopicResponse


def add(mirror: Any) -> None:
    """Add the command."""
    restore = verb(
        mirror,
        "truncate-and-restore",
        "turn the former sources of stopped mirror topics into their mirrors; records that only a former source has "
        "are discarded",
        _truncate_and_restore,
    )
    restore.add_names("names", "MIRROR_TOPIC")
    restore.add_argument("--link", default="", metavar="LINK", help="name of the link")
    restore.add_argument("--all", action="store_true", help="restore all stopped mirror topics of the link")
    restore.add_argument(
        "--save-to",
        type=Path,
        metavar="DIR",
        help="first save the records that would be discarded, in one file of JSON lines for each topic; also with --dry-run",
    )
    restore.add_argument("--dry-run", action="store_true", help="only validate, and show what would be discarded")
    waiting.add_options(restore, started="the operation has started")
    restore.add_argument(
        "--start-offset",
        default="earliest",
        metavar="OFFSET",
        help="start offset of the re-created topic: earliest (default), latest or an RFC 3339 time",
    )
    add_transactions_option(restore)
    add_question(restore)


def _truncate_and_restore(channel: grpc.Channel, options: argparse.Namespace) -> int:
    require_names_or_all(options)
    change = v1.ChangeMirrorTopicsRequest(
        action=v1.MIRROR_TOPIC_ACTION_TRUNCATE_AND_RESTORE,
        link=options.link,
        names=options.names,
        all=options.all,
        start_offset=options.start_offset,
        ignore_transactions=options.ignore_transactions,
    )
    request = v1.StartOperationRequest(change=change, validate_only=True)
    preview: v1.Operation = ask(channel, request)
    results = {result.name: result for result in preview.changes.results}
    if _has_failures(channel, options, results.values()):
        return EXIT_FAILURE
    if not results:
        print(f"The link {options.link} has no stopped mirror topics.", file=sys.stderr)
    stopped = [_restore_of(result) for result in results.values() if not result.mirror_topic.note]
    for mirror in (result.mirror_topic for result in results.values() if result.mirror_topic.note):
        print(f"Nothing to do for {mirror.name}: {mirror.note}.", file=sys.stderr)
    if options.dry_run:
        save_all(channel, stopped if options.save_to is not None else (), options.save_to)
        for text in preview.warnings:
            print_warning(text)
        return _show(
            options, list(results.values()), preview.copy_estimate if preview.HasField("copy_estimate") else None
        )
    if stopped and not _is_confirmed(options, stopped, preview):
        return EXIT_FAILURE
    if names := [name for name, result in results.items() if result.reason or not result.mirror_topic.note]:
        keep = None if options.save_to is None else partial(save, channel, folder=options.save_to)
        found = waiting.carry_out(channel, options, request, preview, keep)
        results.update((result.name, result) for result in waiting.results_of(found, names))
        if found.state == v1.OPERATION_STATE_WAITING:
            print_error(f"{found.text} `{command_line('cancel', [found.id])}` ends that wait.")
            return waiting.EXIT_WAITING
    return _finish(channel, options, list(results.values()))


def _finish(channel: grpc.Channel, options: argparse.Namespace, results: Sequence[v1.MirrorTopicResult]) -> int:
    for result in (result for result in results if result.reason not in ("", "UNFINISHED")):
        result.mirror_topic.error, result.mirror_topic.error_message = result.reason, result.message
    if _is_single(options) and options.wait:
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
    failed = {result.message: result for result in results if result.reason not in ("", "UNFINISHED")}
    sys.stdout.flush()
    for message, result in failed.items():
        is_unknown = result.reason == "MIRROR_TOPIC_NOT_FOUND" and len(failed) == 1
        print_error(message + (suggestion(channel, result.name, options.link) if is_unknown else ""))
    return bool(failed)


def _restore_of(result: v1.MirrorTopicResult) -> _Restore:
    count = sum(partition.messages_truncated for partition in result.truncations)
    return _Restore(mirror_topic=result.mirror_topic, messages_truncated=count, partitions=result.truncations)


def _is_confirmed(options: argparse.Namespace, previews: Sequence[_Restore], preview: v1.Operation) -> bool:
    table([_header(options), *_rows(options, previews)], sys.stderr)
    mirror, count = previews[0].mirror_topic, sum(found.messages_truncated for found in previews)
    offsets = counted(count, "offset")
    if len(previews) == 1:
        side = "local" if mirror.direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE else "remote"
        lost = (
            f"The topic of {mirror.name} on the {side} cluster will be deleted and re-created as a mirror. {offsets} "
            "that only this topic has will be discarded."
        )
    else:
        lost = (
            f"The former sources of {len(previews):,} mirror topics will be deleted and re-created as mirrors. {offsets} "
            "that only these topics have will be discarded."
        )
    if count:
        lost += (
            " --save-to DIR would keep their records." if options.save_to is None else " Their records are saved first."
        )
    return is_confirmed(options, "\n".join([f"{lost} {preview.copy_estimate.text}".rstrip(), *preview.warnings]))


def save_all(channel: grpc.Channel, restores: Iterable[_Restore], folder: Path) -> None:
    """Save the records that the restores of a preview would discard. It raises the errors of `save`."""
    for found in restores:
        if found.messages_truncated:
            print(save(channel, found, folder), file=sys.stderr)


def save(channel: grpc.Channel, found: _Restore, folder: Path) -> str:
    """Save the records that a restore would discard, and return a sentence about that.

    Raises:
        UsageError: The file cannot be written.
    """
    try:
        path, count = discarded.save(partial(ask, channel), found.mirror_topic, found.partitions, folder)
    except OSError as error:
        text = f"the records cannot be saved there: {error.strerror}; nothing was changed for {found.mirror_topic.name}"
        raise UsageError(f"{folder}: {text}") from error
    return f"Saved {counted(count, 'record')} of {found.mirror_topic.name} to {path}."


def _show(
    options: argparse.Namespace, results: Sequence[v1.MirrorTopicResult], estimate: v1.CopyEstimate | None = None
) -> int:
    restores, response = [*map(_restore_of, results)], v1.ChangeMirrorTopicsResponse(results=results)
    for result in (result for result in response.results if result.reason == "UNFINISHED"):
        result.reason = result.message = ""  # Scripts take a reason for a failure.
    rows = [_header(options), *_rows(options, restores)]
    show_with_estimate(options, restores[0] if _is_single(options) else response, rows, estimate)
    return 0


def _header(options: argparse.Namespace) -> tuple[str, ...]:
    return ("PARTITION", "TRUNCATED TO", "DISCARDED") if _is_single(options) else ("NAME", "STATE", "DISCARDED")


def _rows(options: argparse.Namespace, restores: Sequence[_Restore]) -> list[tuple[str, str, str]]:
    if _is_single(options):
        return [
            (str(partition.partition), _where(partition), str(partition.messages_truncated))
            for partition in restores[0].partitions
        ]
    return [
        (found.mirror_topic.name, name_of(v1.MirrorTopicState, found.mirror_topic.state), str(found.messages_truncated))
        for found in restores
    ]


def _where(partition: v1.PartitionTruncation) -> str:
    end = partition.offset_truncated_to + partition.messages_truncated
    return f"(offsets below {end})" if partition.before_log_start else str(partition.offset_truncated_to)
