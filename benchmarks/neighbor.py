"""A producer that writes to the destination during a copy."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from benchmarks import subprocess_jobs
from benchmarks.clusters import ClusterPair
from benchmarks.writing import time_writes

LIGHT, BUSY = 1, 5000
"""Records per second."""

RECORD_BYTES = 1000
_TOPIC = "client"
_CONNECT_SECONDS = 1.5


@contextmanager
def writing(clusters: ClusterPair, rate: int) -> Iterator[list[tuple[float, float]]]:
    """Write to a partition with a replica on each broker. Afterwards the list has the time and the duration of each write."""
    destination, stop = clusters.destination, clusters.new_directory() / "stop"
    times: list[tuple[float, float]] = []
    if clusters.ends(destination, {_TOPIC: 1}) is None:
        clusters.create(destination, {_TOPIC: 1}, replicas=len(destination.nodes))
    with subprocess_jobs.workers(1) as pool:
        client = pool.submit(time_writes, destination.bootstrap_servers, _TOPIC, rate, RECORD_BYTES, stop)
        try:
            time.sleep(_CONNECT_SECONDS)
            yield times
        finally:
            stop.touch()
        times += client.result()
