"""Commands `clusterlink mirror` that change mirror topics: pause, resume, promote, fail over, reverse and delete.

Each command changes one or many mirror topics. It asks the engine for a preview, asks the user at most one question,
waits until the engine has finished, and prints a summary.
"""

import argparse
import sys
from collections.abc import Iterable, Sequence
from typing import Any

import grpc

from clusterlink_engine.base.printable import counted, some_of
from clusterlink_engine.cli.link import readiness
from clusterlink_engine.cli.mirror import change_report
from clusterlink_engine.cli.mirror.change_report import UNFINISHED, is_ready
from clusterlink_engine.cli.shared import advice, waiting
from clusterlink_engine.cli.shared.common import (
    add_question,
    ask,
    has_terminal,
    is_confirmed,
    require_names_or_all,
    suggestion,
)
from clusterlink_engine.cli.shared.operations import add_mirror_command, preview_request
from clusterlink_engine.cli.shared.output import print_error, show
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE
from clusterlink_proto import v1
from clusterlink_proto.operations.table import OPERATIONS, OperationSpec, Verb

_VERBS = (
    *(verb for verb in Verb if verb.is_stop),
    *(Verb.PAUSE, Verb.RESUME, Verb.UNBLOCK, Verb.ACKNOWLEDGE, Verb.DELETE),
)

# Maximum number of names in a request. By default the engine accepts 512 KiB, and a name has up to 249 characters.
_AT_ONCE = 2_000

_MAX_REFUSALS = 10  # Maximum number of refusals in the preview. The summary has all of them.


def add(mirror: Any) -> None:
    """Add the commands."""
    for verb in _VERBS:
        parser = add_mirror_command(mirror, OPERATIONS[verb], _change)
        parser.set_defaults(cancel=False, delete_topic=False, wait=True, timeout=None, force=False)
        if verb.is_stop:
            waiting.add_options(parser, started="the operations have started")
        if verb.is_stop and verb is not Verb.FAILOVER:
            parser.add_argument("--cancel", action="store_true", help=OPERATIONS[Verb.CANCEL].help)
        if verb is Verb.DELETE:
            text = "also delete the topics and their data; asks for confirmation"
            parser.add_argument("--delete-topic", action="store_true", help=text)
        if force := parser.option("--force"):
            force.help = f"{force.help}; implies --yes"
        add_question(parser)


def _change(channel: grpc.Channel, options: argparse.Namespace) -> int:
    require_names_or_all(options)
    options.yes |= options.force
    what: OperationSpec = OPERATIONS[Verb.CANCEL] if options.cancel else options.row
    disposal = "DELETE_TOPIC" if options.delete_topic else "KEEP_TOPIC"
    start = preview_request(options, what, topic_disposal=disposal if what.verb is Verb.DELETE else "")
    request = start.change
    operation: v1.Operation | None = ask(channel, start) if what.verb.is_stop else None
    preview = (
        _call(channel, options, request, options.names, validate_only=True) if operation is None else operation.changes
    )
    running = change_report.explain_preview(what, found := preview.results)
    if not found:
        print(f"The link {options.link} has no mirror topics to which this applies.", file=sys.stderr)
    before = {result.name: result.mirror_topic for result in found if is_ready(result)}
    if options.dry_run:
        if before:
            print(_preview(options, what, preview), file=sys.stderr)
        return _finish(options, preview, is_preview=True)
    unknown = [result for result in found if result.reason == change_report.NOT_FOUND]
    if unknown or (found and all(result.reason for result in found)):
        return _refuse(channel, options, unknown or found)
    if before and not _may_begin(options, what, preview):
        return EXIT_FAILURE
    if running:
        print(f"In progress already: {some_of(running)}.", file=sys.stderr)
    changed: Iterable[v1.MirrorTopicResult] = ()
    if before and operation is not None:
        changed = waiting.results_of(waiting.carry_out(channel, options, start, operation), before)
    elif before:  # Mirror topics that were created after the preview are not changed.
        changed = _call(channel, options, request, list(before), validate_only=False).results
    results = {result.name: result for result in found}
    results.update((result.name, change_report.explained(what, result)) for result in changed if result.name in before)
    code = _finish(options, v1.ChangeMirrorTopicsResponse(results=results.values()))
    if found:
        print(change_report.summary(what, list(results.values()), before), file=sys.stderr)
    if what.verb is Verb.DELETE and not _asks(options, what, preview) and not code:
        for text in advice.texts(preview.consequences):
            print(text, file=sys.stderr)
    return code


def _call(
    channel: grpc.Channel,
    options: argparse.Namespace,
    request: v1.ChangeMirrorTopicsRequest,
    names: Sequence[str],
    *,
    validate_only: bool,
) -> v1.ChangeMirrorTopicsResponse:
    """Ask for a change that is complete at once, or for its preview. Without names, it is for all mirror topics."""
    response, request.all, request.validate_only = v1.ChangeMirrorTopicsResponse(), not names, validate_only
    for start in range(0, len(names) or 1, _AT_ONCE):
        request.names[:] = names[start : start + _AT_ONCE]
        response.MergeFrom(ask(channel, request))
    if options.delete_topic:
        change_report.explain_kept_topics(response.results)
    return response


def _refuse(channel: grpc.Channel, options: argparse.Namespace, results: Sequence[v1.MirrorTopicResult]) -> int:
    for number, (message, result) in enumerate({result.message: result for result in results}.items()):
        is_unknown = result.reason == change_report.NOT_FOUND and number < _MAX_REFUSALS
        print_error(message + (suggestion(channel, result.name, options.link) if is_unknown else ""))
    if len(results) > 1:
        print_error("nothing was changed.")
    return EXIT_FAILURE


def _may_begin(options: argparse.Namespace, what: OperationSpec, preview: v1.ChangeMirrorTopicsResponse) -> bool:
    """Return whether the user agrees, or is not asked."""
    refused = [result.message for result in preview.results if result.reason]
    is_needed = _asks(options, what, preview)
    if not is_needed and not _ends_mirroring(options, what, preview):
        if what.verb is not Verb.FAILOVER and any(said.code != "LAST_WRITE" for said in preview.applications):
            print(*advice.texts(preview.applications), sep="\n", file=sys.stderr)
        return True
    lines = [_preview(options, what, preview)]
    if refused:
        lines.append(
            f"Not possible for {counted(len(refused), 'other mirror topic')}: {some_of(refused, _MAX_REFUSALS)}"
        )
    # A disaster script that names its topics must not stop at a question that it cannot see.
    is_optional = not is_needed or (what.verb is Verb.FAILOVER and not options.all)
    return is_confirmed(options, "\n".join(lines), only_at_terminal=is_optional)


def _ends_mirroring(options: argparse.Namespace, what: OperationSpec, preview: v1.ChangeMirrorTopicsResponse) -> bool:
    """Return whether a user at a terminal deletes a live mirror topic. A script is not asked, because the topic stays."""
    states = {result.mirror_topic.state for result in preview.results if is_ready(result)}
    is_live = bool(states - {v1.MIRROR_TOPIC_STATE_STOPPED})
    return what.verb is Verb.DELETE and is_live and has_terminal() and not options.yes


def _preview(options: argparse.Namespace, what: OperationSpec, preview: v1.ChangeMirrorTopicsResponse) -> str:
    ready = [result.mirror_topic for result in preview.results if is_ready(result)]
    lines = [preview.source_text, change_report.preview(what, options.link if options.all else "", ready)]
    lines += [*advice.texts(preview.applications), readiness.in_preview(preview), *advice.texts(preview.consequences)]
    return "\n".join(filter(None, lines))


def _asks(options: argparse.Namespace, what: OperationSpec, preview: v1.ChangeMirrorTopicsResponse) -> bool:
    """Return whether a command needs a confirmation, because it loses something or is hard to undo."""
    if what.verb is Verb.DELETE:
        return bool(
            options.all or options.delete_topic or any(consequence.severe for consequence in preview.consequences)
        )
    if what.verb is Verb.FAILOVER:  # Unless all have begun already.
        mirrors = [result.mirror_topic for result in preview.results if is_ready(result)]
        makes_drill_real = not options.drill and any(mirror.stop_options.drill for mirror in mirrors)
        return makes_drill_real or any(mirror.stop != v1.MIRROR_TOPIC_STOP_FAILOVER for mirror in mirrors)
    return bool(what.is_final and options.all)


def _finish(options: argparse.Namespace, response: v1.ChangeMirrorTopicsResponse, *, is_preview: bool = False) -> int:
    """Print the results, and return the exit code."""
    results = response.results
    show(options, response, change_report.HEADER, change_report.rows(results, is_preview=is_preview))
    sys.stdout.flush()  # The summary on standard error comes after it.
    if any(result.reason not in ("", UNFINISHED) for result in results):
        return EXIT_FAILURE
    return waiting.EXIT_WAITING if options.wait and any(result.reason for result in results) else 0
