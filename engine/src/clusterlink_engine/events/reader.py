"""Read events: the newest ones, or those after a position, with filters."""

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, NamedTuple, Protocol, TypeVar

from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.events.topic import EventTopic
from clusterlink_engine.model.events import Event

# Events that one call looks at. If few match the filters, the caller continues with another call.
_MAX_READ = 20_000

# Events to read at a time.
_READ_AT_ONCE = 1_000

Result = TypeVar("Result")
Matches = Callable[[Event], bool]


class EventLog(Protocol):
    """Events with increasing numbers. Numbers can be missing."""

    async def ends(self) -> tuple[int, int]:
        """Return the number of the first event, and the number after the last one."""

    async def read(self, first: int, end: int) -> list[tuple[int, Event]]:
        """Return the events of a range with their numbers."""


class EventPage(NamedTuple):
    """Result of a call.

    Attributes:
        events: Events, the oldest first.
        first: Number from which on all matching events are in the result. There may be earlier events
            if it is not the start of the log.
        end: Number after the last event that was looked at.
    """

    events: list[Event]
    first: int
    end: int


async def newest(log: EventLog, matches: Matches, limit: int, end: int | None = None) -> EventPage:
    """Return the newest events that match, optionally only those before the number `end`.

    The log is read backwards, so the time does not depend on its size.
    """
    start, log_end = await log.ends()
    end = log_end if end is None else max(min(end, log_end), start)
    found: list[tuple[int, Event]] = []
    at = end
    while at > start and len(found) < limit and end - at < _MAX_READ:
        before = at
        at = max(start, at - max(limit, _READ_AT_ONCE))
        found = [entry for entry in await log.read(at, before) if matches(entry[1])] + found
    if len(found) > limit:
        found = found[-limit:]
        at = found[0][0]
    return EventPage([event for _, event in found], at, end)


async def later(log: EventLog, matches: Matches, limit: int, first: int) -> EventPage:
    """Return the first events that match, from the number `first` on."""
    start, log_end = await log.ends()
    first = at = max(first, start)
    found: list[Event] = []
    while at < log_end and at - first < _MAX_READ:
        end = min(at + _READ_AT_ONCE, log_end)
        for number, event in await log.read(at, end):
            if matches(event):
                found.append(event)
            if len(found) == limit:
                return EventPage(found, first, number + 1)
        at = end
    return EventPage(found, first, max(at, first))


class _Memory:
    """Events that are only in memory, because the events topic cannot be used."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal

    async def ends(self) -> tuple[int, int]:
        first, events = self._journal.waiting()
        return first, first + len(events)

    async def read(self, first: int, end: int) -> list[tuple[int, Event]]:
        start, events = self._journal.waiting()
        return [entry for entry in enumerate(events, start) if first <= entry[0] < end]


class _Joint:
    """Events topic whose readers share the requests that they make at the same time.

    Every new event wakes all callers that wait for one. Without this, each of them would open a connection.

    Attributes:
        changed: `Journal.changed` when this was created. A request that began before a change must not serve a
            caller that came after it.
    """

    def __init__(self, log: EventLog, changed: asyncio.Event) -> None:
        self.changed = changed
        self._log = log
        self._running: dict[object, asyncio.Task[Any]] = {}

    async def ends(self) -> tuple[int, int]:
        return await self._join("ends", self._log.ends)

    async def read(self, first: int, end: int) -> list[tuple[int, Event]]:
        return await self._join((first, end), partial(self._log.read, first, end))

    async def _join(self, key: object, send: Callable[[], Coroutine[Any, Any, Result]]) -> Result:
        task = self._running.get(key)
        if task is None:
            task = self._running[key] = asyncio.create_task(send(), name="read events")
            task.add_done_callback(partial(self._done, key))
        return await asyncio.shield(task)

    def _done(self, key: object, task: asyncio.Task[Any]) -> None:
        del self._running[key]
        if not task.cancelled():
            task.exception()  # All callers may have gone.


class Query(NamedTuple):
    """Request for events.

    Attributes:
        matches: Filter.
        limit: Maximum number of events.
        after: `position` of an earlier response, to get only later events.
        before: `earlier` of an earlier response, to get only earlier events.
        wait_seconds: Time to wait for an event if there is none.
    """

    matches: Matches
    limit: int
    after: str = ""
    before: str = ""
    wait_seconds: float = 0.0


class Response(NamedTuple):
    """Events, with the positions after the last one and before the first one. `earlier` is empty at the start."""

    events: list[Event]
    position: str
    earlier: str


class EventReader:
    """Events of the engine, as the leader reads them."""

    def __init__(self, journal: Journal, topic: EventTopic, instance_id: str) -> None:
        """Set the sources. `instance_id` identifies the events that are only in the memory of this process."""
        self._journal = journal
        self._topic = topic
        self._instance_id = instance_id
        self._joint = _Joint(topic, journal.changed)
        self._is_closing = asyncio.Event()

    @property
    def problem(self) -> str | None:
        """Why events are not stored at the moment, as a sentence. None if they are."""
        return self._journal.problem

    async def list(self, query: Query) -> Response:
        """Return the events that a query selects, and wait for one if there is none.

        Raises:
            InvalidArgumentError: A position is malformed.
            KafkaError: The events topic cannot be read.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + query.wait_seconds
        while True:
            changed = self._journal.changed
            if self._joint.changed is not changed:
                self._joint = _Joint(self._topic, changed)
            response = await self._look(query)
            seconds = deadline - loop.time()
            if response.events or query.before or seconds <= 0 or self._is_closing.is_set():
                return response
            query = query._replace(after=response.position)
            await self._wait(changed, seconds)

    def close(self) -> None:
        """Respond to all calls that wait for an event, because the process stops."""
        self._is_closing.set()

    async def _wait(self, changed: asyncio.Event, seconds: float) -> None:
        waits = [asyncio.ensure_future(wait_for(event, seconds)) for event in (changed, self._is_closing)]
        try:
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for wait in waits:
                wait.cancel()

    async def _look(self, query: Query) -> Response:
        log: EventLog
        if self._journal.is_refused:
            log, name = _Memory(self._journal), self._instance_id
        else:
            log, name = self._joint, await self._topic.topic_id()
        after, before = _number(query.after, name), _number(query.before, name)
        if query.before and before is None:
            return Response([], query.after, "")
        if after is not None:
            page = await later(log, query.matches, query.limit, after)
        else:
            page = await newest(log, query.matches, query.limit, before)
        start, _ = await log.ends()
        return Response(page.events, f"{name}:{page.end}", f"{name}:{page.first}" if page.first > start else "")


def _number(position: str, name: str) -> int | None:
    """Return the number in a position. None if there is none, or if it belongs to another log.

    Raises:
        InvalidArgumentError: It is not a position.
    """
    if not position:
        return None
    owner, colon, number = position.rpartition(":")
    if not colon or not number.isdecimal() or len(number) > 19:
        raise InvalidArgumentError(f'"{position}" is not a position from a response of ListEvents.')
    return int(number) if owner == name else None
