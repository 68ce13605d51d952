"""The first copy of topics as applications leave them: small batches, compaction, old logs and transactions."""

import time
from collections.abc import Callable, Mapping
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import partial

from benchmarks import broker_limits, delay_line, measuring
from benchmarks import clusters as pair
from benchmarks.clusters import TIMEOUT, ClusterPair, Endpoints, Topics, Unfinished
from benchmarks.contenders import Copier, engine
from benchmarks.contenders.franz_go import franz_go
from benchmarks.contenders.mirror_maker import TUNED, mirror_maker
from benchmarks.results import BROKER_LIMIT, ENGINE, EXTRAPOLATED, FRANZ_GO, MM2_TUNED, Result
from benchmarks.running import Job, Options, Rows, rounds
from clusterlink_engine.devkit.settings import Listener
from clusterlink_engine.model.properties import CHAINED_WRITES
from clusterlink_proto import v1
from tests.support.segments import Shape, batches, plant

SHAPES: Mapping[str, tuple[str, Shape]] = {
    "fifty": ("batches of 50", Shape(records=2_000_000)),
    "single": ("batches of one", Shape(records=400_000, batch=1)),
    "append-time": ("LogAppendTime", Shape(records=1_000_000, has_append_time=True)),
    "half": ("compacted to a half", Shape(records=400_000, stride=2)),
    "sparse": ("compacted to a thousandth", Shape(records=80_000, stride=1000, batch=5)),
    "long-keys": ("compacted to a hundredth, keys of 300 B", Shape(records=80_000, stride=100, batch=5, key_bytes=300)),
    "long-gaps": ("gaps of a million, keys of 1 KB", Shape(records=40, stride=1_000_000, batch=1, key_bytes=1000)),
    "old": ("starts at 5 billion", Shape(records=200_000, start=5_000_000_000)),
    "transactions": ("transactions of five", Shape(records=400_000, batch=5, is_transactional=True)),
    "narrow": ("the same in one partition", Shape(records=100_000, batch=5, is_transactional=True, partitions=1)),
    "wide": ("the same in 100 partitions", Shape(records=400_000, batch=5, is_transactional=True, partitions=100)),
}
"""Title and logs by the name of the topic."""

_LISTENER = "FAR"
_PAUSE = 0.05
_WAITING = f"{ENGINE}, without chains"


def grown(options: Options) -> Result:
    """Measure the first copy of small batches, compacted and old logs, and transactions, to a broker 2 ms away."""
    return _case(options, "grown", "one broker 2 ms away", round_trip=0.002)


def grown_far(options: Options) -> Result:
    """Measure the same with the destination 60 ms away."""
    return _case(replace(options, mirror_maker=False), "grown_far", "one broker 60 ms away", round_trip=0.06)


def grown_replicas(options: Options) -> Result:
    """Measure small batches, a compacted topic and transactions with three replicas."""
    options = replace(options, mirror_maker=False, shapes=options.shapes or ("fifty", "single", "half", "narrow"))
    return _case(
        options, "grown_replicas", "three brokers with three replicas, 2 ms away", round_trip=0.002, replicas=3
    )


def grown_far_replicas(options: Options) -> Result:
    """Measure transactions with three replicas, 60 ms away."""
    options = replace(options, mirror_maker=False, shapes=options.shapes or ("narrow", "transactions"))
    return _case(
        options, "grown_far_replicas", "three brokers with three replicas, 60 ms away", round_trip=0.06, replicas=3
    )


def _case(options: Options, case: str, destination: str, *, round_trip: float = 0.0, replicas: int = 1) -> Result:
    what = f"records of 330 B with lz4, to {destination}; the engine is extrapolated after {options.seconds:.0f} s"
    result = options.result(case, f"Grown topics, {destination}", what)
    shapes = {name: SHAPES[name][1] for name in options.shapes or SHAPES}
    far = delay_line.far_addresses(replicas)
    listeners = {_LISTENER: Listener("PLAINTEXT", advertised=far)} if round_trip else None
    # Kafka's defaults. Those of the tests would fence busy brokers, and keep the log cleaner busy.
    settings = {"broker.session.timeout.ms": 9000, "log.cleaner.backoff.ms": 15_000}
    with pair.running(options.kafka, listeners=listeners, settings=settings, destination_nodes=replicas) as clusters:
        for name, shape in shapes.items():
            clusters.create(clusters.source, {name: shape.partitions}, shape.config)
        plant(clusters.source, shapes)
        address = far if round_trip else clusters.destination.bootstrap_servers
        endpoints = Endpoints(clusters.source.bootstrap_servers, address, replicas=replicas)
        with delay_line.before(clusters.destination, _LISTENER, far, round_trip) if round_trip else nullcontext():
            for name, shape in shapes.items():
                topic = _Topic(clusters, endpoints, name, shape, options)
                jobs = topic.jobs()
                rounds(result, options.runs, jobs, warm_up=list(jobs)[:1] if result.runs else list(jobs)[:2] * 2)
                rounds(result, 1, topic.whole_copy())
    return result


@dataclass(frozen=True)
class _Topic:
    """A planted source topic, and the measurements with it."""

    clusters: ClusterPair
    endpoints: Endpoints
    name: str
    shape: Shape
    options: Options

    def jobs(self) -> dict[str, Job]:
        """Return the measurements by row."""
        shape = self.shape
        ways: dict[str, Callable[[], dict[str, float]]] = {
            **({ENGINE: self._by_engine} if shape.stride == 1 else {}),
            FRANZ_GO: partial(self._by_copier, franz_go(self.clusters, shape.codec)),
        }
        if self.options.mirror_maker:
            tuned = mirror_maker({**TUNED, "producer.compression.type": shape.codec}, self.options.kafka)
            ways[MM2_TUNED] = partial(self._by_copier, tuned, counts_start=False)
        if shape.is_transactional:
            ways[_WAITING] = partial(self._by_engine, config={CHAINED_WRITES: "0"})
        if shape.partitions == 1 or (
            self.endpoints.replicas == 1 and shape.end > shape.records and not shape.is_transactional
        ):
            ways[BROKER_LIMIT] = self._limit
        rows = {f"{SHAPES[self.name][0]}: {who}": way for who, way in ways.items()}
        return {row: partial(self._run, row, way) for row, way in rows.items()}

    def whole_copy(self) -> dict[str, Job]:
        """Return the measurement of a compacted topic until it is ACTIVE. That waits for the log cleaner, so it runs once."""
        row = f"{SHAPES[self.name][0]}: {ENGINE}"
        return {row: partial(self._run, row, self._by_engine)} if self.shape.stride > 1 else {}

    @property
    def _topics(self) -> Topics:
        return {self.name: self.shape.partitions}

    def _run(self, row: str, way: Callable[[], dict[str, float]]) -> Rows:
        try:
            return {row: way()}
        finally:
            self.clusters.delete(self.clusters.destination, self._topics)

    def _by_engine(self, *, config: Mapping[str, str] | None = None) -> dict[str, float]:
        with engine.linked(self.endpoints, self.clusters.new_directory(), config) as (api, pid):
            asked = v1.EstimateCopyRequest(link=engine.LINK, source_topics=[self.name])
            estimate = {"estimate_s": api.links.EstimateCopy(asked, timeout=TIMEOUT).seconds}
            began, used = time.monotonic(), measuring.usage(self.clusters, pid)
            engine.create_mirrors(api, self._topics)
            if self.shape.stride > 1:
                get = partial(
                    api.mirror_topics.GetMirrorTopic, v1.GetMirrorTopicRequest(name=self.name), timeout=TIMEOUT
                )
                pair.wait(lambda: get().state == v1.MIRROR_TOPIC_STATE_ACTIVE, "the fillers are gone", 600, pause=0.5)
            return estimate | self._watch(pid, self.shape.end * self.shape.partitions, began, used)

    def _by_copier(self, copier: Copier, *, counts_start: bool = True) -> dict[str, float]:
        began, used = time.monotonic(), measuring.usage(self.clusters)
        with copier(self.endpoints, self._topics, self.clusters.new_directory()) as pid:
            if not counts_start:
                pair.wait(lambda: self._arrived() > 0, "the first record has arrived", pause=_PAUSE)
                began, used = time.monotonic(), measuring.usage(self.clusters, pid)
            # They are not extrapolated, because Java is slow in its first seconds.
            pair.wait(lambda: self._arrived() >= self.shape.records, "all records have arrived", pause=_PAUSE)
            return self._watch(pid, self.shape.records, began, used)

    def _watch(self, pid: int, offsets: int, began: float, used: measuring.Usage) -> dict[str, float]:
        """Return the figures of a copy of so many offsets. A slow one is extrapolated at the rate of its second half."""
        pair.wait(lambda: self._arrived() > 0, "the first record has arrived", pause=_PAUSE)
        seen = [(time.monotonic(), self._arrived())]
        while seen[-1][1] < offsets and seen[-1][0] - seen[0][0] < self.options.seconds:
            time.sleep(max(_PAUSE, (seen[-1][0] - seen[0][0]) / 30))
            seen.append((time.monotonic(), self._arrived()))
        used = measuring.usage(self.clusters, pid) - used
        (middle, before), (now, arrived) = seen[len(seen) // 2], seen[-1]
        if before == arrived < offsets:
            raise Unfinished(f"the copy stands still at {arrived:,} of {offsets:,} offsets")
        rest = (offsets - arrived) * (now - middle) / (arrived - before) if arrived < offsets else 0.0
        return {
            "copy_s": now - began + rest,
            **({EXTRAPOLATED: 1.0} if rest else {}),
            "copier_core": 100 * used.copier / (now - began),
            "destination_core": 100 * used.destination / (now - began),
        }

    def _arrived(self) -> int:
        return sum((self.clusters.ends(self.clusters.destination, self._topics) or {}).values())

    def _limit(self) -> dict[str, float]:
        shape, address, seconds = self.shape, self.endpoints.destination, self.options.seconds / 2
        self.clusters.create(self.clusters.destination, self._topics, replicas=self.endpoints.replicas)
        if shape.is_transactional:
            batch = next(batches(replace(shape, is_transactional=False)))
            rate = broker_limits.transactions_per_second(address, self.name, batch, seconds)
            return {"copy_s": shape.batches / rate, EXTRAPOLATED: 1.0}
        rate = broker_limits.fillers_per_second(address, self.name, int(seconds * 1e7))
        return {"copy_s": shape.end * shape.partitions / rate, EXTRAPOLATED: 1.0}
