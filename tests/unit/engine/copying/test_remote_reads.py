"""Fetch sizes against a model of a broker with tiered storage. All times are virtual."""

from collections import Counter

import pytest

from clusterlink_engine.replication.fetch_sizes import MAX_BYTES, FetchLimits, FetchSizes
from clusterlink_engine.replication.remote_reads import REMOTE_WAIT_MS, RemoteReads

_MIB = 1 << 20


class Model:
    """Fetch loop and broker. The first partitions are remote, and all have an endless backlog."""

    def __init__(self, speed: float, remote: int, local: int = 0, kind: str = "one per fetch") -> None:
        self.speed, self.remote, self.kind = speed, remote, kind
        self.latency, self.deadline, self.round_trip = 0.03, 0.5, 0.001
        self.sizes = FetchSizes(FetchLimits.of({}))
        self.reads: RemoteReads[int] = RemoteReads()
        self.order = list(range(remote + local))
        self.timeouts = 0
        self.stuck: list[int] = []
        self._request(self.order)

    def run(self, fetches: int = 1000) -> list[float]:
        """Return the MiB per second of each partition."""
        copied: Counter[int] = Counter()
        seconds = 0.0
        for _ in range(fetches):
            wait_ms, most = REMOTE_WAIT_MS if self.reads.needs_time else 10, self.sizes.response_bytes
            served, delay = self._serve(most, wait_ms / 1000 if self.kind == "wait of the request" else self.deadline)
            served_with_live = {**served, -1: 100}
            self.sizes.responded(list(served_with_live.values()), most, delay, 0.001)
            late = self.reads.responded(served_with_live, most, wait_ms, delay)
            self.timeouts += bool(late)
            self.stuck = [key for key in late if self.reads.is_at_minimum(key)]
            self._request([*served, *late])
            copied.update(served)
            seconds += delay
        return [copied[key] / _MIB / seconds for key in sorted(self.order)]

    def _request(self, keys: list[int]) -> None:
        self.sizes.share(len(self.order) - self.reads.skipped)
        for key in keys:
            self.reads.request(key, self.reads.limit(key, self.sizes.partition_bytes), has_records=True)

    def _serve(self, room: int, deadline: float) -> tuple[dict[int, int], float]:
        served, delay = {}, 0.0
        for key in self.order:
            size = min(self.reads.pending[key], room)
            if size and key >= self.remote:
                served[key] = size
                room -= size
            elif size and (self.kind == "parallel" or not delay):
                needed = self.latency + size / _MIB / self.speed
                delay = max(delay, min(needed, deadline))
                room -= size if self.kind == "parallel" else 0
                if needed <= deadline:
                    served[key] = size
        self.order.sort(key=lambda key: key in served)
        return served, delay + self.round_trip


@pytest.mark.parametrize("kind", ["one per fetch", "wait of the request", "parallel"])
@pytest.mark.parametrize(
    ("speed", "behind"), [(1, 1), (1, 50), (8, 1), (20, 4), (50, 1), (90, 1), (50, 4), (120, 1), (120, 50)]
)
def test_all_partitions_share_most_of_the_speed_of_the_store(speed: int, behind: int, kind: str) -> None:
    rates = Model(speed, behind, kind=kind).run()
    assert sum(rates) > 0.7 * speed
    assert min(rates) > 0.3 * speed / behind


@pytest.mark.parametrize("speed", [4, 20, 90])
def test_timeouts_end_when_the_size_fits(speed: int) -> None:
    model = Model(speed, 1)
    model.run()
    assert 0 < model.timeouts < 5


@pytest.mark.parametrize("local", [1, 4, 100])
def test_local_backlogs_neither_hide_a_timeout_nor_get_a_limit(local: int) -> None:
    model = Model(1, 1, local)
    assert model.run()[0] > 0.5
    assert [key for key in model.order if model.reads.limit(key, MAX_BYTES) < MAX_BYTES] == [0]


@pytest.mark.parametrize(("latency", "deadline"), [(0.03, 0.1), (0.4, 0.5), (1, 5)])
def test_other_deadlines_and_latencies(latency: float, deadline: float) -> None:
    model = Model(8, 1)
    model.latency, model.deadline = latency, deadline
    assert model.run()[0] > 0.25 * 8 * (1 - latency / deadline)


@pytest.mark.parametrize(("speed", "remote"), [(500, 1), (1, 0)], ids=["faster store", "local log"])
def test_the_size_recovers(speed: int, remote: int) -> None:
    model = Model(1, 1)
    model.round_trip = 0.05
    model.run()
    assert model.reads.pending[0] < _MIB
    model.speed, model.remote = speed, remote
    model.run(10)
    assert model.reads.pending[0] == MAX_BYTES


@pytest.mark.parametrize("round_trip", [0.05, 0.6])
@pytest.mark.parametrize("behind", [1, 4, 200])
def test_full_responses_of_a_far_source_change_nothing(behind: int, round_trip: float) -> None:
    model = Model(1, 0, behind)
    model.round_trip = round_trip
    model.run()
    assert (model.timeouts, model.reads.skipped, model.sizes.response_bytes) == (0, 0, MAX_BYTES)


def test_a_store_that_is_always_late_is_noticed() -> None:
    model = Model(100, 2, 1)
    model.latency = 1
    model.run(3)
    assert not model.stuck
    model.run(10)
    assert sorted(model.stuck) == [0, 1]


@pytest.mark.parametrize(
    ("size", "has_records", "served", "delay"),
    [
        pytest.param(_MIB, False, {}, 0.5, id="open transaction"),
        pytest.param(0, True, {}, 0.5, id="not requested"),
        pytest.param(_MIB, True, {0: 0}, 0.5, id="error"),
        pytest.param(_MIB, True, {1: _MIB}, 0.2, id="full response"),
        pytest.param(_MIB, True, {1: 100}, 0.05, id="early response"),
    ],
)
def test_other_reasons_for_no_records(size: int, has_records: bool, served: dict[int, int], delay: float) -> None:
    reads: RemoteReads[int] = RemoteReads()
    reads.request(0, size, has_records=has_records)
    assert not reads.responded(served, _MIB, 500, delay)


def test_a_limit_lasts_until_the_partition_has_caught_up() -> None:
    reads: RemoteReads[int] = RemoteReads()
    reads.request(0, 5 * _MIB, has_records=True)
    assert reads.responded({}, _MIB, 500, 0.5) == [0]
    assert reads.needs_time
    reads.request(0, 0, has_records=True)
    assert (reads.limit(0, _MIB), reads.needs_time) == (_MIB // 2, False)
    reads.request(0, _MIB, has_records=False)
    assert reads.limit(0, _MIB) == _MIB
