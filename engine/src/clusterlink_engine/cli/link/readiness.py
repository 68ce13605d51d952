"""Command `clusterlink link readiness`: whether a link could be failed over now."""

import argparse
from collections.abc import Iterable, Iterator
from typing import Any

import grpc

from clusterlink_engine.base.printable import printable
from clusterlink_engine.cli.shared.common import ask, milliseconds, verb
from clusterlink_engine.cli.shared.output import is_for_scripts, name_of, show, table
from clusterlink_proto import v1

EXIT_READY, EXIT_NOT_READY, EXIT_UNKNOWN = 0, 1, 2

_MAX_LIMIT = 2**63 - 1

_VERDICTS = {
    v1.READINESS_STATUS_READY: (EXIT_READY, "The link {} is ready for a failover."),
    v1.READINESS_STATUS_WARNING: (EXIT_READY, "The link {} is ready for a failover, with warnings."),
    v1.READINESS_STATUS_NOT_READY: (EXIT_NOT_READY, "The link {} is not ready for a failover."),
}
_UNKNOWN = (EXIT_UNKNOWN, "It is unknown whether the link {} is ready for a failover.")


def add(link: Any) -> None:
    """Add the command."""
    parser = verb(link, "readiness", "show whether a link could be failed over now, and what that would cost", _run)
    parser.description = (
        f"{parser.description} The exit code is 0 if it is ready, also with warnings, 1 if it is not ready, and 2 if this "
        "is unknown."
    )
    parser.set_defaults(exit_failure=EXIT_UNKNOWN)
    parser.add_argument("name", metavar="LINK")
    parser.add_argument(
        "--max-lag", type=milliseconds, metavar="DURATION", help="longest lag that counts as ready; default: 60s"
    )
    parser.add_argument(
        "--max-lag-records", type=_count, metavar="N", help="most missing records that count as ready; default: any"
    )
    parser.add_argument(
        "--ignore",
        action="append",
        default=[],
        metavar="CHECK",
        help="check that does not count for the result, such as QUOTAS; can be repeated",
    )


def _count(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError(f'"{text}" is not a number of records; use 0 or more')
    return min(int(text), _MAX_LIMIT)


def _run(channel: grpc.Channel, options: argparse.Namespace) -> int:
    request = v1.GetLinkReadinessRequest(
        link=options.name,
        max_lag_ms=options.max_lag and min(options.max_lag, _MAX_LIMIT),
        max_lag_records=options.max_lag_records,
        ignore=[code.upper() for codes in options.ignore for code in codes.split(",")],
    )
    found: v1.LinkReadiness = ask(channel, request)
    code, verdict = _VERDICTS.get(found.status, _UNKNOWN)
    if is_for_scripts(options):
        show(options, found, None, ())
    else:
        print(verdict.format(printable(found.link)), end="\n\n")
        table([("STATUS", "CHECK", "FINDING"), *_rows(found.findings)])
    return code


def _rows(findings: Iterable[v1.ReadinessFinding]) -> Iterator[tuple[str, str, str]]:
    for finding in findings:
        status = name_of(v1.ReadinessStatus, finding.status)
        yield f"{status} (ignored)" if finding.ignored else status, finding.code, finding.text
        if finding.command:
            yield "", "", f"Try: {finding.command}"


def in_preview(preview: v1.ChangeMirrorTopicsResponse) -> str:
    """Return the findings that the preview of a promote, reverse or failover adds. Empty if everything is ready."""
    lines = [
        printable(f"  {name_of(v1.ReadinessStatus, finding.status)} {finding.code}: {finding.text}")
        for finding in preview.readiness
        if finding.status != v1.READINESS_STATUS_READY
    ]
    return "\n".join(["Readiness:", *dict.fromkeys(lines)]) if lines else ""
