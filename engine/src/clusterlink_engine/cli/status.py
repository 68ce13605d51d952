"""Command `clusterlink status`: one screen with everything that needs attention, the worst first."""

import argparse
import sys
import time
from collections.abc import Iterable, Iterator

import grpc

from clusterlink_engine.api.plain import to_plain
from clusterlink_engine.base.printable import command_line, counted, describe_build, printable, some_of
from clusterlink_engine.cli import set_aside
from clusterlink_engine.cli.route import commands as route_commands
from clusterlink_engine.cli.shared import brief
from clusterlink_engine.cli.shared.advice import action_lines
from clusterlink_engine.cli.shared.call import explain
from clusterlink_engine.cli.shared.common import UsageError, ask, asks_engine
from clusterlink_engine.cli.shared.lag import short_lag, time_of
from clusterlink_engine.cli.shared.output import for_scripts, is_for_scripts, name_of, table, wrapped
from clusterlink_engine.cli.shared.parser import Parser
from clusterlink_engine.model.properties import CLIENTS_FIRST
from clusterlink_proto import v1
from clusterlink_proto.follow import progress
from clusterlink_proto.operations.table import Verb

EXIT_HEALTHY, EXIT_ATTENTION, EXIT_UNKNOWN = 0, 1, 2

_WATCH_SECONDS = 2.0

# Further problems are only counted, so that everything fits on one screen.
_MAX_PROBLEMS = 8
_MAX_NAMES = 5

_OUTAGES = ("SOURCE_DOWN", "FORMER_SOURCE_DOWN")
_STOPPED_KINDS = ("FAILED_OVER", "DRILL")
_WITH_SCREENS = (Verb.LINK_FAILOVER, Verb.FAILBACK, Verb.UNDO, Verb.REPLAY)

_CLEAR_SCREEN = "\x1b[H\x1b[2J"

_EXIT_CODES = "The exit code is 0 if everything is healthy, 1 if something needs attention, and 2 if this is unknown."


def add(parser: Parser) -> None:
    """Add the arguments."""
    parser.description = f"{parser.description} {_EXIT_CODES}"
    parser.add_argument("--watch", action="store_true", help="refresh the screen every 2 seconds until Ctrl-C")
    brief.add_option(parser)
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
    code = EXIT_ATTENTION if status.problem_count else EXIT_HEALTHY
    if is_for_scripts(options):
        for_scripts(options, _for_scripts(status))
    elif brief.is_wanted(options) and status.screens:
        print(*map(brief.text, status.screens), sep="\n\n")
        _print_parts(_apart_from_screens(status), is_complete=False)
    else:
        _print_parts(status)
    return code


def _apart_from_screens(status: v1.Status) -> v1.Status:
    """Return a status without all that its screens have said."""
    kinds = {screen.link: screen.kind for screen in status.screens}
    rest = v1.Status()
    rest.CopyFrom(status)
    del rest.causes[:], rest.problems[:], rest.links[:], rest.operations[:], rest.record_sets[:], rest.screens[:]
    copying = {link.name for link in status.links if link.HasField("lag")}
    rest.causes.extend(
        problem
        for problem in status.causes
        if not _is_on_screen(problem, kinds.get(problem.link, ""), is_copying=problem.link in copying)
    )
    rest.problem_count = rest.cause_count = status.cause_count - len(status.causes) + len(rest.causes)
    rest.operations.extend(
        each for each in status.operations if kinds.get(each.link) != "OPERATION" or each.kind not in _WITH_SCREENS
    )
    rest.record_sets.extend(each for each in status.record_sets if each.link not in kinds)
    rest.record_set_count = len(rest.record_sets)
    for link in status.links:
        kind = kinds.get(link.name)
        # If only some topics of a link are failed over, its screen describes either these or the others.
        is_split = link.name in copying and link.recovery.stage in _STOPPED_KINDS and kind != "OPERATION"
        if kind is None or is_split:
            rest.links.append(link)
            if kind in (*_STOPPED_KINDS, "SOURCE_DOWN"):  # The screen has the one next step.
                rest.links[-1].ClearField("recovery")
                rest.links[-1].ClearField("not_ready_reason")
    return rest


def _is_on_screen(problem: v1.Problem, kind: str, *, is_copying: bool) -> bool:
    """Return whether the screen of a link, which has some kind, has said what a problem of that link says."""
    if problem.code == "RECORDS_WAITING":
        return bool(kind)
    if kind in ("", "LOST_RECORDS") or problem.state == "REGISTRY_LOCKED":
        return False
    is_idle_task = problem.kind == "task" and problem.ends_by_itself and not is_copying
    is_outage = problem.code in _OUTAGES and kind in ("SOURCE_DOWN", "FAILED_OVER")
    is_drill = problem.code == "DRILL"  # Also the screen of an outage names it.
    return (
        is_outage
        or is_drill
        or ((problem.follows_failover or is_idle_task) and (kind != "SOURCE_DOWN" or not is_copying))
    )


def _print_parts(status: v1.Status, *, is_complete: bool = True) -> None:
    """Print all parts that have content. Unless it `is_complete`, they follow the screens."""
    if is_complete and status.engine.local_cluster_name:
        print(f"Cluster {printable(status.engine.local_cluster_name)}")
    if status.problem_count and not is_complete:
        print()
    for line in (
        *(_problem_lines(status) if is_complete or status.problem_count else ()),
        *_recovery_lines(status.links),
        *_operation_lines(status),
        *_copy_lines(status.links),
    ):
        print(line)
    rows = [
        (
            link.name,
            link.shown_state,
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
    for route in status.routes:
        for text in route.protection.unprotected:
            print(printable(f"Not protected by route {route.name}: {text}."))
    for line in (*_caveat_lines(status.links), *_slowed_lines(status.links), *set_aside.status_lines(status)):
        print(line)
    if not is_complete:
        return
    print()
    processes = ", ".join(
        f"{printable(process.host)} (pid {process.pid}, {process.shards} shards)" for process in status.engine.processes
    )
    modules = describe_build(status.engine.modules)
    if status.links or not any(problem.code == "NO_LEADER" for problem in status.problems):
        print(f"Engine {status.engine.version} (modules: {modules}), processes: {processes or 'none'}")


def _problem_lines(status: v1.Status) -> Iterator[str]:
    """Yield the lines about all problems. Each has its state, its reason, the commands that help, and its runbook."""
    if not status.problem_count:
        idle = [f"Link {link.name} protects nothing: {link.idle_reason}." for link in status.links if link.idle_reason]
        yield (
            "Nothing has failed."
            if idle
            or status.screens
            or any(link.recovery.stage or link.not_ready_reason or link.without_effect for link in status.links)
            else "Everything is healthy."
        )
        yield from map(printable, idle)
        if paused := _paused(link for link in status.links if not link.idle_reason):
            yield f"Paused, so they get no new records: {paused}."
        return
    count = status.cause_count
    yield f"{counted(count, 'problem')}, the worst first:"
    for problem in status.causes[:_MAX_PROBLEMS]:
        yield ""
        yield from _lines_of(problem)
    if count > _MAX_PROBLEMS:
        yield ""
        yield f"{count - _MAX_PROBLEMS} more; `clusterlink status -o json` lists up to 100."


def _lines_of(problem: v1.Problem) -> Iterator[str]:
    of_link = f" of link {problem.link}" if problem.kind in ("mirror topic", "task", "route") else ""
    since = f", since {time_of(problem.since)}" if problem.HasField("since") else ""
    subject, texts = f"{problem.kind} {problem.name}".rstrip(), [problem.reason, problem.help]
    if problem.name_count > 1:
        more = f" and {problem.name_count - _MAX_NAMES:,} more" if problem.name_count > _MAX_NAMES else ""
        subject = counted(problem.name_count, problem.kind)
        names = f"{problem.title}: {', '.join(problem.names[:_MAX_NAMES])}{more}."
        texts = [names, f"{problem.name}: {problem.reason}", problem.help]
    yield printable(f"{problem.state}  {subject}".rstrip() + f"{of_link}{since}")
    for text in filter(None, texts):
        yield from wrapped(printable(text), "  ", "  ", sys.stdout)
    yield from (f"  {line}" for line in action_lines(problem))
    if problem.runbook:
        yield f"  Runbook: {printable(problem.runbook)}"


def _recovery_lines(links: Iterable[v1.LinkSummary]) -> Iterator[str]:
    """Yield where each link stands that is between a failover and a failback, and its next step."""
    for link in links:
        if link.HasField("recovery"):
            now = link.recovery
            since = f", since {time_of(link.failover.time)}" if link.HasField("failover") else ""
            yield ""
            yield printable(f"{now.stage}  link {link.name}{since}")
            yield from wrapped(printable(now.text), "  ", "  ", sys.stdout)
            yield from wrapped(printable(now.next_step.text), "  Next: ", "  ", sys.stdout)
            if now.next_step.code:
                yield f"    {printable(now.next_step.code)}"
            if now.terraform:
                yield "  In Terraform:"
            yield from (f"    {printable(line)}" for line in now.terraform)


def _operation_lines(status: v1.Status) -> Iterator[str]:
    """Yield what the operations do that have not ended."""
    for found in status.operations[:_MAX_PROBLEMS]:
        yield ""
        yield printable(f"{name_of(v1.OperationState, found.state)}  {found.title}, since {time_of(found.started_at)}")
        for text in progress(found).splitlines():
            yield from wrapped(printable(text), "  ", "  ", sys.stdout)
        if found.state == v1.OPERATION_STATE_WAITING:
            yield "  To go on, repeat its command."
        if found.can_cancel:
            yield printable(f"  To end it: {command_line('cancel', [found.id])}")


def _copy_lines(links: Iterable[v1.LinkSummary]) -> Iterator[str]:
    """Yield how far the copy of each link with a backlog is."""
    for link in links:
        if link.HasField("copy_progress"):
            yield ""
            yield printable(f"COPYING  link {link.name}")
            yield from wrapped(printable(link.copy_progress.text), "  ", "  ", sys.stdout)


def _caveat_lines(links: Iterable[v1.LinkSummary]) -> Iterator[str]:
    for link in links:
        if link.not_ready_reason:
            yield ""
            text = f"Link {link.name} is not ready for a failover. {link.not_ready_reason}"
            yield from wrapped(printable(text), "", "  ", sys.stdout)
        for text in link.without_effect:
            yield ""
            yield from wrapped(printable(f"Link {link.name}: {text}"), "", "  ", sys.stdout)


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
        "causes": [to_plain(problem) for problem in status.causes],
        "links": [_link_summary(link) for link in status.links],
        "routes": [to_plain(route) for route in status.routes],
        "record_sets": [to_plain(each) for each in status.record_sets],
        "record_set_count": status.record_set_count,
        "screens": [to_plain(screen) for screen in status.screens],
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
        "recovery": to_plain(link.recovery) if link.HasField("recovery") else None,
        "disaster": to_plain(link.disaster) if link.HasField("disaster") else None,
        "idle_reason": link.idle_reason,
        "not_ready_reason": link.not_ready_reason,
        "without_effect": list(link.without_effect),
        "copy_progress": to_plain(link.copy_progress) if link.HasField("copy_progress") else None,
    }
