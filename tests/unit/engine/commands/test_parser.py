"""The arguments of the command line: help with examples, options anywhere, suggestions, and fast starts."""

import argparse
import shlex
import subprocess
import sys
from collections.abc import Iterator

import pytest

from clusterlink_engine.cli import main
from clusterlink_engine.cli.shared import call
from clusterlink_engine.cli.shared.examples import EXAMPLES
from clusterlink_engine.cli.shared.parser import Parser

_NOT_FOR_HELP = ("grpc", "google.protobuf", "asyncio", "pydantic", "clusterlink_engine.settings")
_NOT_FOR_CALLS = ("pydantic", "cryptography", "kafka", "confluent_kafka", "yaml", "clusterlink_engine.settings")


def commands(parser: Parser, path: str = "") -> Iterator[tuple[str, Parser]]:
    for name, below in parser.commands.items():
        if below.commands:
            yield from commands(below, f"{path}{name} ")
        else:
            yield f"{path}{name}", below


def refused(capsys: pytest.CaptureFixture[str], *arguments: str) -> str:
    with pytest.raises(SystemExit) as ended:
        main.main(arguments)
    assert ended.value.code == 2
    return capsys.readouterr().err


def test_the_help_of_every_command_ends_with_examples_that_are_accepted() -> None:
    found = dict(commands(main.make_parser()))
    assert sorted(found) == sorted(EXAMPLES)
    for name, parser in found.items():
        assert parser.format_help().endswith("\n".join(f"  {example}" for example in EXAMPLES[name]) + "\n")
        for example in EXAMPLES[name]:
            words = shlex.split(example.partition(" > ")[0])
            assert words[:1] + words[1 : len(name.split()) + 1] == ["clusterlink", *name.split()]
            assert main.make_parser().parse_args(words[1:]).run is not None


def test_help_is_a_command_too(capsys: pytest.CaptureFixture[str]) -> None:
    for arguments in (["help", "mirror", "failover"], ["mirror", "failover", "--help"]):
        with pytest.raises(SystemExit) as ended:
            main.main(arguments)
        assert ended.value.code == 0
        assert capsys.readouterr().out.startswith("usage: clusterlink mirror failover [--link LINK]")
    assert main.main(["mirror"]) == 2
    assert "usage: clusterlink mirror COMMAND" in capsys.readouterr().err


@pytest.mark.parametrize(
    "line",
    [
        "--engine e:1 -o json mirror list --link dr",
        "mirror --engine e:1 -o json list --link dr",
        "mirror list --link dr -o json --engine=e:1",
        "-o yaml --engine e:1 mirror -o table list --link dr -o json",
    ],
)
def test_global_options_stand_anywhere(line: str) -> None:
    options = main.make_parser().parse_args(line.split())
    assert (options.engine, options.output, options.link, options.tls) == ("e:1", "json", "dr", None)


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("mirorr list", 'unknown command "mirorr"; did you mean mirror?'),  # codespell:ignore
        ("mirror falover x", 'unknown command "falover"; did you mean failover?'),
        ("pause x", 'unknown command "pause"; did you mean mirror pause or link pause?'),
        ("help pause", 'unknown command "pause"; did you mean mirror pause or link pause?'),
        ("mirror list --lnk x", "unknown option --lnk; did you mean --link?"),
        ("mirror create x --lnk x", "unknown option --lnk; did you mean --link?"),  # not: --link is missing
        ("mirror describe x --lin dr", "unknown option --lin; did you mean --link?"),  # no abbreviations
        ("mirror list -o xml", '"xml" is not valid for -o/--output; use table, json, yaml'),
        ("mirror list x", 'unexpected argument "x"'),
        ("--engine e:1 token new x", "clusterlink token new has no option --engine"),
        ("events --limit soon", "not a whole number: 'soon'"),
    ],
)
def test_a_mistype_gets_a_suggestion(capsys: pytest.CaptureFixture[str], line: str, words: str) -> None:
    first, second = refused(capsys, *line.split()).splitlines()
    assert first.startswith("clusterlink: ")
    assert words in first
    assert second.startswith("See `clusterlink ")


@pytest.mark.parametrize("option", ["--password hunter2", "--password=hunter2"])
def test_a_password_is_not_taken_from_the_arguments(capsys: pytest.CaptureFixture[str], option: str) -> None:
    said = refused(capsys, "link", "create", "dr", *option.split())
    assert "did you mean --password-file?" in said
    assert "hunter2" not in said


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("127.0.0.1", "127.0.0.1:7171"),
        ("engine-1:1234", "engine-1:1234"),
        ("::1", "[::1]:7171"),
        ("[::1]:5", "[::1]:5"),
        ("unix:///run/x", "unix:///run/x"),
        (None, "from-the-environment:7171"),
    ],
)
def test_the_port_of_the_engine_may_be_left_out(monkeypatch: pytest.MonkeyPatch, given: str, expected: str) -> None:
    monkeypatch.setenv("CLUSTERLINK_ENDPOINT", "from-the-environment")
    assert call.endpoint(argparse.Namespace(engine=given)) == expected


@pytest.mark.parametrize(
    ("line", "heavy"),
    [
        ("--help", _NOT_FOR_HELP),
        ("demo --help", _NOT_FOR_HELP),
        ("mirror listt", ("pydantic", "clusterlink_engine.settings")),
        *((line, _NOT_FOR_CALLS) for line in ("status", "mirror list", "link list", "health")),
    ],
)
def test_a_command_starts_without_modules_that_it_does_not_need(line: str, heavy: tuple[str, ...]) -> None:
    """Importing is nearly all that a command does, so this keeps commands fast."""
    code = f"""
import sys
from clusterlink_engine.cli import main
try:
    main.main({line.split()!r})
except SystemExit:
    pass
print([name for name in {heavy!r} if name in sys.modules], file=sys.stderr)
"""
    done = subprocess.run(
        [sys.executable, "-c", code],
        capture_output=True,
        text=True,
        timeout=60,
        check=True,
        env={"CLUSTERLINK_ENDPOINT": "127.0.0.1:1", "PYTHONPATH": ":".join(sys.path)},
    )
    assert done.stderr.splitlines()[-1] == "[]"


@pytest.mark.parametrize("command", ["serve", "gateway serve"])
def test_the_log_level_is_accepted_in_any_case(command: str) -> None:
    assert main.make_parser().parse_args([*command.split(), "--log-level", "INFO"]).log_level == "info"
