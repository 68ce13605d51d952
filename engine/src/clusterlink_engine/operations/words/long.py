"""The long form: sentences for each finding. `--verbose`, the console, Terraform and JSON have these."""

from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from functools import singledispatch

from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import (
    byte_size,
    command_line,
    counted,
    day_of,
    duration,
    listed,
    printable,
    quoted_name,
    some_of,
)
from clusterlink_engine.checks.finding import MAX_TEXT, Severity
from clusterlink_engine.checks.permissions import WITHOUT_MARKERS
from clusterlink_engine.checks.screens import lost
from clusterlink_engine.model import diverged
from clusterlink_engine.model.copy_cost import Estimate
from clusterlink_engine.model.lag import combined
from clusterlink_engine.model.lag_text import missing_records
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.record_sets import RecordCount, RecordSet, total
from clusterlink_engine.model.routes import other_side
from clusterlink_engine.model.screens import all_named, clock
from clusterlink_engine.operations import findings
from clusterlink_engine.operations.facts import Preview, TopicsAtWork
from clusterlink_engine.operations.findings import Fate, Found, Notice
from clusterlink_engine.operations.plan import OperationPlan

# Speed at which one core sets records aside.
_BYTES_PER_SECOND = 30e6
_RECORDS_PER_SECOND = 80_000

# A timestamp that is further ahead says nothing about the time of the write.
_MAX_SKEW_MS = 3_600_000

_NOTICES = {
    Notice.NONE: "",
    Notice.STARTING: "starting",
    Notice.GOING_ON: "going on",
    Notice.UNATTENDED: "The next step blocks or moves applications, and no client watches.",
    Notice.UNEXPECTED_ERROR: "waiting: unexpected error in the engine; see its log",
    Notice.CANCELLED: "It was cancelled. What it had done stays, and what the engine has begun for a topic is completed.",
    Notice.REPLACED_BY_FAILOVER: "The link was failed over again.",
    Notice.ENDED_EARLIER: "It has failed or was cancelled; see `clusterlink events`.",
    Notice.ABANDONED: "It was given up, because no client watches any more.",
    Notice.STARTING_FAILOVER: "starting the failover",
    Notice.IRREVERSIBLE: "This cannot be undone.",
    Notice.NO_DRILL: "This failover was not declared a drill. What applications have written since is set aside for a replay.",
    Notice.PREPARING_LINK: "preparing the link",
    Notice.LINK_RESUMED: "The link is resumed.",
    Notice.MODE_CHANGED: "The link becomes BIDIRECTIONAL.",
    Notice.FENCING_OLD_CLUSTER: "blocking the former sources, and ending their group members and transactions",
    Notice.CHECKING_PRODUCERS: "checking that no producer writes",
    Notice.UNGUARDED: (
        "The local cluster is not known to have a write guard. A record that is written there afterwards is acknowledged, "
        "never reaches the remote cluster, and makes its mirror topic FAILED."
    ),
    Notice.WITHOUT_MARKERS: f"The cluster of the new mirrors allows no markers, so {WITHOUT_MARKERS}.",
    Notice.EFFECT_OF_ADOPTION: (
        "Each equal one gets the settings of a mirror topic, continues where it is, and deletes what its source deletes. "
        "The others stay as they are. Stop any other tool that writes to them."
    ),
    Notice.EFFECT_OF_REPLAY: (
        "Consumers get them late and out of order, and again if they have read them before the failover. A producer may "
        "have sent some of them again itself."
    ),
}


@singledispatch
def text(finding: Found) -> str:
    """Return what a finding says. It is empty for one that only the short form has."""
    raise NotImplementedError(type(finding))


def texts(found: Iterable[Found]) -> list[str]:
    """Return a paragraph for each of some findings, without repetitions. Last copies have two."""
    paragraphs = []
    for finding in found:
        if isinstance(finding, findings.LastCopies):
            paragraphs += [amount_of(finding), fate_of(finding)]
        else:
            paragraphs.append(text(finding))
    return list(dict.fromkeys(filter(None, paragraphs)))


def link_preview(plan: OperationPlan) -> list[str]:
    """Return the preview of the failover or failback of a link, with that of its mirror topics without a route."""
    possible = [name for name, result in plan.results.items() if not result.has_failed]
    if plan.topics is None or not possible:
        return texts(plan.notes)
    ending = f"Mirroring ends for {listed(possible)}, and producers can write to them. {plan.topics.lag_text}"
    return list(filter(None, [plan.topics.source_text, *texts(plan.notes), ending, *_effects(plan.topics)]))


def _effects(preview: Preview) -> Iterator[str]:
    yield from (finding.text for finding in (*preview.applications, *preview.consequences))
    for _, finding in preview.readiness:
        if finding.severity is not Severity.OK:
            yield printable(finding.text, MAX_TEXT)


@text.register
def _notice(finding: Notice) -> str:
    return _NOTICES[finding]


@text.register
def _quoted(finding: findings.Quoted) -> str:
    return finding.text


@text.register
def _delayed(finding: findings.Delayed) -> str:
    return f"waiting: {finding.cause}"


@text.register
def _only_short(_: findings.Extent | findings.ExpectedLoss) -> str:
    return ""


# Progress of mirror topics and routes.


@text.register
def _topics_pending(finding: findings.TopicsPending) -> str:
    topics = finding.topics
    if finding.total == 1:
        return f"waiting: {topics.detail}" if topics.detail else "waiting"
    return f"waiting for {topics.number:,} of {counted(finding.total, 'mirror topic')}{_detail(topics)}"


@text.register
def _topics_not_changed(finding: findings.TopicsNotChanged) -> str:
    share = f"{len(finding.names):,} of {counted(finding.total, 'mirror topic')}"
    return f"{share} not changed. {finding.names[0]}: {finding.message}"


@text.register
def _topics_changed(finding: findings.TopicsChanged) -> str:
    return f"It is complete for {counted(finding.total, 'mirror topic')}."


@text.register
def _route_moving(finding: findings.RouteMoving) -> str:
    route = finding.route
    message = route.switchover.message if route.switchover else ""
    return f"the route {route.name} is {route.phase}" + (f": {message}" if message else "")


def _at_work(topics: TopicsAtWork) -> str:
    return counted(topics.number, "mirror topic") + _detail(topics)


def _detail(topics: TopicsAtWork) -> str:
    return f"; {topics.name}: {topics.detail}" if topics.detail else ""


# Restores, undos and repairs.


@text.register
def _last_copies(finding: findings.LastCopies) -> str:
    return f"{amount_of(finding)} {fate_of(finding)}"


def amount_of(finding: findings.LastCopies) -> str:
    """Say how many records only one cluster has."""
    has = "has" if len(finding.counts) == 1 else "have"
    records = _records(total(finding.counts.values()))
    amount = f"{_topics(list(finding.counts))} {has} {records} that only {_cluster(finding.side)} has."
    return " ".join(filter(None, [amount, newer_records(finding), older_records(finding)]))


def older_records(finding: findings.LastCopies) -> str:
    """Say how many of these records were never part of the mirror. Empty if all were, or if none is set aside."""
    if not finding.older or finding.fate is not Fate.SET_ASIDE:
        return ""
    are, them = ("is", "it") if finding.older == 1 else ("are", "them")
    return f"{finding.older:,} {are} older than the other topic, so no replay returns {them}."


def newer_records(finding: findings.LastCopies) -> str:
    """Say how many of these records were written after the failover. Empty if none was."""
    count = total(finding.counts.values())
    if not count.newer:
        return ""
    about = "" if count.is_exact else "About "
    newer = f"{about}{count.newer:,} {'is' if count.newer == 1 else 'are'} newer than the failover"
    if not 0 < count.newest_at <= finding.at + _MAX_SKEW_MS:
        return f"{newer}."
    day = "" if day_of(count.newest_at) == day_of(finding.at) else f" on {day_of(count.newest_at)}"
    time = datetime.fromtimestamp(count.newest_at / 1000, UTC)
    topic = max(finding.counts, key=lambda name: finding.counts[name].newest_at)
    return f"{newer}, the last from {time:%H:%M} UTC{day} ({topic})."


def fate_of(finding: findings.LastCopies) -> str:
    """Say what becomes of these records."""
    if finding.fate is Fate.DISCARDED:
        return "They are not set aside, so they are lost when they are deleted."
    if finding.fate is Fate.SET_ASIDE:
        count = total(finding.counts.values())
        seconds = max(count.size / _BYTES_PER_SECOND + count.records / _RECORDS_PER_SECOND, 1)
        return f"They are set aside: {byte_size(count.size)}, about {duration(seconds)}."
    obstacle = f"They cannot be set aside, because {finding.obstacle}."
    if finding.fate is Fate.STAY:
        return f"{obstacle} Until they are, their mirrors delete no old records."
    return obstacle


@text.register
def _late_producer(finding: findings.LateProducer) -> str:
    return (
        f"A producer has written to {all_named(finding.topics)} on {_cluster(finding.side)} since the failover. Make sure "
        "that it has stopped or moved, because these topics become mirrors."
    )


@text.register
def _still_written(finding: findings.StillWritten) -> str:
    time = clock(finding.last_write_at, finding.last_write_at, with_seconds=True)
    return (
        f"A producer still writes to {all_named(finding.topics)} on {_cluster(finding.side)} (last record at {time}). Stop "
        "it or move it first, because these topics become mirrors."
    )


@text.register
def _groups_still_there(finding: findings.GroupsStillThere) -> str:
    groups = ", ".join(map(quoted_name, finding.groups))
    return (
        f"Stop the consumers of {groups} on the remote cluster. It waits for these groups to leave. The sessions of "
        "consumers that have stopped end by themselves."
    )


@text.register
def _continuing(finding: findings.Continuing) -> str:
    continues = "continues where it is" if len(finding.names) == 1 else "continue where they are"
    if finding.cost is None:
        return f"{_topics(finding.names)} {continues}: an unknown amount to copy."
    return f"{_topics(finding.names)} {continues}: {byte_size(finding.cost.size)} to copy, {_time(finding.cost)}."


@text.register
def _diverging(finding: findings.Diverging) -> str:
    differ = "differs" if finding.offsets == 1 else "differ"
    sentence = (
        f"Then {counted(finding.offsets, 'offset')} {differ} between the clusters {diverged.until(finding.until)}."
    )
    return f"{sentence} The source's records there are set aside too." if finding.sets_both_sides_aside else sentence


@text.register
def _trimmed(finding: findings.Trimmed) -> str:
    places = [f"{topic}-{index} below offset {start}" for topic, index, start in finding.starts]
    return (
        f"The mirror loses all records of {some_of(places, 3)}: {counted(finding.removed, 'offset')}. Its source then has "
        f"the only copy of {finding.shared:,} of them."
    )


@text.register
def _copied_again(finding: findings.CopiedAgain) -> str:
    is_one = len(finding.names) == 1
    own = f"the {finding.side} cluster" if finding.side else "the other cluster"
    source = f"the {other_side(finding.side)} cluster" if finding.side else "the other cluster"
    if finding.obstacle:
        why = f"cannot continue, because {finding.obstacle}"
    else:
        why = f"{'differs' if is_one else 'differ'} from {source}"
    cost = f"{byte_size(finding.cost.size)}, {_time(finding.cost)}" if finding.cost else "an unknown amount, for a time"
    they_are = "It is" if is_one else "They are"
    return f"{_topics(finding.names)} {why}. {they_are} deleted on {own} and copied again: {cost} with only one copy."


@text.register
def _could_keep(finding: findings.CouldKeep) -> str:
    deleted = f"only the compacted {_topics(finding.compacted)}" if finding.compacted else "nothing"
    copied = f", and copy {byte_size(finding.cost.size)}" if finding.cost else ""
    sentence = f"--differences keep would delete {deleted}{copied}."
    return f"{sentence} {text(finding.diverging)}" if finding.diverging else sentence


@text.register
def _older_records_missing(finding: findings.OlderRecordsMissing) -> str:
    rebuild = command_line("mirror rebuild", finding.names[:1])
    if finding.is_failback:
        commands = f"`{command_line('mirror truncate-and-restore', finding.names[:1])}` and `{rebuild}`"
        if finding.one_way_link:
            commands = f"`{command_line('link update', [finding.one_way_link], mode='BIDIRECTIONAL')}`, {commands}"
        remedy = f"Applications will not find them there. To copy them, run {commands} before the failback."
    else:
        remedy = f"`{rebuild}` copies them afterwards."
    offsets = counted(finding.offsets, "older offset")
    return f"{_topics(finding.names)} would continue without {offsets} that only the source has. {remedy}"


@text.register
def _partitions_to_add(finding: findings.PartitionsToAdd) -> str:
    topics = some_of([f"{name} to {count:,}" for name, count in finding.counts.items()], 3)
    return f"Partitions are added first, because the former source has more: {topics}."


@text.register
def _returning(finding: findings.Returning) -> str:
    work = finding.work
    news = _records(total(work.records.values()), "new record")
    if work.groups:
        news += f" and the offsets of {listed(work.groups, 'group', 3)}"
    return f"{_cluster(finding.side).capitalize()} gets {news}."


@text.register
def _set_aside(finding: findings.SetAside) -> str:
    count = total(each.tally for each in finding.sets)
    link = min(each.link for each in finding.sets)
    topics = counted(len({each.mirror_topic for each in finding.sets}), "topic")
    amount = f"{_records(count)} of {topics} {'was' if count.records == 1 else 'were'} set aside."
    step = lost.next_step(link, finding.parts)
    return f"{amount} {step.text} {step.command}".rstrip() if step else amount


def _topics(names: Sequence[str]) -> str:
    return listed(names, "topic", 3)


def _all_listed(names: Sequence[str]) -> str:
    return listed(names, most=len(names))


def _cluster(side: Side | None) -> str:
    return f"the {side} cluster" if side else "one cluster"


def _records(count: RecordCount, noun: str = "record") -> str:
    return counted(count.records, noun) if count.is_exact else f"about {counted(count.records, noun)}"


def _time(cost: Estimate) -> str:
    return f"about {duration(max(cost.seconds, 1))}"


# Failover of a link.


@text.register
def _route_fails_over(finding: findings.RouteFailsOver) -> str:
    return (
        f'The route "{finding.route}" moves its running clients to the local cluster, and fails over '
        f"{listed(finding.topics)}. {finding.loss}"
    )


@text.register
def _reverse_cancelled(finding: findings.ReverseCancelled) -> str:
    return f"The reverse of {some_of(finding.names)} to the remote cluster is cancelled."


@text.register
def _failback_replaced(finding: findings.FailbackReplaced) -> str:
    return f"The failback that is in progress ({finding.operation}) is cancelled."


@text.register
def _empty_route(finding: findings.EmptyRoute) -> str:
    return f'The route "{finding.route}" has no mirror topics, so its clients do not move.'


@text.register
def _topic_warning(finding: findings.TopicWarning) -> str:
    return f"{finding.name}: {finding.text}"


@text.register
def _failing_over(finding: findings.FailingOver) -> str:
    return f"failing over {counted(finding.total, 'mirror topic')}: {text(finding.progress)}"


@text.register
def _already_failing_over(finding: findings.AlreadyFailingOver) -> str:
    return f"failing over {_at_work(finding.topics)}"


@text.register
def _not_failed_over(finding: findings.NotFailedOver) -> str:
    sentence = f"Not failed over: {_all_listed(finding.names)}."
    advice = "They are not ready yet, so repeat this in a minute. Delete only those whose topics have no records."
    return f"{sentence} {advice}" if finding.are_not_ready else sentence


@text.register
def _route_failed_over(finding: findings.RouteFailedOver) -> str:
    return f'The route "{finding.route}" leads to the local cluster. {finding.loss}'.rstrip()


@text.register
def _failed_over(finding: findings.FailedOver) -> str:
    lines = [text(route) for route in finding.routes]
    if finding.is_drill:
        lines.append(f"The drill has begun for {listed(finding.direct)}.")
    elif finding.direct:
        loss = missing_records(combined(finding.lags.values()), finding.at)
        lines.append(f"Failed over: {listed(finding.direct)}. {loss}")
    if finding.recovery:
        lines += finding.recovery.lines()
    return "\n".join(lines) or f'The link "{finding.link}" has no mirror topic on the local cluster to fail over.'


# Failback.


@text.register
def _mirroring_resumed(finding: findings.MirroringResumed) -> str:
    return f"Mirroring is resumed for {listed(finding.names)}."


@text.register
def _route_returns(finding: findings.RouteReturns) -> str:
    return f'The route "{finding.route}" moves its running clients to the remote cluster.'


@text.register
def _direct_applications(finding: findings.DirectApplications) -> str:
    guard = ", and the local one refuses their writes, unless they are super users" if finding.is_guarded else ""
    return (
        f"The applications of {listed(finding.names)} have no gateway. As soon as they are stopped, the remote cluster "
        f"becomes the source{guard}."
    )


@text.register
def _risk(finding: findings.Risk) -> str:
    return f"Risk: {finding.text}"


@text.register
def _paused_meanwhile(finding: findings.PausedMeanwhile) -> str:
    paused = _all_listed(finding.names) if finding.names else "the link"
    return f"Paused after the failback began: {paused}. It goes on after a resume."


@text.register
def _taken_along(finding: findings.TakenAlong) -> str:
    return f"Created on the local cluster since the failover, and taken along: {all_named(finding.names)}."


@text.register
def _names_taken(finding: findings.NamesTaken) -> str:
    return (
        f"These new topics stay on the local cluster, because the remote cluster has topics with their names, and with "
        f"records: {all_named(finding.names)}. To take one along, delete it there first."
    )


@text.register
def _unconfirmed_topics(finding: findings.UnconfirmedTopics) -> str:
    return (
        f"Created on the local cluster after the failback was confirmed: {all_named(finding.names)}. Confirm them too."
    )


@text.register
def _awaiting_silence(finding: findings.AwaitingSilence) -> str:
    rhythm = finding.rhythm
    until = clock(rhythm.stopped_at, rhythm.stopped_at, with_seconds=True)
    waiting = f"waiting until {until} for another write to {rhythm.topic} on {_cluster(finding.side)}"
    if rhythm.quiet_ms:
        return waiting
    return (
        f"{waiting}, which has had pauses of {duration(rhythm.longest_pause_ms / 1000)}. --quiet-for sets another time"
    )


@text.register
def _restoring(finding: findings.Restoring) -> str:
    restoring = f"restoring {counted(finding.left, 'mirror topic')}"
    return (
        f"{restoring}; {finding.done:,} of {finding.done + finding.left:,} are restored" if finding.done else restoring
    )


@text.register
def _waiting_for_turn(finding: findings.WaitingForTurn) -> str:
    return f"{finding.left:,} wait for their turn; copying {_at_work(finding.copying)}"


@text.register
def _copying_back(finding: findings.CopyingBack) -> str:
    return f"copying {counted(finding.records, 'record')} to the remote cluster for {_at_work(finding.topics)}"


@text.register
def _mirrors_failed(finding: findings.MirrorsFailed) -> str:
    describe = command_line("mirror describe", finding.names[:1])
    return f"Failed: {_all_listed(finding.names)}. {finding.error} `{describe}` shows what helps."


@text.register
def _switching_over(finding: findings.SwitchingOver) -> str:
    return f"switching the route {finding.route} over"


@text.register
def _switchover_aborted(finding: findings.SwitchoverAborted) -> str:
    return f'The switchover of the route "{finding.route}" was aborted: {finding.message}'


@text.register
def _switchover_refused(finding: findings.SwitchoverRefused) -> str:
    return _with_list(f'The route "{finding.route}" cannot move:', finding.obstacles)


@text.register
def _risks_not_accepted(finding: findings.RisksNotAccepted) -> str:
    return _with_list(
        f'The switchover of the route "{finding.route}" has risks that you have to accept:', finding.risks
    )


@text.register
def _reverse_refused(finding: findings.ReverseRefused) -> str:
    return _with_list("The mirror topics cannot be reversed:", finding.errors)


@text.register
def _groups_before_range(finding: findings.GroupsBeforeRange) -> str:
    headline = "Consumers would read other records on the remote cluster. Let these groups work, or delete them:"
    return _with_list(headline, finding.clauses)


@text.register
def _clients_running(finding: findings.ClientsRunning) -> str:
    consumers = [f"the consumers of the group {quoted_name(group)}" for group in finding.groups]
    producers = [f'the producers of the topic "{topic}"' for topic in finding.topics]
    headline = "The remote cluster has its mirrors again. Stop these clients of the local cluster:"
    return _with_list(headline, consumers + producers)


@text.register
def _reversing(finding: findings.Reversing) -> str:
    return f"reversing {_at_work(finding.topics)}"


@text.register
def _route_leads(finding: findings.RouteLeads) -> str:
    return f'The route "{finding.route}" leads to the {finding.side} cluster.'


@text.register
def _left_alone(finding: findings.LeftAlone) -> str:
    left = f"Left as they are: {listed(finding.names)}. They were promoted or renamed, or began on the local cluster."
    if not finding.outbound:
        return left
    reverse = command_line("mirror reverse-and-start", finding.outbound, direction=Direction.REMOTE_TO_LOCAL.value)
    return f"{left} If their applications move too, first run `{reverse}`."


@text.register
def _nothing_to_fail_back(finding: findings.NothingToFailBack) -> str:
    sentence = f'The link "{finding.link}" has nothing to fail back.'
    return f"{sentence}\n{text(finding.left_alone)}" if finding.left_alone else sentence


@text.register
def _failed_back(finding: findings.FailedBack) -> str:
    lines = [f'The link "{finding.link}" has failed back: it copies from the remote cluster to the local one.']
    lines += map(text, finding.routes)
    if finding.direct_servers:
        lines.append(f"Start applications without a gateway at {','.join(finding.direct_servers)}.")
    if finding.is_managed_by_terraform:
        lines.append(
            'In Terraform, keep mode = "BIDIRECTIONAL", and undo what you have changed in `status`, `active` and '
            '`paused`. With failover_managed_by = "OPERATORS", there is nothing to do.'
        )
    if finding.left_alone:
        lines.append(text(finding.left_alone))
    return "\n".join(lines)


def _with_list(headline: str, entries: Sequence[str]) -> str:
    return "\n  ".join([headline, *entries])


# Adoption and replay.


@text.register
def _compared_with_source(finding: findings.ComparedWithSource) -> str:
    cost = "" if finding.size is None else f": up to {byte_size(finding.size)}, about {duration(finding.seconds)}"
    return f"All records of {_topics(finding.names)} are compared with the source{cost}."


@text.register
def _records_to_replay(finding: findings.RecordsToReplay) -> str:
    are = "is" if finding.amount.records == 1 else "are"
    sentence = f"{_amount(finding.amount)} {are} appended to {finding.target.text}, after its newer records."
    if finding.target.is_compacted:
        sentence += " It is compacted, so it gets only the last record of each key that has no newer one."
    return (
        f"{sentence} They also stay at their old offsets, so a group may get them twice."
        if finding.are_kept
        else sentence
    )


@text.register
def _more_to_replay(finding: findings.MoreToReplay) -> str:
    return f"{_amount(finding.amount)} are appended to {counted(finding.topic_count, 'more topic')}."


def _amount(amount: findings.ReplayAmount) -> str:
    records = counted(amount.records, "record")
    return records if amount.is_exact else f"Up to {records}"


@text.register
def _replaying(finding: findings.Replaying) -> str:
    return f"{counted(finding.records, 'record')} replayed; {text(finding.progress)}"


@text.register
def _replayed(finding: findings.Replayed) -> str:
    replayed = f"Replayed: {counted(finding.records, 'record')} of {counted(finding.topic_count, 'topic')}."
    return f"{replayed} Left out: {outdated(finding)}." if finding.outdated else replayed


def outdated(finding: findings.Replayed) -> str:
    """Say how many records a replay has rightly left out."""
    return f"{counted(finding.outdated, 'record')} whose keys have newer values in a compacted topic"


@text.register
def _left_out(finding: findings.LeftOut) -> str:
    return " ".join(f"Left out: {row.text} {row.command}".rstrip() for row in lost.left_out("", finding.parts))


@text.register
def _from_transactions(finding: findings.FromTransactions) -> str:
    return (
        f"Records of {some_of(finding.names, 3)} may be from transactions. Consumers get them twice if an exactly-once "
        "application writes them again by itself."
    )


@text.register
def _partitions_added(finding: findings.PartitionsAdded) -> str:
    return (
        f"Partitions were added to {some_of(finding.names, 3)} since the failover. Each record goes to its former partition, "
        "so newer records of its key may be in another one."
    )


@text.register
def _nothing_to_replay(finding: findings.NothingToReplay) -> str:
    sentence = f'The link "{finding.link}" has no records to replay.'
    if not finding.is_failed_over:
        return sentence
    return f"{sentence} The engine sets lost records aside as soon as it can read the old cluster."


def replayed_set(record_set: RecordSet, side: Side) -> str:
    """Say for the history that the replay of one set is complete."""
    return f"The {side} cluster has got {counted(record_set.loss.records, 'record')} of the set {record_set.name}."
