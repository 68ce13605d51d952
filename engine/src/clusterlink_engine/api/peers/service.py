"""Messages between engine processes: commands, reports, and progress to store. JSON over gRPC.

This is not a public API. Processes of different versions refuse to work together.
"""

import asyncio
import json
import logging
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from dataclasses import fields, replace
from typing import Any

import grpc
from grpc import aio

from clusterlink_engine import __version__
from clusterlink_engine.api.peers.transport import no_connection
from clusterlink_engine.base.aio import now_ms, wait_for
from clusterlink_engine.base.errors import ClusterlinkError, NotLeadingError, StateFencedError
from clusterlink_engine.base.retries import stalls
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.messages import Command, Key, WorkerReport, for_report, report_pauses
from clusterlink_engine.coordination.mirror_ends import CopiedEnd
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.model import events
from clusterlink_engine.model.events import Event
from clusterlink_engine.model.migrations import STATE_FORMAT
from clusterlink_engine.model.mirrors import PartitionProgress
from clusterlink_engine.replication.status import PartitionStatus
from clusterlink_engine.state.records import decode, encode, key_of

log = logging.getLogger(__name__)

_SERVICE = "clusterlink.peers.Work"
_WORK, _STORE, _EVENTS, _ENDS = "Work", "Store", "Events", "Ends"
_STORE_SECONDS, _RETRY_SECONDS = 30.0, 0.05
_VERSION = "clusterlink-version"
# Processes with different records or message fields cannot work together, even between two
# releases.
_REPORT_FIELDS = len(fields(WorkerReport)) + len(PartitionStatus._fields)
_OWN_VERSION = f"{__version__} (state version {STATE_FORMAT}, {_REPORT_FIELDS} report fields)"
_OTHER_VERSION = grpc.StatusCode.UNIMPLEMENTED


class Peers:
    """Service for other processes. Only the leader accepts reports and progress."""

    def __init__(self, coordinator: Callable[[], Coordinator | None], add_event: Callable[[Event], None]) -> None:
        """Configure the service.

        Args:
            coordinator: Returns the coordinator of this process, or None if the process is not the
                leader.
            add_event: Takes an event of another process.
        """
        self._coordinator = coordinator
        self._add_event = add_event

    def handler(self) -> "grpc.GenericRpcHandler[Any, Any]":
        """Return the service for a gRPC server."""
        return grpc.method_handlers_generic_handler(
            _SERVICE,
            {
                _WORK: grpc.stream_stream_rpc_method_handler(self._work),
                _STORE: grpc.unary_unary_rpc_method_handler(self._store),
                _ENDS: grpc.unary_unary_rpc_method_handler(self._receive_ends),
                _EVENTS: grpc.unary_unary_rpc_method_handler(self._receive_events),
            },
        )

    async def _work(
        self, requests: AsyncIterator[bytes], context: aio.ServicerContext[Any, Any]
    ) -> AsyncIterator[bytes]:
        coordinator = await self._leading(context)
        commands: asyncio.Queue[Command] = asyncio.Queue()
        send = commands.put_nowait
        first = WorkerReport.decode(await anext(requests))
        try:
            coordinator.join(first, send)
        except NotLeadingError as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, str(error))
        reading = asyncio.create_task(_read(requests, coordinator))
        getting = asyncio.create_task(commands.get())
        try:
            while True:
                await asyncio.wait([getting, reading], return_when=asyncio.FIRST_COMPLETED)
                if not getting.done():
                    break
                command, getting = getting.result(), asyncio.create_task(commands.get())
                yield command.encode()
        finally:
            reading.cancel()
            getting.cancel()
            coordinator.disconnected(first.member_id, send)

    async def _store(self, data: bytes, context: aio.ServicerContext[Any, Any]) -> bytes:
        coordinator = await self._leading(context)
        message = json.loads(data)
        records = [decode("partition/", record.encode()) for record in message["records"]]
        try:
            await coordinator.store(message["member_id"], records)  # type: ignore[arg-type] # partition records only
        except StateFencedError as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))
        except ClusterlinkError as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, str(error))
        return b""

    async def _receive_ends(self, data: bytes, context: aio.ServicerContext[Any, Any]) -> bytes:
        await (await self._leading(context)).processes.mirror_ends.take(map(CopiedEnd._make, json.loads(data)))
        return b""

    async def _receive_events(self, data: bytes, context: aio.ServicerContext[Any, Any]) -> bytes:
        await _check_version(context)
        for line in data.splitlines():
            event = events.decode(line)
            if event is not None:
                self._add_event(event)
        return b""

    async def _leading(self, context: aio.ServicerContext[Any, Any]) -> Coordinator:
        await _check_version(context)
        coordinator = self._coordinator()
        if coordinator is None:
            await context.abort(grpc.StatusCode.UNAVAILABLE, "This process is not the leader.")
        assert coordinator is not None  # noqa: S101 - abort raises
        return coordinator


async def _check_version(context: aio.ServicerContext[Any, Any]) -> None:
    version = dict(context.invocation_metadata() or ()).get(_VERSION)
    if version != _OWN_VERSION:
        await context.abort(
            _OTHER_VERSION,
            f"The leader has version {_OWN_VERSION}. This process has another version, so it stands by until "
            "the leader stops.",
        )


async def _read(requests: AsyncIterator[bytes], coordinator: Coordinator) -> None:
    async for data in requests:
        coordinator.report(WorkerReport.decode(data))


class Following:
    """Client of a process that is not the leader. It reports its status and executes commands.

    Attributes:
        refused_by: Address of the last leader that refused this process because it has another
            version. Empty if none did.
    """

    def __init__(
        self,
        local_worker: LocalWorker,
        open_channel: Callable[[str], aio.Channel],
        about: Callable[[], WorkerReport],
        is_leaving: Callable[[], bool],
    ) -> None:
        """Set the process and its connections.

        Args:
            local_worker: Work of this process.
            open_channel: Opens a channel to the process at an address.
            about: Returns the current identity of this process.
            is_leaving: Returns whether this process is shutting down.
        """
        self._local_worker = local_worker
        self._open_channel = open_channel
        self._about = about
        self._is_leaving = is_leaving
        self._channel: aio.Channel | None = None
        self._reported: dict[Key, PartitionStatus] = {}
        self.refused_by = self._refusal = ""

    async def follow(self, place: str, on_command: Callable[[], None] = lambda: None) -> None:
        """Work for the leader at an address until the connection breaks. `on_command` is called whenever it works.

        Raises:
            NotLeadingError: The connection broke. This process keeps its partitions until its write
                lease ends.
        """
        self._reported = {}
        async with self._open_channel(place) as channel:
            self._channel = channel
            work = channel.stream_stream(f"/{_SERVICE}/{_WORK}", request_serializer=None, response_deserializer=None)
            stream = work(self._reports(), metadata=((_VERSION, _OWN_VERSION),))
            ends = asyncio.create_task(self._send_ends(channel), name="sending the ends of mirror topics")
            try:
                async for data in stream:
                    self.refused_by = self._refusal = ""
                    on_command()
                    self._local_worker.apply(Command.decode(data))
            except aio.AioRpcError as error:
                if error.code() is _OTHER_VERSION:
                    self.refused_by, self._refusal = place, error.details() or ""
                # gRPC often loses the status of a call that ends while the request is being sent.
                refused = self.refused_by == place
                raise NotLeadingError(
                    self._refusal if refused else no_connection(place, error.details() or "")
                ) from error
            finally:
                ends.cancel()
                stream.cancel()
                self._channel = None
        raise NotLeadingError("The leader closed the connection.")

    async def _send_ends(self, channel: aio.Channel) -> None:
        while True:
            with suppress(NotLeadingError):
                await self._local_worker.ends.send_to(lambda ends: _call(channel, _ENDS, json.dumps(ends).encode()))
            await asyncio.sleep(_RETRY_SECONDS)

    async def _reports(self) -> AsyncIterator[bytes]:
        changed = asyncio.Event()
        self._local_worker.on_change = changed.set
        while True:
            changed.clear()
            yield self._report().encode()
            urgent, regular = report_pauses(len(self._reported), self._local_worker.view.mirrors.values())
            await asyncio.sleep(urgent)
            await wait_for(changed, regular - urgent)

    def _report(self) -> WorkerReport:
        statuses, recently = for_report(self._local_worker.statuses(), now_ms())
        reported, self._reported = self._reported, statuses
        return replace(
            self._about(),
            number=self._local_worker.number,
            changed={key: status for key, status in statuses.items() if reported.get(key) != status},
            gone=tuple(reported.keys() - statuses.keys()),
            claimed=tuple(sorted(self._local_worker.gaps.producers.claimed)),
            undrained=self._local_worker.undrained,
            leaving=self._is_leaving(),
            outranked_by=self._local_worker.outranked_by,
            stalls=tuple(stalls()),
            recently=recently,
            usage=self._local_worker.usage(),
        )

    async def store(self, records: Sequence[PartitionProgress]) -> None:
        """Let the leader store the progress of partitions.

        Raises:
            StateFencedError: The partitions belong to another process.
            NotLeadingError: There is no leader at the moment. The progress may or may not have been
                stored.
        """
        encoded = [encode(key_of("partition", record.name), record).decode() for record in records]
        message = {"member_id": self._about().member_id, "records": encoded}
        await _call(self._channel, _STORE, json.dumps(message).encode())
        self._local_worker.view.apply({key_of("partition", record.name): record for record in records})

    async def report_events(self, new: Sequence[Event]) -> None:
        """Send events to the leader. See `send_events`."""
        await send_events(self._channel, new)


async def send_events(channel: aio.Channel | None, new: Sequence[Event]) -> None:
    """Send events to another process, which adds them to its own.

    Raises:
        NotLeadingError: There is no channel, or the process does not respond. It may or may not have
            the events.
    """
    await _call(channel, _EVENTS, b"\n".join(map(events.encode, new)))


async def _call(channel: aio.Channel | None, method: str, data: bytes) -> None:
    if channel is None:
        raise NotLeadingError("There is no leader at the moment.")
    call = channel.unary_unary(f"/{_SERVICE}/{method}", request_serializer=None, response_deserializer=None)
    try:
        await call(data, metadata=((_VERSION, _OWN_VERSION),), timeout=_STORE_SECONDS)
    except aio.AioRpcError as error:
        if error.code() is grpc.StatusCode.FAILED_PRECONDITION:
            raise StateFencedError(error.details() or "") from error
        raise NotLeadingError(f"The leader does not respond: {error.details()}") from error
    except asyncio.CancelledError as error:
        task = asyncio.current_task()
        if task is not None and task.cancelling():
            raise
        # gRPC cancels a call when its channel is closed. That must not end the task that called.
        raise NotLeadingError("The connection to the leader was closed.") from error
