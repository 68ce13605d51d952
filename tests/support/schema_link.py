"""The schema sync of a link without brokers: the real task, a state in memory, and registries over HTTP."""

import time

from clusterlink_engine.model.links import Direction, Link, RemoteCluster
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, StopOptions, Stopping
from clusterlink_engine.model.schema_sync import Registry, SchemaSync
from clusterlink_engine.schemas.comparison import compare_registries
from clusterlink_engine.schemas.roles import roles_in
from clusterlink_engine.schemas.task import SchemaSyncTask
from clusterlink_engine.state.view import View
from clusterlink_proto.operations.table import Verb

INWARD, OUTWARD = Direction.REMOTE_TO_LOCAL, Direction.LOCAL_TO_REMOTE

MIRRORED = {"phase": Phase.ACTIVE}
FAILED_OVER = {"phase": Phase.STOPPED, "stopping": Stopping(stop=Verb.FAILOVER)}
IN_DRILL = {"phase": Phase.STOPPED, "stopping": Stopping(stop=Verb.FAILOVER, options=StopOptions(is_drill=True))}
RESTORED = {"phase": Phase.ACTIVE, "direction": OUTWARD}


class SchemaLink:
    """Link with the mirror topic `orders`. An asynchronous context manager."""

    def __init__(self, remote, local, /, *, link_id="1", prefix="", clusters=("east", "west"), **more):
        sides = {"remote": Registry(url=remote.url), "local": Registry(url=local.url), "interval_ms": 1}
        source = RemoteCluster(bootstrap_servers=("b:1",), cluster_id=clusters[0])
        sync = SchemaSync(**sides | more)
        self.link = Link(
            name="link", link_id=link_id, producer_id=1, remote=source, topic_prefix=prefix, schema_sync=sync
        )
        self.view = View()
        self.view.put({"link/link": self.link})
        self.move(MIRRORED)
        self._local_cluster = clusters[1]
        self.task = self._new_task()

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        await self.task.close()

    def move(self, state, topic="orders"):
        """Put a mirror topic into a state."""
        same = {"link": "link", "source_topic_id": "1", "partition_count": 1, "replication_factor": 1}
        self.view.put({f"mirror/{topic}": MirrorTopic(name=topic, source_topic=topic, **same, **state)})

    @property
    def requests(self):
        return self.task._session._requests()

    async def restart(self):
        """Go on as a new engine leader does."""
        await self.task.close()
        self.task = self._new_task()

    async def poll(self):
        """Poll once, and return the messages by their codes."""
        self.task._began_at = float("-inf")  # The pause between two polls.
        return {error.code: error.message for error in await self.task.work()}

    async def lacking(self, *topics, direction=INWARD):
        """Return what a promote of some topics waits for after a poll."""
        seen_at = dict.fromkeys(topics, time.monotonic())
        await self.poll()
        return self.task.coverage(direction).lacking(seen_at)

    async def differences(self):
        return list((await compare_registries(self.link, roles_in(self.view, self.link))).differences)

    def _new_task(self):
        async def store(_, record):
            self.view.put({"modes/link": record})

        async def may_write():
            return True

        return SchemaSyncTask(
            lambda: self.view.links["link"], lambda: self.view, store, may_write, lambda: self._local_cluster
        )
