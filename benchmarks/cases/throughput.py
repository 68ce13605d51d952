"""W1, W2 and W3: the speed of copying a backlog, compared with the limits."""

from collections.abc import Mapping, Sequence
from functools import partial

from benchmarks import clusters as pair
from benchmarks import subprocess_jobs
from benchmarks.backlog import Copy, SourceTopic
from benchmarks.clusters import Endpoints
from benchmarks.contenders import Copier
from benchmarks.contenders.engine import engine
from benchmarks.kernel import receive_and_send
from benchmarks.results import ENGINE, ENGINE_IN_PYTHON, ENGINE_WITHOUT_C, FETCH_ONLY, KERNEL, PRODUCE_ONLY, Result
from benchmarks.running import Job, Options, Rows, rounds
from benchmarks.writing import Backlog
from clusterlink_engine.devkit.settings import Value

_PARTITIONS = 8
_RECORD_BYTES = 1000
_TINY_BYTES = 152  # plus 70 bytes for the batch

BY_SIZE = ("mb_s", "copier_cpu_gb", "source_cpu_gb", "destination_cpu_gb", "peak_mb", "start_s")
_BY_COUNT = ("records_s", "copier_cpu_million", "source_cpu_million", "destination_cpu_million", "peak_mb", "start_s")


def large(options: Options) -> Result:
    """Measure incompressible records of 1 KB, in batches of 64 KB (W1)."""
    backlog = Backlog(int(options.gigabytes * 1e9 / _RECORD_BYTES), _RECORD_BYTES)
    return _measure(options, "w1", "W1: records of 1 KB, full batches", backlog, BY_SIZE)


def compressed(options: Options) -> Result:
    """Measure the same number of records, compressed with lz4 to less than half of their size (W2)."""
    backlog = Backlog(int(options.gigabytes * 1e9 / _RECORD_BYTES), _RECORD_BYTES, 0.42, "lz4")
    keys = (*BY_SIZE[:2], *_BY_COUNT)
    return _measure(options, "w2", "W2: records of 1 KB, lz4", backlog, keys, {"producer.compression.type": "lz4"})


def tiny(options: Options) -> Result:
    """Measure records in batches of one, for the engine with and without its C code (W3)."""
    backlog = Backlog(options.records, _TINY_BYTES, batch_records=1)
    without_c = partial(engine, settings={"replication": {"record_code": "python"}})
    more: dict[str, Copier] = {ENGINE_WITHOUT_C: without_c}
    return _measure(options, "w3", "W3: batches of one record", backlog, _BY_COUNT, more=more)


def _measure(
    options: Options,
    case: str,
    title: str,
    backlog: Backlog,
    keys: tuple[str, ...],
    tuned: Mapping[str, Value] | None = None,
    more: Mapping[str, Copier] | None = None,
) -> Result:
    with pair.running(options.kafka) as clusters:
        source_topic = SourceTopic(clusters, _PARTITIONS, backlog)
        what = f"{source_topic.size / 1e9:.2f} GB of log, {source_topic.records:,} records of {backlog.value_bytes} B"
        batches = f"batches of {source_topic.size / source_topic.batches:,.0f} B (codec {backlog.codec})"
        result = options.result(case, title, f"{what} in {_PARTITIONS} partitions, {batches}")
        jobs: dict[str, Job] = {
            FETCH_ONLY: lambda: select_figures(FETCH_ONLY, source_topic.fetch_only(), keys, "destination"),
            PRODUCE_ONLY: lambda: select_figures(PRODUCE_ONLY, source_topic.produce_only(), keys, "source"),
        }
        copiers: dict[str, Copier] = {
            **options.copiers(tuned),
            ENGINE_IN_PYTHON: partial(engine, compiled=False),
            **(more or {}),
        }
        for name, copier in copiers.items():
            jobs[name] = partial(measure_copy, name, source_topic, copier, clusters.endpoints, keys)
        if "copier_cpu_gb" in keys:
            jobs[KERNEL] = lambda: {KERNEL: _kernel_figures(int(source_topic.size))}
        rounds(result, options.runs, jobs, warm_up=(FETCH_ONLY, PRODUCE_ONLY, ENGINE))
    needed, least = (result.median(row, "copier_cpu_gb") for row in (ENGINE, KERNEL))
    if needed and least:
        result.notes.append(
            f"The engine takes {needed / least:.1f} times the CPU time in which the kernel receives and sends the "
            "same bytes."
        )
    return result


def _kernel_figures(size: int) -> dict[str, float]:
    """Return the speed and the CPU time with which the kernel moves as many bytes as a topic has."""
    seconds, cpu_seconds = subprocess_jobs.call(receive_and_send, size)
    return {"mb_s": size / 1e6 / seconds, "copier_cpu_gb": cpu_seconds / (size / 1e9)}


def measure_copy(
    row: str, source_topic: SourceTopic, copier: Copier, endpoints: Endpoints, keys: Sequence[str]
) -> Rows:
    """Let a copier copy a topic, and return some of the figures as a row."""
    return select_figures(row, source_topic.copy(copier, endpoints), keys)


def select_figures(row: str, copy: Copy, keys: Sequence[str], without: str = "-") -> Rows:
    """Return some of the figures as a row, without those of a broker that is not involved."""
    return {row: {key: value for key, value in copy.values().items() if key in keys and not key.startswith(without)}}
