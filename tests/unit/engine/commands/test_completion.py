"""Completion in shells: the candidates, and the script in a real bash."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from clusterlink_proto import v1
from tests.support.completion import completions
from tests.support.fake_engine import FakeEngine


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeEngine]:
    engine = FakeEngine().start()
    for name in ("dr", "eu"):
        engine.links[name] = v1.Link(name=name)
    for name, link in (("orders", "dr"), ("offers", "dr"), ("other", "eu")):
        engine.topics[name] = v1.MirrorTopic(name=name, link=link)
    monkeypatch.setenv("CLUSTERLINK_ENDPOINT", engine.endpoint)
    yield engine
    engine.stop()


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("mirr", ["mirror"]),
        ("mirror pro", ["promote"]),
        ("kafka mirror pro", ["promote"]),
        ("help mirror pro", ["promote"]),
        ("--engine e:1 -o json link cr", ["create"]),
        ("link task ", ["list"]),
        ("mirror failover --no", ["--no-wait"]),
        ("mirror failover ", ["offers", "orders", "other"]),
        ("mirror failover --link dr o", ["offers", "orders"]),
        ("mirror failover --link dr orders of", ["offers"]),
        ("mirror list --link ", ["dr", "eu"]),
        ("link pause d", ["dr"]),
        ("link pause --engine 127.0.0.1:1 ", []),
        ("link pause --token-file missing ", []),
        ("mirror list -o j", ["json"]),
        ("serve --config ", ["engine.toml"]),
        ("help nonsense ", []),
        ("mirror list --link=d", ["--link=dr"]),
    ],
)
def test_the_last_word_is_completed(tmp_path: Path, line: str, expected: list[str]) -> None:
    (tmp_path / "engine.toml").touch()
    assert completions(line, tmp_path) == expected


def test_completion_runs_no_command(engine: FakeEngine) -> None:
    completions("mirror failover orders --yes ")
    assert set(engine.calls) <= {"ListMirrorTopics"}


@pytest.mark.usefixtures("engine")
def test_bash_completes_names_of_the_engine(tmp_path: Path) -> None:
    program = tmp_path / "clusterlink"
    program.write_text(f'#!/bin/sh\nexec {sys.executable} -m clusterlink_engine "$@"\n')
    program.chmod(0o755)
    script = """
source <(clusterlink completion bash)
function=$(complete -p clusterlink | sed -E 's/.* -F ([^ ]+) .*/\\1/')
COMP_LINE="clusterlink mirror failover --link dr o"
COMP_POINT=${#COMP_LINE}
$function clusterlink
echo "${COMPREPLY[@]}"
COMP_LINE="clusterlink mirror failover --engine 127.0.0.1:1 "
COMP_POINT=${#COMP_LINE}
$function clusterlink
echo "${#COMPREPLY[@]}"
"""
    environment = {
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "PYTHONPATH": ":".join(sys.path),
        "CLUSTERLINK_ENDPOINT": os.environ["CLUSTERLINK_ENDPOINT"],
    }
    done = subprocess.run(
        ["bash", "-c", script], env=environment, capture_output=True, text=True, timeout=60, check=True
    )
    assert done.stderr == ""
    assert done.stdout == "orders offers\n0\n"
