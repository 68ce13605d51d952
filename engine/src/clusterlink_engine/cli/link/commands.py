"""Commands `clusterlink link`: create, change, delete and show links."""

import argparse
import sys
from collections import Counter
from collections.abc import Sequence
from typing import Any

import grpc

from clusterlink_engine.base.printable import counted, printable, some_of
from clusterlink_engine.cli.link import arguments as link_arguments
from clusterlink_engine.cli.link import groups, readiness
from clusterlink_engine.cli.shared import advice
from clusterlink_engine.cli.shared.common import (
    CALL_SECONDS,
    UsageError,
    add_question,
    ask,
    is_confirmed,
    seconds,
    verb,
    verbs_of,
)
from clusterlink_engine.cli.shared.estimates import print_estimate
from clusterlink_engine.cli.shared.lag import time_of
from clusterlink_engine.cli.shared.output import (
    content_of,
    for_scripts,
    is_for_scripts,
    name_of,
    print_dry_run,
    print_warning,
    show,
    table,
)
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE
from clusterlink_engine.configs import link_properties
from clusterlink_proto import v1

_DRY_RUN = "validate and connect as the real command does, but change nothing"

_SHORT_TABLE = 10
_MIN_SHARED = 3  # Checks with the same result that share a row.

_WRITE_GUARD = {
    v1.WRITE_GUARD_UNSPECIFIED: "",
    v1.WRITE_GUARD_ACL: "denied by an ACL, except for super users (ACL)",
    v1.WRITE_GUARD_DETECTION_ONLY: "detected, not prevented (DETECTION_ONLY)",
}


def add(link: Any) -> None:
    """Add the commands."""
    listing = verb(link, "list", "list all links", _list)
    listing.add_argument("--include-topics", action="store_true", help="also list the mirror topics of each link")
    for name, text, run in (
        ("describe", "show one link", _describe),
        ("create", "create a link to a remote cluster", _create),
        ("update", "change a link", _update),
        ("delete", "delete a link that has no mirror topics", _delete),
        ("pause", "pause all mirror topics of a link", _pause),
        ("resume", "resume a paused link", _resume),
        ("check", "check the requirements of an existing or a new link, without changing anything", _check),
    ):
        parser = verb(link, name, text, run)
        parser.add_argument("name", metavar="LINK")
        if name in ("create", "update", "check"):
            link_arguments.add_connection(parser)
            link_arguments.add_configuration(parser)
        if name == "update":
            add_question(parser)
        if name in ("create", "update"):
            parser.add_argument("--dry-run", action="store_true", help=_DRY_RUN)
        if name == "check":
            parser.add_argument(
                *("--topic", "-t"),
                action="append",
                default=[],
                metavar="TOPIC",
                help="source topic to check, and to estimate the copy of; may be repeated",
            )
            parser.add_argument(
                "--seconds", type=seconds, default=10, metavar="DURATION", help="time limit of the check; default 10s"
            )
        if name == "delete":
            parser.add_names("others", "LINK")
            parser.add_argument("--yes", action="store_true", help="has no effect, because it asks no question")
            parser.add_argument(
                "--detach",
                action="store_true",
                help="first detach its automatic mirror topics; their topics keep their data",
            )
        if name in ("create", "update", "check"):
            parser.add_argument(
                "--mode",
                choices=["DESTINATION", "BIDIRECTIONAL"],
                help="a failback needs BIDIRECTIONAL, to which a link without a prefix can change later; default DESTINATION",
            )
            parser.add_argument(
                *("--remote-cluster", "--source-cluster", "--remote-cluster-id"),
                metavar="ID",
                help="new id of a remote cluster that was lost and built again; no mirror topic may still follow it"
                if name == "update"
                else "expected id of the remote cluster; another cluster is rejected",
            )
    readiness.add(link)
    task = verbs_of(link, "task", "show the synchronization tasks of a link")
    verb(task, "list", "list the tasks of a link, with their errors", _list_tasks).add_argument("name", metavar="LINK")
    groups.add(verbs_of(link, "group", "show the consumer groups of a link"))
    configuration = verbs_of(link, "configuration", "show and change the properties of a link")
    shown = verb(configuration, "list", "list all properties of a link", _list_configuration)
    changed = verb(configuration, "update", "change properties of a link", _update)
    add_question(changed)
    for parser in (shown, changed):
        parser.add_argument("name", metavar="LINK")
    link_arguments.add_configuration(changed)
    changed.add_argument("--dry-run", action="store_true", help=_DRY_RUN)


def _list(channel: grpc.Channel, options: argparse.Namespace) -> int:
    response: v1.ListLinksResponse = ask(channel, v1.ListLinksRequest())
    rows = [
        (
            link.name,
            name_of(v1.LinkState, link.state),
            name_of(v1.LinkMode, link.mode),
            link.remote_cluster.cluster_id,
            str(link.mirror_topic_count),
            time_of(link.state_since) if link.HasField("state_since") else "",
            _why(link),
        )
        for link in response.links
    ]
    header = ("NAME", "STATE", "MODE", "REMOTE CLUSTER", "MIRROR TOPICS", "SINCE", "WHY")
    if not options.include_topics:
        return show(options, response, header, rows)
    topics: dict[str, list[str]] = {link.name: [] for link in response.links}
    for mirror in ask(channel, v1.ListMirrorTopicsRequest()).mirror_topics:
        topics.setdefault(mirror.link, []).append(mirror.name)
    if is_for_scripts(options):
        content = content_of(response)
        for_scripts(options, {"links": [{**link, "topic_names": topics[link["name"]]} for link in content["links"]]})
    else:
        each = [(row[0], topic, *row[1:]) for row in rows for topic in topics[row[0]] or [""]]
        table([(header[0], "TOPIC", *header[1:]), *each])
    return 0


def _describe(channel: grpc.Channel, options: argparse.Namespace) -> int:
    return _show(options, _get(channel, options.name))


def _create(channel: grpc.Channel, options: argparse.Namespace) -> int:
    link = link_arguments.new_link(options)
    if not link.remote_cluster.bootstrap_servers:
        raise UsageError("add --remote-bootstrap-server with a broker of the remote cluster, such as broker-1:9092")
    return _send(channel, v1.CreateLinkRequest(link=link), options)


def _send(channel: grpc.Channel, request: Any, options: argparse.Namespace) -> int:
    """Create or update a link. A dry run goes as far as the role of the caller allows, and says how far that was."""
    if not options.dry_run:
        code = _show(options, link := ask(channel, request))
        _warn(link.consequences)
        return code
    request.validate_only = request.contact_remote_cluster = True
    reason = "this version of the engine cannot do that in a dry run"
    try:
        link = ask(channel, request)
    except grpc.RpcError as error:
        if error.code() is not grpc.StatusCode.PERMISSION_DENIED:
            raise
        request.contact_remote_cluster, reason = False, "that needs the role admin"
        link = ask(channel, request)
    _show(options, link)
    _warn(link.consequences)
    note = link.validation_note or (
        f"The remote cluster was not contacted, because {reason}. Its address, its id, the credentials and permissions "
        "were not checked."
    )
    print_dry_run(f"{note} `clusterlink link check` checks permissions, too.")
    return 0


def _warn(consequences: Sequence[v1.Consequence]) -> None:
    sys.stdout.flush()
    for consequence in consequences:
        print_warning(consequence.text)


def _say_if_refused(channel: grpc.Channel, link: v1.Link) -> None:
    """Say if the engine would not create a link. The check still passes, because it also tests settings for an update."""
    try:
        ask(channel, v1.CreateLinkRequest(link=link, validate_only=True))
    except grpc.RpcError as error:
        if error.code() in (grpc.StatusCode.ALREADY_EXISTS, grpc.StatusCode.RESOURCE_EXHAUSTED):
            print(f"`clusterlink link create` would be refused: {printable(error.details() or '')}", file=sys.stderr)


def _check(channel: grpc.Channel, options: argparse.Namespace) -> int:
    """Check the existing link of that name, or a new link if the arguments describe one."""
    known = {"source_topics": options.topic, "timeout_ms": round(options.seconds * 1000)}
    timeout = options.seconds + CALL_SECONDS
    response: v1.CheckLinkResponse
    link = link_arguments.new_link(options) if link_arguments.says_more(options) else None
    if link is not None:
        if not link.remote_cluster.bootstrap_servers:
            raise UsageError(
                "to check a new link, add --remote-bootstrap-server; to check an existing link, give only its name"
            )
        response = ask(channel, v1.CheckNewLinkRequest(link=link, **known), timeout=timeout)
        _say_if_refused(channel, link)
    else:
        link_arguments.say_if_ignored(options)
        response = ask(channel, v1.CheckLinkRequest(name=options.name, **known), timeout=timeout)
    rows = _check_rows(response.checks)
    show(options, response, ("CHECK", "CLUSTER", "NEEDED BY", "STATUS", "DETAIL"), rows)
    print_estimate(options, response.copy_estimate)
    _warn(response.consequences)
    missing = [row for row in response.checks if row.status == v1.CHECK_STATUS_MISSING]
    if not is_for_scripts(options):
        # If the table is longer than a terminal, the rows that matter are repeated at its end.
        failed = [f"{_titled(row)}: {row.detail}" for row in missing if not row.command]
        if failed and len(rows) > _SHORT_TABLE:
            print("", f"{counted(len(failed), 'check')} failed:", *map(printable, failed), sep="\n")
        unknown = [_titled(row) for row in response.checks if row.status == v1.CHECK_STATUS_UNKNOWN]
        commands = list(dict.fromkeys(row.command for row in response.checks if row.command))
        if commands:
            print("", "Run these commands to grant the missing permissions:", *commands, sep="\n")
        if unknown:
            sys.stdout.flush()
            print(printable(f"Not checked: {some_of(unknown)}. The table has the reasons."), file=sys.stderr)
    return 1 if missing else 0


def _check_rows(checks: Sequence[v1.LinkCheck]) -> list[tuple[str, ...]]:
    """Return the rows of a check. If one failure prevents many checks, they share a row, and so do those that passed."""

    def cause(row: v1.LinkCheck) -> tuple[str, str, str]:
        detail = "" if row.status == v1.CHECK_STATUS_PRESENT else row.detail
        return name_of(v1.LinkSide, row.side).lower(), name_of(v1.CheckStatus, row.status), detail

    counts = Counter(cause(row) for row in checks if row.status in (v1.CHECK_STATUS_PRESENT, v1.CHECK_STATUS_UNKNOWN))
    shared = {key: count for key, count in counts.items() if count >= _MIN_SHARED}
    has_failed = any(row.status == v1.CHECK_STATUS_MISSING for row in checks)
    if not (has_failed and any(status == "UNKNOWN" for _, status, _ in shared)):
        shared = {}
    rows: list[tuple[str, ...]] = []
    for row in checks:
        side, status, _ = key = cause(row)
        if key not in shared:
            rows.append((row.check, side, row.needed_by, status, row.detail))
    return rows + [(f"{count} other checks", side, "", status, why) for (side, status, why), count in shared.items()]


def _titled(row: v1.LinkCheck) -> str:
    return f"{row.check} ({name_of(v1.LinkSide, row.side).lower()})"


def _update(channel: grpc.Channel, options: argparse.Namespace) -> int:
    link = _get(channel, options.name)
    fields = link_arguments.put(link, options)
    if getattr(options, "remote_cluster", None) is not None:
        link.remote_cluster.cluster_id = options.remote_cluster
        fields.append("remote_cluster.cluster_id")
    if not fields:
        raise UsageError("nothing to change; name a new value, for example with --config")
    request = v1.UpdateLinkRequest(link=link)
    request.update_mask.paths.extend(fields)
    if "retention_ms" in fields and not options.dry_run:
        preview = ask(channel, v1.UpdateLinkRequest(link=link, update_mask=request.update_mask, validate_only=True))
        effects = [consequence.text for consequence in preview.consequences if consequence.severe]
        if effects and not is_confirmed(options, " ".join(effects)):
            return EXIT_FAILURE
    return _send(channel, request, options)


def _delete(channel: grpc.Channel, options: argparse.Namespace) -> int:
    names = list(dict.fromkeys([options.name, *options.others]))
    # With several links, a misspelt name must be noticed before the first is deleted.
    must_look = options.detach or len(names) > 1
    counts = {name: _get(channel, name).mirror_topic_count if must_look else 0 for name in names}
    for name, count in counts.items():
        request = v1.DeleteLinkRequest(name=name, detach_automatic_mirror_topics=options.detach)
        response: v1.DeleteLinkResponse = ask(channel, request, timeout=CALL_SECONDS + count / 10)
        for text in advice.texts(response.consequences):
            print(text, file=sys.stderr)
        show(options, response, None, [(f"Link {name} deleted.",)])
    return 0


def _pause(channel: grpc.Channel, options: argparse.Namespace) -> int:
    return _show(options, ask(channel, v1.PauseLinkRequest(name=options.name)))


def _resume(channel: grpc.Channel, options: argparse.Namespace) -> int:
    return _show(options, ask(channel, v1.ResumeLinkRequest(name=options.name)))


def _list_tasks(channel: grpc.Channel, options: argparse.Namespace) -> int:
    link = _get(channel, options.name)
    rows = [
        (task.name, name_of(v1.TaskState, task.state), error.code, error.message)
        for task in link.tasks
        for error in task.errors or [v1.TaskError()]
    ]
    return show(options, v1.Link(tasks=link.tasks), ("TASK", "STATE", "ERROR", "WHY"), rows)


def _list_configuration(channel: grpc.Channel, options: argparse.Namespace) -> int:
    found = link_properties.read(_get(channel, options.name))
    if is_for_scripts(options):
        for_scripts(
            options, [{"name": each.name, "value": each.value, "read_only": each.is_read_only} for each in found]
        )
    else:
        rows = [(each.name, each.value, "yes" if each.is_read_only else "no") for each in found]
        table([("NAME", "VALUE", "READ ONLY"), *rows])
    return 0


def _get(channel: grpc.Channel, name: str) -> v1.Link:
    response: v1.Link = ask(channel, v1.GetLinkRequest(name=name))
    return response


def _why(link: v1.Link) -> str:
    return f"{link.error}: {link.error_message}" if link.error else ""


def _show(options: argparse.Namespace, link: v1.Link) -> int:
    rows = [
        ("name", link.name),
        ("mode", name_of(v1.LinkMode, link.mode)),
        # A link that was only validated has no state.
        ("state", name_of(v1.LinkState, link.state) if link.state else ""),
        ("since", time_of(link.state_since) if link.HasField("state_since") else ""),
        ("why", _why(link)),
        ("remote cluster", f"{link.remote_cluster.cluster_id} at {', '.join(link.remote_cluster.bootstrap_servers)}"),
        ("proxy", link.remote_cluster.proxy.url),
        ("topic prefix", link.topic_prefix),
        ("mirror topics", str(link.mirror_topic_count)),
        ("foreign writes", _WRITE_GUARD[link.write_guard]),
        ("gaps", link.gap_writes),
        *((task.name, name_of(v1.TaskState, task.state)) for task in link.tasks),
    ]
    return show(options, link, None, [row for row in rows if row[1]])
