"""Verifications that clients start at the engine: their results, their limits and their end."""

import asyncio
import random
import subprocess
import sys
import tracemalloc
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import pytest

from clusterlink_engine.api.verifications import verification_methods
from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import (
    AlreadyExistsError,
    FailedPreconditionError,
    InvalidArgumentError,
    NotFoundError,
    TooManyCallsError,
)
from clusterlink_engine.lifecycle import verifications
from clusterlink_engine.lifecycle.verifications import Verifications, VerificationState, Wanted
from clusterlink_engine.model.events import Event
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.settings import Settings
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.state.view import View
from clusterlink_engine.verify.comparing import Options, compare
from clusterlink_engine.verify.job import Job
from clusterlink_engine.verify.reading import Bounds, Content
from clusterlink_proto import v1
from tests.support.waiting import until
from tests.unit.engine.api.test_conversion import MIRROR

_DIFFERENCE = {"kind": "value", "offset": 7, "isolation": "read_committed", "source": "a", "mirror": "b"}


class State(View):
    """State in memory."""

    link, mirror = StateStore.link, StateStore.mirror


class Comparer:
    """Stands for the process that compares. The name of a mirror topic decides what happens."""

    def __init__(self, state: State) -> None:
        self.state = state
        self.running = 0
        self.jobs: list[Job] = []

    @asynccontextmanager
    async def comparing(self) -> AsyncIterator["Comparer"]:
        self.running += 1
        try:
            yield self
        finally:
            self.running -= 1

    async def run(self, job: Job) -> AsyncIterator[dict[str, Any]]:
        self.jobs.append(job)
        name = job.mirror.name
        yield {"records": 10}
        if name == "hangs":
            await asyncio.Event().wait()
        if name == "promoted":
            self.state.mirrors[name] = job.mirror.model_copy(update={"phase": Phase.STOPPED})
        is_equal = name.startswith("equal")
        report = {
            "partition": 2,
            "lag": 3,
            "count": 0 if is_equal else 5,
            "differences": [] if is_equal else [_DIFFERENCE],
        }
        if not name.startswith("unreadable"):
            yield {"report": report}
        yield {"error": "No leader." if name.startswith("unreadable") else ""}


class Engine:
    """The verifications of a leader, with mirror topics of these names."""

    def __init__(self, *names: str) -> None:
        state = State()
        remote = RemoteCluster(bootstrap_servers=("a:1",))
        state.links["eu"] = Link(name="eu", remote=remote, link_id="i", producer_id=1)
        for name in names:
            state.mirrors[name] = MIRROR.model_copy(update={"name": name, "phase": Phase.ACTIVE})
        self.state, self.comparer, self.events = state, Comparer(state), list[Event]()
        self.tasks = Tasks(lambda error: pytest.fail(str(error)))
        statuses = {0: SimpleNamespace(log_start=5, log_end=25), 1: SimpleNamespace(log_start=-1, log_end=-1)}
        processes: Any = SimpleNamespace(statuses=lambda _: statuses)
        settings = Settings.model_validate({"local_cluster": {"bootstrap_servers": ["b:1"]}})
        add = lambda event, _: self.events.append(event)  # noqa: E731
        self.all = Verifications(state, processes, settings, add, self.tasks)  # type: ignore[arg-type]

    async def start(self, verification_id: str = "", **wanted: Any) -> verifications.Verification:
        return await self.all.start(Wanted("eu", **wanted), verification_id, validate_only=False)

    async def result(self, verification_id: str = "", **wanted: Any) -> verifications.Verification:
        found = await self.start(verification_id, **wanted)
        await until(lambda: not found.is_active, "the result")
        return found


@pytest.fixture
def make(monkeypatch: pytest.MonkeyPatch) -> Iterator[type[Engine]]:
    class Patched(Engine):
        def __init__(self, *names: str) -> None:
            super().__init__(*names)
            monkeypatch.setattr(verifications, "_comparing", self.comparer.comparing)

    return Patched  # type: ignore[return-value]


async def test_results(make: type[Engine]) -> None:
    engine = make("equal", "equal-too")
    found = await engine.result()
    assert (found.result, found.compared, found.records, found.offsets, found.lag) == (
        VerificationState.EQUAL,
        2,
        20,
        40,
        6,
    )

    engine = make("different", "equal")
    found = await engine.result()
    assert (found.result, found.compared, found.count) == (VerificationState.DIFFERENT, 2, 5)
    assert found.differences == [("different", 2, _DIFFERENCE)]
    (event,) = engine.events
    assert (event.kind, event.link, event.mirror_topics, event.state) == ("FAILURE", "eu", ("different",), "DIFFERENT")


async def test_what_is_promoted_meanwhile_has_no_differences(make: type[Engine]) -> None:
    """Its users may have written to it since."""
    found = await make("promoted", "equal").result()
    assert (found.result, found.compared, found.count, list(found.uncompared)) == (
        VerificationState.INCOMPLETE,
        1,
        0,
        ["promoted"],
    )


async def test_a_cluster_that_is_away_ends_the_verification(make: type[Engine]) -> None:
    """After three mirror topics: each one takes a minute. A single one does not hide the result of the others."""
    found = await make(*(f"unreadable-{number}" for number in range(9))).result()
    assert (found.result, len(found.uncompared)) == (VerificationState.INCOMPLETE, 3)
    found = await make("equal-1", "equal-2", "unreadable").result()
    assert (found.result, found.compared, found.uncompared) == (
        VerificationState.INCOMPLETE,
        2,
        {"unreadable": "No leader."},
    )


async def test_one_runs_at_a_time_and_each_can_be_cancelled(make: type[Engine]) -> None:
    engine = make("hangs")
    first, second = await engine.start("1"), await engine.start("2")
    await until(lambda: first.records, "the first one to run")
    assert (first.result, second.result, engine.comparer.running) == (
        VerificationState.RUNNING,
        VerificationState.WAITING,
        1,
    )
    assert await engine.start("1") is first
    assert (await engine.all.cancel("1")).result is VerificationState.INCOMPLETE
    await until(lambda: second.records, "the second one to run")
    assert (await engine.all.cancel("2")).detail == "The verification was cancelled."
    assert (engine.comparer.running, (await engine.all.cancel("2")).result) == (0, VerificationState.INCOMPLETE)


async def test_it_ends_without_its_client_and_at_its_time_limit(
    make: type[Engine], monkeypatch: pytest.MonkeyPatch
) -> None:
    engine = make("hangs")
    assert "time limit of 0.05 s" in (await engine.result(seconds=0.05)).detail
    monkeypatch.setattr(verifications, "_ABANDONED_SECONDS", 0.05)
    assert "no client asked" in (await engine.result()).detail
    assert engine.comparer.running == 0


async def test_it_ends_with_the_leader(make: type[Engine]) -> None:
    engine = make("hangs")
    found = await engine.start()
    await until(lambda: found.records, "it to run")
    await engine.tasks.cancel()
    assert (found.result, engine.comparer.running, "the engine stops" in found.detail) == (
        VerificationState.INCOMPLETE,
        0,
        True,
    )
    with pytest.raises(NotFoundError, match="Start it again") as caught:
        make("hangs").all.get(found.id)
    assert caught.value.reason == "VERIFICATION_NOT_FOUND"


async def test_the_number_is_limited(make: type[Engine], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(verifications, "_MAX_ACTIVE", 2)
    monkeypatch.setattr(verifications, "_MAX_KEPT", 1)
    engine = make("hangs", "equal")
    ended = [await engine.result(names=("equal",)) for _ in range(3)]
    for number in range(2):
        await engine.start(str(number))
    with pytest.raises(TooManyCallsError):
        await engine.start()
    assert engine.all.get(ended[-1].id) is ended[-1]
    with pytest.raises(NotFoundError):
        engine.all.get(ended[0].id)
    await engine.tasks.cancel()


async def test_what_is_refused(make: type[Engine]) -> None:
    engine = make("equal", "stopped")
    engine.state.mirrors["stopped"] = MIRROR.model_copy(update={"name": "stopped", "phase": Phase.STOPPED})
    assert (await engine.result("1")).names == ["equal"]
    for wanted, error in (
        ({"names": ("stopped",)}, FailedPreconditionError),
        ({"names": ("missing",)}, NotFoundError),
        ({"strict": True}, AlreadyExistsError),
    ):
        with pytest.raises(error):
            await engine.start("1", **wanted)
    del engine.state.mirrors["equal"]
    with pytest.raises(FailedPreconditionError, match="no mirror topics to compare"):
        await engine.start()


async def test_the_call_for_a_plan_starts_nothing(make: type[Engine]) -> None:
    engine = make("equal")
    start = verification_methods(engine.all)["VerifyMirrorTopics"]
    found = await start(v1.VerifyMirrorTopicsRequest(link="eu", validate_only=True))
    assert found == v1.Verification(link="eu", mirror_topic_count=1, offset_count=20)
    assert not engine.comparer.jobs
    for wrong in ({"sample_percent": 101}, {"sample_percent": float("nan")}, {"timeout_ms": -1}, {"timeout_ms": 10**9}):
        with pytest.raises(InvalidArgumentError):
            await start(v1.VerifyMirrorTopicsRequest(link="eu", **wrong))


def test_the_process_ends_with_the_engine() -> None:
    """Its standard input is closed even if the engine is killed."""
    command = [sys.executable, "-P", "-m", "clusterlink_engine.verify"]
    assert subprocess.run(command, input=b"", capture_output=True, timeout=120, check=False).returncode == 0


def test_a_job_reaches_the_process_as_it_is() -> None:
    """With its secrets, which are hidden everywhere else."""
    sasl = {"mechanism": "PLAIN", "username": "u", "password": "secret"}
    cluster = {"bootstrap_servers": ["b:1"], "security_protocol": "SASL_PLAINTEXT", "sasl": sasl}
    link = Link(name="eu", remote=RemoteCluster.model_validate(cluster), link_id="i", producer_id=1)
    job = Job.model_validate({"local": cluster, "link": link, "mirror": MIRROR, "options": Options(sample=5)})
    assert Job.model_validate_json(job.model_dump_json()) == job
    assert "secret" not in repr(job)


class Records:
    """A compacted topic in memory."""

    def __init__(self, contents: dict[int, Content]) -> None:
        self.contents = contents

    def bounds(self, _partition: int, _isolation: str) -> Bounds:
        return Bounds(0, max(self.contents) + 1)

    def records(self, _partition: int, _isolation: str, start: int, end: int) -> Iterator[tuple[int, Content]]:
        return ((offset, one) for offset, one in self.contents.items() if start <= offset < end)


@pytest.mark.parametrize("max_keys", [3, 20, 1_000])
def test_keys_are_compared_with_any_memory(max_keys: int) -> None:
    """A topic with more keys than fit is read several times, and has the same differences."""
    chance = random.Random(1)
    source: dict[int, Content] = {
        offset: (b"%d" % chance.randrange(90), b"%d" % offset, (), 1, 1) for offset in range(1_000)
    }
    last = {content[0]: offset for offset, content in source.items()}
    mirror = {offset: source[offset] for offset in sorted(last.values())}
    missing = sorted(last.values())[10:13]
    for offset in missing:
        del mirror[offset]
    options = Options(max_keys=max_keys, keep=100)
    both: Any = Records(source), Records(mirror)
    report = compare(both[0], both[1], 0, 0, compacted=True, options=options, progress=lambda *_: None)
    assert sorted(one.offset for one in report.differences) == sorted(2 * missing)


def test_the_limit_for_keys_bounds_the_memory() -> None:
    topic: Any = Records({offset: (b"%d" % offset, b"value", (), 1, 1) for offset in range(1_000)})

    def peak(max_keys: int) -> int:
        options = Options(max_keys=max_keys)
        tracemalloc.start()
        try:
            assert not compare(topic, topic, 0, 0, compacted=True, options=options, progress=lambda *_: None).count
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak(100) < peak(1_000) / 3
