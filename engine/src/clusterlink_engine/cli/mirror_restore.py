"""Command `clusterlink mirror truncate-and-restore`."""

import argparse
import sys
import time
from typing import Any

import grpc

from clusterlink_engine.cli.common import CALL_SECONDS, add_question, is_confirmed, mirrors, verb
from clusterlink_engine.cli.mirror_commands import EXIT_FAILURE, add_name, get, show_mirror
from clusterlink_engine.cli.output import show, table
from clusterlink_engine.printable import printable
from clusterlink_proto import v1

_LOOK_SECONDS = 0.5
# A restore may pass through other states, for example while a cluster is briefly unreachable.
_RESTORED = (
    *(v1.MIRROR_TOPIC_STATE_ACTIVE, v1.MIRROR_TOPIC_STATE_DEGRADED, v1.MIRROR_TOPIC_STATE_PAUSED),
    *(v1.MIRROR_TOPIC_STATE_FAILED, v1.MIRROR_TOPIC_STATE_LINK_FAILED),
)
_TRUNCATION = ("PARTITION", "TRUNCATED TO", "DISCARDED")


def add(mirror: Any) -> None:
    """Add the command."""
    restore = verb(
        mirror,
        "truncate-and-restore",
        "turn the former source of a stopped mirror topic into its mirror; records that only the former source has "
        "are discarded",
        _truncate_and_restore,
    )
    add_name(restore)
    restore.add_argument("--dry-run", action="store_true", help="only validate, and show what would be discarded")
    restore.add_argument("--no-wait", action="store_true", help="return as soon as the operation has started")
    restore.add_argument(
        "--start-offset",
        default="earliest",
        metavar="OFFSET",
        help="start offset of the re-created topic: earliest (default), latest or an RFC 3339 time",
    )
    add_question(restore)


def _truncate_and_restore(channel: grpc.Channel, options: argparse.Namespace) -> int:
    def ask(*, validate_only: bool) -> v1.TruncateAndRestoreMirrorTopicResponse:
        request = v1.TruncateAndRestoreMirrorTopicRequest(
            name=options.name, link=options.link, start_offset=options.start_offset, validate_only=validate_only
        )
        response: v1.TruncateAndRestoreMirrorTopicResponse = mirrors(channel).TruncateAndRestoreMirrorTopic(
            request, timeout=CALL_SECONDS
        )
        return response

    found = ask(validate_only=True)
    if options.dry_run:
        return show(options, found, _TRUNCATION, _truncations(found))
    is_reversed = found.mirror_topic.direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
    table([_TRUNCATION, *_truncations(found)], sys.stderr)
    lost = (
        f"The topic of {options.name} on the {'local' if is_reversed else 'remote'} cluster will be deleted and "
        f"re-created as a mirror. {found.messages_truncated} offsets that only this topic has will be discarded."
    )
    if not is_confirmed(options, lost):
        return EXIT_FAILURE
    begun = ask(validate_only=False)
    if options.no_wait:
        return show(options, begun, _TRUNCATION, _truncations(begun))
    mirror = _wait(channel, options)
    show_mirror(options, mirror)
    return EXIT_FAILURE if mirror.error else 0


def _truncations(response: v1.TruncateAndRestoreMirrorTopicResponse) -> list[tuple[str, str, str]]:
    return [
        (str(entry.partition), str(entry.offset_truncated_to), str(entry.messages_truncated))
        for entry in response.partitions
    ]


def _wait(channel: grpc.Channel, options: argparse.Namespace) -> v1.MirrorTopic:
    """Wait until the operation has finished, print what it waits for, and return the mirror topic."""
    shown = ""
    while (mirror := get(channel, options)).state not in _RESTORED:
        if mirror.state_detail not in ("", shown):
            shown = mirror.state_detail
            print(f"waiting: {printable(shown)}", file=sys.stderr)
        time.sleep(_LOOK_SECONDS)
    return mirror
