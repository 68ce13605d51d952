"""The events that tell the story of links and mirror topics: each fact once, and nothing missed."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from clusterlink_engine.base.errors import ClusterUnavailableError, Side
from clusterlink_engine.lifecycle.status.event_recorder import EventRecorder
from clusterlink_engine.lifecycle.status.recent_losses import RecentLosses
from clusterlink_engine.model.events import Event, EventKind, Occurrence, combine
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.model.mirrors import MirrorTopic, PartitionFailure, PartitionProgress, Phase, SourceAtFailover
from clusterlink_engine.model.states import Entered, LinkState, MirrorError, MirrorTopicState, MirrorWarning
from clusterlink_engine.state.view import View
from clusterlink_engine.sync.task import TaskError
from clusterlink_proto.operations.table import Verb
from tests.support.stored import mirror_topic

LINK = Link(name="dr", link_id="1", remote=RemoteCluster(bootstrap_servers=("a:1",)), producer_id=1)
AWAY = ClusterUnavailableError("No broker responds.", side=Side.REMOTE)
LONG_AGO = datetime(2026, 1, 31, 12, tzinfo=UTC)


def mirror(name: str, **values: Any) -> MirrorTopic:
    fields = {"source_topic_id": "s", "topic_id": "t", "partition_count": 2, "replication_factor": 1}
    return mirror_topic(**{"name": name, "link": "dr", "source_topic": name, "phase": Phase.ACTIVE, **fields, **values})


class Scene:
    """Leader with a link and some mirror topics."""

    def __init__(self, *mirrors: MirrorTopic) -> None:
        self.view = View()
        self.view.apply({"link/dr": LINK, **{f"mirror/{one.name}": one for one in mirrors}})
        self.occurrences: list[Occurrence] = []
        self.task = SimpleNamespace(errors=(), is_enabled=True)
        watch = SimpleNamespace(latest="metadata")
        self.runtime: Any = SimpleNamespace(
            error=None,
            syncs={"AclSync": [self.task]},
            inbound=SimpleNamespace(replication=SimpleNamespace(watch=watch)),
        )
        worker: Any = SimpleNamespace(find=lambda _: self.runtime, source_is_mirror=lambda _: False)
        self.recorder = EventRecorder(self.view, worker, lambda *event: self.occurrences.append(Occurrence(*event)))

    def look(self, link: LinkState, state: MirrorTopicState, since: datetime = LONG_AGO) -> None:
        """Report the current states as the periodic check does."""
        self.runtime.error = AWAY if link is LinkState.UNAVAILABLE else None
        self.recorder.link(LINK, Entered(link, since), self.runtime)
        for one in self.view.mirrors.values():
            self.recorder.mirror(one, Entered(state, since), link)

    def events(self) -> list[Event]:
        """Return the events since the last call, as they are written."""
        found, self.occurrences = combine(self.occurrences), []
        return found

    def states(self) -> list[tuple[str, str, int]]:
        return [(event.kind.value, event.state, len(event.mirror_topics)) for event in self.events()]


def test_a_link_that_fails_is_one_event_for_a_thousand_mirror_topics() -> None:
    scene = Scene(*(mirror(f"t{number}") for number in range(1000)))
    scene.look(LinkState.ACTIVE, MirrorTopicState.ACTIVE)
    assert scene.events() == []
    scene.look(LinkState.UNAVAILABLE, MirrorTopicState.SOURCE_UNAVAILABLE)
    scene.look(LinkState.UNAVAILABLE, MirrorTopicState.SOURCE_UNAVAILABLE)
    (event,) = scene.events()
    assert (event.state, event.time) == ("UNAVAILABLE", LONG_AGO)
    assert event.message == "No broker responds. 1,000 mirror topics of the link cannot get new records."
    scene.look(LinkState.ACTIVE, MirrorTopicState.ACTIVE)
    assert scene.states() == [("STATE", "ACTIVE", 0)]


def test_a_pause_during_an_outage_does_not_end_it() -> None:
    scene = Scene(mirror("orders"))
    scene.look(LinkState.UNAVAILABLE, MirrorTopicState.SOURCE_UNAVAILABLE)
    assert scene.states() == [("STATE", "UNAVAILABLE", 0)]
    scene.look(LinkState.PAUSED, MirrorTopicState.LINK_PAUSED)
    scene.look(LinkState.UNAVAILABLE, MirrorTopicState.SOURCE_UNAVAILABLE)
    assert scene.events() == []
    scene.look(LinkState.PAUSED, MirrorTopicState.LINK_PAUSED)
    scene.look(LinkState.ACTIVE, MirrorTopicState.ACTIVE)
    assert [event.message for event in scene.events()] == ["The remote cluster can be used again."]


def test_sources_without_leaders_are_one_event_if_that_lasts() -> None:
    scene = Scene(*(mirror(f"t{number}") for number in range(10)))
    scene.look(LinkState.ACTIVE, MirrorTopicState.ACTIVE)
    scene.look(LinkState.ACTIVE, MirrorTopicState.SOURCE_UNAVAILABLE, datetime.now(UTC))
    assert scene.events() == []
    scene.look(LinkState.ACTIVE, MirrorTopicState.SOURCE_UNAVAILABLE)
    assert scene.states() == [("STATE", "SOURCE_UNAVAILABLE", 10)]
    scene.look(LinkState.ACTIVE, MirrorTopicState.ACTIVE)
    assert scene.states() == [("STATE", "ACTIVE", 10)]


def test_mirror_topics_that_need_a_moment_after_an_outage_are_no_event() -> None:
    scene = Scene(mirror("orders"))
    scene.look(LinkState.UNAVAILABLE, MirrorTopicState.SOURCE_UNAVAILABLE)
    scene.events()
    scene.recorder.link(LINK, Entered(LinkState.ACTIVE, datetime.now(UTC)), scene.runtime)
    for state in (MirrorTopicState.SOURCE_UNAVAILABLE, MirrorTopicState.ACTIVE):
        scene.recorder.mirror(scene.view.mirrors["orders"], Entered(state, LONG_AGO), LinkState.ACTIVE)
    assert scene.states() == [("STATE", "ACTIVE", 0)]


def test_states_that_a_command_has_caused_are_not_repeated() -> None:
    scene = Scene(mirror("orders"))
    for link, state in (
        (LinkState.ACTIVE, MirrorTopicState.PAUSED),
        (LinkState.ACTIVE, MirrorTopicState.ACTIVE),
        (LinkState.PAUSED, MirrorTopicState.LINK_PAUSED),
        (LinkState.ACTIVE, MirrorTopicState.ACTIVE),
    ):
        scene.look(link, state)
    assert scene.events() == []


def failed_over(name: str, at: datetime) -> MirrorTopic:
    now = int(at.timestamp() * 1000)
    source = SourceAtFailover(ends={0: 30, 1: 7}, heard_at=now - 60_000, failed_over_at=now, lag_ms=60_000)
    return mirror(name, phase=Phase.STOPPED, stop=Verb.FAILOVER, source_at_failover=source, end_offsets={0: 10, 1: 7})


def test_a_failover_ends_with_the_number_of_lost_records() -> None:
    scene = Scene(*(mirror(f"t{number}", phase=Phase.RELEASING) for number in range(300)))
    scene.view.apply({"mirror/t0": failed_over("t0", LONG_AGO)})
    (event,) = scene.events()
    assert (event.kind, event.state, event.records_lost) == (EventKind.DATA_LOSS, "STOPPED", 20)
    assert "20 records of 1 partition are missing as of 2026-01-31 11:59:00 UTC (60 s before)." in event.message
    scene.view.apply({f"mirror/t{number}": failed_over(f"t{number}", LONG_AGO) for number in range(1, 300)})
    (event,) = scene.events()
    assert (len(event.mirror_topics), event.records_lost) == (299, 5980)
    assert "299 mirror topics" in event.message


def test_a_promote_loses_nothing() -> None:
    scene = Scene(mirror("orders", phase=Phase.RELEASING, stop=Verb.PROMOTE))
    scene.view.apply({"mirror/orders": mirror("orders", phase=Phase.STOPPED, stop=Verb.PROMOTE)})
    assert scene.states() == [("STATE", "STOPPED", 1)]


def test_failures_losses_and_warnings_of_partitions_are_told_once() -> None:
    scene = Scene(mirror("orders"))
    progress = PartitionProgress(name="orders/1", topic_id="t")
    scene.view.apply({"partition/orders/1": progress})
    assert scene.events() == []
    failure = PartitionFailure(error=MirrorError.FOREIGN_WRITE, message="Another client wrote.")
    worse = progress.model_copy(
        update={"failure": failure, "lost_offsets": 5, "warnings": {MirrorWarning.RECORDS_MAY_BE_MISSING: "Perhaps."}}
    )
    scene.view.apply({"partition/orders/1": worse})
    scene.view.apply({"partition/orders/1": worse.model_copy(update={"trimmed_to": 3})})
    assert scene.states() == [
        ("FAILURE", "FOREIGN_WRITE", 1),
        ("DATA_LOSS", "", 1),
        ("DATA_LOSS", "RECORDS_MAY_BE_MISSING", 1),
    ]
    assert scene.recorder.losses.totals() == {("dr", "orders"): 5}


def test_losses_are_forgotten_after_half_an_hour() -> None:
    now = 0.0
    losses = RecentLosses(lambda: now)
    losses.add("dr", "orders", 5)
    now = 10 * 60
    losses.add("dr", "orders", 7)
    losses.add("dr", "bills", 1)
    assert losses.totals() == {("dr", "orders"): 12, ("dr", "bills"): 1}
    now = 31 * 60
    assert losses.totals() == {("dr", "orders"): 7, ("dr", "bills"): 1}
    now = 41 * 60
    assert not losses.totals()


def test_a_sync_task_is_told_when_it_fails_and_when_it_works_again() -> None:
    scene = Scene()
    scene.recorder.tasks(LINK)
    scene.task.errors = (TaskError("AUTHORIZATION_ERROR", "No permission."), TaskError("LEFT_ALONE", "A note."))
    scene.recorder.tasks(LINK)
    scene.recorder.tasks(LINK)
    scene.task.errors = ()
    scene.recorder.tasks(LINK)
    assert [event.message for event in scene.events()] == ["AclSync: No permission.", "AclSync works again."]


@pytest.mark.parametrize("is_paused", [True, False])
def test_a_sync_task_that_a_user_stops_does_not_work_again(is_paused: bool) -> None:
    scene = Scene()
    scene.task.errors = (TaskError("AUTHORIZATION_ERROR", "No permission."),)
    scene.recorder.tasks(LINK)
    scene.events()
    scene.task.errors, scene.task.is_enabled = (), is_paused
    scene.recorder.tasks(LINK.model_copy(update={"paused": is_paused}))
    assert scene.events() == []


def test_the_next_leader_knows_what_one_event_says_of_several_failovers() -> None:
    """A script fails mirror topics over one after another, so the second failover begins when the first is complete."""
    now = datetime.now(UTC)
    both = (failed_over("orders", now), failed_over("payments", now + timedelta(seconds=0.4)))
    complete = [
        Event(
            time=now + timedelta(seconds=seconds), kind=EventKind.DATA_LOSS, state="STOPPED", mirror_topics=(one.name,)
        )
        for one, seconds in zip(both, (0.2, 0.6), strict=True)
    ]
    scene = Scene(*both)
    scene.recorder.catch_up(combine([Occurrence(event, "{topics} are complete.") for event in complete]))
    assert scene.events() == []


@pytest.mark.parametrize("was_written", [True, False])
def test_the_next_leader_adds_what_its_predecessor_has_not_written(was_written: bool) -> None:
    now = datetime.now(UTC)
    scene = Scene(failed_over("orders", now), failed_over("old", now - timedelta(days=1)))
    earlier = Event(time=now - timedelta(hours=1), kind=EventKind.STATE, link="dr", state="UNAVAILABLE")
    written = Event(
        time=now + timedelta(seconds=1), kind=EventKind.DATA_LOSS, state="STOPPED", mirror_topics=("orders",)
    )
    scene.recorder.catch_up([earlier, written] if was_written else [earlier])
    assert [event.mirror_topics for event in scene.events()] == ([] if was_written else [("orders",)])
    scene.look(LinkState.ACTIVE, MirrorTopicState.STOPPED)
    assert scene.states() == [("STATE", "ACTIVE", 0)]
