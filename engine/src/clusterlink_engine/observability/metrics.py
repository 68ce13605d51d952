"""Prometheus metrics of this process."""

import asyncio
import platform
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence

from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily, Metric

from clusterlink_engine import __version__
from clusterlink_engine.base.aio import CallerTurns
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.lifecycle.status.recent_losses import MINUTES
from clusterlink_engine.lifecycle.status.state_tracker import StateTracker
from clusterlink_engine.model.lag import PartitionLag, silence_ms
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.observability.build_info import MODULES
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.status import Blocker
from clusterlink_engine.runtime.link import LinkRuntime, Local
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.state.view import View
from clusterlink_engine.wire.records.splitting import cut_compiled

_BUILD = ("version", "python", "modules")
_PARTITION = ("link", "topic", "partition")


async def describe(
    local_worker: LocalWorker,
    local: Local,
    states: StateTracker | None,
    idle: Mapping[tuple[str, int], PartitionLag],
    turns: CallerTurns,
) -> list[Metric]:
    """Return all metrics of a process.

    Args:
        local_worker: Work of the process.
        local: Local cluster, which all links share.
        states: States of all mirror topics, if this process is the leader.
        idle: Lag of paused and failed partitions, which no process copies. Empty unless this process is the
            leader.
        turns: Used to describe partitions, because a process can have thousands.
    """
    async with turns:
        partitions = await _partitions(local_worker, idle, turns)
    return [*_process(local_worker, local, states), *partitions]


def _process(local_worker: LocalWorker, local: Local, states: StateTracker | None) -> Iterator[Metric]:
    view = local_worker.view
    build = GaugeMetricFamily(
        "clusterlink_build_info",
        "Version of the engine and of Python, and whether the modules that every record passes are "
        "compiled. The value is always 1.",
        labels=_BUILD,
    )
    build.add_metric([__version__, platform.python_version(), MODULES], 1)
    yield build
    leads = GaugeMetricFamily("clusterlink_leads", "1 if this process is the leader, which coordinates the others.")
    leads.add_metric([], int(local_worker.leads))
    yield leads
    code = GaugeMetricFamily(
        "clusterlink_record_code_compiled", "1 if compiled code processes fetched batches, 0 if Python code does."
    )
    code.add_metric([], int(local.splitter is cut_compiled))
    yield code
    tasks = GaugeMetricFamily(
        "clusterlink_tasks",
        "Number of asyncio tasks of this process. A steady rise without new links or topics indicates a leak.",
    )
    tasks.add_metric([], len(asyncio.all_tasks()))
    yield tasks
    yield from _buffer(local.budget)
    up = GaugeMetricFamily("clusterlink_link_up", "1 if the remote cluster of a link is available.", labels=["link"])
    for link in view.links:
        runtime = local_worker.find(link)
        up.add_metric([link], int(runtime is not None and runtime.error is None))
    yield up
    paused_links = GaugeMetricFamily("clusterlink_link_paused", "1 if a user paused the link.", labels=["link"])
    for name, stored in view.links.items():
        paused_links.add_metric([name], int(stored.paused))
    yield paused_links
    yield from _rates(
        [runtime for link in view.links if (runtime := local_worker.find(link)) is not None],
        local.destination.paused_seconds,
    )
    if isinstance(view, StateStore):
        writable = GaugeMetricFamily("clusterlink_state_writable", "1 if the last write to the state topic succeeded.")
        writable.add_metric([], int(not view.problem))
        yield writable
    if states is not None:
        yield _topics(view, states)
        yield _losses(view, states)
    if local_worker.leads:
        yield from _tasks([runtime for link in view.links if (runtime := local_worker.find(link)) is not None])


def _buffer(budget: Budget) -> Iterator[Metric]:
    used = GaugeMetricFamily(
        "clusterlink_buffer_used_bytes",
        "Memory for records that this process has fetched and the mirrors have not acknowledged.",
    )
    used.add_metric([], budget.used)
    limit = GaugeMetricFamily(
        "clusterlink_buffer_limit_bytes",
        "Setting `replication.buffer_bytes` of this process. While the buffer is full, fetches wait.",
    )
    limit.add_metric([], budget.limit)
    yield from (used, limit)


def _rates(runtimes: Iterable[LinkRuntime], local_paused: float) -> Iterator[Metric]:
    labels = ["link"]
    fetched = CounterMetricFamily(
        "clusterlink_link_fetched_bytes", "Bytes of records that this process fetched for a link.", labels=labels
    )
    limit = GaugeMetricFamily(
        "clusterlink_link_limit_bytes_per_second",
        "Share of this process in the bandwidth limit of a link. 0 means no limit.",
        labels=labels,
    )
    limited = CounterMetricFamily(
        "clusterlink_link_limited_seconds",
        "Seconds that fetches waited because of the bandwidth limits of the link or the engine, summed over the "
        "source brokers.",
        labels=labels,
    )
    paused = CounterMetricFamily(
        "clusterlink_link_throttled_seconds",
        "Seconds that fetches were throttled by quotas of the source cluster.",
        labels=labels,
    )
    slowed = CounterMetricFamily(
        "clusterlink_link_slowed_seconds",
        "Seconds in which this process slowed down a backlog of a link for other clients of the destination.",
        labels=labels,
    )
    written = CounterMetricFamily(
        "clusterlink_write_throttled_seconds",
        "Seconds that writes were throttled by quotas of the cluster with the mirror, summed over the connections.",
        labels=["cluster"],
    )
    written.add_metric(["local"], local_paused)
    written.add_metric(["remote"], sum(runtime.written_paused_seconds for runtime in runtimes))
    for runtime in runtimes:
        throttle = runtime.throttle
        fetched.add_metric([runtime.name], throttle.fetched_bytes)
        limit.add_metric([runtime.name], throttle.limit.rate)
        limited.add_metric([runtime.name], throttle.waited_seconds)
        paused.add_metric([runtime.name], throttle.paused_seconds)
        slowed.add_metric([runtime.name], throttle.slowed_seconds)
    yield from (fetched, limit, limited, paused, slowed, written)


def _topics(view: View, states: StateTracker) -> Metric:
    """Return the number of mirror topics for every state, including states with no mirror topics."""
    topics = GaugeMetricFamily("clusterlink_mirror_topics", "Mirror topics by state.", labels=["link", "state"])
    counts = states.counts()
    for link in view.links:
        for state in MirrorTopicState:
            topics.add_metric([link, state], counts[link, state])
    return topics


def _losses(view: View, states: StateTracker) -> Metric:
    losses = GaugeMetricFamily(
        "clusterlink_mirror_offsets_lost_recently",
        f"Offsets that the source deleted in the last {MINUTES} minutes before they were mirrored. Mirror topics without "
        "such losses have no series.",
        labels=["link", "topic"],
    )
    for (link, topic), offsets in states.losses().items():
        if topic in view.mirrors:
            losses.add_metric([link, topic], offsets)
    return losses


def _tasks(runtimes: Iterable[LinkRuntime]) -> Iterator[Metric]:
    labels = ("link", "task")
    errors = GaugeMetricFamily(
        "clusterlink_task_errors", "Number of errors in the last run of a link's task.", labels=labels
    )
    rounds = CounterMetricFamily("clusterlink_task_rounds", "Number of completed runs of a link's task.", labels=labels)
    seconds = GaugeMetricFamily(
        "clusterlink_task_round_seconds", "Duration of the last run of a link's task.", labels=labels
    )
    succeeded = GaugeMetricFamily(
        "clusterlink_task_last_success_timestamp_seconds",
        "Unix time up to which a link's task has synchronized everything, as of its last run without errors.",
        labels=labels,
    )
    age = GaugeMetricFamily(
        "clusterlink_consumer_offsets_age_seconds",
        "Age of the oldest copied offset of all consumer groups. What a group has processed in this time is processed again "
        "after a failover. `clusterlink link group list` has the age for each group.",
        labels=["link"],
    )
    restored = CounterMetricFamily(
        "clusterlink_mirror_settings_corrected",
        "Settings of mirror topics that another client had changed and the engine restored.",
        labels=["link"],
    )
    for runtime in runtimes:
        for name, tasks in runtime.syncs.items():
            errors.add_metric([runtime.name, name], sum(not error.is_note for task in tasks for error in task.errors))
            rounds.add_metric([runtime.name, name], sum(task.rounds for task in tasks))
            seconds.add_metric([runtime.name, name], max(task.seconds for task in tasks))
            # Some tasks run once for each direction. The older time is the age of the whole.
            if oldest := min((task.succeeded_at for task in tasks if task.rounds), default=0.0):
                succeeded.add_metric([runtime.name, name], oldest)
        syncs = [flow.offset_sync for flow in runtime.flows if flow.offset_sync.is_enabled]
        if ages := [found for sync in syncs if (found := sync.age()) is not None]:
            age.add_metric([runtime.name], max(ages))
        restored.add_metric([runtime.name], sum(flow.config_sync.restored for flow in runtime.flows))
    yield from (errors, rounds, seconds, succeeded, age, restored)


async def _partitions(
    local_worker: LocalWorker, idle: Mapping[tuple[str, int], PartitionLag], turns: CallerTurns
) -> Sequence[Metric]:
    view = local_worker.view
    lag = GaugeMetricFamily(
        "clusterlink_mirror_lag_offsets",
        "Number of offsets by which the mirror is behind its source, without those before the first record to copy.",
        labels=_PARTITION,
    )
    behind = GaugeMetricFamily(
        "clusterlink_mirror_lag_seconds",
        "Seconds since the mirror last had all records of its source, as far as this process knows. Also grows while "
        "the source does not respond.",
        labels=_PARTITION,
    )
    heard = GaugeMetricFamily(
        "clusterlink_link_last_heard_seconds",
        "Seconds since the source last responded to this process, for the partition for which this is longest ago. 0 while "
        "the source responds regularly.",
        labels=["link"],
    )
    end = GaugeMetricFamily(
        "clusterlink_mirror_log_end_offset", "Log end offset of the mirror partition.", labels=_PARTITION
    )
    blocked = GaugeMetricFamily(
        "clusterlink_mirror_blocked",
        "1 while the mirror partition cannot continue, with the reason: "
        f"{', '.join(Blocker)}. A partition that can continue has no series.",
        labels=(*_PARTITION, "reason"),
    )
    failed = GaugeMetricFamily(
        "clusterlink_mirror_failed",
        "1 if the mirroring of the partition has failed permanently.",
        labels=_PARTITION,
    )
    filled = CounterMetricFamily(
        "clusterlink_mirror_offsets_filled",
        "Offsets that this process filled because consumers see no record there, for example transaction markers.",
        labels=_PARTITION,
    )
    lost = CounterMetricFamily(
        "clusterlink_mirror_offsets_lost",
        "Offsets that the source deleted before they were mirrored.",
        labels=_PARTITION,
    )
    records = CounterMetricFamily(
        "clusterlink_mirror_written_records",
        "Records that this process wrote to the mirror partition, and the cluster acknowledged. Fillers do not count.",
        labels=_PARTITION,
    )
    size = CounterMetricFamily(
        "clusterlink_mirror_written_bytes",
        "Size of the written records and fillers as they are stored, so after compression.",
        labels=_PARTITION,
    )
    statuses = local_worker.statuses()
    now = time.time_ns() // 1_000_000
    lags, pending = dict(idle), Counter[str]()
    # Failures come from the stored state, because the process that now owns the partition may not have read it yet.
    for topic, index in local_worker.failed():
        if (topic, index) not in statuses and topic in view.mirrors:
            failed.add_metric([view.mirrors[topic].link, topic, str(index)], 1)
    for (topic, index), status in statuses.items():
        await turns.share()
        mirror = view.mirrors.get(topic)
        if mirror is None:
            continue
        labels = [mirror.link, topic, str(index)]
        known = status.lag()
        if known is not None and not status.has_failed:  # Only the leader still reads its source.
            lags[topic, index] = known
        end.add_metric(labels, status.log_end)
        if (blocker := status.blocked_by) is not None:
            blocked.add_metric([*labels, blocker], 1)
        failed.add_metric(labels, int(status.has_failed))
        filled.add_metric(labels, status.offsets_filled)
        lost.add_metric(labels, view.progress(topic, mirror.topic_id, index).lost_offsets)
    for (topic, index), known in lags.items():
        await turns.share()
        if topic in view.mirrors:
            labels = [view.mirrors[topic].link, topic, str(index)]
            lag.add_metric(labels, known.records)
            pending[labels[0]] += known.fillers
            behind.add_metric(labels, known.milliseconds(now) / 1000)
    for (topic, index), (record_count, byte_count) in local_worker.written().items():
        await turns.share()
        if topic in view.mirrors:
            labels = [view.mirrors[topic].link, topic, str(index)]
            records.add_metric(labels, record_count)
            size.add_metric(labels, byte_count)
    for link, heard_at in local_worker.heard_at().items():
        heard.add_metric([link], silence_ms(heard_at, now) / 1000)
    return (
        lag,
        _pending_fillers(pending),
        behind,
        heard,
        end,
        blocked,
        failed,
        filled,
        lost,
        records,
        size,
    )


def _pending_fillers(by_link: Mapping[str, int]) -> Metric:
    fillers = GaugeMetricFamily(
        "clusterlink_link_pending_fillers",
        "Fillers that the partitions of this process still need before their first records to copy. No series if none.",
        labels=["link"],
    )
    for link, count in by_link.items():
        if count:
            fillers.add_metric([link], count)
    return fillers
