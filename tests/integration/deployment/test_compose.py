"""The tutorial in the Compose file, as it is written: each command, with exactly the settings of the services."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path

import pytest

from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.devkit.settings import Listener
from tests.support import kafka_scripts, topics
from tests.support.clusters import DESTINATION, SOURCE
from tests.support.engine import EngineProcess
from tests.support.networks import Container, Network, needs_networks
from tests.support.tutorial import FILE, SWITCHOVER_FILE, commands, services
from tests.support.waiting import MAX_WAIT, wait_until

pytestmark = pytest.mark.nightly

# The test clusters have other ids and ports, and are formatted already.
_OF_THE_PLACE = ("NODE_ID", "LISTENERS", "QUORUM", "PROTOCOL_MAP", "HEAP_OPTS")

_PASTS = {"source": SOURCE, "destination": DESTINATION}


@pytest.mark.needs("docker-compose")
@pytest.mark.parametrize("files", [[FILE], [FILE, SWITCHOVER_FILE]], ids=lambda files: files[-1].name)
def test_compose_accepts_the_file(files: list[Path]) -> None:
    command = ["docker-compose", *(f"--file={file}" for file in files), "config", "--quiet"]
    result = subprocess.run(command, check=False, capture_output=True, text=True)
    assert (result.returncode, result.stderr) == (0, "")


def _kafka_settings(environment: Mapping[str, object]) -> dict[str, str]:
    """Return the settings of a broker, as the image of Apache Kafka makes them from variables."""
    return {
        name.removeprefix("KAFKA_").lower().replace("_", "."): str(value)
        for name, value in environment.items()
        if name.startswith("KAFKA_") and not any(part in name for part in _OF_THE_PLACE)
    }


@needs_networks
def test_the_tutorial(start_cluster: Callable[..., KafkaCluster], tmp_path: Path) -> None:
    defined = services()
    clusters = {
        name: start_cluster(
            settings=_kafka_settings(defined[name]["environment"]),
            listeners={"OUTSIDE": Listener("PLAINTEXT", advertised=f"{name}:9092")},
            name=name,
            past=past,
        )
        for name, past in _PASTS.items()
    }
    programs, hosts = tmp_path / "programs", tmp_path / "hosts"
    programs.mkdir()
    kafka_scripts.install(programs)

    def start_kafka_tool(output: int, *command: str) -> subprocess.Popen[str]:
        """Start a command with the tools of Kafka. They know the names of the services."""
        local = [part.replace("/opt/kafka/bin", str(programs)).replace("$$", "$") for part in command]
        environment = {**os.environ, "JAVA_TOOL_OPTIONS": f"-Djdk.net.hosts.file={hosts}"}
        return subprocess.Popen(
            local, env=environment, stdout=output, stderr=subprocess.DEVNULL, text=True, start_new_session=True
        )

    with ExitStack() as stack:
        network = stack.enter_context(Network().running())
        for name, cluster in clusters.items():
            stack.enter_context(network.serving(name, 9092, cluster.nodes[0].ports["OUTSIDE"]))
        network.write_hosts(hosts)
        orders = start_kafka_tool(subprocess.DEVNULL, *defined["orders"]["command"])
        stack.callback(orders.wait)
        stack.callback(os.killpg, orders.pid, signal.SIGKILL)
        engine = Container("engine", defined["engine"]["command"], defined["engine"]["environment"], network, tmp_path)
        stack.callback(engine.close)
        engine.start("engine")
        wait_until(lambda: engine.run(*defined["engine"]["healthcheck"]["test"][2:]), "the engine to be healthy")

        read: list[str] = []
        for verb, *arguments in commands():
            if verb == "pause":
                clusters[arguments[0]].nodes[0].suspend()
                wait_until(lambda: "SILENT" in engine.run("status", code=1), "the status to show the failure")
            elif verb == "unpause":
                clusters[arguments[0]].nodes[0].resume()
            elif arguments[:2] == ["engine", "clusterlink"]:
                engine.run(*arguments[2:])
                if "create" in arguments:
                    wait_until(lambda: "ACTIVE" in engine.run("mirror", "list"), "the mirror topic")
            elif verb == "exec":
                with start_kafka_tool(subprocess.PIPE, *arguments[1:]) as tool:
                    read.append(tool.communicate(timeout=MAX_WAIT)[0])
        assert read[0] == read[1]
        assert [line.split()[0] for line in read[0].splitlines()] == [f"Offset:{offset}" for offset in range(5)]
        assert "STOPPED" in engine.run("mirror", "list")
        assert topics.log_ends(clusters["destination"].bootstrap_servers, "orders")[0] >= 5


def test_the_tutorial_of_the_switchover(
    start_cluster: Callable[..., KafkaCluster], log_directory: Path, tmp_path: Path
) -> None:
    """With loopback addresses in place of the names of the services."""
    source, destination = (
        start_cluster(settings=_kafka_settings(services()[name]["environment"]), name=name, past=past)
        for name, past in _PASTS.items()
    )
    kafka_scripts.install(tmp_path)
    port = ports.free_ports(3).start
    replacements = {
        "source:9092": source.bootstrap_servers,
        "gateway/9192": f"127.0.0.1/{port}",
        **dict.fromkeys(("gateway:9192", "0.0.0.0:9192"), f"127.0.0.1:{port}"),
        "127.0.0.1:9191": f"127.0.0.1:{ports.free_port()}",
        "/opt/kafka/bin": str(tmp_path),
        "$$": "$",
    }

    def local(command: list[str]) -> list[str]:
        for old, new in replacements.items():
            command = [part.replace(old, new) for part in command]
        return command

    def wait_for_orders(cluster: KafkaCluster) -> None:
        before = topics.log_ends(cluster.bootstrap_servers, "orders")[0]
        wait_until(lambda: topics.log_ends(cluster.bootstrap_servers, "orders")[0] > before + 1, "orders")

    log = tmp_path / "services.log"
    with ExitStack() as stack:
        output = stack.enter_context(log.open("wb"))

        def start(command: list[str]) -> None:
            process = subprocess.Popen(local(command), stdout=output, stderr=output, start_new_session=True)
            stack.callback(process.wait)
            stack.callback(os.killpg, process.pid, signal.SIGKILL)

        defined = services(SWITCHOVER_FILE)
        start(defined["orders"]["command"])
        engine = EngineProcess(
            destination.bootstrap_servers, log_directory, settings={"replication": {"session_ms": 10_000}}
        )
        stack.callback(engine.close)
        engine.start()
        wait_until(lambda: "Created topic" in log.read_text(), "the topic")
        moves = 0
        for verb, *arguments in commands(SWITCHOVER_FILE):
            if verb == "exec":
                engine.run(*local(arguments[2:]))
                if "switchover" in arguments:
                    moves += 1
                    wait_for_orders(destination if "local" in arguments else source)
            elif arguments[-1] == "apps":
                program = [sys.executable, "-P", "-m", "clusterlink_engine", "--engine", engine.endpoint]
                start([*program, *defined["apps"]["command"]])
                wait_for_orders(source)
                subprocess.run([sys.executable, *local(defined["apps"]["healthcheck"]["test"][2:])], check=True)
        assert moves == 2
        assert "ERROR" not in log.read_text()
