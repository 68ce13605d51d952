"""Runbooks, carried out as they are written.

The commands and the output that they must have are read from the pages, so page and test cannot differ.
"""

import errno
import os
import pty
import re
import select
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from tests.support import kafka_scripts
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

FOLDER = Path(__file__).resolve().parents[2] / "docs/operations/runbooks"

# Commands that only look. They are repeated until they show what the page shows.
_LOOKS = re.compile(r"\b(status|list|describe|check|health|verify)\b|--dry-run|--describe")
_QUESTION = "[y/N] "

# Commands whose exit code says that something needs attention.
_IS_BAD_NEWS = re.compile("clusterlink (status|link check)")

# What a terminal needs to write a line again.
_CONTROL = re.compile(r"(\r|\x1b\[[\d;]*[A-Za-z])+\n?")

# A command that waits for longer hangs.
_MAX_SECONDS = 300.0


class Step(NamedTuple):
    """Command of a page, and the output below it. The output may be empty."""

    command: str
    output: str


class Runbook:
    """Page with steps. Each must be carried out before the end of the test.

    Attributes:
        steps: Commands of each section that have not been carried out yet.
    """

    def __init__(
        self,
        page: str,
        engine: EngineProcess,
        directory: Path,
        names: Mapping[str, str],
        instead: Mapping[str, Callable[[], object]] | None = None,
    ) -> None:
        """Read a page.

        Args:
            page: Name of the page.
            engine: Engine that the commands use.
            directory: Directory for programs.
            names: Real names that replace those of the page, which its README lists.
            instead: Functions that replace commands for the machine, such as `systemctl`.
        """
        self.steps = dict(_sections((FOLDER / f"{page}.md").read_text(encoding="utf-8")))
        self._names = {**names, "/etc/clusterlink/clusterlink.toml": str(engine.config_file)}
        self._instead = instead or {}
        programs = directory / "bin"
        if not programs.exists():  # a runbook can lead to another page
            programs.mkdir()
            kafka_scripts.install(programs)
        path = f"{programs}:{os.environ['PATH']}"
        self._directory = directory
        self._environment = {**os.environ, "PATH": path, "CLUSTERLINK_ENDPOINT": engine.endpoint, "COLUMNS": "1000"}

    def follow(self, section: str) -> None:
        """Carry out the commands of a section, and compare what they print."""
        for step in self.steps.pop(section):
            if step.command in self._instead:
                self._instead[step.command]()
            elif _LOOKS.search(step.command):
                wait_until(lambda step=step: self._carry_out(step), f"the output of `{step.command}`", pause=0.5)  # type: ignore[misc]
            else:
                self._carry_out(step)

    def _carry_out(self, step: Step) -> bool:
        command, expected = self._with_real_names(step.command), self._with_real_names(step.output)
        _, _, response = expected.partition(_QUESTION)
        code, output = _run(command, response[:1], self._environment, self._directory)
        printed = f"$ {command}\n{output}"
        assert _pattern(expected).search(" ".join(output.split())), f"{printed}\ninstead of\n{expected}"
        assert not code or _IS_BAD_NEWS.search(step.command) or "clusterlink: " in expected, (
            f"exit code {code}: {printed}"
        )
        return True

    def _with_real_names(self, text: str) -> str:
        for name, real in self._names.items():
            text = re.sub(rf"(?<![\w-]){re.escape(name)}(?!\w|-[a-z])", lambda _, real=real: real, text)  # type: ignore[misc]
        return text


def _sections(text: str) -> Iterator[tuple[str, list[Step]]]:
    """Yield the headings with commands below them."""
    for part in re.split(r"^#+ ", text, flags=re.MULTILINE)[1:]:
        heading, _, body = part.partition("\n")
        blocks = re.findall(r"^```console\n(.*?)^```", body, re.MULTILINE | re.DOTALL)
        if steps := [step for block in blocks for step in _steps(block)]:
            yield heading, steps


def _steps(block: str) -> Iterator[Step]:
    for part in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
        lines = part.splitlines()
        length = 1
        while lines[length - 1].endswith(("\\", "|")):
            length += 1
        yield Step("\n".join(lines[:length]), "\n".join(lines[length:]))


def _pattern(expected: str) -> re.Pattern[str]:
    """Return a pattern for an output. Numbers may differ, except 0, and `[...]` stands for any text."""
    words: list[str] = []
    for word in expected.split():
        number = re.sub(r"\d[\d,.:]*", r"\\d[\\d,.:]*", re.escape(word).replace("\\,", ",").replace("\\.", "."))
        words.append(".*?" if word == "[...]" else r"0(?!\S)" if word == "0" else number)
    return re.compile(r"\s+".join(words).replace(r"\s+.*?", r".*?").replace(r".*?\s+", r".*?"))


def _run(command: str, response: str, environment: Mapping[str, str], directory: Path) -> tuple[int, str]:
    """Run a command at a terminal, response its question, and return the exit code and everything it printed."""
    terminal, inner = pty.openpty()
    process = subprocess.Popen(
        ["bash", "-c", command],
        stdin=inner,
        stdout=inner,
        stderr=inner,
        cwd=directory,
        env=environment,
        start_new_session=True,
    )
    os.close(inner)
    output, end = b"", time.monotonic() + _MAX_SECONDS
    try:
        while got := _read(terminal, end):
            output += got
            if response and output.endswith(_QUESTION.encode()):
                os.write(terminal, f"{response}\n".encode())
                response = ""
        return process.wait(max(end - time.monotonic(), 1)), _CONTROL.sub("\n", output.decode(errors="replace"))
    except (TimeoutError, subprocess.TimeoutExpired) as error:
        raise AssertionError(f"$ {command}\n{output.decode(errors='replace')}\ndoes not end") from error
    finally:
        os.close(terminal)
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def _read(terminal: int, end: float) -> bytes:
    """Read from a terminal, until a time of the monotonic clock. Linux reports the end of the output as an error."""
    if not select.select([terminal], [], [], max(end - time.monotonic(), 0))[0]:
        raise TimeoutError
    try:
        return os.read(terminal, 65536)
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        return b""
