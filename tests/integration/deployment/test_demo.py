"""`clusterlink demo --switchover`, as a new user runs it. tests/packaging runs the demo without this option."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.support.waiting import MAX_WAIT, wait_until

pytestmark = pytest.mark.change


def test_applications_move_there_and_back_and_ctrl_c_leaves_nothing(tmp_path: Path) -> None:
    output, scratch = tmp_path / "output", tmp_path / "scratch"
    scratch.mkdir()
    command = [sys.executable, "-P", "-m", "clusterlink_engine", "demo", "--switchover", "--keep"]
    # The variable is for the user's own engine, and would make each command of the demo fail.
    environment = {**os.environ, "TMPDIR": str(scratch), "CLUSTERLINK_TOKEN": "not a token"}
    with output.open("wb") as file, subprocess.Popen(command, env=environment, stdout=file, stderr=file) as demo:
        try:
            wait_until(
                lambda: "route describe apps" in output.read_text() or demo.poll() is not None, "the demo", deadline=400
            )
            printed = output.read_text()
            assert demo.poll() is None, printed
            started = psutil.Process(demo.pid).children(recursive=True)
            demo.send_signal(signal.SIGINT)
            assert demo.wait(MAX_WAIT) == 0, output.read_text()
        finally:
            demo.kill()

    assert re.findall(r"The route apps has moved to the (\w+) cluster", printed) == ["local", "remote"]
    applications = re.findall(r"(?m)^ +\S+ +(\d+) +\d+\.\d s +\d+\.\d s +0$", printed)
    assert len(applications) == 4, printed
    assert set(map(int, applications)) <= {process.pid for process in started}
    ((written, read),) = re.findall(r"(?m)^ +all +([\d,]+) +([\d,]+) +0 +0 +0$", printed)
    assert written == read
    assert int(written.replace(",", "")) >= 2 * 3 * 200
    assert [process for process in started if process.is_running()] == []
    assert list(scratch.glob("clusterlink-demo-*")) == []


def test_applications_survive_a_disaster() -> None:
    command = [sys.executable, "-P", "-m", "clusterlink_engine", "demo", "--disaster"]
    demo = subprocess.run(command, capture_output=True, text=True, timeout=400, check=False)
    assert demo.returncode == 0, demo.stdout + demo.stderr
    source = re.search(r"source +Kafka \S+ at (\S+)", demo.stdout)[1]
    there, back = re.findall(r'The route "apps" leads to (\S+)\.\s', demo.stdout)
    assert there != back == source
    assert re.search(r"no acknowledged record was lost: the replay has given back [1-9]", demo.stdout)


@pytest.mark.nightly
def test_a_user_practises_a_disaster(tmp_path: Path) -> None:
    output, program = tmp_path / "output", [sys.executable, "-P", "-m", "clusterlink_engine"]

    def clusterlink(*words):
        endpoint = re.search(r"CLUSTERLINK_ENDPOINT=(\S+)", output.read_text())[1]
        return subprocess.run(
            [*program, *words, "--engine", endpoint], capture_output=True, text=True, check=False
        ).stdout

    with (
        output.open("wb") as file,
        subprocess.Popen(
            [*program, "demo", "--keep"], stdin=subprocess.PIPE, stdout=file, stderr=file, bufsize=0
        ) as demo,
    ):
        try:
            wait_until(lambda: "To practise" in output.read_text() or demo.poll() is not None, "the demo", deadline=400)
            demo.stdin.write(b"stop\n")
            wait_until(lambda: "SOURCE DOWN" in clusterlink("status"), "the outage")
            assert clusterlink("failover", "from-primary", "--dry-run").startswith("Fail over 1 topic to standby (")
            assert clusterlink("failover", "from-primary", "--yes").startswith("Failed over 1 topic.")
            demo.stdin.write(b"start\n")
            wait_until(lambda: "is UP." in clusterlink("status"), "the return of the source")
            assert clusterlink("failback", "from-primary", "--yes").startswith("Failed back 1 topic.")
            demo.send_signal(signal.SIGINT)
            assert demo.wait(MAX_WAIT) == 0, output.read_text()
        finally:
            demo.kill()


@pytest.mark.nightly
def test_the_quickstart_works_against_the_demo_as_it_is_written(tmp_path: Path) -> None:
    page = (Path(__file__).parents[3] / "docs/getting-started/quickstart.md").read_text()
    resource = re.search(r"(?s)## With the demo.*?```hcl\n(.*?)```", page)[1]
    commands = re.findall(r"(?m)^\$ (.*)", re.search(r"(?s)## 3\. Apply.*?```console\n(.*?)```", page)[1])
    output, command = tmp_path / "output", [sys.executable, "-P", "-m", "clusterlink_engine", "demo", "--keep"]
    with output.open("wb") as file, subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file, stderr=file) as demo:
        try:
            wait_until(lambda: "To practise" in output.read_text() or demo.poll() is not None, "the demo", deadline=400)
            printed = re.search(r"(?m)^   terraform +(.*)", output.read_text())[1]
            script = [printed, f"cat >> main.tf <<'END'\n{resource}END", *commands, 'echo "home: $HOME"']
            terminal = {"HOME": str(tmp_path), "PATH": "/usr/bin:/bin"}
            done = subprocess.run(
                ["/bin/sh", "-ec", "\n".join(script)],
                env=terminal,
                input="yes\n",
                capture_output=True,
                text=True,
                check=False,
            )
            assert done.returncode == 0, done.stdout + done.stderr
            for said in ("1 added, 0 changed", "Everything is healthy", f"home: {tmp_path}\n"):
                assert said in done.stdout
            demo.send_signal(signal.SIGINT)
            assert demo.wait(MAX_WAIT) == 0, output.read_text()
        finally:
            demo.kill()
