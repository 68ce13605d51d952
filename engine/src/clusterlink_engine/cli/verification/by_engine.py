"""Command `clusterlink verify` without settings: the engine compares, and this command shows the result."""

import argparse
import shutil
import sys
import time
from uuid import uuid4

import grpc

from clusterlink_engine.base.printable import counted, printable
from clusterlink_engine.cli.shared.common import UsageError, ask
from clusterlink_engine.cli.shared.output import is_for_scripts, show
from clusterlink_proto import v1

EXIT_DIFFERENCE, EXIT_NOT_COMPARED = 1, 3

_LOOK_SECONDS = 0.5
_HEADER = ("MIRROR TOPIC", "PARTITION", "OFFSET", "DIFFERENCE", "SOURCE", "MIRROR")

# Options that only apply if this command reads the clusters itself, with their values if they are not given.
_OWN = {"partition": None, "first": 0, "end": None, "seed": None, "key_passes": 1}
_FLAGS = {"first": "--from", "end": "--to", "key_passes": "--key-passes"}


def run(channel: grpc.Channel, options: argparse.Namespace) -> int:
    """Let the engine compare the mirror topics, and return the exit code.

    Raises:
        UsageError: An option needs the settings of the engine.
    """
    for name, default in _OWN.items():
        if getattr(options, name) != default:
            flag = _FLAGS.get(name, f"--{name}")
            raise UsageError(
                f"{flag} needs --config with the settings file of the engine, to read the clusters from here"
            )
    request = v1.VerifyMirrorTopicsRequest(
        link=options.link,
        names=[options.topic] if options.topic else [],
        sample_percent=options.sample,
        at_rest=options.at_rest,
        strict=options.strict,
        id=uuid4().hex,
    )
    found: v1.Verification = ask(channel, request)
    try:
        found = _wait(channel, found, options.sample)
    except KeyboardInterrupt:
        _show(options, ask(channel, v1.CancelVerificationRequest(id=found.id)))
        raise
    _show(options, found)
    if found.state == v1.VERIFICATION_STATE_EQUAL:
        return 0
    return EXIT_DIFFERENCE if found.difference_count else EXIT_NOT_COMPARED


def _show(options: argparse.Namespace, found: v1.Verification) -> None:
    rows = [
        (
            difference.mirror_topic,
            str(difference.partition),
            str(difference.offset),
            difference.kind,
            difference.source,
            difference.mirror,
        )
        for difference in found.differences
    ]
    show(options, found, _HEADER if rows else None, rows)
    if not is_for_scripts(options):
        print_schema_differences(found.schemas)
        print(summary(found))
    for skipped in found.not_compared:
        print(f"not compared: {printable(skipped.mirror_topic)}: {printable(skipped.reason)}", file=sys.stderr)


def print_schema_differences(schemas: v1.SchemaVerification) -> None:
    """Print a line for each difference between the schema registries."""
    for difference in schemas.differences:
        print(printable(difference))
    if more := schemas.difference_count - len(schemas.differences):
        print(f"... and {counted(more, 'more difference')} between the schema registries")


def _wait(channel: grpc.Channel, found: v1.Verification, sample: float) -> v1.Verification:
    """Wait for the result, and show the progress at a terminal."""
    is_terminal, request = sys.stderr.isatty(), v1.GetVerificationRequest(id=found.id)
    while found.state in (v1.VERIFICATION_STATE_WAITING, v1.VERIFICATION_STATE_RUNNING):
        if is_terminal:
            print(
                f"\r\x1b[K{progress(found, sample)[: shutil.get_terminal_size().columns - 1]}",
                end="",
                file=sys.stderr,
                flush=True,
            )
        time.sleep(_LOOK_SECONDS)
        found = ask(channel, request)
    if is_terminal:
        print("\r\x1b[K", end="", file=sys.stderr, flush=True)
    return found


def progress(found: v1.Verification, sample: float) -> str:
    """Return the line about a running verification. `sample` is the percentage of the offsets that it compares."""
    if found.state == v1.VERIFICATION_STATE_WAITING:
        return "Waiting for the verification to start."
    # Offsets without records make the first share too small, and topics of different sizes make the second one jump.
    by_records = found.records_compared / (found.offset_count * sample / 100) if found.offset_count > 0 else 0
    share = max(by_records, found.compared_count / max(found.mirror_topic_count, 1))
    current = f" Now: {printable(found.current)}" if found.current else ""
    return f"{min(int(share * 100), 99)}%: {summary(found)}{current}"


def summary(found: v1.Verification) -> str:
    """Return the result of a verification as a sentence."""
    compared = counted(found.records_compared, "record")
    if found.HasField("schemas"):
        compared += f" and {counted(found.schemas.versions_compared, 'schema version')}"
    text = (
        f"{found.compared_count:,} of {counted(found.mirror_topic_count, 'mirror topic')} compared, with {compared}: "
        f"{counted(found.difference_count, 'difference')}."
    )
    return f"{text} {printable(found.detail)}".strip()
