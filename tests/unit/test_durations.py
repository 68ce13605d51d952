"""The command line, Terraform and the console's API take the same durations."""

import pytest

from clusterlink_engine.api.plain import from_plain
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.cli.main import make_parser
from clusterlink_proto import v1
from clusterlink_provider.resources import durations

_OPTIONS = [
    ("failover link --timeout", "timeout", 1000),
    ("replay link --timeout", "timeout", 1000),
    ("mirror promote topic --timeout", "timeout", 1000),
    ("link check link --seconds", "seconds", 1000),
    ("mirror promote topic --quiet-for", "quiet_for", 1),
    ("link readiness link --max-lag", "max_lag", 1),
    ("route update route --max-pause", "max_pause", 1),
    ("route update route --sync-timeout", "sync_timeout", 1),
]


def _of_command(command, name, text):
    return getattr(make_parser().parse_args([*command.split(), text]), name)


def _of_json(text):
    return from_plain({"max_pause_ms": text}, v1.SwitchoverRequest).max_pause_ms


@pytest.mark.parametrize(
    ("text", "milliseconds"),
    [
        ("120s", 120_000),
        ("1h30m", 5_400_000),
        ("1d", 86_400_000),
        ("1.5s", 1500),
        (" 500ms ", 500),
        ("10us", 1),
        ("90 min", 5_400_000),
        ("24 h", 86_400_000),
    ],
)
def test_each_interface_takes_a_duration(text, milliseconds):
    assert [_of_command(command, name, text) * unit for command, name, unit in _OPTIONS] == [milliseconds] * len(
        _OPTIONS
    )
    assert _of_command("mirror update topic --retention", "retention", text) == milliseconds
    assert durations.milliseconds(text) == _of_json(text) == milliseconds


def test_a_number_means_seconds_unless_it_could_be_meant_as_milliseconds():
    assert [_of_command(command, name, "90") * unit for command, name, unit in _OPTIONS] == [90_000] * len(_OPTIONS)
    with pytest.raises(ValueError, match="not a duration"):
        durations.milliseconds("90")
    with pytest.raises(InvalidArgumentError, match="expected a whole number"):
        _of_json("90")
    with pytest.raises(SystemExit):
        _of_command("mirror update topic --retention", "retention", "90")


@pytest.mark.parametrize("text", ["soon", "", "1h30", "1..2s", " -5s", "1e9s", "nan", "9" * 30 + "d", "1 2s", "5mm"])
def test_each_interface_refuses_what_is_not_a_duration(text, capsys):
    for command, name, _ in _OPTIONS:
        with pytest.raises(SystemExit):
            _of_command(command, name, text)
        assert "is not a duration; write it like 500ms" in capsys.readouterr().err
    with pytest.raises(ValueError, match="is not a duration; write it like 500ms"):
        durations.milliseconds(text)
    with pytest.raises(InvalidArgumentError, match="max_pause_ms: expected a whole number or a duration like 500ms"):
        _of_json(text)


@pytest.mark.parametrize("text", ["36501d", "999999999d"])
def test_a_duration_that_no_deadline_can_hold_is_refused(text):
    with pytest.raises(ValueError, match="too long; write a duration of at most 36500d"):
        durations.milliseconds(text)
