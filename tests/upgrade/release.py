"""The programs of the last release, from the history of the repository.

They run with the packages of this environment, so this does not show that the release works with its own.
"""

import compileall
import io
import os
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from tests.support.engine import EngineProcess
from tests.support.skips import NOT_APPLICABLE
from tests.switchover.gateway import GatewayProcess

COMMIT, VERSION, FORMAT = "cc1dba5e", "0.5.0", 15

_GIT = ["git", "-C", str(Path(__file__).resolve().parents[2])]


def unpack(commit, directory):
    """Unpack the sources of a commit, and return the start of a command line that prefers them to the installed ones."""
    if subprocess.run([*_GIT, "cat-file", "-e", commit], capture_output=True, check=False).returncode:
        pytest.skip(f"{NOT_APPLICABLE}this copy of the sources has no history with the commit {commit}")
    archive = subprocess.run([*_GIT, "archive", commit, "engine/src", "proto/src"], capture_output=True, check=True)
    with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as sources:
        sources.extractall(directory, filter="data")
    compileall.compile_dir(directory, quiet=1)  # As an installation does it.
    return ["/usr/bin/env", f"PYTHONPATH={os.pathsep.join(map(str, directory.glob('*/src')))}"]


class ReleasedEngine(EngineProcess):
    """Engine of a release, which is operated with the command line of that release."""

    def __init__(self, prefix, *arguments, **options):
        super().__init__(*arguments, **options)
        self.prefix = prefix

    @property
    def command(self):
        return [*self.prefix, *super().command]

    def upgrade(self):
        """Use today's code at the next start, and for all commands. Settings and address stay."""
        self.prefix = []

    def run(self, *arguments, code=0):
        command = [
            *self.prefix,
            sys.executable,
            "-P",
            "-m",
            "clusterlink_engine",
            *arguments,
            "--engine",
            self.endpoint,
        ]
        printed = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        assert printed.returncode == code, printed.stdout + printed.stderr
        return printed


class ReleasedGateway(GatewayProcess):
    def __init__(self, route, name, listen, engine, directory):
        super().__init__(route, name, listen, engine, directory)
        self._command = [*engine.prefix, *self._command]
