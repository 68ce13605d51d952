"""The effect of a first copy on a producer of the destination, and the cost of throttling the copy."""

import statistics
import time
from collections.abc import Mapping, Sequence
from functools import partial

from benchmarks import clusters as pair
from benchmarks import neighbor
from benchmarks.backlog import SourceTopic
from benchmarks.contenders import engine
from benchmarks.results import Result
from benchmarks.running import Job, Options, Rows, rounds
from benchmarks.writing import Backlog
from clusterlink_engine.model.properties import CLIENTS_FIRST

_PARTITIONS = 8
_PART = 0.75
_ALONE_SECONDS = 2.0

_OFF = {CLIENTS_FIRST: "0"}
_LIGHT, _LIGHT_OFF = "light client", "light client, property off"
_BUSY, _BUSY_OFF, _ALONE = "busy producer", "busy producer, property off", "busy producer, no copy"


def clients(options: Options) -> Result:
    """Measure a first copy beside a light and a busy producer of the destination, with and without the throttle."""
    backlog = Backlog(int(options.gigabytes * _PART * 1e6))
    what = (
        f"a backlog of {backlog.count:,} records of 1000 B in {_PARTITIONS} partitions, and a producer that writes "
        f"{neighbor.LIGHT} or {neighbor.BUSY:,} records of {neighbor.RECORD_BYTES} B per second to the destination"
    )
    result = options.result("clients", "Clients first", what)
    with pair.running(options.kafka) as clusters:
        source = SourceTopic(clusters, _PARTITIONS, backlog)
        jobs: dict[str, Job] = {
            row: partial(_beside_client, row, source, rate, config)
            for row, rate, config in (
                (_LIGHT, neighbor.LIGHT, {}),
                (_LIGHT_OFF, neighbor.LIGHT, _OFF),
                (_BUSY, neighbor.BUSY, {}),
                (_BUSY_OFF, neighbor.BUSY, _OFF),
            )
        }
        rounds(result, options.runs, jobs, warm_up=(_BUSY_OFF,))
    for text, row, base, key in (
        (f"The speed beside a light client, to that with `{CLIENTS_FIRST}=0`", _LIGHT, _LIGHT_OFF, "mb_s"),
        ("The throughput of the busy producer, to that without a copy", _BUSY, _ALONE, "written_s"),
    ):
        if (own := result.median(row, key)) and (other := result.median(base, key)):
            result.notes.append(f"{text}: {own / other:.2f}.")
    return result


def _beside_client(row: str, source: SourceTopic, rate: int, config: Mapping[str, str]) -> Rows:
    """Return the speed of a copy, and the figures of a busy producer during it and before it."""
    with neighbor.writing(source.pair, rate) as times:
        began_at = time.monotonic()
        time.sleep(_ALONE_SECONDS if row == _BUSY else 0)
        copy = engine.first_copy(source, source.pair.endpoints, config)
    rows = {row: {"mb_s": copy.values()["mb_s"]}}
    if rate == neighbor.BUSY:
        rows[row] |= _figures(times, copy.ended_at - copy.seconds, copy.seconds)
    return rows | ({_ALONE: _figures(times, began_at, _ALONE_SECONDS)} if row == _BUSY else {})


def _figures(times: Sequence[tuple[float, float]], start: float, seconds: float) -> dict[str, float]:
    latencies = [latency * 1000 for at, latency in times if start <= at <= start + seconds]
    cuts = statistics.quantiles(latencies, n=100)
    return {"written_s": len(latencies) / seconds, "p50_ms": cuts[49], "p99_ms": cuts[98]}
