"""Run commands at a real terminal of 100 columns, and keep what stays on its screen."""

import os
import pty
import socket
import subprocess
import sys
from contextlib import suppress

COLUMNS = 100


class Terminal:
    """Terminal of an operator who confirms each question."""

    def __init__(self, engine):
        self.lines = []
        self._engine = engine

    def run(self, command, code=0):
        """Run a command, and return its output in one line."""
        main, other = pty.openpty()
        words = [sys.executable, "-m", "clusterlink_engine", *command.split(), "--engine", self._engine.endpoint]
        shown, has_confirmed = b"", False
        environment = os.environ | {"COLUMNS": str(COLUMNS)}
        with subprocess.Popen(words, stdin=other, stdout=other, stderr=other, env=environment) as process:
            os.close(other)
            with suppress(OSError):  # Linux ends the output so.
                while data := os.read(main, 4096):
                    shown += data
                    if shown.endswith(b"[y/N] ") and not has_confirmed:
                        has_confirmed = os.write(main, b"y\n")
        os.close(main)
        lines = [line.rpartition("\r\x1b[K")[2] for line in shown.decode().split("\r\n")[:-1]]
        assert process.returncode == code, lines
        assert all(len(line) <= COLUMNS or socket.gethostname() in line for line in lines), lines
        self.lines += [*([""] if self.lines else []), f"$ clusterlink {command}", *lines]
        return " ".join(" ".join(lines).split())

    def paste(self, code=0):
        """Run the command with which the last screen ends."""
        assert "clusterlink " in self.lines[-1], self.lines[-1]
        return self.run(self.lines[-1].partition("clusterlink ")[2], code)

    @property
    def text(self):
        return "".join(f"{line}\n" for line in self.lines)
