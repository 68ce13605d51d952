"""MirrorMaker 2 in dedicated mode: one flow, with unchanged topic names (IdentityReplicationPolicy).

It emits no heartbeats and syncs no ACLs. All other settings are Kafka's defaults or in `TUNED`.
"""

import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from benchmarks.clusters import SCRAM, Endpoints, Topics
from benchmarks.contenders import Copier
from clusterlink_engine.devkit import jars, java, kafka
from clusterlink_engine.devkit.settings import Value, render

LOG = "mirror-maker.log"

_MAIN = "org.apache.kafka.connect.mirror.MirrorMaker"

# The default heap of Kafka's script, and the garbage collector of all Kafka scripts.
_JAVA = ("-Xms256m", "-Xmx2g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35")

_SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"

_INTERNAL_TOPICS = (
    "checkpoints.topic.replication.factor",
    "heartbeats.topic.replication.factor",
    "offset-syncs.topic.replication.factor",
    "offset.storage.replication.factor",
    "status.storage.replication.factor",
    "config.storage.replication.factor",
)

TUNED: Mapping[str, Value] = {
    "tasks.max": 2,
    "consumer.fetch.min.bytes": 64 << 10,
    "consumer.fetch.max.wait.ms": 100,
    "consumer.fetch.max.bytes": 64 << 20,
    "consumer.max.partition.fetch.bytes": 8 << 20,
    "consumer.max.poll.records": 5000,
    "consumer.check.crcs": False,
    "producer.batch.size": 512 << 10,
    "producer.linger.ms": 50,
    "producer.buffer.memory": 128 << 20,
    "producer.max.request.size": 8 << 20,
}
"""Consumer and producer settings with the highest throughput on a fast network."""


def mirror_maker(settings: Mapping[str, Value] | None = None, version: str = kafka.DEFAULT_VERSION) -> Copier:
    """Return a copier.

    Args:
        settings: `tasks.max`, and prefixed settings of the consumer and the producer; empty for the
            defaults.
        version: Version of Kafka.
    """

    @contextmanager
    def copy(endpoints: Endpoints, topics: Topics, directory: Path) -> Iterator[int]:
        file = directory / "mirror-maker.properties"
        file.write_text(render(properties(endpoints, topics, directory.name, settings or {})))
        runtime = java.find()
        command = [str(runtime.command), *_JAVA, "-cp", jars.class_path(version, jars.MIRROR_MAKER), _MAIN, str(file)]
        with (directory / LOG).open("wb") as log:
            process = subprocess.Popen(
                command,
                cwd=directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
        try:
            yield process.pid
        finally:
            if process.poll() is not None:
                print(f"MirrorMaker ended; its log ends:\n{_tail(directory)}", file=sys.stderr)
            process.kill()  # nothing of it is used again
            process.wait()

    return copy


def properties(endpoints: Endpoints, topics: Topics, name: str, settings: Mapping[str, Value]) -> dict[str, Value]:
    """Return the configuration file of a run.

    Args:
        endpoints: Addresses of the clusters.
        topics: Topics to copy.
        name: Name of the run. The cluster aliases contain it, so that topics and groups with stored
            positions are unique.
        settings: See `mirror_maker`.
    """
    source, destination = f"source-{name}", f"destination-{name}"
    flow = f"{source}->{destination}"
    common: dict[str, Value] = {
        "clusters": f"{source},{destination}",
        f"{source}.bootstrap.servers": endpoints.source,
        f"{destination}.bootstrap.servers": endpoints.destination,
        f"{flow}.enabled": True,
        f"{destination}->{source}.enabled": False,
        f"{flow}.topics": ",".join(topics),
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "emit.heartbeats.enabled": False,
        "sync.topic.acls.enabled": False,  # The engine does not sync them either.
        "replication.factor": endpoints.replicas,
        **dict.fromkeys(_INTERNAL_TOPICS, 1),
    }
    for cluster in (source, destination):
        if endpoints.scram:
            user, password = endpoints.scram
            common[f"{cluster}.sasl.mechanism"] = SCRAM
            common[f"{cluster}.sasl.jaas.config"] = f'{_SCRAM_MODULE} required username="{user}" password="{password}";'
        if endpoints.ca_pem:
            common[f"{cluster}.security.protocol"] = endpoints.protocol
            common[f"{cluster}.ssl.truststore.type"] = "PEM"
            common[f"{cluster}.ssl.truststore.certificates"] = endpoints.ca_pem
    # The consumer belongs to the connector of the flow. The producer belongs to the worker, which
    # has the settings of its cluster.
    return common | {
        f"{destination}.{key}" if key.startswith("producer.") else f"{flow}.{key}": value
        for key, value in settings.items()
    }


def _tail(directory: Path) -> str:
    return "\n".join((directory / LOG).read_text(errors="replace").splitlines()[-30:])
