"""What both demos run on: two Kafka clusters, the engine, its command line, and further processes."""

import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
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
_ENGINE_SETTINGS = {"replication": {"session_ms": 10_000}}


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


def report_ends(processes: Sequence[ChildProcess]) -> Iterator[str]:
    """Yield a message whenever one of the processes ends. Never returns.

    The others keep running, because users kill a broker on purpose to try a failover.
    """
    running = list(processes)
    while True:
        for process in [process for process in running if not process.running]:
            running.remove(process)
            yield f'The process "{process.name}" has ended; see {process.log_file}. Press Ctrl-C to stop the others.'
        time.sleep(_WATCH_SECONDS)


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
        self.run("link", "create", LINK, *remote, "--include-groups", "*", *link_options)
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
            ("source", self.source.bootstrap_servers),
            ("destination", self.destination.bootstrap_servers),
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
        print(flush=True)
        needed = [
            engine,
            *self.source.nodes,
            *self.destination.nodes,
            *(process for process in self._background if process.running),
        ]
        for message in report_ends(needed):
            print(message, file=sys.stderr, flush=True)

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
        admin = AdminClient({"bootstrap.servers": self.source.bootstrap_servers, "log_level": 0})
        admin.create_topics([NewTopic(TOPIC, num_partitions=PARTITIONS)])[TOPIC].result(30)
        self.console.say(f'topic "{TOPIC}" with {PARTITIONS} partitions at the source, none at the destination')
