"""A first copy beside the fastest client library."""

from functools import partial

from benchmarks import clusters as pair
from benchmarks.backlog import SourceTopic
from benchmarks.cases.throughput import BY_SIZE, select_figures
from benchmarks.contenders import Copier, engine
from benchmarks.contenders.franz_go import franz_go
from benchmarks.results import ENGINE, FRANZ_GO, Result
from benchmarks.running import Job, Options, Rows, rounds
from benchmarks.writing import Backlog

_PARTITIONS = 8
_RANDOM_PART = 0.42  # As in W2.
_BATCHES = {
    f"{records:,} per batch, {codec}": (records * 1030, codec)
    for codec in ("none", "gzip", "snappy", "lz4", "zstd")
    for records in (1, 50, 1000)
}
_KEYS = ("records_s", BY_SIZE[1])


def peer(options: Options) -> Result:
    """Measure a first copy beside a tuned copier on franz-go, for each codec and batches of 1 to 1,000 records."""
    count = int(options.gigabytes * 1e6 / 2)
    what = (
        f"{count:,} records of 1000 B in {_PARTITIONS} partitions; each copy is timed "
        "from before its topic is created, with a running engine and a copier that starts"
    )
    result = options.result("peer", "A first copy beside franz-go", what)
    with pair.running(options.kafka) as clusters:
        for batches, (size, codec) in _BATCHES.items():
            backlog = Backlog(count, random_part=_RANDOM_PART, codec=codec, batch_bytes=size)
            source = SourceTopic(clusters, _PARTITIONS, backlog)
            rows = f"{batches}: {ENGINE}", f"{batches}: {FRANZ_GO}"
            jobs: dict[str, Job] = {
                row: partial(_measure, row, source, copier)
                for row, copier in zip(rows, (None, franz_go(clusters, codec)), strict=True)
            }
            rounds(result, options.runs, jobs, warm_up=() if result.runs else rows * 2)
            source.delete()
            own, other = (result.median(row, "records_s") or 0.0 for row in rows)
            result.add(rows[0], {"ratio": own / other if other else 0.0})
    return result


def against_peer(result: Result, own: str, other: str) -> str:
    """Return the ratios of two rows as a sentence."""
    speed, cpu = ((result.median(own, key) or 0) / (result.median(other, key) or 1) for key in _KEYS[:2])
    return f"The engine has {speed:.2f} of the speed of franz-go, and {cpu:.2f} of its CPU time."


def _measure(row: str, source: SourceTopic, copier: Copier | None) -> Rows:
    copy = engine.first_copy(source, source.pair.endpoints) if copier is None else source.copy(copier, is_whole=True)
    return select_figures(row, copy, _KEYS)
