"""Brokers with tiered storage."""

from collections.abc import Callable
from pathlib import Path

from clusterlink_engine.devkit import jars, kafka
from tests.applications.programs import compiled
from tests.support import produce, topics
from tests.support.waiting import wait_until

_MIB = 1 << 20
_RECORDS_PER_MIB = 64


def tiered_settings(storage: str = "DiscardingStorage") -> dict[str, object]:
    """Return the settings of a broker whose remote storage is a Java class of this folder."""
    classes = compiled(Path(__file__).with_name(f"{storage}.java"), jars.class_path(kafka.DEFAULT_VERSION))
    return {
        "remote.log.storage.system.enable": True,
        "remote.log.storage.manager.class.name": storage,
        "remote.log.storage.manager.class.path": f"{classes}/",
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
        "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
    }


class TieredSource:
    """Cluster with a remote storage whose speed a test chooses."""

    def __init__(self, start_cluster: Callable[..., kafka.KafkaCluster], version: str, directory: Path) -> None:
        self._directory = directory
        settings = {
            **tiered_settings("SlowStorage"),
            "rsm.config.directory": str(directory),
            "remote.log.manager.task.interval.ms": 500,
            "log.retention.check.interval.ms": 500,
            "log.initial.task.delay.ms": 500,
        }
        self.cluster = start_cluster(version, settings=settings)

    def set_speed(self, mib_per_second: int, latency_ms: int = 30) -> None:
        """Set the speed of each further read."""
        part = self._directory / "speed.part"
        part.write_text(f"{latency_ms} {mib_per_second * _MIB}")
        part.replace(self._directory / "speed")

    def create(self, topic: str, partitions: int, mib_each: int) -> list[produce.Record]:
        """Create a topic whose records are only in the remote storage, and return them."""
        bootstrap = self.cluster.bootstrap_servers
        topics.create(bootstrap, topic, partitions, config={"remote.storage.enable": "true"}, is_empty=True)
        count = partitions * mib_each * _RECORDS_PER_MIB
        records = list(produce.random_bytes(count, _MIB // _RECORDS_PER_MIB, partitions))
        produce.write(bootstrap, topic, records, settings={"batch.size": 100_000, "max.in.flight": 1})
        topics.alter(bootstrap, topic, {"local.retention.ms": "1"})

        def is_remote() -> bool:
            segments = list(self.cluster.directory.glob(f"**/{topic}-*/*.log"))
            return [int(segment.stem) for segment in segments] == [count // partitions] * partitions

        wait_until(is_remote, "the deletion of the local segments", pause=0.5)
        return records
