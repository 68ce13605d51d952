"""What the commands that change mirror topics say: a preview and a summary. Pure.

They work on the results of the API. A result without a reason succeeded; its message then says why nothing had to be
changed.
"""

from collections.abc import Iterable, Mapping, Sequence

from clusterlink_engine.api.lag_messages import missing_records_of
from clusterlink_engine.base.printable import command_line, counted
from clusterlink_engine.cli.shared import advice
from clusterlink_engine.cli.shared.lag import short_lag
from clusterlink_engine.cli.shared.output import name_of
from clusterlink_proto import v1
from clusterlink_proto.operations.table import OperationSpec, Verb

NOT_FOUND = "MIRROR_TOPIC_NOT_FOUND"
UNFINISHED = "UNFINISHED"

HEADER = ("NAME", "RESULT", "STATE", "LAG", "WHY")


def explain_preview(row: OperationSpec, results: Iterable[v1.MirrorTopicResult]) -> list[str]:
    """Give a message to the results of mirror topics with nothing to do, and return those that are being changed already.

    So a command that failed for some topics can be repeated as it is. One that is in progress is waited for.
    """
    running = []
    for result in results:
        mirror = result.mirror_topic
        is_unblocking = row.verb is Verb.UNBLOCK and not result.reason and mirror.producers_blocked
        if (result.reason == UNFINISHED and row.verb.is_stop) or is_unblocking:
            result.reason = result.message = ""
            if mirror.note:
                running.append(result.name)
        elif mirror.note:
            result.message = mirror.note
    return running


def explained(row: OperationSpec, result: v1.MirrorTopicResult) -> v1.MirrorTopicResult:
    """Return the result of a change with a message if it had no effect. A resume has none if the mirror topic has FAILED."""
    mirror = result.mirror_topic
    if row.verb is Verb.RESUME and not result.reason and mirror.state == v1.MIRROR_TOPIC_STATE_FAILED:
        result.reason, result.message = (
            mirror.error,
            f"{mirror.error_message} To continue: {advice.ways_out(mirror.problem)}.",
        )
    elif mirror.note and not result.reason:
        result.message = mirror.note
    return result


def explain_kept_topics(results: Iterable[v1.MirrorTopicResult]) -> None:
    """Replace the reason why a deletion keeps stopped topics, because the engine's text names values of the API."""
    for result in results:
        if result.reason == "MIRROR_TOPIC_STOPPED":
            result.message = (
                f'The topic "{result.name}" is a normal topic now, and other clients may have written to it, so it is not '
                "deleted. Omit --delete-topic to delete only the mirror topic. The topic may have the only copy of "
                "their records."
            )


def is_ready(result: v1.MirrorTopicResult) -> bool:
    """Return whether a preview says that the command is possible, and that it has an effect."""
    return not result.reason and not result.message


def preview(row: OperationSpec, link: str, ready: Sequence[v1.MirrorTopic]) -> str:
    """Return what a command will do.

    Args:
        row: Command.
        link: Link whose mirror topics are all changed. Empty if they were named.
        ready: Mirror topics for which the command is possible.
    """
    whose = f" of the link {link}" if link else ""
    what = f"the mirror topic {ready[0].name}" if len(ready) == 1 else counted(len(ready), "mirror topic")
    lines = [f"{row.noun} of {what}{whose}."]
    lags = [mirror.lag for mirror in ready if not mirror.stop_options.drill]  # A drill has ended the measurement.
    if lags and row.verb in (Verb.PROMOTE, Verb.FAILOVER):
        lines.append(missing_records_of(lags))
    if row.effect:
        lines.append(row.effect)
    return "\n".join(lines)


def rows(results: Iterable[v1.MirrorTopicResult], *, is_preview: bool = False) -> list[tuple[str, ...]]:
    """Return a table row for each mirror topic. Those that failed come last, next to the summary."""
    found = []
    for result in results:
        mirror = result.mirror_topic
        lag = mirror.missing_at_failover if mirror.HasField("missing_at_failover") else mirror.lag
        has_lag = mirror.HasField("missing_at_failover") or mirror.HasField("lag")
        order, outcome = _outcome(result, is_preview=is_preview)
        cells = (
            result.name,
            outcome,
            name_of(v1.MirrorTopicState, mirror.state) if mirror.state else "",
            short_lag(lag) if has_lag else "",
            "; ".join(filter(None, (result.message or mirror.state_detail, _cut(mirror)))),
        )
        found.append((order, cells))
    return [cells for _, cells in sorted(found, key=lambda entry: entry[0])]


def _cut(mirror: v1.MirrorTopic) -> str:
    places = [f"{index}:{offset}" for index, offset in sorted(mirror.cut_offsets.items())]
    return f"cut at partition:offset {' '.join(places)}" if places else ""


def summary(row: OperationSpec, results: Sequence[v1.MirrorTopicResult], before: Mapping[str, v1.MirrorTopic]) -> str:
    """Return how many mirror topics a command has changed, and after a failover how many records are missing.

    Args:
        row: Command.
        results: Results for all mirror topics.
        before: Mirror topics as the preview showed them, by name.
    """
    done = [result for result in results if is_ready(result)]
    waiting = sum(result.reason == UNFINISHED for result in results)
    unchanged = sum(not result.reason for result in results) - len(done)
    failed = len(results) - len(done) - unchanged - waiting
    parts = [f"{counted(len(done), 'mirror topic')} {row.done}"]
    parts += [f"{count:,} {text}" for count, text in ((unchanged, "unchanged"), (waiting, "waiting")) if count]
    text = ", ".join([*parts, f"{failed:,} failed"] if failed else parts) + "."
    lost = [result.mirror_topic for result in done if result.mirror_topic.HasField("missing_at_failover")]
    if row.verb is Verb.FAILOVER and lost:
        lags = [mirror.missing_at_failover for mirror in lost]
        more = sum(lag.records for lag in lags) - sum(
            before[mirror.name].lag.records for mirror in lost if mirror.name in before
        )
        text += f" {missing_records_of(lags)}"
        if more > 0:
            was_known = not any(mirror.lag.unknown_partitions for mirror in before.values())
            why = "the source has received records since then" if was_known else "it could not count all partitions"
            text += f" These are {more:,} more than in the preview, because {why}."
    if blocked := [result.mirror_topic for result in done if result.mirror_topic.producers_blocked]:
        command = command_line("mirror unblock-producers", link=blocked[0].link, all=True)
        text += f" Producers at the source stay blocked; `{command}` lifts the block."
    return text


def _outcome(result: v1.MirrorTopicResult, *, is_preview: bool) -> tuple[int, str]:
    """Return the place of a result in the table, and its word."""
    if result.reason == UNFINISHED:
        return 2, "waiting"
    if result.reason:
        return 3, "refused" if is_preview else "failed"
    if result.message:
        return 1, "unchanged"
    return 0, "possible" if is_preview else "done"
