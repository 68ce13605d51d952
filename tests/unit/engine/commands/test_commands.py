"""Checks, comparisons, output formats and wrong arguments on the command line."""

import json
import re

import pytest
import yaml

from clusterlink_engine.cli.verification.by_engine import progress
from clusterlink_proto import v1
from tests.support.commands import run
from tests.support.fake_engine import FakeEngine


def test_checking_a_link_prints_a_table_and_the_commands_that_mend_it(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str]
) -> None:
    engine.checks = [
        v1.LinkCheck(
            check="bootstrap servers",
            side=v1.LINK_SIDE_REMOTE,
            needed_by="mirroring",
            status=v1.CHECK_STATUS_PRESENT,
            required=True,
        ),
        v1.LinkCheck(check="clock", side=v1.LINK_SIDE_LOCAL, needed_by="mirroring", status=v1.CHECK_STATUS_UNKNOWN),
    ]
    assert run("link", "check", "dr") == 0
    assert [line.split() for line in capsys.readouterr().out.splitlines()] == [
        ["CHECK", "CLUSTER", "NEEDED", "BY", "STATUS", "DETAIL"],
        ["bootstrap", "servers", "remote", "mirroring", "PRESENT"],
        ["clock", "local", "mirroring", "UNKNOWN"],
    ]
    missing = v1.LinkCheck(check="READ on source topics", status=v1.CHECK_STATUS_MISSING, command="kafka-acls.sh --add")
    engine.checks += [missing, missing]  # by one command
    assert run("link", "check", "new", "--remote-bootstrap-server", "a:1", "--topic", "orders") == 1
    assert capsys.readouterr().out.endswith(
        "\n\nRun these commands to grant the missing permissions:\nkafka-acls.sh --add\n"
    )
    assert engine.calls[-4:] == ["CheckLink", "GetEngine", "CheckNewLink", "CreateLink(validate_only)"]
    assert run("link", "check", "dr", "-o", "json") == 1
    assert [row["required"] for row in json.loads(capsys.readouterr().out)["checks"]] == [True, False, False, False]
    away = v1.LinkCheck(
        check="bootstrap servers",
        side=v1.LINK_SIDE_REMOTE,
        status=v1.CHECK_STATUS_MISSING,
        detail="a:1 did not respond.",
    )
    engine.checks[:] = [away]
    assert run("link", "check", "dr") == 1
    assert capsys.readouterr().out.count("a:1 did not respond.") == 1
    engine.checks += [v1.LinkCheck(check=f"check {number}", status=v1.CHECK_STATUS_PRESENT) for number in range(20)]
    assert run("link", "check", "dr") == 1
    assert capsys.readouterr().out.endswith("\n\n1 check failed:\nbootstrap servers (remote): a:1 did not respond.\n")
    assert run("link", "check", "new", "--mode", "BIDIRECTIONAL") == 2
    assert "--remote-bootstrap-server" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["link", "update", "dr"], "nothing to change"),
        (["link", "update", "dr", "--config", "nonsense"], "is not a property"),
        (["link", "update", "dr", "--config-file", "/nonexistent"], "/nonexistent: cannot be read"),
        (["link", "update", "dr", "--config", "acl.sync.ms=soon"], "whole number"),
    ],
)
def test_wrong_arguments_have_a_line_and_an_exit_code_of_their_own(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], arguments: list[str], words: str
) -> None:
    assert run(*arguments) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith("clusterlink: ")
    assert words in line


def test_yaml_says_what_json_says(engine: FakeEngine, capsys: pytest.CaptureFixture[str]) -> None:
    engine.topics["orders"].state_detail = "a: b, \x1b[31mred\n- no list"
    for command in (("mirror", "list"), ("mirror", "describe", "orders"), ("link", "configuration", "list", "dr")):
        assert run(*command, "-o", "json") == 0
        told = re.sub('"state_since": ".*"', '"state_since": ""', capsys.readouterr().out)
        assert run(*command, "-o", "yaml") == 0
        printed = re.sub("state_since: .*", "state_since: ''", capsys.readouterr().out)
        assert yaml.safe_load(printed) == json.loads(told)
        assert "\x1b" not in printed


def test_verify_asks_the_engine_without_settings(engine: FakeEngine, capsys: pytest.CaptureFixture[str]) -> None:
    assert run("verify", "dr") == 0
    assert "1 of 1 mirror topic compared" in capsys.readouterr().out
    difference = v1.RecordDifference(
        mirror_topic="orders", partition=3, offset=17, kind="value", source="a", mirror="b"
    )
    engine.verified = v1.Verification(
        state=v1.VERIFICATION_STATE_DIFFERENT, difference_count=1, differences=[difference]
    )
    assert run("verify", "dr", "orders") == 1
    assert re.search(r"orders +3 +17 +value +a +b", capsys.readouterr().out)
    engine.verified = v1.Verification(
        state=v1.VERIFICATION_STATE_INCOMPLETE, not_compared=[v1.NotCompared(mirror_topic="orders", reason="no leader")]
    )
    assert run("verify", "dr", "-o", "json") == 3
    printed = capsys.readouterr()
    assert json.loads(printed.out)["state"] == "INCOMPLETE"
    assert "not compared: orders: no leader" in printed.err


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (["typo"], 3, "There is no link typo."),
        (["dr", "--from", "5"], 2, "--from needs --config"),
        (["dr", "--config", "x", "--engine", "127.0.0.1:1"], 2, "remove one of them"),
    ],
)
def test_verify_by_the_engine_refuses(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], arguments: list[str], code: int, message: str
) -> None:
    assert run("verify", *arguments) == code
    assert message in capsys.readouterr().err


def test_checks_that_one_failure_prevents_share_a_row(engine: FakeEngine, capsys: pytest.CaptureFixture[str]) -> None:
    remote, local = v1.LINK_SIDE_REMOTE, v1.LINK_SIDE_LOCAL
    engine.checks = [
        v1.LinkCheck(check="bootstrap servers", side=remote, status=v1.CHECK_STATUS_MISSING, detail="refused"),
        *(v1.LinkCheck(check=f"r{n}", side=remote, status=v1.CHECK_STATUS_UNKNOWN, detail="away") for n in range(20)),
        *(v1.LinkCheck(check=f"l{n}", side=local, status=v1.CHECK_STATUS_PRESENT, detail=str(n)) for n in range(17)),
    ]
    assert run("link", "check", "dr") == 1
    assert [" ".join(line.split()) for line in capsys.readouterr().out.splitlines()[1:5]] == [
        "bootstrap servers remote MISSING refused",
        "20 other checks remote UNKNOWN away",
        "17 other checks local PRESENT",
    ]
    assert run("link", "check", "dr", "-o", "json") == 1
    assert len(json.loads(capsys.readouterr().out)["checks"]) == 38


@pytest.mark.parametrize(
    ("offsets", "records", "sample", "start"),
    [(0, 0, 100, "0%: 0 of 2"), (1000, 250, 100, "25%: "), (1000, 50, 10, "50%: "), (10, 20, 100, "99%: ")],
)
def test_the_progress_of_a_verification_has_a_percentage(offsets: int, records: int, sample: float, start: str) -> None:
    found = v1.Verification(
        state=v1.VERIFICATION_STATE_RUNNING, mirror_topic_count=2, offset_count=offsets, records_compared=records
    )
    assert progress(found, sample).startswith(start)
