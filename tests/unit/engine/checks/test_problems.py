"""What needs the attention of an operator, as `GetStatus` reports it."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from clusterlink_engine.api.convert_problems import problems
from clusterlink_engine.base.errors import AuthenticationFailedError, ClusterUnavailableError, KafkaError, Side
from clusterlink_engine.base.retries import RETRYING, Stall
from clusterlink_engine.checks.actions import allowed
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.checks.facts.status import EngineStatus
from clusterlink_engine.checks.finding import Requirement, Severity
from clusterlink_engine.checks.permissions import AUTHENTICATION
from clusterlink_engine.checks.problems import find
from clusterlink_engine.coordination.lost_processes import LostProcess
from clusterlink_engine.lifecycle.status.overview import LinkNow, Snapshot, TopicNow
from clusterlink_engine.model.lag import Heard, TopicLag, combined
from clusterlink_engine.model.link_scope import LinkScope
from clusterlink_engine.model.links import Direction, Link, RemoteCluster
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, Replacement
from clusterlink_engine.model.shards import ShardOwner
from clusterlink_engine.model.states import Entered, LinkState, MirrorError, MirrorTopicState
from clusterlink_engine.sync.task import TaskError
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb
from tests.support.stored import mirror_topic

NOW = datetime(2027, 1, 15, 8, tzinfo=UTC)
NOW_MS = int(NOW.timestamp() * 1000)
DOWN = ClusterUnavailableError("No broker responds.", side=Side.REMOTE)


def topic(
    name: str,
    state: str = "ACTIVE",
    *,
    silent_ms: int = 0,
    records: int = 0,
    unknown: int = 0,
    lag_ms: int = 0,
    minutes: int = 10,
    warns: bool = False,
    is_asked: bool = True,
    error: MirrorError = MirrorError.FOREIGN_WRITE,
    **stored: Any,
) -> TopicNow:
    """Return a mirror topic that has been in its state for some minutes."""
    heard_at = 0 if unknown else NOW_MS - silent_ms
    values = {"partition_count": 1, "replication_factor": 1, "phase": Phase.ACTIVE, "source_topic_id": "1" * 32}
    mirror = mirror_topic(**{"name": name, "link": "a", "source_topic": name, **values, **stored})
    return TopicNow(
        mirror,
        Entered(MirrorTopicState(state), NOW - timedelta(minutes=minutes)),
        TopicLag(records, int(records > 0), unknown, heard_at, -1 if unknown else lag_ms or silent_ms),
        warns,
        Heard(heard_at, heard_at) if is_asked else None,
        {error} if state == "FAILED" else (),
    )


def link(
    *topics: TopicNow,
    state: str = "ACTIVE",
    error: KafkaError | None = None,
    tasks: dict[str, Sequence[TaskError]] | None = None,
) -> LinkNow:
    """Return a link with these mirror topics."""
    stored = Link(name="a", link_id="1", producer_id=1, remote=RemoteCluster(bootstrap_servers=("b:1",)))
    lags = [each.lag for each in topics if each.entered.state is not MirrorTopicState.STOPPED]
    entered = Entered(LinkState(state), NOW - timedelta(minutes=1))
    return LinkNow(stored, entered, error, tasks or {}, topics, combined(lags) if lags else None, 0.0)


def described(mirror: MirrorTopic) -> Described:
    """Return the API's description, as far as the texts need it."""
    actions = allowed(LinkScope(link().link, [mirror]), MirrorTopicState.FAILED, has_warnings=True, may_clear=True)
    return Described(
        allowed_actions=actions,
        name=mirror.name,
        link=mirror.link,
        error="FOREIGN_WRITE",
        error_message="Another client wrote.",
        state_detail="3 offsets are missing",
        warnings=["Records may be missing."],
    )


def without_source(problem: v1.Problem) -> bool:
    return any(action.code == "FAILOVER_ALL" for action in problem.actions)


def seen(*links: LinkNow, missing: Any = None) -> list[v1.Problem]:
    """Return the problems of links."""
    found = find(EngineStatus(Snapshot(NOW_MS, links)), lambda _: missing or {})
    return list(problems(filter(None, found), described))


def test_nothing_needs_attention_while_everything_is_copied_or_paused_by_a_user() -> None:
    assert not seen(link(topic("t"), topic("p", "PAUSED", silent_ms=9000), topic("s", "STOPPED")))
    assert not seen(link(topic("t", "LINK_PAUSED"), state="PAUSED"))
    assert not seen(link(topic("new", unknown=3, minutes=0)))
    assert not seen(link(topic("t", "PENDING_STOPPED", minutes=0, phase=Phase.PROMOTING, stop=Verb.PROMOTE)))


def test_the_worst_comes_first_with_the_command_that_helps() -> None:
    errors = [TaskError("INTERNAL", "It failed."), TaskError("AUTHORIZATION_ERROR", "READ is missing.")]
    found = seen(
        link(
            topic("odd", "DEGRADED", warns=True),
            topic("late", lag_ms=90_000),
            topic("bad topic", "FAILED"),
            topic("was odd", "STOPPED", warns=True, phase=Phase.STOPPED),
            tasks={"AclSync": errors, "TopicConfigsSync": errors[:1]},
        )
    )
    assert [(problem.state, problem.name, problem.actions[0].command) for problem in found] == [
        ("FAILED", "bad topic", "clusterlink mirror repair --differences recopy 'bad topic' --link a"),
        ("AUTHORIZATION_ERROR", "AclSync", "clusterlink link check a"),
        ("ACTIVE", "late", "clusterlink mirror describe late --link a"),
        ("DEGRADED", "odd", "clusterlink verify a odd"),
        ("STOPPED", "was odd", "clusterlink mirror clear-warnings 'was odd' --link a"),
        ("INTERNAL", "TopicConfigsSync", "clusterlink link task list a"),
    ]
    assert found[0].reason == "FOREIGN_WRITE: Another client wrote."
    assert found[0].help.startswith("If another client writes to the topic, stop it first.")
    assert found[1].reason == "READ is missing. (1 more error)"
    assert found[2].reason == "It is 90 s behind its source: 3 offsets are missing."


@pytest.mark.parametrize(("state", "shown"), [("ACTIVE", "SILENT"), ("UNAVAILABLE", "UNAVAILABLE")])
def test_a_dead_source_is_one_problem_with_all_records_at_risk(state: str, shown: str) -> None:
    """A frozen broker keeps its connections open, so the link can be ACTIVE for half a minute."""
    topics = [topic(name, silent_ms=62_000, records=100) for name in ("t", "u")]
    found = seen(link(*topics, topic("f", "FAILED"), state=state, error=DOWN if state == "UNAVAILABLE" else None))
    assert [(problem.state, problem.name) for problem in found] == [(shown, "a"), ("FAILED", "f")]
    assert "The source has not responded for 62 s. 200 records of 2 partitions are missing" in found[0].reason
    assert "as of 2027-01-15 07:58:58 UTC (62 s before)" in found[0].reason


@pytest.mark.parametrize(("state", "shown"), [("ACTIVE", "SILENT"), ("UNAVAILABLE", "UNAVAILABLE")])
def test_after_a_restart_the_lag_of_a_dead_source_is_unknown(state: str, shown: str) -> None:
    (found,) = seen(link(topic("t", unknown=3), state=state, error=DOWN if state == "UNAVAILABLE" else None))
    assert found.state == shown
    assert "It is unknown how many records are missing, because the source has not responded." in found.reason


def test_partitions_that_cannot_be_read_are_not_the_whole_source() -> None:
    (found,) = seen(link(topic("t"), topic("u", silent_ms=62_000)))
    assert found.reason.startswith("Some partitions of the source have not been readable for 62 s.")
    assert (found.state, found.actions[0].command) == ("PARTLY_SILENT", "clusterlink mirror list --link a")
    assert not without_source(found)


def test_a_source_that_refuses_the_password_is_no_reason_to_fail_over() -> None:
    refused = AuthenticationFailedError("The user is rejected.", side=Side.REMOTE)
    (found,) = seen(link(topic("t", silent_ms=62_000, records=100), state="UNAVAILABLE", error=refused))
    assert (found.severity, found.actions[0].command) == (v1.SEVERITY_STOPPED, "clusterlink link check a")
    assert "100 records of 1 partition are missing" in found.reason
    assert not without_source(found)


def test_a_failover_does_not_help_if_the_cluster_with_the_mirrors_is_down() -> None:
    """After a reversal, the source is the local cluster."""
    turned = topic("t", direction=Direction.LOCAL_TO_REMOTE)
    (found,) = seen(link(turned, topic("s", "STOPPED"), state="UNAVAILABLE", error=DOWN))
    assert (found.state, found.severity) == ("UNAVAILABLE", v1.SEVERITY_DOUBTFUL)
    assert not without_source(found)
    (found,) = seen(link(turned, topic("u"), state="UNAVAILABLE", error=DOWN))
    assert without_source(found)


@pytest.mark.parametrize("error", list(MirrorError))
def test_each_failure_has_the_same_command_and_warns_of_an_only_copy(error: MirrorError) -> None:
    (found,) = seen(link(topic("t", "FAILED", error=error)))
    has_only_copy = error.startswith("SOURCE_") or error is MirrorError.UNEXPECTED_TRUNCATION
    assert ("A failover keeps them, and a new copy takes them out of the topic." in found.reason) is has_only_copy
    assert found.actions[0].command == "clusterlink mirror repair --differences recopy t --link a"
    assert {action.code for action in found.actions[1:]} <= {"FAILOVER"}


def test_a_repair_is_possible_in_a_first_copy_but_not_without_a_source() -> None:
    scope = LinkScope(link().link, [topic("t", phase=Phase.SEEDING).mirror])
    for has_source in (True, False):
        actions = allowed(scope, MirrorTopicState.FAILED, has_warnings=False, may_clear=False, has_source=has_source)
        assert ("REPAIR" in actions) is has_source


def test_shifted_records_have_a_problem_of_their_own() -> None:
    failed = replace(topic("t", "FAILED"), errors={MirrorError.FOREIGN_WRITE}, has_wrong_records=True)
    (found,) = seen(link(failed))
    assert (found.code, found.actions[0].code) == ("WRONG_RECORDS", "REPAIR")


def test_one_partition_whose_source_has_lost_records_decides() -> None:
    mixed = replace(topic("t", "FAILED"), errors={MirrorError.FOREIGN_WRITE, MirrorError.UNEXPECTED_TRUNCATION})
    assert [problem.code for problem in seen(link(mixed))] == ["MAY_BE_ONLY_COPY"]


def test_a_finished_failover_is_not_advised_again() -> None:
    (found,) = seen(link(topic("t", "STOPPED", phase=Phase.STOPPED), state="UNAVAILABLE", error=DOWN))
    assert (found.code, found.actions[-1].command) == ("FORMER_SOURCE_DOWN", "clusterlink link pause a")
    assert not without_source(found)


def test_commands_are_safe_for_a_name_that_looks_like_an_option() -> None:
    (found,) = seen(link(topic("--all", "FAILED")))
    assert [action.command for action in found.actions] == [
        "clusterlink mirror repair --differences recopy --link a -- --all"
    ]


def test_what_keeps_failing_is_a_problem_with_its_cause_and_age() -> None:
    stall = Stall(NOW_MS - 25_000, RETRYING, "", "t", "seeding", "The policy refuses segment.bytes.")
    (found,) = seen(link(replace(topic("t", "SEEDING"), stalls=[stall])))
    assert found.reason == "Seeding has failed for 25 s: The policy refuses segment.bytes."
    assert found.since.ToMilliseconds() == stall.since


@pytest.mark.parametrize(
    ("state", "seconds", "codes"),
    [("ACTIVE", 29, []), ("ACTIVE", 31, ["STALLED"]), ("SEEDING", 31, []), ("SEEDING", 121, ["WAITING"])],
)
def test_a_mirror_topic_without_errors_needs_evidence(state: str, seconds: int, codes: list[str]) -> None:
    still = replace(topic("t", state), worked_at=NOW_MS - seconds * 1000)
    assert [problem.code for problem in seen(link(still))] == codes


def test_a_lasting_doubt_does_not_hide_that_nothing_is_copied() -> None:
    extra = Stall(NOW_MS - 900_000, "EXTRA_PARTITIONS", "", "t", "following", "It has 3 partitions.")
    assert [one.code for one in seen(link(replace(topic("t"), stalls=[extra])))] == ["EXTRA_PARTITIONS"]
    assert [one.code for one in seen(link(replace(topic("t"), stalls=[extra], worked_at=1)))] == ["STALLED"]


def test_records_that_retention_has_deleted_are_a_problem() -> None:
    (found,) = seen(link(replace(topic("t"), lost=40)))
    assert (found.code, "40 offsets" in found.reason) == ("RECORDS_LOST", True)


def test_a_source_that_is_not_asked_is_not_silent() -> None:
    """The mirror has no leader, so the engine fetches nothing for it."""
    (found,) = seen(link(topic("t", silent_ms=62_000, is_asked=False)))
    assert (found.kind, found.reason) == ("mirror topic", "It is 62 s behind its source: 3 offsets are missing.")


def test_a_partition_whose_lag_stays_unknown() -> None:
    (found,) = seen(link(topic("t"), topic("u", unknown=3, is_asked=False)))
    assert (found.name, found.reason) == ("u", "The lag of 3 partitions is unknown: 3 offsets are missing.")


@pytest.mark.parametrize(
    ("state", "stored", "shown", "operation"),
    [
        ("PENDING_STOPPED", {"phase": Phase.PROMOTING, "stop": Verb.PROMOTE}, "PENDING_STOPPED", "promote"),
        ("PENDING_SYNCHRONIZE", {"phase": Phase.PROMOTING, "stop": Verb.REVERSE_AND_START}, "", "reverse"),
        ("PENDING_MIRROR", {"phase": Phase.REVERSING}, "PENDING_MIRROR", "reverse"),
        ("CREATING", {"phase": Phase.DETACHING}, "DETACHING", "detach"),
        ("CREATING", {"phase": Phase.DELETING}, "DELETING", "deletion"),
        ("CREATING", {"phase": Phase.CREATING}, "CREATING", "creation"),
        ("PENDING_SETUP_FOR_RESTORE", {"phase": Phase.CLEARING, "restoring": True}, "", "restore"),
    ],
)
def test_an_operation_that_waits_says_for_what(state: str, stored: dict[str, Any], shown: str, operation: str) -> None:
    (found,) = seen(link(topic("t", state, **stored)))
    assert found.severity == v1.SEVERITY_DOUBTFUL
    assert found.state == (shown or state)
    assert found.reason == f"The {operation} has not ended after 10 min: 3 offsets are missing."


def test_a_promote_that_waits_for_a_dead_source_needs_a_decision() -> None:
    waiting = topic("t", "PENDING_STOPPED", phase=Phase.PROMOTING, stop=Verb.PROMOTE)
    first, second = seen(link(waiting, state="UNAVAILABLE", error=DOWN))
    assert (first.severity, second.name, second.severity) == (v1.SEVERITY_SILENT, "t", v1.SEVERITY_STOPPED)


def test_problems_of_the_engine_itself() -> None:
    lost = LostProcess(ShardOwner(slot=1, host="engine-2", pid=7, process=""), NOW)
    findings = find(EngineStatus(Snapshot(NOW_MS, []), ["Changes cannot be stored."], [lost]), lambda _: {})
    found = list(problems(filter(None, findings)))
    assert [(problem.kind, problem.state) for problem in found] == [("engine", "WARNING"), ("engine", "PROCESS_GONE")]
    assert found[0].reason == "Changes cannot be stored."
    assert "pid 7 on engine-2 does not respond" in found[1].reason


def test_missing_permissions_are_one_problem_of_their_link() -> None:
    needs = [Requirement(f"READ on {name}", Side.REMOTE, "mirroring") for name in "abcd"]
    rows = {row: row.found("PERMISSION", Severity.ERROR) for row in needs}
    (found,) = seen(link(topic("t")), missing=rows)
    assert (found.severity, found.state, found.actions[0].command) == (
        v1.SEVERITY_PERMISSION,
        "PERMISSION_MISSING",
        "clusterlink link check a",
    )
    first = "READ on a on the remote cluster (for mirroring)"
    assert found.reason.startswith(f"4 permissions are missing: {first}, ")
    assert found.reason.endswith(" and 1 more.")


def test_an_expired_password_is_a_problem_although_copying_continues() -> None:
    row = Requirement(AUTHENTICATION, Side.REMOTE, "mirroring")
    rows = {row: row.found("AUTHENTICATION", Severity.ERROR, "The user is rejected.")}

    def found(now: LinkNow) -> list[str]:
        return [f"{problem.state} {problem.reason}" for problem in seen(now, missing=rows)]

    expected = "LOGIN_REFUSED New connections are refused, and the existing ones will not last: The user is rejected."
    assert found(link(topic("t"))) == [expected]
    (down,) = found(link(topic("t"), state="UNAVAILABLE", error=DOWN))
    assert down.startswith("UNAVAILABLE")


def test_an_undo_that_has_not_ended_is_a_problem_without_its_operation() -> None:
    restoring = topic("t", "PENDING_RESTORE")
    restoring = replace(restoring, mirror=restoring.mirror.changed(replacement=Replacement(restoring=True)))
    (found,) = seen(link(restoring))
    assert (found.code, found.ends_by_itself) == ("RESTORING", True)
