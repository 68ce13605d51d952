"""Watch for other processes that take over, which a suspended process notices before it sends anything.

A hypervisor can stop a machine for longer than the session, and no clock of the guest shows it. But a
successor writes to the state topic before it writes anything else. So each process keeps a fetch
request open at the end of that topic. When the machine continues, the response has arrived already.

A takeover cannot be detected between two requests. So writes pause until the next request is open, and
the coordinator has then confirmed the lease.

The leader can write to the state topic faster than the coordinator confirms leases. So the request
after a write does not wait for more records, but for a fixed time that is shorter than any session. The
broker measures this time, so this response also arrives while the machine is stopped.
"""

import asyncio
import logging

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.replication.lease import Lease
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.protocol import fetch

log = logging.getLogger(__name__)

# Time for which the broker keeps a request open. Each response puts the lease in doubt for two round trips.
_WAIT_MS = 60_000
_RESPONSE_SECONDS = _WAIT_MS / 1000 + 30.0

# Fixed time of the request after a write. It asks for more bytes than the broker can respond with, because the
# partition is limited to one batch.
_PAUSE_MS = 500
_UNREACHABLE_BYTES = 16 * 1024 * 1024

# Longest time for which a re-authentication may delay all writes. Afterwards the connection is replaced.
_RENEWAL_SECONDS = 1.0


class TakeoverWatch:
    """Puts the lease of this process in doubt whenever something is written to the state topic."""

    def __init__(self, cluster: Cluster, state_topic: str, lease: Lease) -> None:
        """Configure the watch.

        Args:
            cluster: Local cluster.
            state_topic: Name of the state topic, which must exist.
            lease: Write lease of this process.
        """
        self._cluster = cluster
        self._topic = state_topic
        self._lease = lease

    async def run(self) -> None:
        """Watch until cancelled. While no broker can be asked, the lease depends only on the clocks."""
        backoff = Backoff(0.1, 5.0)
        while True:
            try:
                await self._use_connection(backoff)
            except (KafkaError, TimeoutError) as error:
                log.debug("cannot watch the state topic %s: %r", self._topic, error)
                backoff.failed(error)
            await backoff.wait()

    async def _use_connection(self, backoff: Backoff) -> None:
        """Watch until the leader of the state topic changes, or its connection breaks."""
        topic = (await self._cluster.topics([self._topic])).get(self._topic)
        if topic is None or 0 not in topic.partitions:
            return
        leader = topic.partitions[0].leader
        connection = await self._cluster.open(leader)
        try:
            end = (await logs.high_watermarks(self._cluster, leader, [(self._topic, 0)]))[self._topic, 0]
            error, offset, is_busy = end.error, end.offset, False
            while not error:
                wanted = fetch.FetchPartition(self._topic, topic.topic_id, 0, offset, 1)
                found = await self._next(connection, wanted, is_busy=is_busy)
                if found is not None:
                    error, offset, is_busy = found.error, found.high_watermark, found.high_watermark != offset
                backoff.reset()
        finally:
            self._lease.has_news = lambda: False  # Otherwise nothing could be written while no broker can be asked.
            self._lease.doubt()  # The connection may have ended while the machine was stopped.
            connection.close()

    async def _next(
        self, connection: Connection, end: fetch.FetchPartition, *, is_busy: bool
    ) -> fetch.FetchedPartition | None:
        """Return the response to a fetch request at the end of the topic. Until then, the lease can see it arrive.

        Return None if a quota is exceeded. The broker then delays the next request itself (KIP-219).
        """
        version = choose_version(connection, fetch.API_KEY, fetch.FLEXIBLE, fetch.HIGHEST)
        wait_ms, size = (_PAUSE_MS, _UNREACHABLE_BYTES) if is_busy else (_WAIT_MS, 1)
        body = fetch.encode(
            version, [end], max_wait_ms=wait_ms, min_bytes=size, max_bytes=size, isolation=fetch.READ_UNCOMMITTED
        )
        async with asyncio.timeout(_RENEWAL_SECONDS):
            await connection.drain()
        reply = connection.send(
            fetch.API_KEY, version, [body], flexible=True, most=fetch.largest_response(1), timeout=_RESPONSE_SECONDS
        )
        seen_at = connection.response_began_at

        def has_news() -> bool:
            # The first part of a response counts only once, because the rest may never arrive.
            nonlocal seen_at
            is_arriving, seen_at = connection.response_began_at != seen_at, connection.response_began_at
            return is_arriving or reply.done() or connection.has_unread()

        self._lease.has_news = has_news
        self._lease.doubt()  # Something may have been written before the request was open.
        try:
            view = await reply
        finally:
            self._lease.has_news = lambda: True  # Block writes until the next request is open.
        try:
            response = fetch.decode(version, view, 1)
            if response.throttle_ms > 0 and not response.partitions:
                return None
            (found,) = response.partitions
        except Exception as error:
            raise connection.violated(f"sent an undecodable Fetch response ({error})") from error
        return found
