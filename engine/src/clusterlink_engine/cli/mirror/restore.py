"""Command `clusterlink mirror truncate-and-restore`."""

import argparse
import sys
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

import grpc

from clusterlink_engine.cli.mirror.commands import show_mirror
from clusterlink_engine.cli.shared.common import (
    UsageError,
    add_question,
    add_transactions_option,
    ask,
    is_confirmed,
    require_link,
    require_names_or_all,
    verb,
)
from clusterlink_engine.cli.shared.estimates import show_with_estimate, try_estimate
from clusterlink_engine.cli.shared.output import name_of, table
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE
from clusterlink_engine.printable import counted, printable
from clusterlink_proto import discarded, v1

_LOOK_SECONDS = 0.5
# A restore may pass through other states, for example while a cluster is briefly unreachable.
_RESTORED = (
    *(v1.MIRROR_TOPIC_STATE_ACTIVE, v1.MIRROR_TOPIC_STATE_DEGRADED, v1.MIRROR_TOPIC_STATE_PAUSED),
    *(v1.MIRROR_TOPIC_STATE_FAILED, v1.MIRROR_TOPIC_STATE_LINK_FAILED),
)
_RESTORABLE = (
    v1.MIRROR_TOPIC_STATE_STOPPED,
    v1.MIRROR_TOPIC_STATE_PENDING_SETUP_FOR_RESTORE,
    v1.MIRROR_TOPIC_STATE_PENDING_RESTORE,
)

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
    restore.add_argument("--no-wait", action="store_true", help="return as soon as the operation has started")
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
    previews = _previews(channel, options)
    if not previews:
        print(f"The link {options.link} has no stopped mirror topics.", file=sys.stderr)
    stopped = [found for found in previews if not found.mirror_topic.note]
    for mirror in (found.mirror_topic for found in previews if found.mirror_topic.note):
        print(f"Nothing to do for {mirror.name}: {mirror.note}.", file=sys.stderr)
    estimate = _estimate(channel, options, [found.mirror_topic for found in stopped])
    if stopped and not options.dry_run and not _is_confirmed(options, stopped, estimate):
        return EXIT_FAILURE
    for found in stopped if options.save_to is not None else ():
        save(channel, found, options.save_to)
    if options.dry_run:
        return _show(options, previews, estimate)
    started = [
        found if found.mirror_topic.note else _ask(channel, options, found.mirror_topic.name, found)
        for found in previews
    ]
    if options.no_wait:
        return _show(options, started)
    for found in started:
        found.mirror_topic.CopyFrom(_wait(channel, found.mirror_topic))
    if _is_single(options):
        show_mirror(options, started[0].mirror_topic)
    else:
        _show(options, started)
    return EXIT_FAILURE if any(found.mirror_topic.error for found in started) else 0


def _is_single(options: argparse.Namespace) -> bool:
    return len(options.names) == 1


def _previews(channel: grpc.Channel, options: argparse.Namespace) -> list[_Restore]:
    """Return what each restore would discard. The first refusal ends the command, before anything is changed."""
    names = list(dict.fromkeys(options.names))
    if options.all:
        require_link(channel, options.link)
        listed = ask(channel, v1.ListMirrorTopicsRequest(link=options.link))
        names = [mirror.name for mirror in listed.mirror_topics if mirror.state in _RESTORABLE]
    return [_ask(channel, options, name) for name in names]


def _ask(channel: grpc.Channel, options: argparse.Namespace, name: str, preview: _Restore | None = None) -> _Restore:
    """Ask the engine for a preview, or with one for the restore."""
    request = v1.TruncateAndRestoreMirrorTopicRequest(
        name=name,
        link=options.link,
        start_offset=options.start_offset,
        ignore_transactions=options.ignore_transactions,
        validate_only=preview is None,
        accepted=preview.partitions if preview is not None else (),
        saved=preview.partitions if preview is not None and options.save_to is not None else (),
    )
    response: _Restore = ask(channel, request)
    return response


def _estimate(
    channel: grpc.Channel, options: argparse.Namespace, stopped: Sequence[v1.MirrorTopic]
) -> v1.CopyEstimate | None:
    """Return the cost of the restores, if they have the same link and direction."""
    if len({(mirror.link, mirror.direction) for mirror in stopped}) != 1:
        return None
    request = v1.EstimateCopyRequest(
        link=stopped[0].link, source_topics=[mirror.name for mirror in stopped], start_offset=options.start_offset
    )
    if stopped[0].direction != v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE:
        request.direction = v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
    return try_estimate(channel, request)


def _is_confirmed(options: argparse.Namespace, previews: Sequence[_Restore], estimate: v1.CopyEstimate | None) -> bool:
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
    return is_confirmed(options, f"{lost} {estimate.text}" if estimate else lost)


def save(channel: grpc.Channel, found: _Restore, folder: Path) -> None:
    """Save the records that a restore would discard.

    Raises:
        UsageError: The file cannot be written.
    """
    if found.messages_truncated:
        read = partial(ask, channel)
        try:
            path, count = discarded.save(read, found.mirror_topic, found.partitions, folder)
        except OSError as error:
            raise UsageError(
                f"{folder}: the records cannot be saved there: {error.strerror}; nothing was changed"
            ) from error
        print(f"Saved {counted(count, 'record')} of {found.mirror_topic.name} to {path}.", file=sys.stderr)


def _show(options: argparse.Namespace, restores: Sequence[_Restore], estimate: v1.CopyEstimate | None = None) -> int:
    results = [
        v1.MirrorTopicResult(
            name=found.mirror_topic.name, mirror_topic=found.mirror_topic, truncations=found.partitions
        )
        for found in restores
    ]
    message = restores[0] if _is_single(options) else v1.ChangeMirrorTopicsResponse(results=results)
    show_with_estimate(options, message, [_header(options), *_rows(options, restores)], estimate)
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


def _wait(channel: grpc.Channel, started: v1.MirrorTopic) -> v1.MirrorTopic:
    """Wait until the operation has finished, print what it waits for, and return the mirror topic."""
    request, shown = v1.GetMirrorTopicRequest(name=started.name, link=started.link), ""
    while True:
        mirror: v1.MirrorTopic = ask(channel, request)
        if mirror.state in _RESTORED:
            return mirror
        if mirror.state == v1.MIRROR_TOPIC_STATE_STOPPED:
            mirror.error = "CANCELLED"
            mirror.error_message = "The restore was refused or failed over; see `clusterlink events`."
            return mirror
        if mirror.state_detail not in ("", shown):
            shown = mirror.state_detail
            print(f"waiting: {printable(shown)}", file=sys.stderr)
        time.sleep(_LOOK_SECONDS)
