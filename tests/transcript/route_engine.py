"""The engine of a route's story. Its commands, steps and state are real. Its mirroring and its Kafka calls are stand-ins."""

import asyncio
import time
from contextlib import contextmanager, suppress
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, patch

from clusterlink_engine.api.routes import gateway_methods
from clusterlink_engine.base.aio import Tasks, now_ms
from clusterlink_engine.base.errors import ClusterUnavailableError, Side
from clusterlink_engine.coordination.mirror_ends import CopiedEnd, MirrorEnds
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.lifecycle.status.writers import Writers
from clusterlink_engine.model import switchovers, transitions
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MIRRORED, PartitionProgress, Phase, SourceAtFailover
from clusterlink_engine.model.routes import ProducerTables, other_side, source_side
from clusterlink_engine.operations.launch import Launch
from clusterlink_engine.replication.recent_batches import RecentBatches
from clusterlink_engine.routes import departure, failover, groups, producers, switchover
from clusterlink_engine.routes.commands import Routes
from clusterlink_engine.routes.enrollment import Enrollment
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_engine.routes.stage import ClientCheck, RouteParts
from tests.support.stored import state_of

_STEP_SECONDS = 0.05


@contextmanager
def without_kafka(world):
    """Replace the calls about groups and producers, which the stories do not have."""

    async def advance_ends(_parts, _mirror, wanted, **_):
        log = world.logs[Side.LOCAL]
        world.tell(f"local: markers at {len(log)} to {wanted[0] - 1}")
        log += [None] * (wanted[0] - len(log))

    def returning(**results):
        return {name: AsyncMock(return_value=result) for name, result in results.items()}

    nothing = dict.fromkeys(("find_groups", "copy_offsets", "remove_placeholders", "empty_groups"), ())
    tables = dict.fromkeys(("read_tables", "refreshed_tables"), ProducerTables())
    ids = {name: {} for name in ("find_transactional_ids", "prepare_ids", "served_ids", "abort_transactions")}
    with (
        patch.multiple(
            groups, **returning(add_placeholders={}, read_members=groups.Migration((), frozenset()), **nothing)
        ),
        patch.multiple(producers, **returning(**tables, **ids)),
        patch.multiple(departure, **returning(is_applied=True)),
        patch.multiple(switchover, **returning(prepare_failback=None)),
        patch.multiple(failover, advance_ends=advance_ends, **returning(_block=True)),
    ):
        yield


class Engine:
    """One life of the engine leader. It begins with the records that the last one has stored."""

    def __init__(self, world):
        self._world = world
        self.state, _ = state_of()
        self.state.put(world.stored)
        self.state.listeners.append(world.store)
        self._heard = SourceAtFailover()
        self._tasks = Tasks(world.crashes.append)
        flows = {direction: self._flow(source_side(direction)) for direction in Direction}
        worker = SimpleNamespace(find=lambda _: SimpleNamespace(flow=flows.get), schema_sync=lambda _: None)
        processes = SimpleNamespace(statuses=self._statuses, wait_until=_wait_until, mirror_ends=MirrorEnds(lambda: 2))
        newcomers = SimpleNamespace(check=AsyncMock(return_value=ClientCheck(None, ())), warnings=lambda _: [])
        gateways = Gateways(self.state, time.monotonic)
        lags = Lags(LeaderContext(self.state, worker, processes), Writers())
        self.parts = RouteParts(
            self.state, worker, processes, gateways, lambda _: None, newcomers, lambda _: self._heard, lags
        )
        self.enrollment = Enrollment(self.state, gateways)
        self.switchovers = switchover.Switchovers(self.parts, self._tasks)
        self.launch = Launch(self.state, self.enrollment, None, None, self.switchovers, gateways)
        self.routes = Routes(self.state, SimpleNamespace(informed=lambda route, _: route))
        self.methods = gateway_methods(self)
        self.switchovers.reconciler.start()
        self._tasks.start("mirroring", self._mirror())

    async def die(self):
        self.state.listeners.remove(self._world.store)
        self.switchovers.reconciler.stop()
        await self._tasks.cancel()

    def _flow(self, side):
        async def respond(result):
            await asyncio.sleep(0.01)
            if side in self._world.dead:
                raise ClusterUnavailableError(f"The {side} cluster does not respond.", side=side)
            return result()

        nothing, led = AsyncMock(return_value=[]), {0: SimpleNamespace(leader=1)}
        topics = SimpleNamespace(
            find=lambda _: respond(
                lambda: SimpleNamespace(topic_id=self.state.mirrors["t"].source_topic_id, partitions=led)
            ),
            log_ends_at=lambda _, topic: topics.log_ends(topic),
            log_ends=lambda _: respond(lambda: {0: len(self._world.logs[side])}),
        )
        return SimpleNamespace(
            source=SimpleNamespace(topics=topics, cluster=SimpleNamespace(topics=lambda _: respond(dict))),
            destination=SimpleNamespace(cluster=None),
            offset_sync=SimpleNamespace(settle=nothing, adopt=nothing, run_now=Mock()),
            config_sync=SimpleNamespace(sync_last=nothing),
        )

    def _statuses(self, name):
        log = self._world.logs[other_side(source_side(self.state.mirrors[name].direction))]
        return {
            0: SimpleNamespace(
                log_end=len(log),
                is_copying=True,
                waits_for_transaction=False,
                heard_at=1,
                behind_since=0,
                blocked_by=None,
            )
        }

    async def _mirror(self):
        while True:
            await asyncio.sleep(_STEP_SECONDS)
            mirror, world = self.state.mirrors["t"], self._world
            side = source_side(mirror.direction)
            source, copy = world.logs[side], world.logs[other_side(side)]
            if mirror.phase in MIRRORED and side not in world.dead and world.is_copying:
                copy += source[len(copy) :]
                self._heard = SourceAtFailover(ends={0: len(source)}, heard_at=now_ms())
                if side is Side.REMOTE:
                    await self.parts.processes.mirror_ends.take([CopiedEnd("t", 0, mirror.topic_id, len(copy))])
            await self.state.transact(lambda: self._changes(self.state.mirrors["t"]))

    def _changes(self, mirror):
        """Return what the steps of the mirror topic store next."""
        side, changes = source_side(mirror.direction), {}
        ends, source_ends = ({0: len(self._world.logs[each])} for each in (other_side(side), side))
        match mirror.phase:
            case Phase.ACTIVE if mirror.producer_block:
                mirror = mirror.changed(producer_block={})
            case Phase.PROMOTING if not mirror.producer_block:
                mirror = mirror.changed(producer_block={"max.message.bytes": "1000"})
            case Phase.PROMOTING if side not in self._world.dead and ends == source_ends:
                if switchovers.late_write(self.state.routes.values(), mirror, ends):
                    return {}
                mirror = transitions.caught_up(mirror, ends, {})
            case Phase.FINISHING:
                (recent := RecentBatches(None)).save(ends[0], 1)
                changes["partition/t/0"] = PartitionProgress(
                    name="t/0", topic_id=mirror.topic_id, last_batches=recent.saved
                )
                mirror = transitions.finished(mirror, ends, (), {})
            case Phase.RELEASING if mirror.is_being_reversed:
                mirror = transitions.turned(mirror, replication_factor=1, source_config={}, desired={}, warnings={})
            case Phase.RELEASING:
                mirror = transitions.released(mirror)
            case Phase.REVERSING:
                mirror = transitions.prepared(mirror, {})
            case _:
                return {}
        return changes | {"mirror/t": mirror}


async def _wait_until(condition, seconds):
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            while not condition():  # noqa: ASYNC110 - the time is virtual
                await asyncio.sleep(_STEP_SECONDS)
    return condition()
