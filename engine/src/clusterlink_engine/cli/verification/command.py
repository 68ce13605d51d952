"""Command `clusterlink verify`."""

import argparse
import asyncio
import os
import secrets
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path

from clusterlink_engine import settings
from clusterlink_engine.api.verifications import schema_message
from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.base.printable import printable
from clusterlink_engine.cli.shared import call
from clusterlink_engine.cli.shared.output import content_of, for_scripts, is_for_scripts, print_error
from clusterlink_engine.cli.shared.parser import EXIT_BAD_ARGUMENTS, Parser, add_global_options
from clusterlink_engine.cli.verification import by_engine
from clusterlink_engine.cli.verification.by_engine import EXIT_DIFFERENCE, EXIT_NOT_COMPARED
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.stored import Named
from clusterlink_engine.schemas.comparison import compare_registries
from clusterlink_engine.schemas.roles import roles_in
from clusterlink_engine.state.topic import StateTopic
from clusterlink_engine.state.view import View
from clusterlink_engine.verify.comparing import Options, PartitionReport
from clusterlink_engine.verify.job import CHANGED, NOT_YET, Job, Verifier, ahead_of, has_changed, obstacle
from clusterlink_engine.verify.reading import UnreadableError
from clusterlink_proto import v1

_STATE_SECONDS = 30.0

_PROGRESS_SECONDS = 0.5

_INTERRUPTED = "was not compared, because the command was interrupted"


def add(parser: Parser) -> None:
    """Add the arguments."""
    parser.description = (
        "Compares the mirror topics of a link with their source topics, offset by offset, and its schema registries. "
        "With --config, the command reads both clusters itself and does not need a running engine. Otherwise the engine "
        "compares them. Exit codes: 0 = equal, 1 = differences found, 2 = invalid settings or arguments, "
        "3 = verification not possible."
    )
    parser.add_argument("link", metavar="LINK", help="name of the link")
    parser.add_argument(
        "topic", metavar="TOPIC", nargs="?", help="name of the mirror topic; default: all mirror topics of the link"
    )
    parser.add_argument(
        "--config",
        type=Path,
        metavar="FILE",
        help="settings file of `clusterlink serve` (TOML); required for --partition, --from, --to, --seed and --key-passes",
    )
    parser.add_argument(
        "--partition", type=int, action="append", metavar="N", help="partition to compare; may be repeated"
    )
    parser.add_argument("--from", dest="first", type=int, default=0, metavar="OFFSET", help="first offset to compare")
    parser.add_argument(
        "--to", dest="end", type=int, metavar="OFFSET", help="offset at which the verification stops, exclusive"
    )
    parser.add_argument(
        "--sample",
        type=float,
        default=100.0,
        metavar="PERCENT",
        help="compare random ranges that add up to this share of the offsets",
    )
    parser.add_argument("--seed", type=int, help="seed of the random sample; use the printed one to repeat a sample")
    parser.add_argument(
        "--strict", action="store_true", help="require compacted topics to have exactly the same records"
    )
    parser.add_argument(
        "--at-rest", action="store_true", help="also report a lag, or a different log start, as a difference"
    )
    parser.add_argument(
        "--key-passes",
        type=int,
        default=1,
        metavar="N",
        help=(
            "number of times to read compacted topics; more passes need less memory (about 200 bytes per key, "
            "divided by N)"
        ),
    )
    add_global_options(parser)
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Run the command and return its exit code."""
    if not 0 < options.sample <= 100 or options.key_passes < 1 or options.key_passes > 256:
        print_error("--sample must be above 0 and at most 100, and --key-passes must be between 1 and 256")
        return EXIT_BAD_ARGUMENTS
    if options.engine and options.config is not None:
        print_error("--engine lets the engine compare, and --config reads the clusters from here; remove one of them")
        return EXIT_BAD_ARGUMENTS
    if options.engine or (options.config is None and not settings.has_local_cluster(os.environ)):
        options.run, options.exit_failure = by_engine.run, EXIT_NOT_COMPARED
        return call.run(options)
    seed = options.seed if options.seed is not None else secrets.randbelow(2**32)
    began = time.monotonic()
    try:
        loaded = settings.load(options.config)
        link, found = asyncio.run(_stored(loaded, options.link, options.topic))
        mirrors, skipped = _comparable(found, options.topic)
        for name, reason in skipped.items():
            print(f"skipped: {printable(name)} {reason}", file=sys.stderr)
        chosen = Options(
            first=options.first,
            end=options.end,
            sample=options.sample,
            seed=seed,
            strict=options.strict,
            at_rest=options.at_rest,
            key_passes=options.key_passes,
        )
        partitions = frozenset(options.partition or ())
        jobs = (
            Job(
                local=loaded.local_cluster,
                link=link,
                mirror=mirror,
                options=chosen,
                partitions=partitions,
                aws_role_arns=loaded.limits.aws_role_arns,
                ahead=ahead_of(number, mirrors.__getitem__),
            )
            for number, mirror in enumerate(mirrors)
        )
        reports = _compare_all(jobs)
        skipped |= {mirror.name: _INTERRUPTED for mirror in mirrors if mirror.name not in reports}
        mirrors = [mirror for mirror in mirrors if mirror.name in reports]
        for name in _changed(
            loaded, [mirror for mirror in mirrors if any(report.count for report in reports[mirror.name])]
        ):
            print(f"skipped: {name} {CHANGED}", file=sys.stderr)
            skipped[name] = CHANGED
            del reports[name]
        mirrors = [mirror for mirror in mirrors if mirror.name in reports]
        is_whole = options.topic is None and _INTERRUPTED not in skipped.values()
        schemas = asyncio.run(_compare_schemas(loaded, link)) if link.schema_sync and is_whole else None
    except settings.SettingsError as error:  # Also if the key of the state is invalid.
        print_error(str(error))
        return EXIT_BAD_ARGUMENTS
    except (ClusterlinkError, UnreadableError, ValueError) as error:  # A file with a certificate can be invalid.
        print_error(str(error))
        return EXIT_NOT_COMPARED
    parts = [report for partitions in reports.values() for report in partitions]
    differences = sum(report.count for report in parts) + (schemas.difference_count if schemas else 0)
    equal = not differences
    if is_for_scripts(options):
        report = _as_json(
            link, mirrors, reports, seed, equal and _INTERRUPTED not in skipped.values(), time.monotonic() - began
        )
        if schemas is not None:
            report["schemas"] = content_of(schemas)
        for_scripts(options, {**report, "skipped": skipped})
    else:
        _print_table(mirrors, reports, seed if options.sample < 100 else None)
        by_engine.print_schema_differences(schemas or v1.SchemaVerification())
        sys.stdout.flush()
        total = v1.Verification(
            mirror_topic_count=len(found),
            compared_count=len(mirrors),
            records_compared=sum(report.records for report in parts),
            difference_count=differences,
            schemas=schemas,
        )
        print(by_engine.summary(total), file=sys.stderr)  # Scripts read the rows of the table.
    if _INTERRUPTED in skipped.values():
        raise KeyboardInterrupt
    if not equal:
        return EXIT_DIFFERENCE
    return EXIT_NOT_COMPARED if {NOT_YET, CHANGED} & set(skipped.values()) else 0


async def _records(loaded: settings.Settings) -> Mapping[str, object]:
    store = StateTopic(loaded.local_cluster, loaded.state, lambda _: None)
    try:
        return await store.read(_STATE_SECONDS)
    finally:
        await store.close()


async def _compare_schemas(loaded: settings.Settings, link: Link) -> v1.SchemaVerification:
    view = View()
    records = await _records(loaded)
    view.put({key: value for key, value in records.items() if isinstance(value, Named)})
    return schema_message(await compare_registries(link, roles_in(view, link)))


def _changed(loaded: settings.Settings, mirrors: Sequence[MirrorTopic]) -> list[str]:
    """Return the names of the mirror topics that are not the same mirrors any more."""
    records = asyncio.run(_records(loaded)) if mirrors else {}
    return [mirror.name for mirror in mirrors if has_changed(mirror, records.get(f"mirror/{mirror.name}"))]


async def _stored(loaded: settings.Settings, name: str, topic: str | None) -> tuple[Link, list[MirrorTopic]]:
    """Read a link and its mirror topics from the state topic.

    Raises:
        SettingsError: The key of the state is missing or wrong.
        StateError: The state cannot be read.
        UnreadableError: The link or mirror topic does not exist.
    """
    records = await _records(loaded)
    link = records.get(f"link/{name}")
    if not isinstance(link, Link):
        raise UnreadableError(f'There is no link "{name}" in the state topic "{loaded.state.topic}".')
    mirrors = [
        value
        for _, value in sorted(records.items())
        if isinstance(value, MirrorTopic) and value.link == name and topic in (None, value.name)
    ]
    if not mirrors:
        raise UnreadableError(
            f'The link "{name}" has no mirror topic "{topic}".' if topic else f'The link "{name}" has no mirror topics.'
        )
    return link, mirrors


def _comparable(mirrors: Sequence[MirrorTopic], named: str | None) -> tuple[list[MirrorTopic], dict[str, str]]:
    """Return the mirror topics that can be compared, and the reasons why others cannot, by name.

    Raises:
        UnreadableError: None can be compared.
    """
    skipped = {mirror.name: reason for mirror in mirrors if (reason := obstacle(mirror))}
    if len(skipped) == len(mirrors):
        name, reason = next(iter(skipped.items()))
        raise UnreadableError(f'"{name}" {reason}.' if named else "No mirror topic of the link can be compared.")
    return [mirror for mirror in mirrors if mirror.name not in skipped], skipped


def _compare_all(jobs: Iterable[Job]) -> dict[str, list[PartitionReport]]:
    """Return the reports by mirror topic. After Ctrl-C, return those that are complete."""
    reports = {}
    with suppress(KeyboardInterrupt), closing(Verifier()) as verifier:
        for job in jobs:
            progress = _Progress(job.mirror.name)
            reports[job.mirror.name] = list(verifier.run(job, progress))
            progress.end()
    return reports


class _Progress:
    """Progress line on standard error. It is printed only if standard error is a terminal."""

    def __init__(self, topic: str) -> None:
        self._topic = topic
        self._began = time.monotonic()
        self._printed_at = 0.0
        self._records = 0

    def __call__(self, partition: int, records: int) -> None:
        self._records += records
        now = time.monotonic()
        if sys.stderr.isatty() and now - self._printed_at > _PROGRESS_SECONDS:
            self._printed_at = now
            rate = self._records / max(now - self._began, 0.001)
            print(
                f"\r{self._topic}-{partition}: {self._records:,} records, {rate:,.0f} a second ",
                end="",
                file=sys.stderr,
                flush=True,
            )

    def end(self) -> None:
        if self._printed_at:
            print(file=sys.stderr)


def _as_json(
    link: Link,
    mirrors: list[MirrorTopic],
    reports: Mapping[str, list[PartitionReport]],
    seed: int,
    equal: bool,
    seconds: float,
) -> dict[str, object]:
    return {
        "equal": equal,
        "link": link.name,
        "seed": seed,
        "seconds": round(seconds, 3),
        "topics": [
            {
                "mirror_topic": mirror.name,
                "source_topic": mirror.source_topic,
                "partitions": [report.as_json() for report in reports[mirror.name]],
            }
            for mirror in mirrors
        ],
    }


def _print_table(mirrors: list[MirrorTopic], reports: Mapping[str, list[PartitionReport]], seed: int | None) -> None:
    widths = (40, 9, 21, 21, 10, 8, 11)
    heads = ("MIRROR TOPIC", "PARTITION", "SOURCE LOG", "MIRROR LOG", "COMPARED", "LAG", "DIFFERENCES")
    print("  ".join(head.ljust(width) for head, width in zip(heads, widths, strict=True)).rstrip())
    for mirror in mirrors:
        for report in reports[mirror.name]:
            source, copy = f"{report.source.start}..{report.source.end}", f"{report.mirror.start}..{report.mirror.end}"
            cells = (mirror.name, report.partition, source, copy, report.records, report.lag, report.count)
            print("  ".join(str(cell).ljust(width) for cell, width in zip(cells, widths, strict=True)).rstrip())
            for difference in report.differences:
                where = f"offset {difference.offset}" + (f", {difference.isolation}" if difference.isolation else "")
                values = f"source {printable(difference.source)}; mirror {printable(difference.mirror)}"
                print(f"    {where}: {difference.kind}: {values}")
            if report.count > len(report.differences):
                print(f"    ... and {report.count - len(report.differences)} more")
    if seed is not None:
        print(f"Only a sample was compared. To repeat it, add --seed {seed}.")
