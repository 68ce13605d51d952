"""The data path of the engine as a program, which copies between the prepared source and destination.

    python -m benchmarks.data_path PORT SECONDS [--no-c]

It has the engine's fetch loop, cursors, produce loops and connections, with the default settings. It prints the
acknowledged bytes, the seconds and the CPU seconds as a JSON array.
"""

import asyncio
import gc
import json
import sys
import time

from clusterlink_engine.base.errors import Side
from clusterlink_engine.core.events import ProbeResult
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.fetch_sizes import FetchLimits
from clusterlink_engine.replication.lease import Lease, WriteGrant, now
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.roles import Watcher
from clusterlink_engine.replication.sink import Sink
from clusterlink_engine.replication.source import Source
from clusterlink_engine.replication.throttle import Bucket, Throttle
from clusterlink_engine.security.connection import Security
from clusterlink_engine.settings import Replication
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.frames import FramePool
from clusterlink_engine.wire.protocol import fetch, produce
from clusterlink_engine.wire.records.splitting import Splitter, splitter

PARTITIONS = 8
_WARM_UP_SECONDS = 0.5
_TIMEOUT_SECONDS = 30.0


class _Prepared(Cluster):
    """Cluster without metadata, in which the id of a node is its port."""

    async def open(self, node: int, frames: FramePool | None = None) -> Connection:
        connection = await Connection.open(self.side, "127.0.0.1", node, timeout=_TIMEOUT_SECONDS, frames=frames)
        connection.versions = {api.API_KEY: (api.HIGHEST, api.HIGHEST) for api in (fetch, produce)}
        return connection


async def _copy(port: int, seconds: float, split: Splitter) -> list[float]:
    cluster, settings = _Prepared(Side.REMOTE, [], Security()), Replication()
    source = Source(cluster, port, Budget(settings.buffer_bytes), Throttle(Bucket()), FetchLimits.of({}), lambda: None)
    sink = Sink(cluster, port, _TIMEOUT_SECONDS, lambda: None, settings.produce_connections)
    cursors = [_cursor(index, split) for index in range(PARTITIONS)]
    for cursor in cursors:
        cursor.write.sink = sink
        sink.add(cursor)
        sink.ready(cursor)  # Connect while the mirror is empty, because this destination cannot report log ends.
        source.add(cursor)

    def figures() -> tuple[float, float, float]:
        return sum(cursor.write.written.size for cursor in cursors), time.monotonic(), time.process_time()

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(source.run()), group.create_task(sink.run())]
        await asyncio.sleep(_WARM_UP_SECONDS)
        before = figures()
        await asyncio.sleep(seconds)
        after = figures()
        assert all(cursor.core.may_fetch and cursor.write.written.size for cursor in cursors), cursors
        for task in tasks:
            task.cancel()
    return [last - first for first, last in zip(before, after, strict=True)]


def _cursor(index: int, split: Splitter) -> Cursor:
    """Return the cursor of an empty mirror partition."""
    lease = Lease()
    lease.extend(now(), 3600)
    watcher = Watcher[Cursor](
        failed=lambda *_: None,
        memory_changed=lambda cursor: cursor.stored(cursor.core.memory),
        overtaken=lambda *_: None,
        warned=lambda *_: None,
    )
    cursor = Cursor(
        Partition(f"mirror-{index}", 7),
        topic="mirror",
        topic_id="1" * 32,
        index=index,
        source_topic="source",
        source_topic_id="2" * 32,
        producer_id=7,
        grant=WriteGrant(lease, 1, settled=True),
        watcher=watcher,
        splitter=split,
    )
    cursor.probed(ProbeResult(0, 0, 0, None, None, True))
    return cursor


if __name__ == "__main__":
    gc.freeze()  # As in `clusterlink serve`.
    gc.set_threshold(20_000)
    chosen = splitter(compiled="--no-c" not in sys.argv)
    print(json.dumps(asyncio.run(_copy(int(sys.argv[1]), float(sys.argv[2]), chosen))))
