"""The command line refuses an older engine, which would ignore the fields of a request that it does not know."""

import grpc
import pytest

from clusterlink_engine import __version__
from clusterlink_engine.api.convert_problems import status_without_leader
from clusterlink_proto.versions import why_too_old
from tests.compatibility.scripts import COMMANDS
from tests.support.commands import run
from tests.support.fake_engine import Fault

# Exit codes of the commands that tell "unknown" from a bad result.
_UNKNOWN = {"status": 2, "link readiness x": 2, "verify x": 3}


@pytest.mark.parametrize(
    ("engine_version", "is_accepted"),
    [("1.2.0", True), ("1.2.9", True), ("1.10.0", True), ("2.0.0rc1", True), ("1.1.9", False), ("0.9.0", False)],
)
def test_only_the_first_two_numbers_count(engine_version, is_accepted):
    assert (not why_too_old("host:1", engine_version, "client", "1.2.3")) is is_accepted


def test_no_command_reaches_an_older_engine(engine, capsys):
    engine.version = "0.5.0"
    for command in COMMANDS:
        if command == "health":
            continue
        engine.calls.clear()
        assert run(*command.split()) == _UNKNOWN.get(command, 1), command
        assert engine.calls == ["GetStatus" if command == "status" else "GetEngine"], command
        printed = capsys.readouterr()
        assert not printed.out, command
        for part in (engine.endpoint, "version 0.5.0", f"version {__version__}", "Upgrade the engine"):
            assert part in printed.err, command


def test_a_command_asks_for_the_version_once(engine):
    assert run("mirror", "pause", "orders") == 0
    assert engine.calls == ["GetEngine", "ChangeMirrorTopics(validate_only)", "ChangeMirrorTopics"]


def test_nothing_is_sent_while_the_version_is_unknown(engine):
    engine.inject("GetEngine", Fault(grpc.StatusCode.UNAVAILABLE, reason="NO_LEADER"))
    assert run("mirror", "pause", "orders") == 1
    assert engine.calls == ["GetEngine"]


def test_status_says_why_no_process_leads(engine, capsys):
    engine.always["GetEngine"] = Fault(grpc.StatusCode.UNAVAILABLE, reason="NO_LEADER")
    engine.always["GetStatus"] = Fault(change=lambda _: status_without_leader("The local cluster does not respond."))
    assert run("status") == 1
    assert "The local cluster does not respond." in capsys.readouterr().out


def test_a_wrong_argument_is_reported_without_the_engine(engine):
    assert run("mirror", "pause", "--all") == 2
    assert not engine.calls
