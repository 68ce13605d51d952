"""Events: their format, how many become one, the queue that never blocks, and pages of the history."""

import asyncio
import json
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

import pytest

from clusterlink_engine.api.events import _event, matches
from clusterlink_engine.base.errors import BrokerRefusedError, ClusterUnavailableError, Side
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.events.reader import EventReader, Query, later, newest
from clusterlink_engine.model.events import MAX_NAMES, Event, EventKind, Occurrence, combine, decode, encode, limited
from clusterlink_engine.model.lag import MAX_RECORDS
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.records import batch, record
from clusterlink_proto import v1

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)


def event(*topics: str, kind: EventKind = EventKind.STATE, **fields: Any) -> Event:
    return Event(time=NOON, kind=kind, mirror_topics=topics, **fields)


def test_a_record_is_plain_json_with_a_version() -> None:
    found = event(
        "orders", kind=EventKind.COMMAND, caller='the token "ci"', method="ChangeMirrorTopics", message="Done."
    )
    assert json.loads(encode(found)) == {
        "version": 1,
        "time": "2026-01-31T12:00:00Z",
        "kind": "COMMAND",
        "mirror_topics": ["orders"],
        "caller": 'the token "ci"',
        "method": "ChangeMirrorTopics",
        "message": "Done.",
    }
    assert decode(encode(found)) == found


def test_a_later_version_can_add_fields_and_other_records_are_skipped() -> None:
    assert decode(b'{"version":2,"time":"2026-01-31T12:00:00Z","kind":"STATE","new":[1]}') == event()
    for other in (b"", b"{}", b"[]", b"\xff", b'{"time":"2026-01-31T12:00:00Z","kind":"OTHER"}'):
        assert decode(other) is None


def test_a_long_message_is_cut() -> None:
    found = decode(encode(event(message="x" * 1_000_000)))
    assert found is not None
    assert len(found.message) == 2_000


def test_an_impossible_number_of_lost_records_does_not_end_the_history() -> None:
    """A remote broker can report any log end. The API cannot return an event with a larger number than 64 bits."""
    lost = limited(event("orders", kind=EventKind.DATA_LOSS, records_lost=2**64))
    (one,) = combine([Occurrence(lost, "{topics} topics lost {records} records.")] * MAX_NAMES)
    assert v1.Event(records_lost=one.records_lost).records_lost == MAX_NAMES * MAX_RECORDS


def test_changes_of_many_mirror_topics_are_one_event() -> None:
    together = "{topics} topics lost {records} records."
    many = [Occurrence(event(f"t{n}", state="STOPPED", records_lost=2), together) for n in range(1000)]
    (one,) = combine(many)
    assert (len(one.mirror_topics), one.records_lost, one.message) == (1000, 2000, "1,000 topics lost 2,000 records.")
    first, second = combine([*many, Occurrence(event("last", state="STOPPED"), together)])
    assert (len(first.mirror_topics), second.mirror_topics) == (MAX_NAMES, ("last",))


def test_events_are_only_combined_if_each_topic_keeps_its_order() -> None:
    def state(topic: str, state: str) -> Occurrence:
        return Occurrence(event(topic, state=state), "{topics}")

    found = combine([state("a", "DOWN"), state("b", "UP"), state("b", "DOWN"), state("c", "DOWN"), state("a", "UP")])
    assert [(one.state, one.mirror_topics) for one in found] == [
        ("DOWN", ("a",)),
        ("UP", ("b", "a")),
        ("DOWN", ("b", "c")),
    ]


def test_events_without_a_common_message_stay_alone() -> None:
    assert len(combine([Occurrence(event("a")), Occurrence(event("a"))])) == 2


def test_several_partitions_of_one_topic_are_one_event() -> None:
    found = combine([Occurrence(event("a", message=f"Partition {n} failed."), "{topics}") for n in range(3)])
    assert [one.message for one in found] == ["Partition 0 failed. 2 more events like this one followed."]


class Topic:
    """Takes events, unless there is an error."""

    def __init__(self) -> None:
        self.error: Exception | None = None
        self.calls: list[Sequence[Event]] = []
        self.events: list[Event] = []

    async def write(self, events: Sequence[Event]) -> None:
        self.calls.append(events)
        if self.error is not None:
            raise self.error
        self.events.extend(events)


async def test_a_journal_repeats_the_same_events_and_says_what_it_dropped() -> None:
    journal, topic = Journal(), Topic()
    journal.write_to(topic.write)
    topic.error = ClusterUnavailableError("The cluster is away.", side=Side.LOCAL)
    journal.add(event("first"))
    await journal.flush(1)
    assert journal.problem is None  # The leader of the topic may have moved.
    for _ in range(2):
        await journal.flush(1)
    assert "The cluster is away." in journal.problem
    for number in range(5_000):
        journal.add(event(f"t{number}"))
    first, waiting = journal.waiting()
    assert (first, len(waiting)) == (0, 2_001)
    topic.error = None
    await journal.flush(10)
    assert topic.calls[0] == topic.calls[3] == (event("first"),)
    assert journal.problem is None
    assert topic.events[1].message == "3,000 earlier events are missing, because they could not be written."
    assert topic.events[-1] == event("t4999")


async def test_an_event_that_the_broker_never_accepts_does_not_stop_the_others() -> None:
    too_large = broker_error(Code.MESSAGE_TOO_LARGE, "Writing", Side.LOCAL)
    written: list[str] = []

    async def write(events: Sequence[Event]) -> None:
        if any("large" in one.mirror_topics for one in events):
            raise too_large
        written.extend(one.mirror_topics[0] if one.mirror_topics else one.state for one in events)

    journal = Journal()
    journal.write_to(write)
    for name in ("a", "large", "b"):
        journal.add(event(name))
    for _ in range(5):
        await journal.flush(1)
    assert isinstance(too_large, BrokerRefusedError)
    assert written == ["a", "EVENTS_DROPPED", "b"]
    topic = Topic()
    journal.write_to(topic.write)
    for name in ("c", "d"):
        journal.add(event(name))
    await journal.flush(1)
    assert len(topic.calls) == 1, "later events are written together again"


def test_a_refused_command_can_have_names_of_any_length() -> None:
    """Otherwise a caller without permission could fill the memory while events cannot be written."""
    journal, long = Journal(), "x" * 500_000
    journal.add(event("orders", long, link=long, message=long))
    (found,) = journal.waiting()[1]
    assert found.mirror_topics[0] == "orders"
    assert len(found.model_dump_json()) < 3_000


async def test_a_fault_in_a_write_is_no_end_of_the_engine() -> None:
    journal, topic = Journal(), Topic()
    journal.write_to(topic.write)
    topic.error = RuntimeError("A bug.")
    journal.add(event("a"))
    await journal.flush(0.1)
    topic.error = None
    journal.add(event("b"))
    await journal.flush(1)
    assert [one.state or one.mirror_topics[0] for one in topic.events] == ["EVENTS_DROPPED", "b"]


async def test_a_command_is_written_at_once_and_states_are_collected() -> None:
    journal, topic = Journal(), Topic()
    journal.write_to(topic.write)
    running = asyncio.create_task(journal.run())
    journal.add(event("a", state="DOWN"), "{topics}")
    journal.add(event("b", state="DOWN"), "{topics}")
    changed = journal.changed
    journal.add(event(kind=EventKind.COMMAND))
    await asyncio.wait_for(changed.wait(), 60)
    running.cancel()
    assert [one.mirror_topics for one in topic.events] == [("a", "b"), ()]


class Log:
    """Events whose numbers have gaps, as offsets can have."""

    def __init__(self, count: int) -> None:
        self.events = [(10 + 2 * number, event(f"t{number}")) for number in range(count)]
        self.read_at_once = 0

    async def ends(self) -> tuple[int, int]:
        return 10, 10 + 2 * len(self.events)

    async def read(self, first: int, end: int) -> list[tuple[int, Event]]:
        self.read_at_once = max(self.read_at_once, end - first)
        return [entry for entry in self.events if first <= entry[0] < end]


@pytest.mark.parametrize("limit", [1, 7, 1000])
async def test_pages_backwards_and_forwards_return_every_event_once(limit: int) -> None:
    log = Log(2_500)
    wanted = [one for _, one in log.events if one.mirror_topics[0].endswith("7")]
    found: list[Event] = []
    end = None
    while end is None or end > 10:
        page = await newest(log, lambda one: one.mirror_topics[0].endswith("7"), limit, end)
        assert len(page.events) <= limit
        found, end = [*page.events, *found], page.first
    assert found == wanted
    found, at = [], 0
    while at < 5_010:
        page = await later(log, lambda one: one.mirror_topics[0].endswith("7"), limit, at)
        found, at = [*found, *page.events], page.end
    assert found == wanted
    assert log.read_at_once <= 1_000


async def test_one_call_looks_at_a_limited_number_of_events() -> None:
    log = Log(50_000)
    page = await newest(log, lambda _: False, 10)
    assert (page.events, page.end - page.first) == ([], 20_000)


def test_events_of_its_link_concern_a_mirror_topic() -> None:
    down = event(link="dr", state="UNAVAILABLE")
    assert matches(down, "", "orders", "dr")
    assert not matches(down, "", "orders", "other")
    assert not matches(event("payments", link="dr"), "", "orders", "dr")
    assert matches(event("payments", "orders", link="dr"), "dr", "orders", "dr")
    assert not matches(event("orders", link="dr"), "other", "", "")


def test_records_of_a_batch_can_be_read_again() -> None:
    values = [(1_700_000_000_000 + number, b"x" * number * 50) for number in range(20)]
    made = record.messages(values)
    batch.patch(made.view, 5, 0, 7)
    (found,) = batch.split(made.view)
    assert list(record.values(found)) == [(number, value) for number, (_, value) in enumerate(values)]
    assert (found.header.producer_id, found.header.base_sequence) == (5, 7)


class _Topic:
    """Events topic that counts its requests."""

    def __init__(self) -> None:
        self.events: list[Event] = []
        self.requests = 0

    async def write(self, events: Sequence[Event]) -> None:
        self.events += events

    async def topic_id(self) -> str:
        return "id"

    async def ends(self) -> tuple[int, int]:
        end = len(self.events)
        self.requests += 1
        await asyncio.sleep(0.01)
        return 0, end

    async def read(self, first: int, end: int) -> list[tuple[int, Event]]:
        self.requests += 1
        await asyncio.sleep(0.01)
        return list(enumerate(self.events))[first:end]


async def test_callers_that_wait_for_an_event_share_the_requests() -> None:
    """A viewer can wait with fifty calls, and cause events by commands that are refused."""
    journal, topic = Journal(), _Topic()
    journal.write_to(topic.write)
    reader = EventReader(journal, topic, "me")  # type: ignore[arg-type] # the parts that it uses
    waiting = [asyncio.create_task(reader.list(Query(lambda _: True, 10, wait_seconds=60))) for _ in range(50)]
    assert (await reader.list(Query(lambda _: True, 10))).events == []
    before = topic.requests
    journal.add(event("orders"), "")
    await journal.flush(1)
    # This call comes after the event, so a response from before must not be used for it.
    late = await reader.list(Query(lambda _: True, 10))
    responses = await asyncio.gather(*waiting)
    assert [response.events for response in (late, *responses)] == [topic.events] * 51
    assert max(before, topic.requests - before) < 10


@pytest.mark.parametrize(
    "fields", [{"records_lost": 10**30}, {"time": "9999-12-31T23:59:59-14:00"}, {"time": "0001-01-01T00:00:00+14:00"}]
)
def test_what_another_client_writes_to_the_topic_can_be_shown_or_is_left_out(fields: dict[str, object]) -> None:
    """One such event was an error for everyone who asked for the history."""
    value = {"time": "2026-01-31T12:00:00Z", "kind": "STATE", **fields}
    found = decode(json.dumps(value).encode())
    assert found is None or _event(found).records_lost == MAX_RECORDS
