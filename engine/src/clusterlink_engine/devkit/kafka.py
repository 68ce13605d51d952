"""Clusters of real Kafka brokers (KRaft) on the loopback interface."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Self

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from clusterlink_engine.devkit import guard, ports, prepared
from clusterlink_engine.devkit.node import KafkaNode
from clusterlink_engine.devkit.settings import (
    SASL,
    Address,
    Listener,
    TokenIssuer,
    Value,
    authenticating,
    listening,
    properties,
    render,
)

DEFAULT_VERSION = "4.1.2"

_SCRAM_SECONDS = 30.0

# For quick starts and many brokers on one machine: a small heap, only the fast compiler and only for hot code, no idle
# threads, and no collections while classes load.
SMALL = (
    "-Xms192m",
    "-Xmx512m",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:-UsePerfData",
    "-XX:CompileThresholdScaling=5",
    "-XX:MetaspaceSize=128m",
)
# For benchmarks: the settings of a long-running broker.
LARGE = ("-Xms1g", "-Xmx1g")


class KafkaCluster:
    """Cluster of brokers that are also controllers. Use it as a context manager.

        with KafkaCluster("4.1.2", nodes=3) as cluster:
            client = Producer({"bootstrap.servers": cluster.bootstrap_servers})
            cluster.nodes[0].kill()

    The brokers end with this process, even if it is killed, and a directory that was created here
    is removed.

    Attributes:
        name: Name for log files and messages.
        version: Kafka version.
        cluster_id: Id of the cluster.
        nodes: Brokers, sorted by id.
        directory: Settings and data, with one directory for each node.
    """

    def __init__(
        self,
        version: str = DEFAULT_VERSION,
        nodes: int = 1,
        settings: Mapping[str, Value] | None = None,
        *,
        users: Mapping[str, str] | None = None,
        listeners: Mapping[str, Listener] | None = None,
        issuer: TokenIssuer | None = None,
        name: str = "kafka",
        directory: Path | None = None,
        log_directory: Path | None = None,
        java_options: Sequence[str] = SMALL,
        first_id: int = 1,
        racks: Sequence[str] = (),
    ) -> None:
        """Configure a cluster. Nothing is created before `launch`.

        Args:
            version: Kafka version. It is downloaded at its first use on a machine.
            nodes: Number of brokers.
            settings: Broker settings that override the defaults.
            users: Passwords by user name. If there are any, each broker has a second listener with
                SASL and without encryption, and an authorizer. Clients of the first listener have
                all permissions, and users have none.
            listeners: Further listeners by name.
            issuer: Issuer of tokens that the SASL listeners accept.
            name: Name for log files and messages.
            directory: Directory for settings and data, which is kept. Default: a scratch directory.
            log_directory: Directory for the log files, which is kept. Default: the same as the data.
            java_options: Options for the Java runtime of each broker.
            first_id: Id of the first broker. The others follow it.
            racks: `broker.rack` of the brokers, in the order of their ids.
        """
        self.name = name
        self.version = version
        self.cluster_id = prepared.random_id()
        self.nodes: list[KafkaNode] = []
        self._ids = range(first_id, first_id + nodes)
        self._racks = dict(zip(self._ids, racks, strict=False))
        self._settings = dict(settings or {})
        self._users = dict(users or {})
        self._listeners = {**({SASL: Listener("SASL_PLAINTEXT")} if users else {}), **(listeners or {})}
        self._issuer = issuer
        # A broker fetches keys only from explicitly allowed URLs (KIP-1139).
        allowed = [f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={issuer.jwks_url}"] if issuer is not None else []
        self._java_options = (*java_options, *allowed)
        self._given_directory = directory
        self._directory: Path | None = None
        self._log_directory = log_directory

    def __repr__(self) -> str:
        return f"<KafkaCluster {self.name} {self.version}: {self.nodes}>"

    @property
    def bootstrap_servers(self) -> str:
        """Addresses of all nodes, as clients expect them."""
        return ",".join(node.address for node in self.nodes)

    @property
    def sasl_bootstrap_servers(self) -> str:
        """Addresses of all nodes for clients that authenticate."""
        return self.servers(SASL)

    def servers(self, listener: str) -> str:
        """Return the addresses of all nodes for a further listener."""
        return ",".join(f"127.0.0.1:{node.ports[listener]}" for node in self.nodes)

    @property
    def directory(self) -> Path:
        """Directory of settings and data.

        Raises:
            RuntimeError: The cluster was not launched.
        """
        if self._directory is None:
            raise RuntimeError(f"{self!r} was not launched")
        return self._directory

    def launch(self) -> None:
        """Create the nodes and start their processes, without waiting for them."""
        ready = prepared.prepare(self.version)
        directory = self._make_directory()
        logs = self._log_directory or directory
        logs.mkdir(parents=True, exist_ok=True)
        quorum = [
            Address(i, ports.free_port(), ports.free_port(), {name: ports.free_port() for name in self._listeners})
            for i in self._ids
        ]
        for address in quorum:
            home = directory / f"node-{address.node_id}"
            home.mkdir()
            ready.format(home / "data", self.cluster_id, address.node_id)
            settings = home / "server.properties"
            more = listening(address, self._listeners) if self._listeners else {}
            if address.node_id in self._racks:
                more["broker.rack"] = self._racks[address.node_id]
            if self._users:
                more |= authenticating(self._listeners, self._users, self._issuer)
            settings.write_text(render(properties(address, quorum, home / "data", {**more, **self._settings})))
            command = ready.command(settings, self._java_options)
            log_file = logs / f"{self.name}-{address.node_id}.log"
            self.nodes.append(KafkaNode(command, address, home, log_file))
        for node in self.nodes:
            node.launch()

    def wait_ready(self) -> None:
        """Wait until all nodes respond and know each other."""
        for node in self.nodes:
            node.wait_ready(brokers=len(self._ids))
        for user, password in self._users.items():
            try:
                self.set_password(user, password)
            except KafkaException:  # librdkafka drops a request to a bootstrap server when it learns of the brokers.
                self.set_password(user, password)

    def set_password(self, user: str, password: str) -> None:
        """Set the SCRAM password of a user. The password for PLAIN does not change."""
        client = AdminClient({"bootstrap.servers": self.bootstrap_servers, "log_level": 0})
        # The first metadata end the bootstrap connection, and with it any request that is in flight there.
        client.list_topics(timeout=_SCRAM_SECONDS)
        for mechanism in (ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512):
            info = ScramCredentialInfo(mechanism, 4096)
            change = [UserScramCredentialUpsertion(user, info, password.encode())]
            try:
                _upsert(client, change)
            except KafkaException:  # The bootstrap connection can end a moment after the metadata have arrived.
                _upsert(client, change)

    def start(self) -> None:
        """Launch the cluster and wait until it responds."""
        self.launch()
        self.wait_ready()

    def close(self) -> None:
        """Kill the brokers and remove their files, except for log files and a given directory."""
        for node in self.nodes:
            node.kill()
        if self._directory is not None:
            if self._given_directory is None:
                guard.discard(self._directory)
            else:
                guard.release(self._directory)

    def _make_directory(self) -> Path:
        if self._given_directory is None:
            self._directory = guard.scratch_directory(self.name)
        else:
            self._directory = self._given_directory.resolve()
            self._directory.mkdir(parents=True, exist_ok=True)
            guard.watch(self._directory, remove=False)
        return self._directory

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


@contextmanager
def running(*clusters: KafkaCluster) -> Iterator[None]:
    """Start several clusters at the same time, and close all of them at the end."""
    try:
        for cluster in clusters:
            cluster.launch()
        for cluster in clusters:
            cluster.wait_ready()
        yield
    finally:
        for cluster in clusters:
            cluster.close()


def _upsert(client: AdminClient, change: list[UserScramCredentialUpsertion]) -> None:
    for future in client.alter_user_scram_credentials(change).values():  # type: ignore[arg-type] # the type stubs are too narrow
        future.result(_SCRAM_SECONDS)
