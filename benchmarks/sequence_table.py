"""CPU time that the data path pays for the table of sequences. It is below the noise of two copies, so it is timed alone."""

import struct
import subprocess
import sys
import time

from benchmarks.backlog import SourceTopic
from benchmarks.clusters import ClusterPair
from benchmarks.contenders.engine import engine
from benchmarks.results import compared
from benchmarks.running import Job, Options, Rows
from benchmarks.writing import Backlog
from clusterlink_engine.model.producer_ids import written_id
from clusterlink_engine.replication.recent_batches import RecentBatches
from clusterlink_engine.wire.records.layout import PREFIX_BYTES, PRODUCER_AT

_PARTITIONS, _BATCH_BYTES, _FETCHED = 8, 16_384, 64


def job(clusters: ClusterPair, options: Options) -> Job:
    """Fill a topic, and return the measurement."""
    topic = SourceTopic(clusters, _PARTITIONS, Backlog(int(options.gigabytes * 1e6), batch_bytes=_BATCH_BYTES))

    def measure() -> Rows:
        whole = topic.copy(engine).values()["copier_cpu_gb"]
        # Only another process can import the compiled module.
        seconds = float(subprocess.check_output([sys.executable, "-m", __name__, str(topic.batches)]))
        return {"CPU-ms/GB of the table": compared(1000 * seconds / (topic.size / 1e9), 1000 * whole)}

    return measure


def _seconds(batches: int) -> float:
    """Return the CPU time for this many batches of one producer behind a gateway."""
    records, recent = bytearray(_FETCHED * _BATCH_BYTES), RecentBatches(None)
    for number in range(_FETCHED):
        struct.pack_into(">qi4xb", records, number * _BATCH_BYTES, number, _BATCH_BYTES - PREFIX_BYTES, 2)
        struct.pack_into(">q", records, number * _BATCH_BYTES + PRODUCER_AT, written_id(1, 1))
    began = time.thread_time()
    for _ in range(batches // _FETCHED):
        recent.note(memoryview(records), 1)
    return time.thread_time() - began


if __name__ == "__main__":
    print(_seconds(int(sys.argv[1])))
