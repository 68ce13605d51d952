"""An engine process that is gone is reported until another one takes its place."""

from datetime import UTC, datetime, timedelta

from clusterlink_engine.coordination.lost_processes import LostProcesses
from clusterlink_engine.model.shards import ShardOwner

NOW = datetime(2027, 1, 15, 8, tzinfo=UTC)
LATER = NOW + timedelta(minutes=1)


def _worker(host: str, pid: int = 1) -> ShardOwner:
    return ShardOwner(slot=0, host=host, pid=pid, process="")


def _gone(lost: LostProcesses, at: datetime = LATER) -> list[str]:
    return [process.worker.host for process in lost.gone(at)]


def test_a_process_is_reported_after_a_moment_and_for_a_day() -> None:
    lost = LostProcesses()
    lost.lose("x", _worker("h"), NOW)
    assert _gone(lost, NOW) == []
    assert _gone(lost) == ["h"]
    assert _gone(lost, NOW + timedelta(days=2)) == []


def test_a_new_process_takes_the_place_of_one_on_its_machine() -> None:
    lost = LostProcesses()
    for name in ("a", "b", "c"):
        lost.lose(name, _worker(name), NOW)
    lost.join("new", _worker("b", 2))
    assert _gone(lost) == ["a", "c"]
    lost.join("c", _worker("c"))  # The connection was interrupted.
    assert _gone(lost) == ["a"]
    lost.join("pod", _worker("container-with-a-new-name"))
    assert _gone(lost) == []


def test_a_new_leader_expects_the_processes_that_its_predecessor_had() -> None:
    """The former leader `a` is gone, and `b` leads now. `c` connects after a second."""
    lost = LostProcesses()
    lost.start({name: _worker(name) for name in "abc"}, "b", _worker("b"), NOW)
    lost.join("c", _worker("c"))
    assert _gone(lost) == ["a"]


def test_a_single_process_that_restarts_replaces_itself() -> None:
    lost = LostProcesses()
    lost.start({"before": _worker("h")}, "after", _worker("h", 2), NOW)
    assert _gone(lost) == []
