"""Process of one broker."""

import os
import signal
import socket
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from clusterlink_engine.devkit.child import ChildProcess
from clusterlink_engine.devkit.settings import Address

_START_SECONDS = 60.0


class KafkaNode(ChildProcess):
    """Broker that can be killed, suspended and restarted with the same port and data.

    Attributes:
        node_id: Id in the cluster.
        port: Port for clients.
        controller_port: Port for the other nodes' requests to its controller.
        ports: Ports of its further listeners, by name.
    """

    def __init__(self, command: Sequence[str], address: Address, directory: Path, log_file: Path) -> None:
        super().__init__(f"broker {address.node_id}", log_file)
        self.node_id = address.node_id
        self.port = address.port
        self.controller_port = address.controller_port
        self.ports = dict(address.ports)
        self._command = list(command)
        self._directory = directory

    def __repr__(self) -> str:
        state = f"pid {self.pid}" if self.running else "down"
        return f"<KafkaNode {self.node_id} at {self.address}, {state}>"

    @property
    def address(self) -> str:
        """Host and port."""
        return f"127.0.0.1:{self.port}"

    def launch(self) -> None:
        """Start the process without waiting for it. Do nothing if it is already running."""
        if not self.running:
            self._spawn(self._command, cwd=self._directory)

    def wait_ready(self, brokers: int = 1, deadline_seconds: float = _START_SECONDS) -> None:
        """Wait until the node returns metadata with itself and at least this number of brokers.

        Raises:
            RuntimeError: The process ended, or the time limit was exceeded. The message contains
                the end of its log.
        """
        self._wait_until(lambda: self._listens() and self._responds(brokers), deadline_seconds)

    def start(self) -> None:
        """Start the process and wait until it responds."""
        self.launch()
        self.wait_ready()

    def stop(self) -> int:
        """Stop the process with SIGTERM, as an operator would, also if it is suspended."""
        self.resume()
        return super().stop()

    def restart(self) -> None:
        """Stop the process and start it again."""
        self.stop()
        self.start()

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
