"""W4, W5 and W6: copying while the source is written, with commits, single records, and many partitions."""

import math
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial

from benchmarks import clusters as pair
from benchmarks import light_commits, live, measuring, writing
from benchmarks.clusters import ClusterPair
from benchmarks.contenders import Copier
from benchmarks.contenders.engine import engine
from benchmarks.live import Load, deleting_topics, running_copier
from benchmarks.results import CLIENT_LOOP, DIRECT, ENGINE, MM2_TUNED, Result
from benchmarks.running import Job, Options, Rows, rounds

_PARTITIONS = 8
_VALUE_BYTES = 200
_RECORDS_PER_COMMIT = 2
# A writer waits for several round trips in each commit.
_COMMITS_PER_WRITER = 25
# Brokers that have just started handle only half as many commits as they do some ten thousand
# commits later.
_WARM_UPS_FOR_COMMITS = 6
_WARM_UPS = 3
_RESTARTED, _FRESH, _LIGHT = "restarted destination", "new brokers", "light writer"

_CommitLoad = Callable[[int, float], Load]  # Takes commits per second, and seconds.

_LATENCY_RATE = 1_000

_TOPICS = 10
# MirrorMaker 2 creates all topics in one request, and a controller refuses one with 10,000
# partitions.
_MAX_CREATED = 5_000
_WITH_CREATION = "with topic creation"
# Kafka preallocates 10 MB for each of the two indexes of every partition.
_MANY = {"log.index.size.max.bytes": 1 << 16}


def commits(options: Options) -> Result:
    """Measure transactions at several rates (W4)."""
    what = f"transactions of {_RECORDS_PER_COMMIT} records of {_VALUE_BYTES} B over {_PARTITIONS} partitions"
    result = options.result(
        "w4", "W4: transactions", f"{what}, {options.seconds:.0f} s for each rate, read with read_committed"
    )
    with pair.running(options.kafka) as clusters:
        jobs: dict[str, Job] = {}
        for name, copier in options.copiers(loop=False).items():
            jobs[name] = partial(_commits, options, clusters, name, copier, _clients)
        for _ in range(_WARM_UPS_FOR_COMMITS):
            _highest_rate(options, clusters, "warm-up", _clients)
        rounds(result, options.runs, jobs)
        rounds(result, options.runs, {_RESTARTED: partial(_commits_after_restart, options, clusters)})
    fresh: dict[str, Job] = {
        _FRESH: partial(_commits_on_new_brokers, options),
        _LIGHT: partial(_light_commits, options),
    }
    rounds(result, options.runs, fresh)
    result.notes.append(
        "`written/s` are the commits that the source's broker and the writers reached; a mirror cannot be asked for more. "
        f"The {_LIGHT} writes the commit markers itself, so it keeps its rate also on a busy machine."
    )
    return result


def _commits_after_restart(options: Options, clusters: ClusterPair) -> Rows:
    """Measure with a warm source, and a destination that has just started."""
    clusters.destination.nodes[0].restart()
    return _highest_rate(options, clusters, _RESTARTED, _clients)


def _commits_on_new_brokers(options: Options) -> Rows:
    """Measure with a source and a destination that have just started."""
    with pair.running(options.kafka) as clusters:
        return _highest_rate(options, clusters, _FRESH, _clients)


def _light_commits(options: Options) -> Rows:
    """Measure with the light writer: on new brokers, on warm ones, and after a restart of the destination."""
    with pair.running(options.kafka, settings=light_commits.BROKER_SETTINGS) as clusters:
        fresh = _highest_rate(options, clusters, f"{_LIGHT}, {_FRESH}", _light_writer)
        for _ in range(_WARM_UPS):
            _highest_rate(options, clusters, "warm-up", _light_writer)
        warm = _highest_rate(options, clusters, _LIGHT, _light_writer)
        clusters.destination.nodes[0].restart()
        return {**warm, **_highest_rate(options, clusters, f"{_LIGHT}, {_RESTARTED}", _light_writer), **fresh}


def _arguments(rate: int, seconds: float) -> dict[str, float]:
    return {"commits": rate, "seconds": seconds, "value_bytes": _VALUE_BYTES, "records": _RECORDS_PER_COMMIT}


def _light_writer(rate: int, seconds: float) -> Load:
    return Load(light_commits.write_transactions, _arguments(rate, seconds), _RECORDS_PER_COMMIT)


def _clients(rate: int, seconds: float) -> Load:
    arguments = {**_arguments(rate, seconds), "writers": math.ceil(rate / _COMMITS_PER_WRITER)}
    return Load(writing.write_transactions, arguments, _RECORDS_PER_COMMIT)


def _highest_rate(options: Options, clusters: ClusterPair, label: str, load: _CommitLoad) -> Rows:
    found = _commits(replace(options, rates=(max(options.rates),)), clusters, ENGINE, engine, load)
    return {f"{label}, {row}": values for row, values in found.items()}


def _commits(options: Options, clusters: ClusterPair, name: str, copier: Copier, load: _CommitLoad) -> Rows:
    """Run all rates with one copier, one after the other."""
    topics = {f"commits-{rate}": _PARTITIONS for rate in options.rates}
    found: dict[str, Mapping[str, float]] = {}
    with deleting_topics(clusters, topics), running_copier(clusters, copier, topics) as flow:
        for rate, topic in zip(options.rates, topics, strict=True):
            run = flow.run_load_with_consumers({topic: _PARTITIONS}, load(rate, options.seconds))
            assert run.direct is not None
            group = f"{rate:,} commits/s"
            values = {**run.values(), "peak_mb": measuring.peak_mb(flow.pid)}
            found[f"{group}: {DIRECT}"] = live.percentiles(run.direct)
            found[f"{group}: {name}"] = {k: v for k, v in values.items() if k != "copier_cpu_million"}
    return found


def latency(options: Options) -> Result:
    """Measure the latency of single records (W5)."""
    what = f"{_LATENCY_RATE:,} records/s of {_VALUE_BYTES} B over {_PARTITIONS} partitions, {options.seconds:.0f} s"
    result = options.result("w5", "W5: latency", f"{what}; from the producer's call to the consumer")
    with pair.running(options.kafka) as clusters:
        jobs: dict[str, Job] = {}
        for name, copier in options.copiers().items():
            jobs[name] = partial(_latency, options, clusters, name, copier)
        rounds(result, options.runs, jobs, warm_up=[ENGINE] * _WARM_UPS)
    result.notes.append(
        f"The direct consumer reads the source in the same runs; {CLIENT_LOOP} and all others write the mirror."
    )
    return result


def _latency(options: Options, clusters: ClusterPair, name: str, copier: Copier) -> Rows:
    topics = {"latency": _PARTITIONS}
    arguments = {"rate": _LATENCY_RATE, "seconds": options.seconds, "value_bytes": _VALUE_BYTES}
    with deleting_topics(clusters, topics), running_copier(clusters, copier, topics) as flow:
        run = flow.run_load_with_consumers(topics, Load(writing.write_steadily, arguments))
        assert run.direct is not None
        values = {**run.values(), "peak_mb": measuring.peak_mb(flow.pid)}
        return {DIRECT: live.percentiles(run.direct), name: values}


def many(options: Options) -> Result:
    """Measure very many partitions: the start, then idle, then with one record per second each (W6)."""
    load = f"{options.seconds:.0f} s without a record, and {options.seconds:.0f} s with a record of {_VALUE_BYTES} B per second"
    what = "only the start" if options.start_only else f"{load} and partition"
    result = options.result("w6", "W6: many partitions", f"{_TOPICS} topics; {what}")
    copiers = options.copiers(loop=False)
    if options.start_only:
        copiers.pop(MM2_TUNED, None)  # It starts as fast as with the defaults.
    for count in options.partitions:
        jobs: dict[str, Job] = {name: partial(_many, options, count, name, copier) for name, copier in copiers.items()}
        rounds(result, options.runs, jobs)
    result.notes.append(
        "Each run starts new brokers. `start s` is the time from the launch of a copier until each partition has its first "
        f"record. With more than {_MAX_CREATED:,} partitions, the topics are created before MirrorMaker 2 is launched, because "
        "it would create all of them in one request, and a controller refuses 10,000 partitions at once. So in the rows "
        f"`idle`, only the engine's start includes the creation. In the rows `{_WITH_CREATION}`, both include it."
    )
    return result


def _many(options: Options, count: int, name: str, copier: Copier) -> Rows:
    """Measure with new clusters.

    After another run, it would take more than a minute until new topics can be used.
    """
    topics = {f"many-{number}": count // _TOPICS for number in range(_TOPICS)}
    arguments = {"rate": count, "seconds": options.seconds, "value_bytes": _VALUE_BYTES}
    with pair.running(options.kafka, settings=_MANY) as clusters:
        began = time.monotonic()
        if name != ENGINE and count > _MAX_CREATED:
            clusters.create(clusters.destination, topics)
        creation_seconds = time.monotonic() - began
        with running_copier(clusters, copier, topics) as flow:
            idle = {"start_s": flow.start_seconds}
            found = {f"{count:,} idle: {name}": idle}
            if not options.start_only:
                idle |= {**flow.idle(options.seconds), "peak_mb": measuring.peak_mb(flow.pid)}
                run = flow.run_load(topics, Load(writing.write_steadily, arguments))
                found[f"{count:,} at work: {name}"] = {**run.values(), "peak_mb": measuring.peak_mb(flow.pid)}
            if count > _MAX_CREATED:
                found[f"{count:,} {_WITH_CREATION}: {name}"] = {"start_s": creation_seconds + flow.start_seconds}
        return found
