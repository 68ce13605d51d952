"""Estimate what a first copy costs: bytes, fillers and time. Pure.

The steps of one partition follow each other, so their times add up. Partitions run side by side, and share processes,
brokers and bandwidth. A copy takes as long as its slowest partition or its busiest shared resource.
"""

from collections import defaultdict
from collections.abc import Sequence
from enum import StrEnum
from math import ceil, inf
from typing import NamedTuple

from clusterlink_engine.model.filler_sizes import SEPARATE_FILLER_BYTES, embedded_filler_bytes, max_embedded_gap

# All speeds of the model. They are those of the benchmarks' machine. Rates are per second.
_PASSED_BYTES = 400e6  # For each process, as stored.
_ENCODED_BYTES, _ENCODED_GZIP_BYTES = 150e6, 50e6  # For each process, uncompressed.
_PARTITION_FILLERS, _BROKER_FILLERS = 5.5e6, 11e6  # One core of a broker, and two.
_BROKER_APPENDS = 10_000  # Markers or batches.
_WRITE_SECONDS = 0.001  # Time of a broker for one write.
_START_SECONDS, _START_ROUND_TRIPS = 0.5, 25  # Creation of the topic, and the first requests.
_TOPIC_SECONDS, _TOPICS_TOGETHER = (
    0.012,
    250,
)  # Own time of each topic in such a pass, and topics that share its requests.
_HEAD_CLEANUP_SECONDS, _GAP_CLEANUP_SECONDS = 15.0, 15.0  # Time until brokers have removed fillers.
_CLEANED_FILLERS = 1e6  # The log cleaner of a broker has one thread by default, and reads each filler twice.

# Sizes of the data path, which this package may not import. A test compares them.
_IN_FLIGHT = 256  # Batches of a partition.
_PARTITION_BUFFER, _BROKER_BUFFER = 1 / 5, 1 / 2  # Shares of the buffer that can be in flight.
_MERGED_BYTES, _FETCH_BYTES = 1e6, 48 * 2**20
_MERGED_RECORDS, _BATCH_FILLERS = 500, 100_000
_ROUND_TRIP_MARKERS = 500
_TRANSACTION_ROUND_TRIPS = 5  # An empty transaction fills one offset.

_LONG_SECONDS = 3600

CHAINS = 8
"""Chains that a process writes to one broker at the same time."""

# Gaps that a broker takes in chains in a second, and the same for one partition whose markers wait for replicas.
_CHAINED_GAPS, REPLICATED_GAPS = 1500, 120
_MIN_CHAIN_ROUND_TRIP = 0.0015


def chains_pay(partitions: int, round_trip: float) -> bool:
    """Return whether chains are faster for so many partitions of a broker. Otherwise these share two round trips for a gap."""
    return round_trip >= _MIN_CHAIN_ROUND_TRIP and partitions < 2 * round_trip * _CHAINED_GAPS


class Limit(StrEnum):
    """What limits the speed of a copy."""

    FILLERS = "FILLERS"
    CLEANUP = "CLEANUP"
    GAPS = "GAPS"
    ROUND_TRIPS = "ROUND_TRIPS"
    BANDWIDTH_LIMIT = "BANDWIDTH_LIMIT"
    CLIENTS_FIRST = "CLIENTS_FIRST"
    CPU = "CPU"
    SOURCE = "SOURCE"
    DESTINATION = "DESTINATION"


class Density(NamedTuple):
    """Average content of one offset of a log.

    Attributes:
        size: Bytes as they are stored.
        batches: Batches with records.
        missing: Share of the offsets that are in gaps.
        gaps: Gaps. Adjacent missing offsets are one gap.
        expansion: Uncompressed bytes for each stored byte.
        gzip: Share of the bytes that have this codec.
        recoded: Share of the bytes that are always encoded again, because of their timestamps or gaps.
    """

    size: float
    batches: float
    missing: float = 0.0
    gaps: float = 0.0
    expansion: float = 1.0
    gzip: float = 0.0
    recoded: float = 0.0


UNSAMPLED = Density(size=500, batches=0.02)
"""Assumption if no topic has a sample."""


class SourceLog(NamedTuple):
    """Source partition.

    Attributes:
        topic: Name of its topic.
        offsets: Number of offsets to copy.
        density: Their content.
        head: Number of offsets before them that get a filler.
        bulk: Number of the offsets to copy whose gaps get fillers instead of markers.
        size: Bytes to copy. None if only the density shows them.
        rate: Offsets that producers add in a second.
        new_density: Content of these offsets. None if it is that of the others.
        leader: Node id of its leader.
    """

    topic: str
    offsets: int
    density: Density
    head: int = 0
    bulk: int = 0
    size: float | None = None
    rate: float = 0.0
    new_density: Density | None = None
    leader: int = 0


class CopyPath(NamedTuple):
    """Way from the source to the mirrors. Round trips are in seconds, and a bandwidth of 0 is unlimited.

    `passes` says how often the steps of the operation take as long as the start of a new mirror topic.
    """

    source_round_trip: float = 0.0
    destination_round_trip: float = 0.0
    destination_brokers: int = 1
    processes: int = 1
    buffer_bytes: int = 256 * 2**20
    seed_connections: int = 4
    bandwidth: int = 0
    merges: bool = True
    has_markers: bool = True
    may_chain: bool = False
    passes: int = 1


class Bottleneck(NamedTuple):
    """Time that some work takes, and why. `topic` is empty if the limit is shared by all topics."""

    seconds: float
    limit: Limit
    topic: str = ""


class Estimate(NamedTuple):
    """Cost of a copy.

    Attributes:
        size: Bytes of the records, as the source stores them.
        fillers: Number of fillers.
        seconds: Time for the records that the source has now.
        cleanup_seconds: Part of that time in which the copy waits for brokers to remove fillers.
        catch_up_seconds: Time until the mirrors also have what arrives meanwhile. Infinite if they never do.
        load: Seconds that the copy needs for what producers write in one second.
        limit: What takes the most time, or why the copy never catches up.
        topic: Topic with this limit. Empty if all topics share it.
        filler_size: Bytes of the fillers on the network.
    """

    size: float
    fillers: float
    seconds: float
    cleanup_seconds: float
    catch_up_seconds: float
    load: float
    limit: Limit
    topic: str
    filler_size: float

    @property
    def never_catches_up(self) -> bool:
        """Whether producers write faster than the engine can copy."""
        return self.load >= 1

    @property
    def is_long(self) -> bool:
        """Whether users are warned."""
        return self.catch_up_seconds > _LONG_SECONDS


def estimate(logs: Sequence[SourceLog], path: CopyPath) -> Estimate:
    """Return the cost of copying these partitions at the same time."""
    with_gaps = sum(bool(log.density.gaps or (log.new_density or log.density).gaps) for log in logs)
    pays = chains_pay(ceil(with_gaps / path.destination_brokers / path.processes), path.destination_round_trip)
    # The engine merges and chains only while that helps.
    choices = [
        _estimate(logs, path._replace(merges=merges, may_chain=chains))
        for merges in dict.fromkeys((path.merges, False))
        for chains in dict.fromkeys((path.may_chain and path.has_markers and pays, False))
    ]
    return min(choices, key=lambda found: (found.catch_up_seconds, max(found.load, 1), found.seconds))


def step_seconds(topics: int, path: CopyPath) -> float:
    """Return the time that an operation takes for its steps, even if it has nothing to copy."""
    round_trip = max(path.destination_round_trip, path.source_round_trip if path.passes > 1 else 0)
    waves = max(ceil(topics / _TOPICS_TOGETHER), 1)
    return path.passes * (
        waves * (_START_SECONDS + _START_ROUND_TRIPS * round_trip) + max(topics - 1, 0) * _TOPIC_SECONDS
    )


def _estimate(logs: Sequence[SourceLog], path: CopyPath) -> Estimate:
    heads, holes = sum(log.head for log in logs), sum(map(_holes, logs))
    # Nothing is copied before the head of a topic is gone.
    head = max(_filler_seconds(max((log.head for log in logs), default=0), path), _shared_filler_seconds(heads, path))
    cleanup = (_HEAD_CLEANUP_SECONDS if heads else 0) + (_GAP_CLEANUP_SECONDS if holes else 0)
    cleanup += max(holes / path.destination_brokers, *map(_holes, logs), 0.0) / _CLEANED_FILLERS
    before = step_seconds(len({log.topic for log in logs}), path) + head + cleanup
    backlog = _bottlenecks(logs, [_backlog(log, path) for log in logs], path)
    arriving = _bottlenecks(logs, [_work(log.rate, log.new_density or log.density, 0, path) for log in logs], path)
    slowest, busiest = max(backlog), max(arriving)
    if busiest.seconds >= 1:
        catch_up, cause = inf, busiest
    else:
        pairs = zip(backlog, arriving, strict=True)
        catch_up = max((before + old.seconds) / (1 - new.seconds) for old, new in pairs)
        oldest = max(((log.head, log.topic) for log in logs if log.head), default=(0, ""))[1]
        cause = max(slowest, Bottleneck(head, Limit.FILLERS, oldest), Bottleneck(cleanup, Limit.CLEANUP))
    size, seconds = sum(map(_size, logs)), before + slowest.seconds
    filler_size = heads * SEPARATE_FILLER_BYTES + sum(_holes(log) * _filler_bytes(_scaled(log), path) for log in logs)
    return Estimate(
        size, heads + holes, seconds, cleanup, catch_up, busiest.seconds, cause.limit, cause.topic, filler_size
    )


class _Work(NamedTuple):
    """What the engine does for one partition."""

    size: float
    cpu_seconds: float
    batches: float
    gaps: float
    markers: float
    fillers: float


def _size(log: SourceLog) -> float:
    return log.offsets * log.density.size if log.size is None else log.size


def _holes(log: SourceLog) -> float:
    return log.bulk * _scaled(log).missing if log.bulk else 0.0


def _embeds_fillers(density: Density, path: CopyPath) -> bool:
    longest = max_embedded_gap(int(_MERGED_BYTES), is_compressed=density.expansion > 1)
    return path.merges and density.missing <= density.gaps * longest


def _filler_bytes(density: Density, path: CopyPath) -> float:
    embedded = embedded_filler_bytes(is_compressed=density.expansion > 1)
    return embedded if _embeds_fillers(density, path) else SEPARATE_FILLER_BYTES


def _scaled(log: SourceLog) -> Density:
    """Return the density that fits the size of a log.

    Compaction leaves far less of some parts of a log than of others, so a sample can miss most of its gaps.
    """
    density = log.density
    if not log.offsets or not density.size:
        return density
    factor = _size(log) / log.offsets / density.size
    is_thinner = log.bulk and factor < 1 / 2
    missing = 1 - (1 - density.missing) * factor if is_thinner else density.missing
    return density._replace(size=density.size * factor, batches=min(density.batches * factor, 1), missing=missing)


def _backlog(log: SourceLog, path: CopyPath) -> _Work:
    return _work(log.offsets, _scaled(log), log.bulk, path)


def _work(offsets: float, density: Density, bulk: int, path: CopyPath) -> _Work:
    size, batches, gaps = offsets * density.size, offsets * density.batches, (offsets - bulk) * density.gaps
    plain, fillers, encoded = size * density.expansion, bulk * density.missing, density.recoded
    merged = max(plain / _MERGED_BYTES, offsets * (1 - density.missing) / _MERGED_RECORDS)
    if path.merges and batches > 2 * merged:
        batches, encoded = merged, 1.0
    if not _embeds_fillers(density, path):
        batches = max(batches, gaps) + 2 * bulk * density.gaps
    encoding = plain * (density.gzip / _ENCODED_GZIP_BYTES + (1 - density.gzip) / _ENCODED_BYTES)
    cpu_seconds = encoded * encoding + (1 - encoded) * size / _PASSED_BYTES
    return _Work(size, cpu_seconds, max(batches, gaps), gaps, (offsets - bulk) * density.missing, fillers)


def _bottlenecks(logs: Sequence[SourceLog], works: Sequence[_Work], path: CopyPath) -> list[Bottleneck]:
    """Return the time of each shared resource and of each partition, always in the same order."""
    fetched: defaultdict[int, float] = defaultdict(float)
    for log, work in zip(logs, works, strict=True):
        fetched[log.leader] += work.size
    size, brokers = sum(fetched.values()), path.destination_brokers
    batches, markers = sum(work.batches for work in works), sum(work.markers for work in works)
    in_flight = path.processes * path.buffer_bytes * _BROKER_BUFFER
    fetches = max(fetched.values(), default=0) / _FETCH_BYTES / path.processes
    chained = min(_CHAINED_GAPS, CHAINS * path.processes * _chain_rate(path))
    appends = Limit.GAPS if 2 * markers > batches else Limit.DESTINATION
    return [
        Bottleneck(size / path.bandwidth if path.bandwidth else 0, Limit.BANDWIDTH_LIMIT),
        Bottleneck(sum(work.cpu_seconds for work in works) / path.processes, Limit.CPU),
        Bottleneck(fetches * path.source_round_trip, Limit.SOURCE),
        Bottleneck(size / in_flight * _write_seconds(path), Limit.ROUND_TRIPS),
        Bottleneck((batches + markers) / _BROKER_APPENDS / brokers, appends),
        Bottleneck(sum(work.gaps for work in works) / chained / brokers if path.may_chain else 0, Limit.GAPS),
        Bottleneck(_shared_filler_seconds(sum(work.fillers for work in works), path), Limit.FILLERS),
        *(_of_partition(log.topic, work, path) for log, work in zip(logs, works, strict=True)),
    ]


def _of_partition(topic: str, work: _Work, path: CopyPath) -> Bottleneck:
    write = _write_seconds(path)
    if path.has_markers:
        filling = max(work.gaps, work.markers / _ROUND_TRIP_MARKERS) * write + work.markers / _BROKER_APPENDS
    else:
        filling = work.markers * _TRANSACTION_ROUND_TRIPS * write
    # Outside a chain, a gap waits for the response to the batch before it.
    gaps = (
        work.gaps / _chain_rate(path) + work.markers / _BROKER_APPENDS
        if path.may_chain
        else work.gaps * write + filling
    )
    windows = max((work.batches - work.gaps) / _IN_FLIGHT, work.size / (path.buffer_bytes * _PARTITION_BUFFER))
    steps = (
        (gaps, Limit.GAPS),
        (windows * write, Limit.ROUND_TRIPS),
        (_filler_seconds(work.fillers, path), Limit.FILLERS),
    )
    writing = sum(seconds for seconds, _ in steps), max(steps)[1]
    fetching = work.size / _FETCH_BYTES * path.source_round_trip, Limit.SOURCE
    return Bottleneck(*max(writing, fetching, (work.cpu_seconds, Limit.CPU)), topic)


def _chain_rate(path: CopyPath) -> float:
    return REPLICATED_GAPS if path.destination_brokers > 1 else _CHAINED_GAPS


def _write_seconds(path: CopyPath) -> float:
    return path.destination_round_trip + _WRITE_SECONDS


def _filler_seconds(fillers: float, path: CopyPath) -> float:
    return fillers / min(_PARTITION_FILLERS, _IN_FLIGHT * _BATCH_FILLERS / _write_seconds(path))


def _shared_filler_seconds(fillers: float, path: CopyPath) -> float:
    rate = min(_BROKER_FILLERS, _PARTITION_FILLERS * path.seed_connections * path.processes)
    return fillers / rate / path.destination_brokers
