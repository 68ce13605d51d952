"""An engine that a test can catch in a phase of a route."""

import os
import signal
import sys
from pathlib import Path

import psutil

from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until


class StoppingEngine(EngineProcess):
    """Engine that suspends itself in a phase."""

    @property
    def _phase_file(self):
        return self.config_file.with_name("phase")

    @property
    def command(self):
        usual = super().command
        program = Path(__file__).with_name("stopping_engine.py")
        return [sys.executable, "-P", program, self._phase_file, *usual[usual.index("serve") :]]

    def stop_in(self, phase):
        self._phase_file.with_suffix(".new").write_text(phase)
        self._phase_file.with_suffix(".new").rename(self._phase_file)

    def wait_until_stopped(self):
        process = psutil.Process(self.pid)
        wait_until(lambda: process.status() == psutil.STATUS_STOPPED, "the engine to reach the phase", pause=0.01)

    def go_on(self):
        os.kill(self.pid, signal.SIGCONT)
