"""Brokers of a version before KRaft, with their ZooKeeper."""

import subprocess

from clusterlink_engine.devkit import guard, jars, java, ports
from clusterlink_engine.devkit.kafka import SMALL, KafkaCluster
from clusterlink_engine.devkit.node import KafkaNode
from clusterlink_engine.devkit.settings import Address, Value, listening, properties, render
from tests.support import topics

_KRAFT = ("process.roles", "node.id", "controller.", "share.", "broker.")


class ZooKeeperCluster(KafkaCluster):
    """Cluster of brokers that need ZooKeeper. Use it as a context manager."""

    def launch(self) -> None:
        """Start ZooKeeper and the brokers, without waiting for them."""
        directory = self._directory = guard.scratch_directory(self.name)
        logs = self._log_directory or directory
        start = [str(java.find().command), *SMALL, "-cp", jars.class_path(self.version)]
        port = ports.free_port()
        own = {"clientPortAddress": "127.0.0.1", "clientPort": port, "dataDir": str(directory / "zookeeper")}
        (directory / "zoo.cfg").write_text(render({**own, "tickTime": 1000, "admin.enableServer": False}))
        keeper = [*start, "org.apache.zookeeper.server.ZooKeeperServerMain", str(directory / "zoo.cfg")]
        with (logs / f"{self.name}-zookeeper.log").open("ab") as log:
            self._keeper = subprocess.Popen(keeper, stdout=log, stderr=subprocess.STDOUT, start_new_session=True)
        addresses = [
            Address(i, ports.free_port(), ports.free_port(), {name: ports.free_port() for name in self._listeners})
            for i in self._ids
        ]
        for address in addresses:
            home = directory / f"node-{address.node_id}"
            home.mkdir()
            new = properties(address, addresses, home / "data", listening(address, self._listeners))
            old: dict[str, Value] = {
                **{name: value for name, value in new.items() if not name.startswith(_KRAFT)},
                "broker.id": address.node_id,
                "listeners": str(new["listeners"]).partition(",CONTROLLER:")[0],
                "zookeeper.connect": f"127.0.0.1:{port}",
                "zookeeper.connection.timeout.ms": 60_000,
                "zookeeper.session.timeout.ms": 10_000,
            }
            (home / "server.properties").write_text(render({**old, **self._settings}))
            command = [*start, "kafka.Kafka", str(home / "server.properties")]
            self.nodes.append(KafkaNode(command, address, home, logs / f"{self.name}-{address.node_id}.log"))
        for node in self.nodes:
            node.launch()

    def controller(self) -> KafkaNode:
        """Return the broker that is the controller."""
        running = ",".join(node.address for node in self.nodes if node.running)
        found = topics.admin(running).list_topics(timeout=30).controller_id
        return next(node for node in self.nodes if node.node_id == found)

    def close(self) -> None:
        """Kill the processes and remove their files."""
        self._keeper.kill()
        self._keeper.wait()
        super().close()
