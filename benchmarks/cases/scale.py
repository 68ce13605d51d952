"""The work of the engine leader and of the state topic, with 16 processes and 50,000 partitions.

Real: the engine processes, with their default settings; two Kafka brokers, which have the state topic, the group of the
processes, their transactional ids, and the settings of all topics. Prepared: the partitions of the mirrored topics. See
`benchmarks.wide_broker`.
"""

import ctypes
import multiprocessing
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import grpc
import psutil
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from benchmarks import builds
from benchmarks.clusters import TIMEOUT, Unfinished, wait
from benchmarks.contenders.engine import LINK
from benchmarks.counted_engine import Counts, shared
from benchmarks.results import Result
from benchmarks.running import Options, Rows, rounds
from benchmarks.wide_broker import PREFIX, WideBroker
from clusterlink_engine.coordination.assignment import ASSIGNMENT, SHARDS
from clusterlink_engine.devkit import guard, kafka, ports
from clusterlink_engine.devkit.engine import EngineProcess
from clusterlink_engine.devkit.settings import Listener
from clusterlink_engine.state.records import key_of
from clusterlink_proto import v1

_PROCESSES, _TOPICS, _PARTITIONS = 16, 100, 500
_WINDOW_SECONDS = 10.0  # Of a measurement. All periodic work happens at least once in this time.
_LOOK_SECONDS = 0.2
_SHARED_SECONDS = 2.0  # Longest time for which callers share an overview.
_STATE, _FRONT = "_state", "FRONT"
_SPAWN = multiprocessing.get_context("spawn")


def scale(options: Options) -> Result:
    """Measure the work of the engine leader and of the state topic with 16 processes and 50,000 partitions."""
    what = (
        f"{_PROCESSES} engine processes, and {_TOPICS} mirror topics with {_PARTITIONS} partitions each. Real are the "
        "processes, and the brokers with the state topic, the group of the processes and the settings of all topics. "
        "Prepared are the partitions: a proxy in front of each broker keeps them in memory, so this case shows no "
        f"throughput. Under load, every partition gets one record in {_WINDOW_SECONDS:.0f} s. The creation and the "
        "takeover are measured once"
    )
    result = options.result("scale", "Many processes", what)
    with ExitStack() as stack:
        source, destination = stack.enter_context(_clusters(options.kafka))
        directory = guard.scratch_directory("scale")
        stack.callback(guard.discard, directory)
        fleet = _Fleet(source, destination, directory, stack)
        rounds(result, 1, {"creation": fleet.create})
        if not result.failures:
            rounds(result, options.runs, {"status": fleet.status, "at rest": fleet.rest, "under load": fleet.load})
            rounds(result, 1, {"takeover": fleet.take_over})
    return result


class _Cluster(NamedTuple):
    """Address of a front, and its counts of records. See `WideBroker`."""

    address: str
    records: Any


@contextmanager
def _clusters(version: str) -> Iterator[list[_Cluster]]:
    fronts = {name: ports.free_port() for name in ("source", "destination")}
    brokers = [
        kafka.KafkaCluster(
            version,
            name=name,
            listeners={_FRONT: Listener("PLAINTEXT", advertised=f"127.0.0.1:{port}")},
            java_options=kafka.LARGE,
        )
        for name, port in fronts.items()
    ]
    with kafka.running(*brokers), ExitStack() as stack:
        clusters = []
        for broker, (name, port) in zip(brokers, fronts.items(), strict=True):
            records = _SPAWN.RawArray(ctypes.c_int64, _TOPICS)
            process = _SPAWN.Process(
                target=_serve, args=(port, broker.nodes[0].ports[_FRONT], records, name == "source")
            )
            process.start()
            stack.callback(process.terminate)
            clusters.append(_Cluster(f"127.0.0.1:{port}", records))
        admin = AdminClient({"bootstrap.servers": brokers[0].bootstrap_servers, "log_level": 0})
        for created in admin.create_topics([NewTopic(f"{PREFIX}{number}", 1, 1) for number in range(_TOPICS)]).values():
            created.result(TIMEOUT)
        yield clusters


def _serve(port: int, broker_port: int, records: Any, is_source: bool) -> None:
    WideBroker(broker_port, _PARTITIONS, records, is_source=is_source).serve(port)


class _Engine(EngineProcess):
    """Engine process without a supervisor, as on a machine of its own.

    Attributes:
        counts: Its messages while it leads.
    """

    def __init__(self, destination: str, directory: Path) -> None:
        directory.mkdir()
        super().__init__(destination, directory, settings={"state": {"topic": _STATE}})
        self._counts_file = directory / "counts"
        self._counts_file.write_bytes(bytes(Counts()))
        self.counts = shared(self._counts_file)

    @property
    def command(self) -> list[str]:
        """Command line of the engine."""
        python, *arguments = super().command
        counted = [python, "-P", "-m", "benchmarks.counted_engine", str(self._counts_file)]
        return [*builds.command_prefix(compiled=True), *counted, *arguments[arguments.index("serve") :]]

    def cpu(self) -> float:
        """Return its CPU seconds so far."""
        return float(sum(psutil.Process(self.pid).cpu_times()[:2]))

    def megabytes(self) -> float:
        """Return its resident memory."""
        return float(psutil.Process(self.pid).memory_info().rss / 1e6)

    def status(self) -> v1.Status:
        """Return the status of the whole engine, or an empty one if there is no leader."""
        with self.api() as api, suppress(grpc.RpcError):
            status: v1.Status = api.engine.GetStatus(v1.GetStatusRequest(), timeout=TIMEOUT)
            return status
        return v1.Status()


class _StateTopic:
    """Reader of the state topic.

    Attributes:
        assignment_bytes: Size of the last assignment that was read.
    """

    def __init__(self, address: str, stack: ExitStack) -> None:
        self.assignment_bytes = 0
        settings = {"bootstrap.servers": address, "group.id": "unused", "enable.partition.eof": True, "log_level": 0}
        self._consumer = Consumer({**settings, "enable.auto.commit": False})
        stack.callback(self._consumer.close)
        self._consumer.assign([TopicPartition(_STATE, 0, OFFSET_BEGINNING)])

    def new(self) -> tuple[int, int]:
        """Return the number of records since the last call, and their bytes before compression."""
        records = size = 0
        while (message := self._consumer.poll(_LOOK_SECONDS)) is not None:
            if not message.error():
                key, value = message.key() or b"", message.value() or b""
                records, size = records + 1, size + len(key) + len(value)
                if key.decode() == key_of("allocation", ASSIGNMENT):
                    self.assignment_bytes = len(value)
        return records, size


class _Fleet:
    """The engine processes, and the measurements of them."""

    def __init__(self, source: _Cluster, destination: _Cluster, directory: Path, stack: ExitStack) -> None:
        self._source, self._destination = source, destination
        self._engines = [_Engine(destination.address, directory / str(number)) for number in range(_PROCESSES)]
        for engine in self._engines:
            stack.callback(engine.kill)
        self._leader, *self._workers = self._engines
        self._leader.start()
        for worker in self._workers:
            worker.launch()
        wait(lambda: _is_shared(self._leader.status(), _PROCESSES), "all processes have shards", pause=_LOOK_SECONDS)
        self._state = _StateTopic(destination.address, stack)

    def create(self) -> Rows:
        """Create the link, and measure until each partition has its first record."""
        link = v1.Link(
            name=LINK,
            remote_cluster=v1.RemoteCluster(bootstrap_servers=[self._source.address]),
            auto_create_mirror_topics=v1.AutoCreateMirrorTopics(
                enable=True, filters=[v1.Filter(name=PREFIX, pattern_type="PREFIXED")]
            ),
        )
        self._write(0.0)
        cpu, began = self._cpu(), time.monotonic()
        with self._leader.api() as api:
            api.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=TIMEOUT)
        self._wait_for_copies()
        seconds, (leader, worker) = time.monotonic() - began, self._cpu_since(cpu)
        records, size = self._state.new()
        figures = {
            "time, s": seconds,
            "CPU time of a worker, s": worker,
            "CPU time of the leader beyond that, s": leader - worker,
            "records in the state topic": records,
            "their size, MB": size / 1e6,
            "size of the assignment, KB": self._state.assignment_bytes / 1e3,
            "commands to all workers, MB": self._leader.counts.command_bytes / 1e6,
        }
        return _rows("creation", figures)

    def rest(self) -> Rows:
        """Measure while no records arrive."""
        return _rows("at rest", self._measure(lambda: time.sleep(_WINDOW_SECONDS)))

    def load(self) -> Rows:
        """Measure while each partition gets a record."""

        def work() -> None:
            self._write(_WINDOW_SECONDS)
            self._wait_for_copies()

        return _rows("under load", self._measure(work))

    def _measure(self, work: Callable[[], None]) -> dict[str, float]:
        counts = self._leader.counts
        self._state.new()
        cpu, report_bytes, began = self._cpu(), counts.report_bytes, time.monotonic()
        work()
        seconds, (leader, worker) = time.monotonic() - began, self._cpu_since(cpu)
        reported = counts.report_bytes - report_bytes
        memory = statistics.median(worker.megabytes() for worker in self._workers)
        return {
            "a worker, % of a core": worker / seconds * 100,
            "the leader beyond that, % of a core": (leader - worker) / seconds * 100,
            "memory of a worker, MB": memory,
            "memory of the leader beyond that, MB": self._leader.megabytes() - memory,
            "reports of all workers, KB/s": reported / seconds / 1e3,
            "new records in the state topic": self._state.new()[0],
        }

    def status(self) -> Rows:
        """Measure the slower of two status calls. The other one may get an overview that the leader has just made."""
        seconds = []
        for pause in (0.0, _SHARED_SECONDS):
            time.sleep(pause)
            began, status = time.monotonic(), self._leader.status()
            seconds.append(time.monotonic() - began)
            assert _are_active(status), status
        return _rows("at rest", {"a status call, s": max(seconds)})

    def take_over(self) -> Rows:
        """Kill the leader, and measure until another process has replaced it."""
        self._leader.kill()
        began = time.monotonic()
        wait(lambda: bool(self._workers[0].status().links), "another process leads", pause=_LOOK_SECONDS)
        leads = time.monotonic() - began
        self._write(0.0)
        self._wait_for_copies()
        figures = {
            "until another process responds to a status call, s": leads,
            "until all partitions have a new record, s": time.monotonic() - began,
            "new records in the state topic": self._state.new()[0],
            "commands to all workers, MB": sum(worker.counts.command_bytes for worker in self._workers) / 1e6,
            "largest report, KB": max(worker.counts.largest_report for worker in self._workers) / 1e3,
        }
        return _rows("takeover", figures)

    def _write(self, seconds: float) -> None:
        """Add a record to each partition of the source, evenly within this time."""
        began = time.monotonic()
        for number in range(_TOPICS):
            time.sleep(max(began + seconds * number / _TOPICS - time.monotonic(), 0.0))
            self._source.records[number] += 1

    def _wait_for_copies(self) -> None:
        wanted = [end * _PARTITIONS for end in self._source.records]
        wait(lambda: self._destination.records[:] == wanted, "all records are copied once", pause=_LOOK_SECONDS)
        for worker in self._workers:
            if not worker.running:
                raise Unfinished(f"a process has ended: {worker.log_tail(3)}")

    def _cpu(self) -> list[float]:
        return [engine.cpu() for engine in self._engines]

    def _cpu_since(self, before: Sequence[float]) -> tuple[float, float]:
        """Return the CPU seconds of the leader, and the median of the other processes."""
        leader, *workers = (now - then for now, then in zip(self._cpu(), before, strict=True))
        return leader, statistics.median(workers)


def _is_shared(status: v1.Status, processes: int) -> bool:
    return [process.shards for process in status.engine.processes] == [SHARDS // processes] * processes


def _are_active(status: v1.Status) -> bool:
    return [dict(link.mirror_topics) for link in status.links] == [{"ACTIVE": _TOPICS}]


def _rows(group: str, figures: dict[str, float]) -> Rows:
    return {f"{group}: {name}": {"figure": value} for name, value in figures.items()}
