"""A gateway as a process of its own."""

import os
import re
import sys
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

from prometheus_client.parser import text_string_to_metric_families

from tests.support import forks
from tests.support.waiting import MAX_WAIT, wait_until

_READY = "Serving the route"


def status_of(address, path):
    """Return the HTTP status of a health check, or None if nothing listens."""
    try:
        with urlopen(f"http://{address}{path}", timeout=MAX_WAIT) as response:
            return response.status
    except HTTPError as error:
        with error:
            return error.code
    except OSError:
        return None


class GatewayProcess:
    """Process of `clusterlink gateway serve` that can be killed, and started again with the same name."""

    def __init__(self, route, name, listen, engine, directory, *options):
        self.name = name
        self._log_file = directory / f"{name}.log"
        # The guard of the devkit finds the process by the path of this file.
        config = directory / f"{name}.toml"
        config.touch()
        self._command = [sys.executable, "-P", "-m", "clusterlink_engine", "gateway", "serve", "--config", config]
        self._command += ["--route", route, "--name", name, "--listen", listen, "--engine", engine.endpoint]
        self._command += options
        self._process = None

    def start(self):
        before = self.log().count(_READY) if self._log_file.exists() else 0
        self.launch()
        wait_until(lambda: self.log().count(_READY) > before or not self.running, f"{self.name} to serve")
        assert self.running, self.log()

    def launch(self):
        """Start the process, and do not wait for it."""
        self._process = forks.start(self._command, os.environ, self._log_file)

    @property
    def running(self):
        return self._process is not None and self._process.poll() is None

    @property
    def http_address(self):
        return re.findall(r"health checks is at http://(\S+)", self.log())[-1]

    def status(self, path):
        return status_of(self.http_address, path)

    def metric(self, name, /, **labels):
        """Return the values of the series of `clusterlink_gateway_NAME` that have these labels."""
        with urlopen(f"http://{self.http_address}/metrics", timeout=MAX_WAIT) as response:
            families = text_string_to_metric_families(response.read().decode())
        return [
            sample.value
            for family in families
            for sample in family.samples
            if sample.name == f"clusterlink_gateway_{name}" and sample.labels.items() >= labels.items()
        ]

    def reached(self, name, least, **labels):
        """Wait until the series of a metric add up to a value."""
        wait_until(lambda: sum(self.metric(name, **labels)) >= least, f"{name} to reach {least}")

    def workers(self):
        """Return the process ids of the workers."""
        pid = self._process.pid
        return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]

    def terminate(self):
        self._process.terminate()

    def signal(self, number):
        self._process.send_signal(number)

    def exit_code(self):
        return self._process.wait(MAX_WAIT)

    def stop(self):
        self.terminate()
        assert self.exit_code() == 0, self.log()

    def kill(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def log(self):
        return self._log_file.read_text()
