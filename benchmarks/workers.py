"""Measurement of a second worker, with a destination that is never the bottleneck.

The destination is a real broker behind a stub. The stub acknowledges writes to mirror topics
without storing them, and forwards everything else. The source has small batches, which the engine
merges in Python, so the engine has much more work than the brokers. Prints a table of
docs/explanation/benchmark-results.md.

All processes share the cores of one machine, so compare the CPU seconds too. With one core
for each process, the speedup of two workers would be twice the seconds of one worker, divided by
the seconds of both.
"""

import argparse
import asyncio
import multiprocessing
import statistics
import sys
import time
from collections import Counter
from collections.abc import Callable
from multiprocessing.sharedctypes import Synchronized
from pathlib import Path

import psutil
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.admin._listoffsets import OffsetSpec
from confluent_kafka.cimpl import NewTopic
from kafka.record.default_records import DefaultRecordBatchBuilder

from benchmarks.prepared import Destination
from clusterlink_engine.base.errors import Side
from clusterlink_engine.devkit import guard, kafka, ports
from clusterlink_engine.devkit.engine import EngineApi, EngineProcess
from clusterlink_engine.devkit.settings import Listener
from clusterlink_engine.settings import LocalCluster
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import choose_version
from clusterlink_engine.wire.protocol import produce
from clusterlink_proto import v1

_SECONDS = 600.0
_TOPIC = "measured"
_STUB = "STUB"


class _Stub:
    """A stub of a broker.

    It acknowledges and counts batches without a transactional id, and forwards all other requests.
    """

    def __init__(self, broker: int, records: "Synchronized[int]") -> None:
        self._broker = broker
        self._records = records
        self._destination = Destination()

    async def serve(self, port: int) -> None:
        server = await asyncio.start_server(self._connected, "127.0.0.1", port, limit=1 << 24)
        await server.serve_forever()

    async def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        upstream, to_broker = await asyncio.open_connection("127.0.0.1", self._broker)
        passing = asyncio.create_task(_pass_on(upstream, writer))
        try:
            while True:
                size = await reader.readexactly(4)
                request = await reader.readexactly(int.from_bytes(size))
                before = self._destination.records
                response = self._destination.respond(memoryview(request))
                self._records.value += self._destination.records - before
                if response is None:
                    to_broker.write(size + request)
                else:
                    writer.write(len(response).to_bytes(4) + response)
        except (asyncio.IncompleteReadError, OSError):
            passing.cancel()
            writer.close()
            to_broker.close()


async def _pass_on(upstream: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await upstream.read(1 << 16):
        writer.write(data)


def _run_stub(port: int, broker: int, records: "Synchronized[int]") -> None:
    asyncio.run(_Stub(broker, records).serve(port))


class _Engine(EngineProcess):
    """An engine with several workers."""

    workers = 1

    @property
    def command(self) -> list[str]:
        """Return the command line."""
        return [*super().command, "--workers", str(self.workers)]

    def cpu(self) -> float:
        """Return the CPU seconds of all processes."""
        processes = [psutil.Process(self.pid), *psutil.Process(self.pid).children()]
        return sum(_cpu(process) for process in processes)


class Bench:
    """The source, the stub, and the measurement of an engine between them."""

    def __init__(self, source: kafka.KafkaCluster, destination: str, stub: int, records: "Synchronized[int]") -> None:
        self._source = source
        self._destination = destination
        self._stub = psutil.Process(stub)
        self._records = records
        self._runs = 0

    async def fill(self, options: argparse.Namespace) -> None:
        """Write the source topic with one record in each batch.

        Each request contains one batch of each partition.
        """
        servers = (self._source.bootstrap_servers,)
        admin = AdminClient({"bootstrap.servers": servers[0], "log_level": 0})
        admin.create_topics([NewTopic(_TOPIC, options.partitions, 1)])[_TOPIC].result(_SECONDS)
        cluster = Cluster(Side.REMOTE, servers, LocalCluster(bootstrap_servers=servers), timeout=_SECONDS)
        topic = (await cluster.metadata([_TOPIC])).topics[_TOPIC]
        connection = await cluster.open(topic.partitions[0].leader)
        version = choose_version(connection, produce.API_KEY, produce.LOWEST, produce.HIGHEST)
        builder = DefaultRecordBatchBuilder(2, 0, 0, -1, -1, -1, 1 << 20)
        builder.append(
            0, timestamp=time.time_ns() // 1_000_000, key=None, value=bytes(options.record_bytes), headers=[]
        )
        batch = memoryview(bytes(builder.build()))
        entries = [
            produce.ProducePartition(_TOPIC, topic.topic_id, partition, batch)
            for partition in range(options.partitions)
        ]
        body = produce.encode(version, entries, timeout_ms=60_000)
        written, refused, wanted = 0, Counter[int](), options.records
        while written < wanted and refused.total() < wanted:
            response = await connection.send(produce.API_KEY, version, body, flexible=True)
            responses = produce.decode(version, response, len(entries)).partitions
            refused.update(
                response.error for response in responses if response.error
            )  # a new topic has no leader at first
            written += sum(not response.error for response in responses)
        assert written >= wanted, refused
        connection.close()
        cluster.close()
        latest = OffsetSpec.latest()  # type: ignore[no-untyped-call]
        asked = {TopicPartition(_TOPIC, partition): latest for partition in range(options.partitions)}
        options.records = sum(end.result(_SECONDS).offset for end in admin.list_offsets(asked).values())

    def run(self, workers: int, options: argparse.Namespace, directory: Path) -> dict[str, float]:
        """Mirror the topic once, and return records per second and CPU seconds per million records."""
        self._runs += 1
        self._records.value = 0
        prefix = f"run-{self._runs}."
        place = directory / prefix
        place.mkdir()
        state = {"topic": f"_state-{self._runs}"}
        # The broker behind the stub has no records, so the engine must not read its log ends.
        replication = {"watch_interval_ms": 3_600_000, "record_code": options.record_code}
        engine = _Engine(self._destination, place, settings={"state": state, "replication": replication})
        engine.workers = workers
        remote = v1.RemoteCluster(bootstrap_servers=self._source.bootstrap_servers.split(","))
        link = v1.Link(name="link", topic_prefix=prefix, remote_cluster=remote)
        mirror = v1.CreateMirrorTopicRequest(mirror_topic=v1.MirrorTopic(link="link", source_topic=_TOPIC))
        with engine, EngineApi(engine.endpoint) as api:
            _wait(lambda: _shares(api) == [64 // workers] * workers)
            api.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=_SECONDS)
            source = psutil.Process(self._source.nodes[0].pid)
            used = engine.cpu(), _cpu(source), _cpu(self._stub)
            api.mirror_topics.CreateMirrorTopic(mirror, timeout=_SECONDS)
            _wait(lambda: self._records.value > options.records // 20)  # all workers are busy
            began, known = time.monotonic(), self._records.value
            _wait(lambda: self._records.value >= options.records * 19 // 20)
            rate = (self._records.value - known) / (time.monotonic() - began)
            _wait(lambda: self._records.value >= options.records)
            now = engine.cpu(), _cpu(source), _cpu(self._stub)
        # The stub stores nothing, so the engine cannot find out which records arrived. It sends
        # them again if in doubt.
        again = self._records.value - options.records
        parts = [(after - before) / options.records * 1e6 for before, after in zip(used, now, strict=True)]
        return {"records/s": rate, "again": again, **dict(zip(("engine", "source", "stub"), parts, strict=True))}


def _shares(api: EngineApi) -> list[int]:
    engine = api.engine.GetEngine(v1.GetEngineRequest(), timeout=_SECONDS)
    return [process.shards for process in engine.processes]


def _cpu(process: psutil.Process) -> float:
    times = process.cpu_times()
    return float(times.user + times.system)


def _wait(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + _SECONDS
    while not condition():
        assert time.monotonic() < deadline, "it takes too long"
        time.sleep(0.01)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--records", type=int, default=2_000_000)
    parser.add_argument("--record-bytes", type=int, default=150, help="size of a record's value")
    parser.add_argument("--partitions", type=int, default=64)
    parser.add_argument(
        "--record-code", default="python", choices=["python", "auto"], help="as in the engine's settings"
    )
    parser.add_argument("--runs", type=int, default=3, help="runs of each case, in alternating order")
    options = parser.parse_args()
    directory = guard.scratch_directory("workers")
    stub = ports.free_port()
    source = kafka.KafkaCluster(name="source", java_options=kafka.LARGE)
    listeners = {_STUB: Listener("PLAINTEXT", advertised=f"127.0.0.1:{stub}")}
    destination = kafka.KafkaCluster(name="destination", listeners=listeners)
    records = multiprocessing.get_context("spawn").Value("q", 0, lock=False)
    figures: dict[int, list[dict[str, float]]] = {1: [], 2: []}
    with kafka.running(source, destination):
        behind = destination.nodes[0].ports[_STUB]
        process = multiprocessing.get_context("spawn").Process(
            target=_run_stub, args=(stub, behind, records), daemon=True
        )
        process.start()
        assert process.pid is not None
        bench = Bench(source, f"127.0.0.1:{stub}", process.pid, records)
        asyncio.run(bench.fill(options))
        for number in range(options.runs + 1):
            for workers, runs in figures.items():
                measured = bench.run(workers, options, directory)
                print(f"run {number}, {workers} workers: {measured}", file=sys.stderr, flush=True)
                if number:  # the first run warms up the source
                    runs.append(measured)
        process.terminate()
    guard.discard(directory)
    print(
        "| workers | records/s | acknowledged again | CPU-s per M records: engine | source | stub |\n"
        + "|---" * 6
        + "|"
    )
    for workers, runs in figures.items():
        cells = [statistics.median(run[name] for run in runs) for name in runs[0]]
        print(
            f"| {workers} | {cells[0]:,.0f} | {cells[1]:.0f} | "
            + " | ".join(f"{cell:.1f}" for cell in cells[2:])
            + " |"
        )
    one, two = figures.values()
    rates = statistics.median(b["records/s"] / a["records/s"] for a, b in zip(one, two, strict=True))
    costs = statistics.median(2 * a["engine"] / b["engine"] for a, b in zip(one, two, strict=True))
    print(
        f"\nTwo workers are {rates:.2f} times as fast; by their CPU seconds, with a core for each: {costs:.2f} times."
    )


if __name__ == "__main__":
    main()
