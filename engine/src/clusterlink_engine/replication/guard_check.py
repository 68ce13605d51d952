"""Test whether the guards of a chain stop a broker, without writing a record.

The order of responses proves nothing: some brokers carry out later requests at once, and only respond in order. So each
guard is followed by a witness, which is a request with a harmless effect that another connection can see.

A witness advances the epoch of a fetch session (KIP-227). A session needs no permission, is only in the broker's memory,
and does not belong to a connection.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, closing
from enum import Enum, auto
from time import monotonic
from typing import Final, NamedTuple

from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.base.errors import ClusterTimeoutError, ClusterUnavailableError
from clusterlink_engine.replication.chain_requests import MAX_MARKERS_OF_GUARD, NO_PARTITION, ChainRequests, Response
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.error_codes import Code, name_of
from clusterlink_engine.wire.protocol import fetch, produce
from clusterlink_engine.wire.records import record

# Time in which a broker that works ahead would carry out a witness.
_SETTLE_SECONDS: Final = 0.3

# Time for which the guard waits, plus some round trips. Only a test that fails takes so long.
_WAIT_SECONDS: Final = 3.0
_WAIT_ROUND_TRIPS: Final = 8

_ADVANCED: Final = Code.INVALID_FETCH_SESSION_EPOCH


class GuardTest(Enum):
    """Whether a broker may get chains. It is tested when it first needs one."""

    NOT_RUN = auto()
    PASSED = auto()
    FAILED = auto()


class Verdict(NamedTuple):
    """Result of a test.

    Attributes:
        obstacle: Why the broker must get no chains. Empty if it has passed.
        is_final: Whether the broker has carried out a request that a guard had to stop. No later test can disprove that.
    """

    obstacle: str = ""
    is_final: bool = False


class _InconclusiveError(Exception):
    """The test could not observe the broker. The text says why."""


async def check_guards(
    connect: Callable[[], Awaitable[Connection]], end: LogOffset, timeout: float, round_trip: float = 0.0
) -> Verdict:
    """Test both guards at the end of a log, over connections that are closed afterwards.

    Raises:
        KafkaError: The broker does not respond.
    """
    wait = _WAIT_SECONDS + _WAIT_ROUND_TRIPS * round_trip
    with ExitStack() as opened:

        async def requests() -> ChainRequests:
            connection = opened.enter_context(closing(await connect()))
            await connection.drain()
            return ChainRequests(connection, end, timeout + wait)

        observer, waiting, refused = await requests(), await requests(), await requests()
        try:
            return await _observe(observer, waiting, refused, end, wait)
        except _InconclusiveError as error:
            return Verdict(str(error))


async def _observe(
    observer: ChainRequests, waiting: ChainRequests, refused: ChainRequests, end: LogOffset, wait: float
) -> Verdict:
    """Send each guard and its witness over a connection of their own, and look for the effects of the witnesses."""
    behind_fetch, behind_batch = await _open_sessions(observer)

    guard_ends_at = monotonic() + 0.9 * wait
    guard = waiting.guard(end.offset, MAX_MARKERS_OF_GUARD, int(wait * 1000))
    waiting.in_session(fetch.Session(behind_fetch, 1))
    waiting.connection.flush()

    batch = record.tombstones(0, 1, record.FILLER_KEY, 0).view
    refused.batches([produce.ProducePartition(end.topic, end.topic_id, NO_PARTITION, batch)])
    witness = refused.in_session(fetch.Session(behind_batch, 1))
    refused.connection.flush()

    has_gone_on = await _arrives(witness)
    await asyncio.sleep(_SETTLE_SECONDS)
    has_passed_fetch, has_passed_batch = await _end_sessions(observer, [behind_fetch, behind_batch])

    if has_gone_on or has_passed_batch:
        return Verdict("it goes on after it has refused a batch with acks=0", is_final=True)
    if not has_passed_fetch and not guard.done():
        return Verdict()
    if monotonic() > guard_ends_at:
        return Verdict("it has responded too slowly to their test")
    if code := waiting.read(await guard)[0]:
        return Verdict(f"it refuses a Fetch up to the log end with {name_of(code)}")
    if monotonic() < guard_ends_at:  # This also happens if the log has just got a new segment.
        return Verdict("its Fetch does not wait at the log end")
    return Verdict("it carries out the requests behind a Fetch that waits", is_final=True)


async def _arrives(response: Response) -> bool:
    """Return whether a response arrives before the broker closes its connection."""
    try:
        await response
    except ClusterTimeoutError:
        raise
    except ClusterUnavailableError:
        return False
    return True


async def _open_sessions(observer: ChainRequests) -> list[int]:
    """Return the ids of two new fetch sessions."""
    sessions = [response.session_id for response in await _ask(observer, [0, 0], epoch=0)]
    if not all(sessions):
        raise _InconclusiveError("it has no free fetch session for their test")
    return sessions


async def _end_sessions(observer: ChainRequests, sessions: list[int]) -> list[bool]:
    """End fetch sessions, and return for each whether its witness has advanced it."""
    first = [response.error for response in await _ask(observer, sessions, epoch=1)]
    # The repeat must be refused. Otherwise a witness would have been invisible.
    repeated = [response.error for response in await _ask(observer, sessions, epoch=1)]
    await _ask(observer, sessions, epoch=fetch.NO_SESSION.epoch)
    if set(first) - {Code.NONE, _ADVANCED} or set(repeated) != {_ADVANCED}:
        raise _InconclusiveError("it has not kept the fetch sessions of their test")
    return [error == _ADVANCED for error in first]


async def _ask(observer: ChainRequests, sessions: list[int], *, epoch: int) -> list[fetch.FetchResponse]:
    responses = [observer.in_session(fetch.Session(session, epoch)) for session in sessions]
    observer.connection.flush()
    return [observer.decode(await response) for response in responses]
