"""Command `clusterlink status`: one screen with everything that needs attention, the worst first."""

import argparse
import sys
import time
from collections.abc import Iterable, Iterator

import grpc

from clusterlink_engine.api.plain import to_plain
from clusterlink_engine.cli.route import commands as route_commands
from clusterlink_engine.cli.shared.advice import action_lines
from clusterlink_engine.cli.shared.call import explain
from clusterlink_engine.cli.shared.common import UsageError, ask, asks_engine
from clusterlink_engine.cli.shared.lag import short_lag, time_of
from clusterlink_engine.cli.shared.output import for_scripts, is_for_scripts, name_of, table, wrapped
from clusterlink_engine.cli.shared.parser import Parser
from clusterlink_engine.model.properties import CLIENTS_FIRST
from clusterlink_engine.printable import command_line, counted, describe_build, printable, some_of
from clusterlink_proto import v1

EXIT_HEALTHY, EXIT_ATTENTION, EXIT_UNKNOWN = 0, 1, 2

_WATCH_SECONDS = 2.0

# Further problems are only counted, so that everything fits on one screen.
_MAX_PROBLEMS = 8

_CLEAR_SCREEN = "\x1b[H\x1b[2J"

_EXIT_CODES = "The exit code is 0 if everything is healthy, 1 if something needs attention, and 2 if this is unknown."


def add(parser: Parser) -> None:
    """Add the arguments."""
    parser.description = f"{parser.description} {_EXIT_CODES}"
    parser.add_argument("--watch", action="store_true", help="refresh the screen every 2 seconds until Ctrl-C")
    parser.set_defaults(exit_failure=EXIT_UNKNOWN)
    asks_engine(parser, _run)


def _run(channel: grpc.Channel, options: argparse.Namespace) -> int:
    if not options.watch:
        return _print(options, ask(channel, v1.GetStatusRequest()))
    if is_for_scripts(options):
        raise UsageError("--watch shows a table; without --watch, -o json prints the status once")
    code = EXIT_UNKNOWN
    try:
        while True:
            code = _refresh(channel, options)
            time.sleep(_WATCH_SECONDS)
    except KeyboardInterrupt:
        print()
        return code


def _refresh(channel: grpc.Channel, options: argparse.Namespace) -> int:
    """Replace the screen. An engine that does not respond may be restarting, so this does not end the command."""
    clear = _CLEAR_SCREEN if sys.stdout.isatty() else ""
    try:
        status = ask(channel, v1.GetStatusRequest())
    except grpc.RpcError as error:
        text = explain(error, options)
        print(f"{clear}{text[0].upper()}{text[1:]}.", flush=True)
        return EXIT_UNKNOWN
    print(clear, end="")
    return _print(options, status)


def _print(options: argparse.Namespace, status: v1.Status) -> int:
    if is_for_scripts(options):
        for_scripts(options, _for_scripts(status))
    else:
        if status.engine.local_cluster_name:
            print(f"Cluster {printable(status.engine.local_cluster_name)}")
        for line in (*_problem_lines(status), *_failover_lines(status.links)):
            print(line)
        rows = [
            (
                link.name,
                link.shown_state or name_of(v1.LinkState, link.state),
                ", ".join(f"{count} {state}" for state, count in sorted(link.mirror_topics.items())),
                short_lag(link.lag) if link.HasField("lag") else "",
                f"{link.records_per_second:,.0f}",
            )
            for link in status.links
        ]
        if rows:
            print()
            table([("LINK", "STATE", "MIRROR TOPICS", "LAG", "RECORDS/S"), *rows])
        if status.routes:
            print()
            table([("ROUTE", *route_commands.COLUMNS), *route_commands.table_rows(status.routes)])
        for line in _slowed_lines(status.links):
            print(line)
        print()
        processes = ", ".join(
            f"{printable(process.host)} (pid {process.pid}, {process.shards} shards)"
            for process in status.engine.processes
        )
        modules = describe_build(status.engine.modules)
        print(f"Engine {status.engine.version} (modules: {modules}), processes: {processes or 'none'}")
    return EXIT_ATTENTION if status.problem_count else EXIT_HEALTHY


def _problem_lines(status: v1.Status) -> Iterator[str]:
    """Yield the lines about all problems. Each problem has its state, its reason and the command that helps."""
    if not status.problem_count:
        yield "Everything is healthy."
        if paused := _paused(status.links):
            yield f"Paused, so they get no new records: {paused}."
        return
    yield f"{counted(status.problem_count, 'problem')}, the worst first:"
    for problem in status.problems[:_MAX_PROBLEMS]:
        of_link = f" of link {problem.link}" if problem.kind in ("mirror topic", "task", "route") else ""
        since = f", since {time_of(problem.since)}" if problem.HasField("since") else ""
        yield ""
        yield printable(f"{problem.state}  {problem.kind} {problem.name}".rstrip() + f"{of_link}{since}")
        yield from wrapped(printable(problem.reason), "  ", "  ", sys.stdout)
        if problem.help:
            yield from wrapped(printable(problem.help), "  ", "  ", sys.stdout)
        yield from (f"  {line}" for line in action_lines(problem))
    if status.problem_count > _MAX_PROBLEMS:
        yield ""
        yield f"{status.problem_count - _MAX_PROBLEMS} more; `clusterlink status -o json` lists up to 100."


def _failover_lines(links: Iterable[v1.LinkSummary]) -> Iterator[str]:
    """Yield what to do after a failover. Pausing the link is the last urgent step, and ends these lines."""
    for link in links:
        if link.HasField("failover") and link.state != v1.LINK_STATE_PAUSED:
            count = counted(link.failover.mirror_topic_count, "mirror topic")
            yield ""
            yield f"{count} of link {printable(link.name)} failed over at {time_of(link.failover.time)}. Next:"
            for number, step in enumerate(link.failover.next_steps, 1):
                yield f"  {number}. {step.text}"
                yield from [f"     {printable(step.code)}"] * bool(step.code)


def _slowed_lines(links: Iterable[v1.LinkSummary]) -> Iterator[str]:
    """Yield which links copy more slowly than they could, and how to change that."""
    for link in links:
        if link.slowed_partitions:
            name, count = printable(link.name), counted(link.slowed_partitions, "partition")
            yield ""
            yield f"Link {name} slows down the backlog of {count} for clients of the destination. For full speed:"
            yield "  " + command_line("link update", [name], config=f"{CLIENTS_FIRST}=0")


def _paused(links: Iterable[v1.LinkSummary]) -> str:
    """Return the links and mirror topics that users have paused, and may have forgotten."""
    found = []
    for link in links:
        if link.state == v1.LINK_STATE_PAUSED:
            found.append(f"link {link.name}")
        elif count := link.mirror_topics.get("PAUSED", 0):
            found.append(f"{counted(count, 'mirror topic')} of link {link.name}")
    return printable(some_of(found))


def _for_scripts(status: v1.Status) -> dict[str, object]:
    return {
        "status": "NEEDS_ATTENTION" if status.problem_count else "HEALTHY",
        "problem_count": status.problem_count,
        "problems": [to_plain(problem) for problem in status.problems],
        "links": [_link_summary(link) for link in status.links],
        "routes": [to_plain(route) for route in status.routes],
        "processes": [
            {"host": process.host, "pid": process.pid, "shards": process.shards} for process in status.engine.processes
        ],
        "version": status.engine.version,
        "modules": status.engine.modules,
        "cluster_name": status.engine.local_cluster_name,
    }


def _link_summary(link: v1.LinkSummary) -> dict[str, object]:
    is_known = link.lag.HasField("as_of")
    return {
        "name": link.name,
        "state": name_of(v1.LinkState, link.state),
        "mirror_topics": dict(sorted(link.mirror_topics.items())),
        "lag_records": link.lag.records if is_known else None,
        "lag_seconds": link.lag.lag_ms / 1000 if is_known else None,
        "last_heard_seconds": link.lag.age_ms / 1000 if is_known else None,
        "records_per_second": link.records_per_second,
        "slowed_partitions": link.slowed_partitions,
        "shown_state": link.shown_state,
        "failover": to_plain(link.failover) if link.HasField("failover") else None,
    }
