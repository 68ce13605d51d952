"""Commands that change mirror topics: waiting, cancelling and asking for confirmation."""

import json

import grpc
import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from clusterlink_engine.cli.mirror import commands
from clusterlink_engine.cli.shared import common, waiting
from clusterlink_proto import v1
from tests.support.commands import no_terminal, on_sleep, run, terminal
from tests.support.fake_engine import FakeEngine, Fault


def stopped(engine: FakeEngine) -> None:
    topic = engine.topics["orders"]
    topic.state, topic.stop = v1.MIRROR_TOPIC_STATE_STOPPED, v1.MIRROR_TOPIC_STOP_FAILOVER


@pytest.mark.parametrize(("verb", "state"), [("reverse-and-start", "ACTIVE"), ("reverse-and-pause", "PAUSED")])
def test_reversing_waits_until_the_direction_is_turned(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], verb: str, state: str
) -> None:
    assert run("mirror", verb, "orders", "--dry-run") == 0
    assert "possible" in capsys.readouterr().out
    assert engine.topics["orders"].stop == v1.MIRROR_TOPIC_STOP_UNSPECIFIED
    assert run("mirror", verb, "orders", "-o", "json") == 0
    (shown,) = json.loads(capsys.readouterr().out)["results"]
    assert (shown["reason"], shown["mirror_topic"]["direction"], shown["mirror_topic"]["state"]) == (
        "",
        "LOCAL_TO_REMOTE",
        state,
    )
    assert run("mirror", "list") == 0
    assert capsys.readouterr().out.splitlines()[1].split()[:5] == ["orders", "dr", "orders", "LOCAL_TO_REMOTE", state]


def test_what_is_waited_for_is_said_once_and_can_be_cancelled(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.waits_for = "producers still write to partition 0"
    assert run("mirror", "reverse-and-start", "orders", "--no-wait") == 0
    assert "PENDING_SYNCHRONIZE" in capsys.readouterr().out
    looks: list[float] = []

    def cancelled_by_another_operator(seconds: float) -> None:
        looks.append(seconds)
        if len(looks) == 3:
            assert run("mirror", "reverse-and-start", "orders", "--cancel") == 0

    on_sleep(monkeypatch, cancelled_by_another_operator)
    assert run("mirror", "reverse-and-start", "orders") == 1
    printed = capsys.readouterr()
    assert printed.err.splitlines() == [
        "waiting: producers still write to partition 0",
        "1 mirror topic mirrored as before.",
        "0 mirror topics reversed, 1 failed.",
    ]
    assert "the operation was cancelled; it is a mirror topic as before" in printed.out


def test_an_operation_is_not_complete_because_the_engine_ends(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.waits_for = "something"
    engine.always |= dict.fromkeys(("WatchOperation", "GetOperation"), Fault(grpc.StatusCode.UNAVAILABLE))
    assert run("mirror", "promote", "orders", "--timeout", "0") == waiting.EXIT_WAITING
    assert "0 mirror topics promoted, 1 waiting." in capsys.readouterr().err


def test_an_interrupt_leaves_it_to_the_engine(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.waits_for = "something"

    def interrupted(_seconds: float) -> None:
        raise KeyboardInterrupt

    on_sleep(monkeypatch, interrupted)
    assert run("mirror", "promote", "orders") == 1
    assert "the engine continues the operation" in capsys.readouterr().err
    assert engine.topics["orders"].stop == v1.MIRROR_TOPIC_STOP_PROMOTE


def test_a_link_of_one_direction_does_not_go_back(engine: FakeEngine, capsys: pytest.CaptureFixture[str]) -> None:
    engine.links["dr"].mode = v1.LINK_MODE_DESTINATION
    assert run("mirror", "reverse-and-start", "orders") == 1
    assert capsys.readouterr().err == "clusterlink: The link dr has one direction.\n"


def test_what_a_restore_discards_is_shown(engine: FakeEngine, capsys: pytest.CaptureFixture[str]) -> None:
    stopped(engine)
    assert run("mirror", "truncate-and-restore", "orders", "--dry-run") == 0
    assert [line.split() for line in capsys.readouterr().out.splitlines()] == [
        ["PARTITION", "TRUNCATED", "TO", "DISCARDED"],
        ["0", "100", "0"],
        ["1", "120", "17"],
    ]
    assert run("mirror", "truncate-and-restore", "orders", "--dry-run", "-o", "json") == 0
    assert json.loads(capsys.readouterr().out)["messages_truncated"] == 17
    assert engine.topics["orders"].state == v1.MIRROR_TOPIC_STATE_STOPPED


def test_nothing_is_discarded_unless_the_operator_agrees(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    stopped(engine)
    no_terminal(monkeypatch)
    assert run("mirror", "truncate-and-restore", "orders") == 2
    printed = capsys.readouterr().err
    assert "It is deleted on the remote cluster" in printed
    assert "has 17 records that only the remote cluster has" in printed
    assert printed.endswith("clusterlink: there is no terminal to ask for confirmation; add --yes to confirm\n")
    for response in ("n\n", "\n", ""):
        terminal(monkeypatch, response)
        assert run("mirror", "truncate-and-restore", "orders") == 1
        assert capsys.readouterr().err.endswith("Continue? [y/N] clusterlink: cancelled; nothing was changed.\n")
    assert "StartOperation" not in engine.calls


@pytest.mark.parametrize("arguments", [["--yes"], []])
def test_a_restore_is_waited_for(
    engine: FakeEngine,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    arguments: list[str],
) -> None:
    stopped(engine)
    terminal(monkeypatch, "y\n")
    assert run("mirror", "truncate-and-restore", "orders", *arguments) == 0
    printed = capsys.readouterr()
    assert ("Continue?" in printed.err) == (not arguments)
    assert dict(line.split(None, 1) for line in printed.out.splitlines()[:5])["direction"] == "LOCAL_TO_REMOTE"


def test_a_topic_is_only_deleted_with_its_mirror_if_the_operator_agrees(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.topics["orders"].direction = v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
    no_terminal(monkeypatch)
    assert run("mirror", "delete", "orders", "--delete-topic") == 2
    assert "on the remote cluster will be deleted with its data" in capsys.readouterr().err
    assert run("mirror", "delete", "orders", "--delete-topic", "--yes") == 0
    assert engine.disposals == {"orders": v1.TOPIC_DISPOSAL_DELETE_TOPIC}


def test_a_topic_that_failed_is_rebuilt_only_if_the_operator_agrees(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    no_terminal(monkeypatch)
    assert run("mirror", "rebuild", "orders") == 0
    assert capsys.readouterr().err == "orders is neither FAILED nor DEGRADED, so nothing is changed.\n"
    engine.fail_mirror_topic("orders")
    assert run("mirror", "rebuild", "orders") == 2
    printed = capsys.readouterr().err
    assert (
        "The topic of orders on the local cluster will be deleted with its data and copied again from the start."
        in printed
    )
    assert engine.topics["orders"].state == v1.MIRROR_TOPIC_STATE_FAILED
    assert run("mirror", "rebuild", "orders", "--yes") == 0
    assert engine.topics["orders"].state == v1.MIRROR_TOPIC_STATE_ACTIVE


def test_warnings_are_shown_and_cleared(engine: FakeEngine, capsys: pytest.CaptureFixture[str]) -> None:
    topic = engine.topics["orders"]
    topic.state, topic.state_detail = v1.MIRROR_TOPIC_STATE_DEGRADED, "Records may be missing."
    topic.warnings.add(code="RECORDS_MAY_BE_MISSING", message="Records may be missing.")
    assert run("mirror", "list") == 0
    listed = capsys.readouterr().out.splitlines()[1]
    assert "  DEGRADED  " in listed
    assert listed.endswith("  Records may be missing.")
    assert run("mirror", "clear-warnings", "orders") == 0
    assert (topic.state, list(topic.warnings)) == (v1.MIRROR_TOPIC_STATE_ACTIVE, [])


@pytest.mark.parametrize("state", ["CREATING", "SEEDING", "PAUSED"])
def test_one_that_is_not_finished_takes_its_topic_along_only_if_the_operator_agrees(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, state: str
) -> None:
    engine.topics["orders"].state = v1.MirrorTopicState.Value(f"MIRROR_TOPIC_STATE_{state}")
    engine.topics["orders"].incomplete = True
    no_terminal(monkeypatch)
    assert run("mirror", "delete", "orders") == 2
    assert "will be deleted with its data. The first copy of orders is not complete." in capsys.readouterr().err
    assert not engine.disposals
    assert run("mirror", "delete", "orders", "--yes") == 0
    assert engine.disposals == {"orders": v1.TOPIC_DISPOSAL_KEEP_TOPIC}


def test_a_failover_says_what_is_missing_and_asks(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without a terminal it never waits for a response, and refuses a whole link."""
    topic = engine.topics["orders"]
    missing = "21,502 records of 2 partitions are missing as of 2027-01-15 08:00:00 UTC (62 s before)"
    topic.lag.CopyFrom(
        v1.MirrorLag(records=21_502, partitions=2, as_of=Timestamp(seconds=1_800_000_000), age_ms=62_000)
    )
    assert run("mirror", "failover", "orders", "--dry-run") == 0
    assert missing in capsys.readouterr().err
    no_terminal(monkeypatch)
    assert run("mirror", "failover", "--link", "dr", "--all") == 2
    assert "add --yes" in capsys.readouterr().err
    terminal(monkeypatch, "n\n")
    assert run("mirror", "failover", "orders") == 1
    assert topic.state == v1.MIRROR_TOPIC_STATE_ACTIVE
    terminal(monkeypatch, "y\n")
    assert run("mirror", "failover", "orders") == 0
    assert missing in capsys.readouterr().err
    assert topic.state == v1.MIRROR_TOPIC_STATE_STOPPED


@pytest.mark.parametrize("is_closed", [False, True])
def test_a_script_fails_named_topics_over_without_a_question(engine, capsys, monkeypatch, is_closed):
    no_terminal(monkeypatch)
    if is_closed:
        monkeypatch.setattr("sys.stdin", None)
    assert run("mirror", "failover", "orders") == 0
    assert "Failover of the mirror topic orders" in capsys.readouterr().err
    assert engine.topics["orders"].state == v1.MIRROR_TOPIC_STATE_STOPPED


@pytest.mark.parametrize(("response", "code"), [("n\n", 1), ("y\n", 0), (None, 0)])
def test_deleting_a_live_mirror_topic_asks_only_at_a_terminal(
    engine: FakeEngine,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    response: str | None,
    code: int,
) -> None:
    if response is None:
        no_terminal(monkeypatch)
    else:
        terminal(monkeypatch, response)
    assert run("mirror", "delete", "orders") == code
    assert ("Continue?" in capsys.readouterr().err) == (response is not None)
    assert ("orders" in engine.topics) == bool(code)


def test_several_mirror_topics_are_created_only_if_all_can_be(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in ("a", "b"):
        engine.create_source_topic(name)
    assert run("mirror", "create", "a", "typo", "--link", "dr") == 1
    assert "Nothing was created." in capsys.readouterr().err
    assert run("mirror", "create", "a", "b", "--link", "dr", "--source-topic", "a") == 2
    assert run("mirror", "create", "a", "b", "--link", "dr", "--dry-run") == 0
    assert set(engine.topics) == {"orders"}
    capsys.readouterr()
    assert run("mirror", "create", "a", "--link", "dr", "b", "-o", "json") == 0
    assert [one["name"] for one in json.loads(capsys.readouterr().out)["mirror_topics"]] == ["a", "b"]
    assert set(engine.topics) == {"orders", "a", "b"}


@pytest.mark.parametrize("others", [(), ("payments",)])
def test_a_mistyped_source_topic_gets_a_suggestion(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, others: tuple[str, ...]
) -> None:
    create = ("mirror", "create", "ordrs", *others, "--link", "dr")  # codespell:ignore
    assert run(*create) == 1  # This engine cannot list topics.
    refusal = capsys.readouterr().err
    assert "does not exist" in refusal

    def ask(channel: grpc.Channel, request: object) -> object:
        if request == v1.ListSourceTopicsRequest(link="dr"):
            return v1.ListSourceTopicsResponse(names=["orders", "payments"])
        return common.ask(channel, request)

    monkeypatch.setattr(commands, "ask", ask)
    assert run(*create) == 1
    assert capsys.readouterr().err == refusal.replace("cluster.", 'cluster. Did you mean "orders"?')
