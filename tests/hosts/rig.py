"""Two clusters and the engine of `examples/hosts`, each process on a host of its own."""

import http.client
import json
import os
import re
import secrets
import shutil
import socket
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

import pytest
from confluent_kafka import Producer

from clusterlink_engine.devkit import engine, guard, kafka, prepared, settings
from clusterlink_engine.devkit.child import ChildProcess
from tests.hosts.network import Network
from tests.support import compare, groups, offline, topics
from tests.support.networks import needs_networks
from tests.support.waiting import MAX_WAIT, wait_until

MARKS = [needs_networks, pytest.mark.needs("ip", "nft", "openssl")]

EXAMPLE = Path(__file__).parents[2] / "examples/hosts"
ENGINES = ("engine-1", "engine-2", "engine-3")
REMOTE_ENGINE = "engine-remote"
SOURCE = "remote-1"

_PROGRAM = (sys.executable, "-m", "clusterlink_engine")
_CREDENTIALS = "/run/credentials/clusterlink@1.service"
_RESTART_SECONDS = 5  # As in the systemd unit.
_PARTITIONS = 24
_MAX_TRANSACTIONS = 600


class Process(ChildProcess):
    """Process on a host.

    Attributes:
        exits: Number of times that it has ended by itself.
    """

    def __init__(self, command: Sequence[str], log_file: Path, environment: Mapping[str, str] | None = None) -> None:
        super().__init__(log_file.stem, log_file)
        self.exits = 0
        self._ended_at = 0.0
        self._launch = lambda: self._spawn(command, env=environment)
        self._launch()

    def keep_running(self) -> None:
        """Start the process again some seconds after it has ended by itself."""
        if self.running or self._process is None:
            return
        if not self._ended_at:
            self.exits, self._ended_at = self.exits + 1, time.monotonic()
        elif time.monotonic() > self._ended_at + _RESTART_SECONDS:
            self._ended_at = 0.0
            self._launch()


class Rig:
    """Network, brokers and the files of the example, which scenarios share. The test's own clients are on the host `client`.

    Attributes:
        directory: Files of the example, with a folder for each engine host.
        brokers: Names of the hosts of the local cluster.
        source: Bootstrap servers of the remote cluster.
        destination: Bootstrap servers of the local cluster.
    """

    def __init__(self, brokers: int, logs: Path, stack: ExitStack) -> None:
        self.directory = guard.scratch_directory("hosts")
        stack.callback(guard.discard, self.directory)
        self.brokers = [f"local-{number}" for number in range(1, brokers + 1)]
        aliases = {f"local-{number}": "local-1" for number in range(brokers + 1, 4)}
        names = ["client", SOURCE, *self.brokers, *ENGINES, REMOTE_ENGINE]
        self.network = Network(names, aliases, self.directory, stack)
        self.source = self._start_cluster([SOURCE], logs, stack)
        self.destination = self._start_cluster(self.brokers, logs, stack)
        self._set_up_example()
        stack.enter_context(self.network["client"].entered())
        for servers, count in ((self.source, 1), (self.destination, brokers)):
            wait_until(lambda s=servers, n=count: len(topics.admin(s).list_topics(timeout=2).brokers) == n, "brokers")

    def _start_cluster(self, names: Sequence[str], logs: Path, stack: ExitStack) -> str:
        ready, cluster_id = prepared.prepare(kafka.DEFAULT_VERSION), prepared.random_id()
        hosts = {number: self.network[name] for number, name in enumerate(names, 1)}
        quorum = [settings.Address(number, 9092, 9093) for number in hosts]
        for address in quorum:
            host = hosts[address.node_id]
            home = self.directory / host.name
            home.mkdir()
            ready.format(home / "data", cluster_id, address.node_id)
            own = {
                "listeners": f"PLAINTEXT://{host.address}:9092,CONTROLLER://{host.address}:9093",
                "advertised.listeners": f"PLAINTEXT://{host.address}:9092",
                "controller.quorum.voters": ",".join(f"{number}@{each.address}:9093" for number, each in hosts.items()),
                "broker.session.timeout.ms": 9000,  # Kafka's default, because it decides how long a lost broker leads.
            }
            file = home / "server.properties"
            file.write_text(settings.render(settings.properties(address, quorum, home / "data", own)))
            log_file = logs / f"{self.directory.name}-{host.name}.log"
            stack.callback(Process(host.command(*ready.command(file, kafka.SMALL)), log_file).kill)
        return ",".join(f"{host.address}:9092" for host in hosts.values())

    def _set_up_example(self) -> None:
        """Follow docs/operations/deploy.md."""

        def run(*command: object) -> subprocess.CompletedProcess[str]:
            return subprocess.run(command, cwd=self.directory, check=True, capture_output=True, text=True)

        run(EXAMPLE / "make-certificates.sh", *ENGINES, REMOTE_ENGINE)
        key, token = run(*_PROGRAM, "state-key", "new").stdout, run(*_PROGRAM, "token", "new", "admin")
        self.token = token.stdout.strip()
        shared = (EXAMPLE / "clusterlink.toml").read_text().replace("HASH", re.search("[0-9a-f]{64}", token.stderr)[0])
        for name in ENGINES:
            (self.directory / name / "clusterlink.toml").write_text(shared)
            (self.directory / name / "state.key").write_text(key)
        shutil.copy(EXAMPLE / "remote-site.toml", self.directory / REMOTE_ENGINE / "clusterlink.toml")
        (self.directory / REMOTE_ENGINE / "state.key").write_text(run(*_PROGRAM, "state-key", "new").stdout)


class Scenario:
    """Engine with a state of its own, which mirrors one topic and one group. `engine-1` leads at first.

    Attributes:
        topic: Name of the topic and of the group.
        engines: Processes by host.
        seen: Codes of all problems that `status` has shown.
        source: Bootstrap servers of the cluster to which applications write.
        destination: Bootstrap servers of the cluster with the mirror.
    """

    def __init__(self, rig: Rig, logs: Path, stack: ExitStack) -> None:
        self.rig, self.network = rig, rig.network
        self.source, self.destination = rig.source, rig.destination
        self.topic = f"orders-{secrets.token_hex(4)}"
        self.engines: dict[str, Process] = {}
        self.seen: set[str] = set()
        self._logs, self._stack = logs / self.topic, stack
        self._logs.mkdir()
        self._committed = 0
        self._tls = ssl.create_default_context(cafile=rig.directory / "ca.pem")
        self._of_callers = {
            **os.environ,
            **offline.WITHOUT_DNS,
            "CLUSTERLINK_ENDPOINT": ",".join(ENGINES),
            "CLUSTERLINK_CA_FILE": str(self.rig.directory / "ca.pem"),
            "CLUSTERLINK_TOKEN": self.rig.token,
        }
        stack.callback(self.network.repair)

    def start(self, name: str, files: Path | None = None) -> None:
        """Start the engine on a host as the systemd unit does. `files` stands for its `/etc/clusterlink`."""
        host, files = self.network[name], files or self.rig.directory / name
        host.run(f"""
            mkdir -p {_CREDENTIALS} /run/clusterlink
            cd '{files}/tls'
            for file in *; do cp $file {_CREDENTIALS}/tls_$file; done
        """)
        environment = {
            **engine.own_environment(),
            **offline.WITHOUT_DNS,
            "CLUSTERLINK_STATE__KEY_FILE": str(files / "state.key"),
            "CLUSTERLINK_STATE__TOPIC": f"_{self.topic}",
            "CLUSTERLINK_API__PEER_DIRECTORY": "/run/clusterlink",
        }
        command = host.command(*_PROGRAM, "serve", "--config", files / "clusterlink.toml")
        self.engines[name] = Process(command, self._logs / f"{name}.log", environment)
        self._stack.callback(self.engines[name].kill)

    def start_leader(self) -> None:
        """Start the first engine, and create the link and the mirror topic."""
        self.start(ENGINES[0])
        topics.create(self.source, self.topic, _PARTITIONS)
        self.wait(lambda: self.is_ready(ENGINES[0]), "the first engine")
        options = ["--include-groups", self.topic, "--config", "consumer.offset.sync.ms=1000"]
        self.run("link", "create", "dr", f"--remote-bootstrap-server={SOURCE}:9092", "--mode=BIDIRECTIONAL", *options)
        self.run("mirror", "create", self.topic, "--link", "dr")

    def start_all(self) -> None:
        """Start the engine on all local hosts, and wait until they share the work."""
        self.start_leader()
        for name in ENGINES[1:]:
            self.start(name)
        self.wait_until_healthy()

    def start_gateway(self, route: str, address: str) -> None:
        """Start a gateway on the host `client`, with the addresses of all engine hosts."""
        config = self.rig.directory / "gateway.toml"  # The guard finds the process by this path.
        config.write_text(f'route = "{route}"\nlisten = "{address}"\n')
        command = self.network["client"].command(*_PROGRAM, "gateway", "serve", "--config", config)
        self._stack.callback(Process(command, self._logs / "gateway.log", self._of_callers).kill)

    def run(self, *arguments: str, code: int = 0) -> str:
        """Run the command line with the addresses of all hosts, and return what it prints."""
        command = self.network["client"].command(*_PROGRAM, *arguments)
        result = subprocess.run(
            command, env=self._of_callers, check=False, capture_output=True, text=True, timeout=MAX_WAIT
        )
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout

    def _request(self, name: str, method: str, path: str, body: str | None = None) -> tuple[int, bytes]:
        with closing(http.client.HTTPConnection(name, 7172)) as connection:
            plain = socket.create_connection((self.network[name].address, 7172), timeout=10)
            connection.sock = self._tls.wrap_socket(plain, server_hostname=name)
            headers = {"Authorization": f"Bearer {self.rig.token}", "Content-Type": "application/json"}
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response.status, response.read()

    def is_ready(self, name: str) -> bool:
        """Return whether `/readyz` of a host says so."""
        with suppress(ConnectionError):
            return self._request(name, "GET", "/readyz")[0] == 200
        return False

    def status(self, name: str) -> tuple[dict[str, str], dict[str, int]]:
        """Ask a host for the status. Return the reasons of the problems by code, and the number of shards by host."""
        code, body = self._request(name, "POST", "/api/EngineService/GetStatus", "{}")
        assert code == 200, body
        status, problems = json.loads(body), {}
        for problem in status.get("problems", ()):
            problems[problem["code"]] = f"{problems.get(problem['code'], '')}{problem['reason']}\n"
        self.seen.update(problems)
        return problems, {each["host"]: each.get("shards", 0) for each in status["engine"].get("processes", ())}

    def wait(self, condition: Callable[[], object], what: str) -> None:
        """Wait for a condition, and restart the engines that end meanwhile."""

        def check() -> object:
            for process in self.engines.values():
                process.keep_running()
            return condition()

        began = time.monotonic()
        wait_until(check, what, pause=0.5)
        sys.stdout.write(f"{time.strftime('%X')} waited {time.monotonic() - began:.0f} s for {what}\n")

    def wait_for_problem(self, asked: str, code: str, *words: str) -> None:
        """Wait until the status at a host has a problem whose reason contains all these words."""

        def has_it() -> bool:
            problems = self.status(asked)[0]
            assert code in problems, problems
            assert all(word in problems[code] for word in words), problems
            return True

        self.wait(has_it, code)

    def wait_until_healthy(self) -> None:
        """Wait until the status has no problem, and lists the running processes with shards."""

        def is_healthy() -> bool:
            problems, shards = self.status(ENGINES[0])
            assert (problems, {name for name in shards if shards[name]}) == ({}, self.engines.keys())
            return True

        self.wait(is_healthy, "a healthy status")

    def wait_for_progress(self, asked: str) -> None:
        """Wait until all partitions, and the group's offsets, have what is written from now on. Watch the status at a host."""
        # A transaction may be under way, so wait for the one after it.
        wanted = self._committed + 2
        self.wait(lambda: self._committed >= wanted, "the load")
        ends = topics.log_ends(self.source, self.topic)
        offsets = {partition: end - 1 for partition, end in ends.items()}
        groups.commit(self.source, self.topic, self.topic, offsets)

        def is_copied() -> bool:
            with suppress(AssertionError, OSError):  # There is no status while the lead changes.
                self.status(asked)
            mirrored = topics.log_ends(self.destination, self.topic)
            assert not [partition for partition, end in ends.items() if mirrored[partition] < end]
            return groups.committed(self.destination, self.topic, self.topic, _PARTITIONS) == offsets

        self.wait(is_copied, "records and group offsets")

    @contextmanager
    def load(self, gateway: str = "") -> Iterator[None]:
        """Write a transaction to all partitions each second, and abort every third. Compare the mirror at the end."""
        producer = Producer(
            {"bootstrap.servers": gateway or self.source, "transactional.id": self.topic, "log_level": 0}
        )
        producer.init_transactions(60)
        is_over = threading.Event()

        def write(number: int) -> None:
            producer.begin_transaction()
            for partition in range(_PARTITIONS):
                producer.produce(self.topic, b"%d" % number, partition=partition)
            producer.flush(60)
            if number % 3 == 2:
                producer.abort_transaction(60)
            else:
                producer.commit_transaction(60)
                self._committed += 1

        def keep_writing() -> None:
            for number in range(1, _MAX_TRANSACTIONS):
                if is_over.wait(1):
                    return
                write(number)

        thread = threading.Thread(target=keep_writing)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()
        write(0)  # The log ends with a committed transaction.
        self.wait(
            lambda: topics.log_ends(self.destination, self.topic) == topics.log_ends(self.source, self.topic),
            "the end of the log",
        )
        compare.assert_mirrors(self.source, self.destination, self.topic, records=self._committed * _PARTITIONS)
