"""Process of one broker."""

import os
import signal
import socket
import subprocess
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from clusterlink_engine.devkit.settings import Address

_START_SECONDS = 60.0
_STOP_SECONDS = 30.0


class KafkaNode:
    """Broker that can be killed, suspended and restarted with the same port and data.

    Attributes:
        node_id: Id in the cluster.
        port: Port for clients.
        controller_port: Port for the other nodes' requests to its controller.
        ports: Ports of its further listeners, by name.
        log_file: Log of all its runs.
    """

    def __init__(self, command: Sequence[str], address: Address, directory: Path, log_file: Path) -> None:
        self.node_id = address.node_id
        self.port = address.port
        self.controller_port = address.controller_port
        self.ports = dict(address.ports)
        self.log_file = log_file
        self._command = list(command)
        self._directory = directory
        self._process: subprocess.Popen[bytes] | None = None

    def __repr__(self) -> str:
        state = f"pid {self._process.pid}" if self._process is not None and self.running else "down"
        return f"<KafkaNode {self.node_id} at {self.address}, {state}>"

    @property
    def address(self) -> str:
        """Host and port."""
        return f"127.0.0.1:{self.port}"

    @property
    def running(self) -> bool:
        """Whether the process exists, suspended or not."""
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int:
        """Process id.

        Raises:
            RuntimeError: The node is not running.
        """
        if self._process is None or self._process.poll() is not None:
            raise RuntimeError(f"{self!r} has no process")
        return self._process.pid

    def launch(self) -> None:
        """Start the process without waiting for it. Do nothing if it is already running."""
        if self.running:
            return
        with self.log_file.open("ab") as log:
            # A separate session, so that Ctrl-C in the terminal reaches only the parent process,
            # which then stops the node.
            self._process = subprocess.Popen(
                self._command,
                cwd=self._directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    def wait_ready(self, brokers: int = 1, deadline_seconds: float = _START_SECONDS) -> None:
        """Wait until the node returns metadata with itself and at least this number of brokers.

        Raises:
            RuntimeError: The process ended, or the time limit was exceeded. The message contains
                the end of its log.
        """
        deadline = time.monotonic() + deadline_seconds
        while not (self._listens() and self._responds(brokers)):
            if not self.running:
                raise RuntimeError(f"{self!r} ended while starting; its log ends:\n{self._log_tail()}")
            if time.monotonic() > deadline:
                raise RuntimeError(f"{self!r} is not ready after {deadline_seconds:.0f} s:\n{self._log_tail()}")
            time.sleep(0.05)

    def start(self) -> None:
        """Start the process and wait until it responds."""
        self.launch()
        self.wait_ready()

    def stop(self) -> None:
        """Stop the process with SIGTERM, as an operator would. Kill it if that takes too long."""
        process = self._process
        if process is None:
            return
        self.resume()
        process.terminate()
        try:
            process.wait(_STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.kill()
        self._process = None

    def restart(self) -> None:
        """Stop the process and start it again."""
        self.stop()
        self.start()

    def kill(self) -> None:
        """Kill the process with SIGKILL and wait for its end."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def suspend(self) -> None:
        """Suspend the process with SIGSTOP. Its connections stay open, but it does not respond."""
        os.kill(self.pid, signal.SIGSTOP)

    def resume(self) -> None:
        """Continue a suspended process with SIGCONT."""
        if self.running:
            os.kill(self.pid, signal.SIGCONT)

    def _listens(self) -> bool:
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.port), timeout=1):
            return True
        return False

    def _responds(self, brokers: int) -> bool:
        admin = AdminClient({"bootstrap.servers": self.address, "log_level": 0})
        with suppress(KafkaException):
            known = admin.list_topics(timeout=2).brokers
            return self.node_id in known and len(known) >= brokers
        return False

    def _log_tail(self) -> str:
        lines = self.log_file.read_text(errors="replace").splitlines() if self.log_file.exists() else []
        return "\n".join(lines[-30:])
