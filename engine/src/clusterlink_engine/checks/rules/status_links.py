"""What needs attention on the engine, on a link, or on its sync tasks."""

from collections.abc import Iterator, Sequence

from clusterlink_engine.base.errors import AuthenticationFailedError, WrongClusterError
from clusterlink_engine.base.printable import counted, duration, listed, printable, some_of
from clusterlink_engine.base.retries import CONNECTOR_FAILING, Stall
from clusterlink_engine.checks.facts.status import EngineStatus, LinkStatus, Sides
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.permissions import AUTHENTICATION
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.checks.stalls import stall_text
from clusterlink_engine.lifecycle.status.overview import LinkNow
from clusterlink_engine.model.active_side import left_behind
from clusterlink_engine.model.lag import Heard, all_heard
from clusterlink_engine.model.lag_text import missing_records
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.properties import MAX_FAILOVER_MS, value_of
from clusterlink_engine.model.quotas import READ_QUOTA, quota_text
from clusterlink_engine.model.screens import all_named
from clusterlink_engine.model.states import PARTLY_SILENT, LinkState, MirrorTopicState
from clusterlink_engine.model.unselected import excluded_text
from clusterlink_engine.sync.task import AUTHORIZATION_ERROR
from clusterlink_proto.operations.table import Verb

# An idle source responds every half second, and a slow one within a few seconds.
_SILENT_MS = 10_000

# Every member of the group can publish such a text.
_LONGEST_CAUSE = 400

_COPIED = (MirrorTopicState.ACTIVE, MirrorTopicState.DEGRADED, MirrorTopicState.SOURCE_UNAVAILABLE)


@rule(EngineStatus, "ENGINE_WARNING", "PROCESS_GONE", "ENGINE_RETRYING")
def engine_works(facts: EngineStatus) -> Iterator[Finding]:
    """Check that all engine processes respond, and that none of their own work keeps failing."""
    for warning in facts.warnings:
        yield Finding("ENGINE_WARNING", Severity.ERROR, warning, state="WARNING")
    for process in facts.lost:
        text = (
            f"The engine process with pid {process.worker.pid} on {process.worker.host} does not respond. The remaining "
            "processes take over its work. Start it again, or stop it properly if it is not needed."
        )
        yield Finding(
            "PROCESS_GONE", Severity.ERROR, text, state="PROCESS_GONE", since=process.since.timestamp() * 1000
        )
    if facts.snapshot.stalls:
        yield _retrying("ENGINE_RETRYING", facts.snapshot.stalls, facts.snapshot.at)


@rule(EngineStatus, "LOCAL_BOOTSTRAP_DOWN")
def engine_could_start(facts: EngineStatus) -> Iterator[Finding]:
    """Check that a bootstrap server of the local cluster responds."""
    if text := facts.snapshot.bootstrap_error:
        yield Finding("LOCAL_BOOTSTRAP_DOWN", Severity.WARNING, text, state="BOOTSTRAP_DOWN")


@rule(EngineStatus, "NO_LEADER", "PROCESS_NOT_JOINED", "PROCESS_CUT_OFF")
def processes_are_connected(facts: EngineStatus) -> Iterator[Finding]:
    """Check that each engine process reaches the local cluster, the leader, and the remote brokers that the others reach."""
    if facts.why_no_lease:
        yield Finding("NO_LEADER", Severity.ERROR, facts.why_no_lease, state="NO_LEADER")
    for member in facts.not_joined:
        text = (
            f"The engine process with pid {member.pid} on {member.host} gets no work. {member.problem[:_LONGEST_CAUSE]}"
        )
        yield Finding("PROCESS_NOT_JOINED", Severity.ERROR, printable(text), state="PROCESS_NOT_JOINED")
    for host, link, sight, other, _ in facts.cut_off:
        what = f"the brokers {some_of(sorted(sight.missed))} of " if sight.reached else ""
        text = f'The host {host} cannot reach {what}the remote cluster of the link "{link}", but {other} can. {sight.error}'
        since = facts.snapshot.at - sight.seconds * 1000
        yield Finding("PROCESS_CUT_OFF", Severity.ERROR, text, state="PROCESS_CUT_OFF", since=since)


@rule(
    LinkStatus,
    "LINK_FAILED",
    "SOURCE_DOWN",
    "SOURCE_PARTLY_DOWN",
    "FORMER_SOURCE_DOWN",
    "REMOTE_DOWN",
    "MIRROR_CLUSTER_DOWN",
)
def remote_responds(facts: LinkStatus) -> Iterator[Finding]:
    """Check that the remote cluster of a link responds, for all partitions."""
    link, now, _ = facts
    state, since, heard = link.entered.state, link.entered.since.timestamp() * 1000, _silence(link, now)
    error = f"{link.error.reason}: {link.error}" if link.error is not None else ""
    if isinstance(link.error, WrongClusterError):
        error = f"{link.error.reason}: {link.error.with_advice(link.link.name, link.link.remote.bootstrap_servers)}"
    missing = f" {missing_records(link.lag, now)}" if link.lag is not None else ""
    if state is LinkState.FAILED:
        yield Finding("LINK_FAILED", Severity.ERROR, error, state=state, since=since)
    elif state is LinkState.UNAVAILABLE:
        code, severity = _of_unavailable(link)
        text = f"{error} {_silence_text(heard, now)}" if heard else error
        yield Finding(code, severity, text + missing, state=state, since=since)
    elif state is LinkState.PAUSED and link.error is not None and _needs_remote(link):
        code, severity = _of_unavailable(link)
        since = link.lag.heard_at if link.lag is not None else 0
        yield Finding(code, severity, error + missing, state=LinkState.UNAVAILABLE, since=since)
    elif state is LinkState.ACTIVE and heard is not None:
        code, shown = (
            ("SOURCE_PARTLY_DOWN", PARTLY_SILENT) if _is_partly_silent(heard, now) else ("SOURCE_DOWN", "SILENT")
        )
        stalls = [*link.stalls, *(stall for topic in link.topics for stall in topic.stalls)]
        text = f"{_silence_text(heard, now)} {stall_text(stalls, now)}".rstrip()
        yield Finding(code, Severity.UNKNOWN, text + missing, state=shown, since=heard.oldest)


@rule(Sides, "ONE_CLUSTER")
def sides_differ(facts: Sides) -> Iterator[Finding]:
    """Check that the two sides of a link are different clusters."""
    if facts.is_one_cluster:
        text = (
            f"Its remote cluster at {some_of(facts.link.remote.bootstrap_servers)} is the engine's local cluster, so no other "
            "site gets a copy. Check its bootstrap servers, and that the provider or command uses the other site's engine."
        )
        yield Finding("ONE_CLUSTER", Severity.ERROR, text, state="ONE_CLUSTER")


@rule(LinkStatus, "BOOTSTRAP_DOWN")
def link_could_start(facts: LinkStatus) -> Iterator[Finding]:
    """Check that a bootstrap server of a link responds."""
    if text := facts.link.bootstrap_error:
        yield Finding("BOOTSTRAP_DOWN", Severity.WARNING, text, state="BOOTSTRAP_DOWN")


@rule(LinkStatus, "PERMISSION_MISSING", "LOGIN_REFUSED")
def link_is_permitted(facts: LinkStatus) -> Iterator[Finding]:
    """Check that a link can still log in, and has all its permissions."""
    if rows := [
        f"{row.name} on the {row.side} cluster (for {row.needed_by})"
        for row in facts.missing
        if row.name != AUTHENTICATION
    ]:
        text = f"{counted(len(rows), 'permission')} {'is' if len(rows) == 1 else 'are'} missing: {some_of(rows, 3)}."
        yield Finding("PERMISSION_MISSING", Severity.ERROR, text, state="PERMISSION_MISSING")
    for row, refusal in facts.missing.items():
        if row.name == AUTHENTICATION:
            text = f"New connections are refused, and the existing ones will not last: {refusal.text}"
            yield Finding("LOGIN_REFUSED", Severity.ERROR, text, state="LOGIN_REFUSED")


@rule(LinkStatus, "CONNECTOR_FAILING")
def connectors_work(facts: LinkStatus) -> Iterator[Finding]:
    """Check that each connector of an inbound link responds, and reaches the brokers that the others reach."""
    if stalls := [stall for stall in facts.link.stalls if stall.code == CONNECTOR_FAILING]:
        text = " ".join(stall_text([stall], facts.at) for stall in stalls)
        yield Finding(CONNECTOR_FAILING, Severity.WARNING, text, state="PASSED_OVER", since=stalls[0].since)


@rule(LinkStatus, "LINK_RETRYING", "PERMISSION_MISSING", "TASK_FAILING")
def tasks_succeed(facts: LinkStatus) -> Iterator[Finding]:
    """Check that no work of a link keeps failing, and that its sync tasks have no errors."""
    link = facts.link
    stalls = [stall for stall in link.stalls if stall.code != CONNECTOR_FAILING]
    if stalls and link.entered.state is not LinkState.PAUSED:
        yield _retrying("LINK_RETRYING", stalls, facts.at)
    for name, errors in link.task_errors.items():
        missing = [error for error in errors if error.code == AUTHORIZATION_ERROR]
        first = (missing or errors)[0]
        code, severity = ("PERMISSION_MISSING", Severity.ERROR) if missing else ("TASK_FAILING", Severity.WARNING)
        more = f" ({counted(len(errors) - 1, 'more error')})" if len(errors) > 1 else ""
        since = link.tasks_failing_since.get(name, 0) * 1000
        text, is_lasting = f"{first.message}{more}", not all(error.is_retriable for error in errors)
        yield Finding(code, severity, text, subject=[name], state=first.code, since=since, is_lasting=is_lasting)


@rule(LinkStatus, "TOPICS_NOT_COPIED")
def selected_topics_are_copied(facts: LinkStatus) -> Iterator[Finding]:
    """Check that each topic that the filters select is being copied, unless a user has detached it."""
    kinds = (
        (facts.link.resting, "Paused or stopped"),
        (facts.link.chained, "Left out, because they are mirror topics on the remote cluster"),
    )
    if texts := [f"{why}: {some_of(names)}." for names, why in kinds if names]:
        failed_over = {topic.mirror.source_topic for topic in facts.link.topics if topic.mirror.stop is Verb.FAILOVER}
        follows = failed_over.issuperset([*facts.link.resting, *facts.link.chained])
        yield Finding(
            "TOPICS_NOT_COPIED", Severity.WARNING, " ".join(texts), state="NOT_COPIED", follows_failover=follows
        )


@rule(LinkStatus, "EXCLUDED_TOPICS")
def only_selected_topics_are_copied(facts: LinkStatus) -> Iterator[Finding]:
    """Check that the filters of a link still select each of its automatic mirror topics."""
    if facts.link.excluded:
        text = excluded_text(facts.link.link, facts.link.excluded)
        yield Finding("EXCLUDED_TOPICS", Severity.WARNING, text, state="EXCLUDED")


@rule(LinkStatus, "DRILL")
def no_drill_runs(facts: LinkStatus) -> Iterator[Finding]:
    """Check that no topic is in a drill, during which production has no current copy."""
    if mirrors := [topic.mirror for topic in facts.link.topics if topic.mirror.is_in_drill]:
        text = f"Production's new records are not copied for {listed([mirror.name for mirror in mirrors])}."
        since = min(mirror.failed_over_at for mirror in mirrors)
        yield Finding("DRILL", Severity.WARNING, text, state="DRILL", since=since, follows_failover=True)


@rule(LinkStatus, "NO_SECOND_COPY")
def failover_is_not_forgotten(facts: LinkStatus) -> Iterator[Finding]:
    """Check that no topic has been failed over, and so without a second copy, for longer than the link allows."""
    limit = value_of(facts.link.link.config, MAX_FAILOVER_MS)
    sources = ((topic.mirror.name, topic.mirror.stopping.source_at_failover) for topic in facts.link.topics)
    old = {
        name: found.failed_over_at for name, found in sources if found and facts.at - found.failed_over_at > limit > 0
    }
    if old:
        since, names = min(old.values()), some_of(sorted(old))
        text = f"They were failed over {duration((facts.at - since) / 1000)} ago, and nothing copies them: {names}."
        yield Finding("NO_SECOND_COPY", Severity.WARNING, text, state="NO_SECOND_COPY", since=since)


@rule(LinkStatus, "FAILBACK_INCOMPLETE")
def new_topics_have_returned(facts: LinkStatus) -> Iterator[Finding]:
    """Check that no topic that was created after a failover still has its source here, when the others have returned."""
    if mirrors := left_behind([topic.mirror for topic in facts.link.topics]):
        names = all_named(sorted(mirror.name for mirror in mirrors))
        text = f"The other topics have returned, but these are still mirrors on the remote cluster: {names}."
        yield Finding("FAILBACK_INCOMPLETE", Severity.WARNING, text, state="FAILBACK_INCOMPLETE")


@rule(LinkStatus, "QUOTA_EXCEEDED")
def quotas_suffice(facts: LinkStatus) -> Iterator[Finding]:
    """Check that no quota of a broker keeps mirror topics behind."""
    if late := [topic for topic in facts.link.topics if topic.is_held_by_quota]:
        causes = sorted({quota_text(quota, topic.mirror.direction) for topic in late for quota in topic.quotas})
        text = f"Behind, because {' and '.join(causes)}: {some_of([topic.mirror.name for topic in late])}."
        yield Finding("QUOTA_EXCEEDED", Severity.WARNING, text, state="THROTTLED")


def _retrying(code: str, stalls: Sequence[Stall], now: int) -> Finding:
    return Finding(code, Severity.ERROR, stall_text(stalls, now), state="RETRYING", since=stalls[0].since)


def _needs_remote(link: LinkNow) -> bool:
    """Return whether a link will use its remote cluster again. After a promote, that cluster may be gone for good."""
    return any(
        topic.mirror.stop is not Verb.PROMOTE or topic.mirror.phase is not Phase.STOPPED for topic in link.topics
    )


def _of_unavailable(link: LinkNow) -> tuple[str, Severity]:
    # In a drill, the remote cluster is still production's.
    copied = [
        topic.mirror
        for topic in link.topics
        if topic.entered.state is not MirrorTopicState.STOPPED or topic.mirror.is_in_drill
    ]
    if isinstance(link.error, AuthenticationFailedError):
        return "LINK_FAILED", Severity.ERROR  # The source works, and needs a valid password or certificate.
    if not copied:
        return "FORMER_SOURCE_DOWN" if link.topics else "REMOTE_DOWN", Severity.WARNING
    if all(mirror.direction is Direction.LOCAL_TO_REMOTE for mirror in copied):
        return "MIRROR_CLUSTER_DOWN", Severity.WARNING
    return "SOURCE_DOWN", Severity.UNKNOWN


def _silence(link: LinkNow, now: int) -> Heard | None:
    """Return when the source last responded if its next response is overdue, otherwise None."""
    # A source that never responded has some time, because mirroring may have just started.
    asked = [topic for topic in link.topics if topic.entered.state in _COPIED and topic.age_ms(now) > _SILENT_MS]
    heard = all_heard(topic.heard for topic in asked if READ_QUOTA not in topic.quotas)
    if heard is not None and not heard.oldest and link.lag is not None:  # These fetches have begun during the outage.
        heard = heard._replace(oldest=link.lag.heard_at)
    return heard if heard is not None and now - heard.oldest > _SILENT_MS else None


def _is_partly_silent(heard: Heard, now: int) -> bool:
    return now - heard.newest <= _SILENT_MS


def _silence_text(heard: Heard, now: int) -> str:
    how_long = f"for {duration((now - heard.oldest) / 1000)}" if heard.oldest else "since the engine started"
    if _is_partly_silent(heard, now):
        return f"Some partitions of the source have not been readable {how_long}."
    return f"The source has not responded {how_long}."
