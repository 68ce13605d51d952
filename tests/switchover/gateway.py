"""A gateway as a process of its own."""

import subprocess
import sys

from tests.support.waiting import MAX_WAIT, wait_until

_READY = "Serving the route"


class GatewayProcess:
    """Process of `clusterlink gateway serve` that can be killed, and started again with the same name."""

    def __init__(self, route, name, listen, engine, directory):
        self.name = name
        self._log_file = directory / f"{name}.log"
        # The guard of the devkit finds the process by the path of this file.
        config = directory / f"{name}.toml"
        config.touch()
        self._command = [sys.executable, "-P", "-m", "clusterlink_engine", "gateway", "serve", "--config", config]
        self._command += ["--route", route, "--name", name, "--listen", listen, "--engine", engine.endpoint]
        self._process = None

    def start(self):
        with self._log_file.open("ab") as log:
            before = self.log().count(_READY)
            # Linux shares CPU time among sessions, and each broker has its own.
            self._process = subprocess.Popen(
                self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        wait_until(lambda: self.log().count(_READY) > before or not self.running, 60, f"{self.name} to serve")
        assert self.running, self.log()

    @property
    def running(self):
        return self._process is not None and self._process.poll() is None

    def stop(self):
        self._process.terminate()
        assert self._process.wait(MAX_WAIT) == 0, self.log()

    def kill(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def log(self):
        return self._log_file.read_text()
