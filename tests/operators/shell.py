"""Run a command line in this process, as an operator without a terminal does."""

import io
import sys
import threading
import time
from contextlib import chdir, redirect_stderr, redirect_stdout
from typing import NamedTuple
from unittest.mock import patch

from clusterlink_engine.cli import main


class Printed(NamedTuple):
    """Outcome of a command. It `was_interrupted` if the operator stopped waiting for it with Ctrl-C."""

    code: int
    stdout: str
    stderr: str
    was_interrupted: bool


def run(arguments, directory, seconds):
    """Run a command in a directory, and press Ctrl-C if it still waits after some seconds."""
    sleep, own, end = time.sleep, threading.current_thread(), time.monotonic() + seconds
    interrupts = []

    def sleep_or_interrupt(pause):
        if threading.current_thread() is own and time.monotonic() > end:
            interrupts.append(pause)
            raise KeyboardInterrupt
        sleep(pause)

    out, err = io.StringIO(), io.StringIO()
    with (
        redirect_stdout(out),
        redirect_stderr(err),
        patch.object(sys, "stdin", io.StringIO()),
        patch.object(time, "sleep", sleep_or_interrupt),
        chdir(directory),
    ):
        code = main.main(arguments)
    return Printed(code, out.getvalue(), err.getvalue(), bool(interrupts))
