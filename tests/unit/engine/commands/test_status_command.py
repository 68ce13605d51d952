"""What `clusterlink status` prints, and its exit codes."""

import json
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from unittest.mock import patch

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from clusterlink_engine.api.convert_problems import add_advice
from clusterlink_engine.checks.actions import Remedy, advice, command_for_all
from clusterlink_engine.checks.advice import KINDS, RUNBOOKS
from clusterlink_engine.cli import main, status
from clusterlink_engine.cli.shared.advice import action_lines
from clusterlink_proto import v1
from tests.support.commands import on_sleep

_TIME = Timestamp(seconds=1_800_000_000)
_PROBLEM = v1.Problem(
    severity=v1.SEVERITY_STOPPED,
    kind="mirror topic",
    name="t",
    link="a",
    state="FAILED",
    since=_TIME,
    reason="Another client\nwrote.",
    actions=[v1.Advice(command="clusterlink mirror rebuild t --link a")],
)


def _status(count: int) -> v1.Status:
    summary = v1.LinkSummary(
        name="a",
        state=v1.LINK_STATE_ACTIVE,
        shown_state="ACTIVE",
        mirror_topics={"ACTIVE": 2, "FAILED": 1},
        lag=v1.MirrorLag(records=3, partitions=1, as_of=_TIME, lag_ms=500),
        records_per_second=1234.5,
    )
    engine = v1.Engine(version="1", processes=[v1.EngineProcess(host="h", pid=7, shards=64)])
    problems = [_PROBLEM] * min(count, 100)
    return v1.Status(
        engine=engine, problems=problems, problem_count=count, causes=problems, cause_count=count, links=[summary]
    )


@pytest.mark.parametrize(("count", "code", "word"), [(0, 0, "HEALTHY"), (1, 1, "NEEDS_ATTENTION")])
def test_the_command_has_an_exit_code_for_scripts(
    count: int, code: int, word: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with patch.object(status, "ask", return_value=_status(count)):
        assert main.main(["status", "-o", "json"]) == code
        shown = json.loads(capsys.readouterr().out)
        assert main.main(["status"]) == code
    assert (shown["status"], shown["problem_count"], len(shown["problems"])) == (word, count, count)
    assert [problem["since"] for problem in shown["problems"]] == ["2027-01-15T08:00:00Z"] * count
    assert shown["links"][0] == {
        "name": "a",
        "state": "ACTIVE",
        "mirror_topics": {"ACTIVE": 2, "FAILED": 1},
        "lag_records": 3,
        "lag_seconds": 0.5,
        "last_heard_seconds": 0.0,
        "records_per_second": 1234.5,
        "slowed_partitions": 0,
        "shown_state": "ACTIVE",
        "failover": None,
        "recovery": None,
        "disaster": None,
        "idle_reason": "",
        "not_ready_reason": "",
        "copy_progress": None,
        "without_effect": [],
    }
    text = capsys.readouterr().out
    assert text.startswith("Everything is healthy." if code == 0 else "1 problem, the worst first:")
    assert "h (pid 7, 64 shards)" in text


def test_a_slowed_backlog_is_shown_and_is_healthy(capsys: pytest.CaptureFixture[str]) -> None:
    slowed = _status(0)
    slowed.links[0].slowed_partitions = 2
    with patch.object(status, "ask", return_value=slowed):
        assert main.main(["status"]) == 0
    assert (
        "Link a slows down the backlog of 2 partitions for clients of the destination. For full speed:\n"
        "  clusterlink link update a --config destination.clients.first=0\n"
    ) in capsys.readouterr().out


def test_each_problem_has_its_state_reason_and_command(capsys: pytest.CaptureFixture[str]) -> None:
    with patch.object(status, "ask", return_value=_status(120)):
        main.main(["status"])
    text = capsys.readouterr().out
    assert (
        "FAILED  mirror topic t of link a, since 2027-01-15 08:00:00 UTC\n  Another client\\nwrote.\n"
        "  Try: clusterlink mirror rebuild t --link a\n"
    ) in text
    assert "112 more; `clusterlink status -o json` lists up to 100." in text


def test_a_source_that_does_not_respond_to_needs_a_decision(capsys: pytest.CaptureFixture[str]) -> None:
    shown = _status(1)
    shown.causes[0].CopyFrom(v1.Problem(code="SOURCE_DOWN", kind="link", name="a", link="a", state="UNAVAILABLE"))
    add_advice(shown.causes[0])
    with patch.object(status, "ask", return_value=shown):
        main.main(["status"])
    text = capsys.readouterr().out
    assert "If the source will be back soon, wait" in text
    assert "  Try: clusterlink link check a\n  Or:  clusterlink failover a --dry-run\n" in text


def test_what_is_paused_is_not_forgotten(capsys: pytest.CaptureFixture[str]) -> None:
    shown = _status(0)
    shown.links[0].mirror_topics["PAUSED"] = 2
    shown.links.append(v1.LinkSummary(name="b", state=v1.LINK_STATE_PAUSED, mirror_topics={"LINK_PAUSED": 3}))
    with patch.object(status, "ask", return_value=shown):
        assert main.main(["status"]) == 0
    text = capsys.readouterr().out
    assert "healthy.\nPaused, so they get no new records: 2 mirror topics of link a, link b.\n" in text


def test_an_engine_that_does_not_respond_is_unknown(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.main(["status", "--engine", "127.0.0.1:1"]) == 2
    assert "the engine at 127.0.0.1:1 does not respond" in capsys.readouterr().err


def test_the_address_of_the_console_is_not_that_of_the_api(capsys: pytest.CaptureFixture[str]) -> None:
    """Their default ports are 7172 and 7171."""
    with HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        assert main.main(["status", "--engine", f"127.0.0.1:{server.server_port}"]) == 2
        server.shutdown()
    assert (
        "(the web console or another program responds there; the API has its own port, by default 7171)"
        in capsys.readouterr().err
    )


def _stop_after(refreshes: int) -> Callable[[float], None]:
    """Return a replacement of `sleep` that acts as Ctrl-C after some refreshes."""
    left = [None] * (refreshes - 1)

    def sleep(_seconds: float) -> None:
        if not left:
            raise KeyboardInterrupt
        left.pop()

    return sleep


def test_watching_refreshes_until_an_interrupt_and_returns_the_last_code(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    on_sleep(monkeypatch, _stop_after(3))
    with patch.object(status, "ask", side_effect=[_status(0), _status(0), _status(1)]):
        assert main.main(["status", "--watch"]) == 1
    printed = capsys.readouterr().out
    assert printed.count("Everything is healthy.") == 2
    assert printed.count("1 problem, the worst first:") == 1


def test_watching_continues_while_the_engine_is_away(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    on_sleep(monkeypatch, _stop_after(2))
    assert main.main(["status", "--watch", "--engine", "127.0.0.1:1"]) == 2
    assert capsys.readouterr().out.count("The engine at 127.0.0.1:1 does not respond") == 2
    assert main.main(["status", "--watch", "-o", "json"]) == 2
    assert "--watch shows a table" in capsys.readouterr().err


def test_each_kind_of_problem_names_a_runbook_that_exists():
    assert RUNBOOKS.keys() == KINDS.keys()
    assert [page for page in RUNBOOKS.values() if not (Path(__file__).parents[4] / page).exists()] == []


def test_the_advice_for_a_restore_deletes_nothing():
    preview = "clusterlink mirror truncate-and-restore --dry-run"
    assert advice(Remedy.RESTORE, "dr", "t").command == f"{preview} t --link dr"
    assert command_for_all(Remedy.RESTORE, "dr") == f"{preview} --link dr --all"
    assert not command_for_all(Remedy.FAILOVER, "dr")


@pytest.mark.parametrize("is_managed", [True, False])
def test_advice_has_the_lines_for_terraform_only_if_that_manages_the_object(is_managed):
    action = v1.Advice(command="clusterlink link pause a", terraform="paused = true")
    lines = action_lines(v1.Problem(actions=[action], is_managed_by_terraform=is_managed))
    assert ("     In Terraform: paused = true" in lines) is is_managed
