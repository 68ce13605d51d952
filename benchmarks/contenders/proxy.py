"""The process of a Kafka proxy."""

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

import psutil

HOST = "127.0.0.1"


class Proxy(NamedTuple):
    """Running proxy in front of the broker with the id 1, and its bootstrap port."""

    port: int
    process: psutil.Process

    @property
    def address(self) -> str:
        """Bootstrap address."""
        return f"{HOST}:{self.port}"

    def cpu_seconds(self) -> float:
        """Return the CPU time so far, user and system."""
        return float(sum(self.process.cpu_times()[:2]))

    def build(self) -> str:
        """Return a sentence about the compiled modules that a gateway has really loaded."""
        paths = {region.path for region in self.process.memory_maps()}
        count = sum(path.endswith(".so") and "/clusterlink_engine/gateway/" in path for path in paths)
        return f"Compiled modules that the gateway has loaded from its own package: {count}."


@contextmanager
def serving(command: Sequence[str], port: int) -> Iterator[Proxy]:
    """Run a proxy that prints "Serving" when it listens, and end it afterwards."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            assert any(line.startswith("Serving") for line in process.stdout), "the proxy did not start"
            yield Proxy(port, psutil.Process(process.pid))
            assert process.poll() is None, f"the proxy ended with code {process.returncode}"
        finally:
            process.kill()
