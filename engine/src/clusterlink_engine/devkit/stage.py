"""What both demos run on: two Kafka clusters, the engine, its command line, and further processes."""

import os
import select
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import cached_property
from pathlib import Path

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from clusterlink_engine.devkit import guard, kafka, prepared
from clusterlink_engine.devkit.child import ChildProcess
from clusterlink_engine.devkit.console import Console
from clusterlink_engine.devkit.engine import EngineProcess, own_environment

TOPIC = "orders"
PARTITIONS = 4
LINK = "from-primary"

_PROGRAM = "clusterlink_engine"
_WATCH_SECONDS = 0.5

# Brokers and clients share the machine, and can keep the engine from running for seconds.
_ENGINE_SETTINGS: dict[str, dict[str, object]] = {
    "replication": {"session_ms": 10_000},
    "local_cluster": {"name": "standby"},
}


class DemoError(RuntimeError):
    """A step of the demo failed. The message is for the user."""


class Background(ChildProcess):
    """Python module that runs in a process of its own until the demo ends."""

    def __init__(self, name: str, arguments: Sequence[str], directory: Path) -> None:
        """Start the process. `arguments` begins with the module."""
        self._output, log_file = (directory / f"{name}.{suffix}".replace(" ", "-") for suffix in ("out", "log"))
        super().__init__(name, log_file)
        self._output.write_bytes(b"")
        # Python ignores this -X option. The guard finds the process by it.
        command = [sys.executable, "-X", f"demo={directory}", "-P", "-m", *arguments]
        self._spawn(command, env=own_environment(), output=self._output)

    def lines(self) -> list[str]:
        """Return the complete lines that the process has printed.

        Raises:
            DemoError: The process has ended.
        """
        if not self.running:
            raise DemoError(f'the process "{self.name}" ended with {self.wait(0)}; its log ends:\n{self.log_tail()}')
        return self._output.read_text().split("\n")[:-1]


def report_ends(processes: Sequence[ChildProcess], pause: Callable[[float], None] = time.sleep) -> Iterator[str]:
    """Yield a message whenever one of the processes ends. Never returns. The others keep running."""
    running = list(processes)
    while True:
        for process in [process for process in running if not process.running]:
            running.remove(process)
            yield f'The process "{process.name}" has ended; see {process.log_file}. Press Ctrl-C to stop the others.'
        pause(_WATCH_SECONDS)


def _typed(seconds: float) -> list[str]:
    """Return the words that arrive on standard input within some time."""
    with suppress(OSError, ValueError):  # It can be closed.
        # A job in the background would be suspended if it read from its terminal.
        may_read = not os.isatty(0) or os.tcgetpgrp(0) == os.getpgrp()
        if may_read and select.select([0], [], [], seconds)[0] and (data := os.read(0, 1000)):
            return data.decode(errors="replace").lower().split()
    time.sleep(seconds)
    return []


class DemoStage:
    """Clusters and engine of a demo. The exit stack stops everything that is started here.

    Attributes:
        directory: Place for all files, which is removed at the end.
    """

    def __init__(self, console: Console, stack: ExitStack) -> None:
        """Configure the clusters. Nothing runs before `start`."""
        self.console = console
        self.stack = stack
        self._background: list[Background] = []
        self.directory = guard.scratch_directory("demo")
        stack.callback(guard.discard, self.directory)
        self.source = kafka.KafkaCluster(name="source", log_directory=self.directory)
        self.destination = kafka.KafkaCluster(name="destination", log_directory=self.directory)

    @cached_property
    def engine(self) -> EngineProcess:
        """Engine of the destination cluster, which has an address only after `start`."""
        return EngineProcess(self.destination.bootstrap_servers, self.directory, settings=_ENGINE_SETTINGS)

    def start(self) -> None:
        """Run the first two steps of a demo."""
        with self.console.step("Two Kafka clusters"):
            self._start_clusters()
        with self.console.step("The engine, next to the destination cluster"):
            self.console.command("clusterlink serve --config clusterlink.toml")
            self.stack.enter_context(self.engine)
            self.console.say(f"API at {self.engine.endpoint}")

    def create_topic(self, name: str) -> None:
        """Create a topic at the source."""
        admin = AdminClient({"bootstrap.servers": self.source.bootstrap_servers, "log_level": 0})
        admin.create_topics([NewTopic(name, num_partitions=PARTITIONS)])[name].result(30)

    def run(self, *arguments: str) -> str:
        """Show and run a command of `clusterlink`, and return what it has printed.

        Raises:
            DemoError: The command failed.
        """
        result = subprocess.run(
            [sys.executable, "-P", "-m", *self._announced(arguments)],
            env=own_environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        if result.returncode:
            raise DemoError(f"the command ended with {result.returncode}: {result.stdout.strip()}")
        return result.stdout

    def mirror(self, *link_options: str) -> None:
        """Create the link and the mirror topic with the command line."""
        remote = ("--remote-bootstrap-server", self.source.bootstrap_servers)
        self.run("link", "create", LINK, *remote, *link_options)
        self.run("mirror", "create", TOPIC, "--link", LINK)

    def serve(self, name: str, *arguments: str) -> Background:
        """Show and start a command of `clusterlink` that keeps running."""
        return self.launch(name, *self._announced(arguments))

    def launch(self, name: str, *arguments: str) -> Background:
        """Start a Python module. `arguments` begins with the module."""
        process = Background(name, arguments, self.directory)
        self.stack.callback(process.kill)
        self._background.append(process)
        return process

    def stay(self, places: Mapping[str, str], commands: Sequence[str]) -> None:
        """Print the addresses with further places, and commands of `clusterlink` to try. Then wait for Ctrl-C."""
        engine = self.engine
        print("\nEverything keeps running until you press Ctrl-C:\n")
        for name, value in (
            ("source", f"{self.source.bootstrap_servers} (primary)"),
            ("destination", f"{self.destination.bootstrap_servers} (standby)"),
            ("engine", f"{engine.endpoint} (gRPC), log {engine.log_file}"),
            ("console", f"{engine.http_address} (open it in a browser)"),
            *places.items(),
        ):
            print(f"   {name:12} {value}")
        program = "clusterlink" if shutil.which("clusterlink") else Path(sys.executable).with_name("clusterlink")
        print("\nTry these commands in another terminal:\n")
        print(f"   export CLUSTERLINK_ENDPOINT={engine.endpoint}")
        for command in ("status", *commands):
            print(f"   {program} {command}")
        print(
            '\nTo practise a disaster, type "stop" here, which kills the source. "start" brings it back.\n', flush=True
        )
        needed = [
            engine,
            *self.destination.nodes,
            *(process for process in self._background if process.running),
        ]
        for message in report_ends(needed, self._obey):
            print(message, file=sys.stderr, flush=True)

    def _obey(self, seconds: float) -> None:
        """Wait for some time, and stop or start the source if the user asks for that."""
        for word in _typed(seconds):
            if word == "stop":
                self.source.nodes[0].kill()
                print("The source is down. Try `clusterlink status`.", flush=True)
            elif word == "start":
                self.source.nodes[0].start()
                print("The source is back, with its records.", flush=True)
            else:
                print('Type "stop" or "start", or press Ctrl-C.', flush=True)

    def _announced(self, arguments: Sequence[str]) -> list[str]:
        """Show a command, and return the module and the arguments that run it against this engine."""
        self.console.command(shlex.join(["clusterlink", *arguments]))
        return [_PROGRAM, "--engine", self.engine.endpoint, *arguments]

    def _start_clusters(self) -> None:
        if not prepared.is_prepared(kafka.DEFAULT_VERSION):
            self.console.say(
                f"Kafka {kafka.DEFAULT_VERSION} is being downloaded. This happens only once and takes about a "
                "minute ..."
            )
        self.stack.enter_context(kafka.running(self.source, self.destination))
        for cluster in (self.source, self.destination):
            self.console.say(f"{cluster.name:12} Kafka {cluster.version} at {cluster.bootstrap_servers}")
        self.create_topic(TOPIC)
        self.console.say(f'topic "{TOPIC}" with {PARTITIONS} partitions at the source, none at the destination')
