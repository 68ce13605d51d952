"""Commands `clusterlink mirror`: create, rebuild and show mirror topics."""

import argparse
import sys
from contextlib import suppress
from functools import partial
from typing import Any, NoReturn

import grpc

from clusterlink_engine.api.lag_messages import missing_records_of
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.base.printable import command_line, counted, duration
from clusterlink_engine.cli.shared import advice
from clusterlink_engine.cli.shared.call import explain, reason_of
from clusterlink_engine.cli.shared.common import (
    UsageError,
    add_direction_option,
    add_properties,
    add_question,
    ask,
    is_confirmed,
    properties,
    require_link,
    verb,
    verbs_of,
)
from clusterlink_engine.cli.shared.estimates import print_estimate, show_with_estimate, try_estimate
from clusterlink_engine.cli.shared.lag import behind, short_lag, time_of
from clusterlink_engine.cli.shared.operations import add_mirror_command
from clusterlink_engine.cli.shared.output import (
    for_scripts,
    is_for_scripts,
    name_of,
    number,
    print_dry_run,
    print_error,
    print_warning,
    show,
    table,
)
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE
from clusterlink_engine.cli.shared.waiting import Wait
from clusterlink_proto import durations, v1
from clusterlink_proto.operations.table import OPERATIONS, Verb
from clusterlink_proto.suggestions import similar

_RETENTIONS = {"forever": -1, "source": 0}


def add(mirror: Any) -> None:
    """Add the commands."""
    listing = verb(mirror, "list", "list all mirror topics", _list)
    _add_link(listing)
    states = [name_of(v1.MirrorTopicState, state) for state in v1.MirrorTopicState.values() if state]
    listing.add_argument(
        "--mirror-status", type=str.upper, choices=states, metavar="STATE", help="list only those in this state"
    )
    _add_name(verb(mirror, "describe", "show one mirror topic, with its partitions", _describe))
    create = verb(
        mirror, "create", "create mirror topics for topics of the remote cluster, or of the local one", _create
    )
    create.add_argument(
        "name", metavar="TOPIC", help="name of the source topic, or of the mirror topic if --source-topic is given"
    )
    create.add_names("others", "TOPIC")
    create.add_argument("--link", required=True, metavar="LINK", help="link that mirrors the topic")
    create.add_argument(
        "--source-topic", metavar="TOPIC", help="name of the source topic, if the mirror topic is to have another"
    )
    create.add_argument(
        "--replication-factor",
        type=int,
        default=0,
        metavar="N",
        help="replication factor; default: that of the cluster, but at least that of the source, up to 3",
    )
    add_direction_option(
        create,
        "LOCAL_TO_REMOTE mirrors a local topic to the remote cluster of a BIDIRECTIONAL link; default REMOTE_TO_LOCAL",
    )
    _add_retention(create, default=0)
    add_properties(create, "topic settings that the link does not synchronize")
    text = "use the topic if it exists, and has the records of its source at the same offsets; all of them are compared"
    create.add_argument("--adopt", action="store_true", help=text)
    create.add_argument("--dry-run", action="store_true", help="only validate and estimate the copy, change nothing")
    update = verb(mirror, "update", "change the retention or the deletion protection of a mirror topic", _update)
    _add_name(update)
    _add_retention(update)
    text = "whether the engine refuses to delete the mirror topic"
    update.add_argument("--deletion-protection", type=str.lower, choices=("true", "false"), help=text)
    add_question(update)
    rebuild = add_mirror_command(mirror, OPERATIONS[Verb.REBUILD], _rebuild)
    _add_name(rebuild)
    add_question(rebuild)
    text = "remove the warnings of a mirror topic after `clusterlink verify` found no differences"
    _add_name(verb(mirror, "clear-warnings", text, _clear_warnings))
    errors = verbs_of(mirror, "state-transition-error", "show what keeps a mirror topic from changing its state")
    _add_name(verb(errors, "list", "list what a mirror topic waits for, its error and its warnings", _list_errors))


def _add_retention(parser: argparse.ArgumentParser, **options: Any) -> None:
    text = "keep records for this time, such as 12h or 90d, or `forever`; `source` deletes them when the source does, unless "
    text += "the link has a retention"
    parser.add_argument("--retention", type=_retention, metavar="DURATION", help=text, **options)


def _retention_text(retention_ms: int) -> str:
    return {0: "", -1: "forever"}.get(retention_ms, duration(retention_ms / 1000))


def _retention(text: str) -> int:
    if text in _RETENTIONS:
        return _RETENTIONS[text]
    with suppress(ValueError):  # It needs its unit, because Kafka counts a retention in milliseconds.
        if found := durations.milliseconds(text):
            return found
    raise argparse.ArgumentTypeError(f'"{text}" is not a retention; write it like 12h, 90d, forever or source')


def _add_name(parser: argparse.ArgumentParser) -> None:
    """Add the arguments that identify a mirror topic."""
    parser.add_argument("name", metavar="MIRROR_TOPIC")
    _add_link(parser)


def _add_link(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--link", default="", metavar="LINK", help="name of the link")


def _get(channel: grpc.Channel, options: argparse.Namespace) -> v1.MirrorTopic:
    """Read the mirror topic that the arguments name, with its partitions."""
    request = v1.GetMirrorTopicRequest(name=options.name, link=options.link)
    response: v1.MirrorTopic = ask(channel, request)
    return response


def show_mirror(options: argparse.Namespace, mirror: v1.MirrorTopic) -> int:
    """Print a mirror topic, with its partitions if it has any, and return exit code 0."""
    lost = mirror.missing_at_failover
    rows = [
        ("name", mirror.name),
        ("link", mirror.link),
        ("source topic", mirror.source_topic),
        ("direction", _direction(mirror)),
        # A mirror topic that was only validated has no state.
        ("state", name_of(v1.MirrorTopicState, mirror.state) if mirror.state else ""),
        ("since", time_of(mirror.state_since) if mirror.HasField("state_since") else ""),
        ("lag", short_lag(mirror.lag) if mirror.HasField("lag") else ""),
        ("at failover", missing_records_of([lost]) if mirror.HasField("missing_at_failover") else ""),
        ("former source", _former_source(mirror)),
        ("retention", _retention_text(mirror.retention_ms)),
        ("retention of link", _retention_text(mirror.link_retention_ms)),
        ("deletion protection", "on" if mirror.deletion_protection else ""),
        ("kept retention", ", ".join(f"{name}={value}" for name, value in sorted(mirror.kept_retention.items()))),
        ("last write", time_of(mirror.last_write_at) if mirror.HasField("last_write_at") else ""),
        ("producers", "blocked at the source" if mirror.producers_blocked else ""),
        ("unchanged", mirror.note),
        ("why", _why(mirror)),
        ("problem", mirror.problem.reason if not (mirror.error or mirror.warnings) else ""),
        ("advice", mirror.problem.help),
        ("try", advice.ways_out(mirror.problem)),
    ]
    show(options, mirror, None, [row for row in rows if row[1]])
    if mirror.partitions and not is_for_scripts(options):
        print()
        header = ("PARTITION", "STATE", "LOG START", "LOG END", "SOURCE", "LAG", "BEHIND", "WHY")
        numbers = [
            (
                str(partition.partition),
                partition.state,
                number(partition.log_start_offset),
                number(partition.log_end_offset),
                number(partition.source_high_watermark),
                number(partition.lag),
                behind(partition.lag_ms),
                partition.error_message,
            )
            for partition in mirror.partitions
        ]
        table([header, *numbers])
    print_estimate(options, mirror.copy_estimate)
    return 0


def _former_source(mirror: v1.MirrorTopic) -> str:
    """Return the records that only the former source has. Empty if the engine has not looked at it."""
    if not mirror.HasField("former_source"):
        return ""
    found, parts = mirror.former_source, []
    if found.records:
        parts.append(f"has {counted(found.records, 'offset')} that this topic lacks, seen since {time_of(found.since)}")
        if known := found.records - found.unacknowledged_records:
            parts.append(f"{known:,} acknowledged")
        if found.growing:
            parts.append("STILL RECEIVES RECORDS")
    elif found.HasField("as_of"):
        parts.append(f"has nothing that this topic lacks, as of {time_of(found.as_of)}")
    if found.error:
        parts.append(f"cannot be read now: {found.error}")
    return "; ".join(parts)


def _direction(mirror: v1.MirrorTopic) -> str:
    """Return the name of the direction in which the topic is mirrored."""
    return name_of(v1.MirrorDirection, mirror.direction or v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL)


def _list(channel: grpc.Channel, options: argparse.Namespace) -> int:
    request = v1.ListMirrorTopicsRequest(link=options.link)
    response: v1.ListMirrorTopicsResponse = ask(channel, request)
    if not response.mirror_topics and options.link:
        require_link(channel, options.link)
    if options.mirror_status:
        state = v1.MirrorTopicState.Value(f"MIRROR_TOPIC_STATE_{options.mirror_status}")
        response = v1.ListMirrorTopicsResponse(
            mirror_topics=[mirror for mirror in response.mirror_topics if mirror.state == state]
        )
    rows = [
        (
            mirror.name,
            mirror.link,
            mirror.source_topic,
            _direction(mirror),
            name_of(v1.MirrorTopicState, mirror.state),
            time_of(mirror.state_since) if mirror.HasField("state_since") else "",
            short_lag(mirror.lag) if mirror.HasField("lag") else "",
            _why(mirror),
        )
        for mirror in response.mirror_topics
    ]
    return show(options, response, ("NAME", "LINK", "SOURCE TOPIC", "DIRECTION", "STATE", "SINCE", "LAG", "WHY"), rows)


def _describe(channel: grpc.Channel, options: argparse.Namespace) -> int:
    return show_mirror(options, _get(channel, options))


def _list_errors(channel: grpc.Channel, options: argparse.Namespace) -> int:
    mirror = _get(channel, options)
    rows = [
        (name_of(v1.MirrorTopicState, mirror.state), mirror.state_detail),
        (mirror.error, mirror.error_message),
        *((warning.code, warning.message) for warning in mirror.warnings),
    ]
    rows = [row for row in rows if row[1]]
    if is_for_scripts(options):
        for_scripts(options, [{"code": code, "message": message} for code, message in rows])
    else:
        table([("CODE", "MESSAGE"), *rows])
    return 0


def _create(channel: grpc.Channel, options: argparse.Namespace) -> int:
    names = list(dict.fromkeys([options.name, *options.others]))
    if len(names) > 1 and options.source_topic:
        raise UsageError("--source-topic is for one mirror topic; name only one, or remove the option")
    mirror = v1.MirrorTopic(
        link=options.link,
        source_topic=options.source_topic or options.name,
        name=options.name if options.source_topic else "",
        replication_factor=options.replication_factor,
        config=properties(options.config),
        retention_ms=options.retention,
    )
    request = v1.CreateMirrorTopicRequest(mirror_topic=mirror, validate_only=options.dry_run, adopt=options.adopt)
    if options.direction == "LOCAL_TO_REMOTE":
        request.direction = v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
        if mirror.config or mirror.retention_ms:
            print("--config and --retention apply to the local topic, after a reverse.", file=sys.stderr)
    elif "retention.ms" in mirror.config and not mirror.retention_ms:
        print("retention.ms has no effect until a promote or failover; --retention has one now.", file=sys.stderr)
    if not options.others:
        request.estimate_copy = options.dry_run
        try:
            created = _created(channel, request)
        except grpc.RpcError as error:
            if not (hint := _similar_source(channel, request, error)):
                raise
            print_error(explain(error, options) + hint)
            return EXIT_FAILURE
        show_mirror(options, created)
    elif not _create_all(channel, options, request, names):
        return EXIT_FAILURE
    if options.dry_run:
        check = command_line("link check", [mirror.link], topic=mirror.source_topic)
        found = "The source topics were" if len(names) > 1 else "The source topic was"
        print_dry_run(f"{found} found. Permissions were not checked; `{check}` checks them.")
    return 0


def _created(channel: grpc.Channel, request: v1.CreateMirrorTopicRequest) -> v1.MirrorTopic:
    """Create a mirror topic, and wait while an adopted topic is compared."""
    mirror: v1.MirrorTopic = ask(channel, request)
    for consequence in mirror.consequences:
        print_warning(consequence.text)
    if request.validate_only:
        return mirror
    with Wait(None) as wait:
        while mirror.state == v1.MIRROR_TOPIC_STATE_CREATING and mirror.topic_id and wait.pause():
            wait.show(f"{mirror.name}: {mirror.state_detail}", "COMPARING")
            found = wait.ask(partial(ask, channel, v1.ListMirrorTopicsRequest(names=[mirror.name])))
            if found is not None:
                mirror = found.mirror_topics[0] if found.mirror_topics else _refused(channel, request)
    return mirror


def _similar_source(channel: grpc.Channel, request: v1.CreateMirrorTopicRequest, error: grpc.RpcError) -> str:
    """Return a suggestion if the source topic was not found, or an empty text.

    The engine does not do this, because it takes a list of all topics, and Terraform repeats the request every second.
    """
    if reason_of(error)[0] != "SOURCE_TOPIC_NOT_FOUND":
        return ""
    wanted = request.mirror_topic
    is_local = request.direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
    try:
        known = ask(channel, v1.ListLocalTopicsRequest() if is_local else v1.ListSourceTopicsRequest(link=wanted.link))
    except grpc.RpcError:
        return ""
    return similar(wanted.source_topic, known.names)


def _refused(channel: grpc.Channel, request: v1.CreateMirrorTopicRequest) -> NoReturn:
    """Raise the reason why the engine has removed a mirror topic. The same request gets it now."""
    request.validate_only = True
    ask(channel, request)
    raise UsageError("the mirror topic was removed while its topic was compared; `clusterlink events` says why")


def _create_all(
    channel: grpc.Channel, options: argparse.Namespace, request: v1.CreateMirrorTopicRequest, names: list[str]
) -> bool:
    """Create several mirror topics, and return whether all exist now. A misspelt name is noticed before the first."""
    for validates in (True,) if options.dry_run else (True, False):
        request.validate_only, created = validates, []
        for name in names:
            request.mirror_topic.source_topic = options.source_topic or name
            try:
                created.append(_created(channel, request))
            except grpc.RpcError as error:
                done = (
                    "Nothing was created."
                    if validates or not created
                    else f"Created: {' '.join(names[: len(created)])}."
                )
                print_error(f"{name}: {explain(error, options)}{_similar_source(channel, request, error)} {done}")
                return False
    sources = [mirror.source_topic for mirror in created]
    copy = v1.EstimateCopyRequest(link=options.link, source_topics=sources, direction=request.direction)
    rows = [(mirror.name, mirror.source_topic, str(mirror.partition_count)) for mirror in created]
    show_with_estimate(
        options,
        v1.ListMirrorTopicsResponse(mirror_topics=created),
        [("NAME", "SOURCE TOPIC", "PARTITIONS"), *rows],
        try_estimate(channel, copy) if options.dry_run else None,
    )
    return True


def _update(channel: grpc.Channel, options: argparse.Namespace) -> int:
    given = {"retention_ms": options.retention, "deletion_protection": options.deletion_protection}
    if not (fields := [name for name, value in given.items() if value is not None]):
        raise UsageError("nothing to change; add --retention or --deletion-protection")
    mirror = v1.MirrorTopic(name=options.name, link=options.link, retention_ms=options.retention)
    mirror.deletion_protection = options.deletion_protection == "true"
    request = v1.UpdateMirrorTopicRequest(mirror_topic=mirror, validate_only=True)
    request.update_mask.paths.extend(fields)
    preview = ask(channel, request)
    effects = [consequence.text for consequence in preview.consequences if consequence.severe]
    if effects and not is_confirmed(options, " ".join(effects)):
        return EXIT_FAILURE
    request.validate_only = False
    return show_mirror(options, ask(channel, request))


def _rebuild(channel: grpc.Channel, options: argparse.Namespace) -> int:
    mirror = _get(channel, options)
    request = v1.ChangeMirrorTopicsRequest(
        action=v1.MIRROR_TOPIC_ACTION_REBUILD,
        link=options.link,
        names=[options.name],
        discard=options.discard,
        validate_only=True,
    )
    preview = _only_result(ask(channel, request))
    request.accepted_log_ends.update(preview.idle_log_ends)
    lines = [*advice.texts(preview.consequences), *filter(None, [preview.copy_estimate.text])]
    if lines and not is_confirmed(options, " ".join(lines)):
        return EXIT_FAILURE
    if not lines and mirror.state != v1.MIRROR_TOPIC_STATE_CREATING:
        # A request would delete the topic without a question if it had failed meanwhile.
        print(f"{mirror.name} is neither FAILED nor DEGRADED, so nothing is changed.", file=sys.stderr)
        mirror.note = "it is neither FAILED nor DEGRADED"
        mirror.ClearField("partitions")
        return show_mirror(options, mirror)
    request.validate_only = False
    return show_mirror(options, _only_result(ask(channel, request)))


def _only_result(response: v1.ChangeMirrorTopicsResponse) -> v1.MirrorTopic:
    """Return the mirror topic of a change for one, or raise FailedPreconditionError with the reason why it has failed."""
    (result,) = response.results
    if result.reason:
        raise FailedPreconditionError(result.message, reason=result.reason)
    return result.mirror_topic


def _clear_warnings(channel: grpc.Channel, options: argparse.Namespace) -> int:
    request = v1.ClearMirrorTopicWarningsRequest(name=options.name, link=options.link)
    return show_mirror(options, ask(channel, request))


def _why(mirror: v1.MirrorTopic) -> str:
    return f"{mirror.error}: {mirror.error_message}" if mirror.error else mirror.state_detail
