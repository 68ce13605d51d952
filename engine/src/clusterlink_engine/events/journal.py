"""Queue of the events that are not written yet. Adding an event never waits and never fails.

Every engine process has a journal. That of the leader writes to the events topic. The others send
their events to the leader.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime

from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.base.errors import BrokerRefusedError, ClusterlinkError, NotLeadingError, is_retriable
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.core.events import AppendError
from clusterlink_engine.model.events import Event, EventKind, Occurrence, combine, limited
from clusterlink_engine.wire.error_codes import append_error

log = logging.getLogger(__name__)

# Time for which events are collected, so that many of the same kind become one. Commands are written
# at once, because the next leader could not find out who sent them.
_COLLECT_SECONDS = 1.0

# Pause between two writes, so that a caller whose commands are refused cannot fill the topic.
_PAUSE_SECONDS = 0.1

# Events to keep in memory while they cannot be written. The oldest ones are dropped.
_MAX_WAITING = 2_000

_MAX_TOGETHER = 100

# Attempts that may fail for a temporary reason before this is a problem. The leader of the topic can move at any time.
_FAILURES = 3

Write = Callable[[Sequence[Event]], Awaitable[None]]
Add = Callable[[Event, str], None]
"""Type of `Journal.add`."""


class Journal:
    """Events that wait to be written.

    Attributes:
        problem: Why events cannot be written at the moment, as a sentence. None if they can.
        is_refused: Whether the cluster refuses to store events, for example because of a missing permission.
        changed: Set when events were written, or added while they cannot be written. It is replaced
            by a new one then.
    """

    def __init__(self) -> None:
        self.problem: str | None = None
        self.is_refused = False
        self.changed = asyncio.Event()
        self._write: Write = _nowhere
        self._new: deque[Occurrence] = deque()
        self._waiting: deque[Event] = deque()
        self._first = 0  # Number of the first event in `_waiting`, counted since the start of the process.
        self._writing: tuple[Event, ...] = ()
        self._dropped = 0
        self._failures = 0  # Since the last successful write.
        self._alone = 0  # Number of the next events that are written one by one.
        self._lock = asyncio.Lock()
        self._added, self._is_urgent = asyncio.Event(), asyncio.Event()

    def add(self, event: Event, together: str = "") -> None:
        """Add an event. `together` is described in `Occurrence`."""
        if len(self._new) >= _MAX_WAITING:
            self._new.popleft()
            self._dropped += 1
        self._new.append(Occurrence(limited(event), together))
        self._added.set()
        if event.kind is EventKind.COMMAND and not together:
            self._is_urgent.set()
        if self.is_refused:
            self._notify()

    def write_to(self, write: Write) -> None:
        """Write events by another function from now on.

        Args:
            write: Writes events. If it raises a ClusterlinkError, it is called again with the same
                events.
        """
        self._write = write

    async def run(self) -> None:
        """Write events until cancelled."""
        backoff = Delays(0.5, 15.0)
        while True:
            await self._added.wait()
            if not self._writing:
                await wait_for(self._is_urgent, _COLLECT_SECONDS)
            if await self._try_to_write():
                backoff.reset()
                await asyncio.sleep(_PAUSE_SECONDS)
            else:
                await backoff.wait()

    async def write_now(self, seconds: float) -> None:
        """Wait until all events are written, but at most some seconds."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while (self._new or self._waiting or self._writing) and await self._try_to_write():
                    pass

    async def flush(self, seconds: float) -> None:
        """Write all events now, because the process stops. Give up after some seconds."""
        await self.write_now(seconds)
        left = len(self._writing) + len(self._waiting) + len(self._new)
        if left:
            log.warning("%d events of the history are lost, because they could not be written in time", left)

    def waiting(self) -> tuple[int, list[Event]]:
        """Return the events that are not written yet, and the number of the first one.

        Each event has the next number, so a caller can continue after the last event that it has seen.
        """
        self._collect()
        return self._first - len(self._writing), [*self._writing, *self._waiting]

    def _collect(self) -> None:
        """Combine the new events, and drop the oldest ones if there are too many."""
        self._added.clear()
        self._is_urgent.clear()
        self._waiting.extend(combine(self._new))
        self._new.clear()
        while len(self._waiting) > _MAX_WAITING:
            self._waiting.popleft()
            self._first += 1
            self._dropped += 1

    async def _try_to_write(self) -> bool:
        """Write some events, and return whether that succeeded. Only one write runs at a time."""
        async with self._lock:
            return await self._write_some()

    async def _write_some(self) -> bool:
        self._collect()
        if not self._writing:
            self._writing = self._next()
        if not self._writing:
            return True
        try:
            await self._write(self._writing)
        except ClusterlinkError as error:
            if isinstance(error, BrokerRefusedError) and append_error(error.code) is AppendError.REFUSED:
                self._divide(error)
            self._tell(error)
            self._added.set()
            return False
        except Exception:
            # The history must not stop the engine. Repeating this could fail forever.
            log.exception("%d events cannot be written", len(self._writing))
            self._dropped += len(self._writing)
        self._writing = ()
        self._failures = 0
        if self.problem:
            log.info("events are written again")
            self.problem, self.is_refused = None, False
        if self._waiting or self._dropped:
            self._added.set()
        self._notify()
        return True

    def _next(self) -> tuple[Event, ...]:
        """Take the events to write next. They stay the same until they are written.

        Otherwise the broker would not recognize them if it already has them.
        """
        count = min(len(self._waiting), 1 if self._alone else _MAX_TOGETHER)
        self._alone = max(self._alone - count, 0)
        events = tuple(self._waiting.popleft() for _ in range(count))
        self._first += count
        if not self._dropped:
            return events
        text = f"{self._dropped:,} earlier events are missing, because they could not be written."
        lost = Event(time=datetime.now(UTC), kind=EventKind.FAILURE, state="EVENTS_DROPPED", message=text)
        self._dropped = 0
        return (lost, *events)

    def _divide(self, error: BrokerRefusedError) -> None:
        """Put back a batch that the broker never accepts, to write its events one by one, and drop a single event."""
        if len(self._writing) > 1:
            self._alone = len(self._writing)
            self._waiting.extendleft(reversed(self._writing))
            self._first -= len(self._writing)
        else:
            log.warning("an event cannot be written: %s", error)
            self._dropped += 1
        self._writing = ()

    def _tell(self, error: ClusterlinkError) -> None:
        if isinstance(error, NotLeadingError):
            return  # There will be a leader soon.
        self._failures += 1
        self.is_refused = not is_retriable(error)
        if not self.is_refused and self._failures < _FAILURES:
            return
        if not self.problem:
            log.warning("events cannot be stored, so the last ones are kept in memory: %s", error)
        self.problem = f"Events are not stored, and the last {_MAX_WAITING:,} are kept only in memory: {error}"
        self._notify()

    def _notify(self) -> None:
        self.changed.set()
        self.changed = asyncio.Event()


async def _nowhere(_: Sequence[Event]) -> None:
    raise NotLeadingError("There is no leader at the moment.")
