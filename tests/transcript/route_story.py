"""Play the story of a route: an engine, the gateways `g1` and `g2`, clients, and two clusters with one partition.

A story has comments, commands, and what happens after each command, which is indented. Each command takes 0.3 s.
The methods of `World` that begin with `do_` are the commands. Every story is judged at its end.
"""

import asyncio
from itertools import count

from kafka.protocol.consumer.offsets import ListOffsetsRequest, ListOffsetsResponse
from kafka.protocol.producer.produce import ProduceRequest, ProduceResponse
from kafka.protocol.producer.transaction import EndTxnRequest, EndTxnResponse

from clusterlink_engine.base.errors import RequestError, Side
from clusterlink_engine.gateway.rules.requests import APIS
from clusterlink_engine.model import failovers
from clusterlink_engine.model.mirrors import MIRRORED, Phase
from clusterlink_engine.model.routes import Acknowledge, Route, RoutePhase, TopicIds, source_side
from clusterlink_engine.routes import protection
from clusterlink_engine.wire.error_codes import Code
from tests.support.gateway import batch, produce, produced
from tests.support.stored import mirror_topic
from tests.transcript import virtual_time
from tests.transcript.route_engine import Engine, without_kafka
from tests.transcript.route_gateway import Gateway

_COMMAND_SECONDS = 0.3
_INDENT = "    "
_UNMIRRORED = "other"
_PRODUCE, _LIST_OFFSETS, _END_TXN = 9, 5, 3

_ROUTE = Route(
    name="apps",
    link="l",
    advertise="apps:9092",
    active=Side.REMOTE,
    cluster_id="remote",
    cluster_ids={side: side.value for side in (Side.REMOTE, Side.LOCAL)},
    apis=dict.fromkeys(APIS, (0, 99)),
    topic_ids={"t": TopicIds("", "")},
)


class World:
    """All that a story has.

    Attributes:
        logs: Records by side. A marker is None.
        seen: Side, offset and record of all that clients have had acknowledged, or have read.
        dead: Clusters that do not respond.
        stored: The engine's state.
        crashes: Unexpected errors of tasks.
    """

    def __init__(self):
        self.logs, self.seen, self.dead = {Side.REMOTE: [], Side.LOCAL: []}, set(), set()
        self.stored = {"route/apps": _ROUTE, "mirror/t": mirror_topic(phase=Phase.ACTIVE)}
        self.is_copying, self.crashes, self.told = True, [], []
        self._numbers, self._lives = count(1), count(1)
        self.engine, self.gateways = Engine(self), {}
        for name in ("g1", "g2"):
            self._start_gateway(name)

    @property
    def route(self):
        return self.stored["route/apps"]

    def tell(self, text):
        self.told.append(_INDENT + text)

    def start(self, work):
        task = asyncio.create_task(work)
        task.add_done_callback(
            lambda _: task.cancelled() or not task.exception() or self.crashes.append(task.exception())
        )
        return task

    def store(self, changes):
        before = self.route
        self.stored |= changes
        if (route := self.route).phase is not before.phase:
            self.tell(f"route: {route.phase} on {route.active}")
            if route.phase is RoutePhase.READY:
                loss = (
                    [failovers.describe_loss(route.failover.loss, is_synchronous=route.is_synchronous)]
                    if route.is_failover
                    else []
                )
                for text in filter(None, (route.switchover.message, *loss)):
                    self.tell(f"result: {text}")

    def execute(self, side, request):
        """Return the response of a broker, or None if its cluster is dead."""
        if side in self.dead:
            return None
        log, mirror = self.logs[side], self.stored["mirror/t"]
        if isinstance(request, EndTxnRequest):
            return EndTxnResponse()
        if not isinstance(request, ProduceRequest):
            topic = ListOffsetsResponse.ListOffsetsTopicResponse
            end = topic.ListOffsetsPartitionResponse(partition_index=0, offset=len(log))
            return ListOffsetsResponse(topics=[topic(name="t", partitions=[end])])
        response = produced({0: Code.NONE})
        if request.topic_data[0].name == _UNMIRRORED:
            response.responses[0].name = _UNMIRRORED
            return response
        if source_side(mirror.direction) is side and mirror.producer_block:
            return produced({0: Code.MESSAGE_TOO_LARGE})
        assert source_side(mirror.direction) is side or mirror.phase not in MIRRORED, "a write has reached the mirror"
        response.responses[0].partition_responses[0].base_offset = len(log)
        log.append(int.from_bytes(request.topic_data[0].partition_data[0].records[53:57]))
        return response

    def judge(self):
        """Assert what a switchover and a failover promise."""
        assert not self.crashes, self.crashes
        route, log = self.route, self.logs[self.route.active]
        lost = {(offset, record) for _, offset, record in self.seen if log[offset : offset + 1] != [record]}
        if route.failover is None:
            assert not lost, f"no failover has lost {lost}"
        elif (loss := route.failover.loss) is not None and not loss.unknown_reason:
            assert len(lost) <= loss.records, f"{loss} hides {lost}"
            assert not [offset for offset, _ in lost if log[offset] is not None], f"offsets of {lost} are used twice"

    # Clients.

    async def do_write(self, gateway, delay="0"):
        """Send a record, which its broker gets after some seconds."""
        number = next(self._numbers)

        def acknowledged(side, frame):
            response = ProduceResponse.decode(frame, version=_PRODUCE, header=True, framed=True)
            (part,) = response.responses[0].partition_responses
            if part.error_code:
                return f"refused with {Code(part.error_code).name}"
            self.seen.add((side, part.base_offset, number))
            return f"acknowledged at {side} {part.base_offset}"

        self._ask(
            f"record {number}", gateway, produce(batch(-1, sequence=number)), _PRODUCE, acknowledged, float(delay)
        )

    async def do_stray(self, gateway):
        """Write to a topic without a mirror, and disconnect at once."""
        request = produce(batch(-1))
        request.topic_data[0].name = _UNMIRRORED
        self._ask("stray record", gateway, request, _PRODUCE, lambda side, _: f"acknowledged at {side}")

    async def do_transact(self, gateway, other):
        """Send a record of a transaction through one gateway, and its commit through another."""
        number, message = next(self._numbers), EndTxnRequest(transactional_id="x", producer_id=1, committed=True)
        record = produce(batch(1, sequence=number))
        record.transactional_id = "x"

        def written(side, frame):
            response = ProduceResponse.decode(frame, version=_PRODUCE, header=True, framed=True)
            (part,) = response.responses[0].partition_responses

            def committed(where, _):
                self.seen.update([(side, part.base_offset, number)] * (where is side))
                return f"committed at {where}"

            if not part.error_code:
                self._ask(f"transaction {number}", other, message, _END_TXN, committed)
            return "refused" if part.error_code else f"written at {side} {part.base_offset}"

        if self.route.generation == 1:  # The stories have no producer ids that could move.
            self._ask(f"transaction {number}", gateway, record, _PRODUCE, written)

    async def do_read(self, gateway):
        """Let a consumer go to the end of the log."""
        topic = ListOffsetsRequest.ListOffsetsTopic
        request = ListOffsetsRequest(topics=[topic(name="t", partitions=[topic.ListOffsetsPartition(timestamp=-1)])])

        def positioned(side, frame):
            response = ListOffsetsResponse.decode(frame, version=_LIST_OFFSETS, header=True, framed=True)
            end = response.topics[0].partitions[0].offset
            self.seen.update((side, *entry) for entry in enumerate(self.logs[side][:end]) if entry[1] is not None)
            return f"at {side} {end}"

        self._ask("consumer", gateway, request, _LIST_OFFSETS, positioned)

    def _ask(self, client, gateway, request, version, describe, delay=0.0):
        async def ask():
            try:
                self.tell(f"{client}: {describe(*await self.gateways[gateway].exchange(request, version, delay))}")
            except asyncio.CancelledError:
                self.tell(f"{client}: disconnected")

        if gateway in self.gateways:
            self.start(ask())

    # The operator.

    async def do_switchover(self, side="local"):
        """Start a switchover. Its checks would refuse it while a gateway has only just started or ended."""
        while self.engine and self.engine.parts.gateways.is_learning(self.route):  # noqa: ASYNC110 - the time is virtual
            await asyncio.sleep(1)
        await self._command(lambda: self.engine.switchovers.start("apps", Side(side)))

    async def do_failover(self, *dead):
        """Fail over. The named gateways are declared dead, and 10 further offsets are skipped for them."""
        await self._command(lambda: self.engine.launch.fail_over("apps", dead, 10 * bool(dead), validate_only=False))

    async def do_acknowledge(self, mode, timeout="0", release=""):
        """Set the mode of the route, its timeout in seconds, and whether it allows a release."""
        values = {
            "acknowledge": Acknowledge(mode.upper()),
            "sync_timeout_ms": int(timeout) * 1000,
            "allow_release": bool(release),
        }
        await self._command(
            lambda: self.engine.routes.update(_ROUTE.model_copy(update=values), values, validate_only=False)
        )

    async def do_release(self, name):
        if name in self.gateways and not self.gateways[name].route.standby.release():
            self.tell("refused")

    async def do_status(self):
        """Tell the protection. IN_SYNC without a way to degrade must be true at once."""
        if self.engine:
            state, reason, *_ = protection.look(self.engine.parts, self.route)
            self.tell(": ".join(filter(None, (state, reason))))
            local = self.logs[Side.LOCAL]
            if state == "IN_SYNC" and not self.route.may_degrade and not self.route.failover:
                assert all(local[offset : offset + 1] == [record] for _, offset, record in self.seen), "\n".join(
                    self.told
                )

    async def _command(self, run):
        try:
            await run() if self.engine else self.tell("refused: the engine is down")
        except RequestError as error:
            self.tell(f"refused: {error.reason}")

    async def do_wait(self, seconds):
        await asyncio.sleep(float(seconds))

    async def do_until(self, phase):
        """Wait for a phase of the route. The next command follows at once."""
        async with asyncio.timeout(60):
            while self.route.phase is not RoutePhase(phase):  # noqa: ASYNC110 - the time is virtual
                await asyncio.sleep(0.001)

    # Faults.

    async def do_kill(self, name):
        """Kill `remote`, `engine` or a gateway."""
        if name == "remote":
            self.dead.add(Side.REMOTE)
        elif name == "engine" and self.engine:
            engine, self.engine = self.engine, None
            await engine.die()
        elif name in self.gateways:
            self.gateways.pop(name).die()

    async def do_start(self, name):
        """Start `remote`, `engine` or a gateway, after killing it."""
        await self.do_kill(name)
        if name == "remote":
            self.dead.clear()
        elif name == "engine":
            self.engine = Engine(self)
        else:
            self._start_gateway(name)

    def _start_gateway(self, name):
        self.gateways[name] = Gateway(self, name, f"life-{next(self._lives)}")

    async def do_cut(self, name, *, is_cut=True):
        """Cut a gateway off from the engine, or stop the copying of the `mirror`."""
        if name == "mirror":
            self.is_copying = not is_cut
        elif name in self.gateways:
            self.gateways[name].is_cut = is_cut

    async def do_heal(self, name):
        await self.do_cut(name, is_cut=False)


def play(story):
    """Return a story with what really happens."""
    return virtual_time.run(_play([line for line in story.splitlines() if not line.startswith(_INDENT)]))


async def _play(lines):
    world = World()
    with without_kafka(world):
        await asyncio.sleep(1)
        for line, following in zip(lines, [*lines[1:], ""], strict=True):
            world.told.append(line)
            if line and not line.startswith("#"):
                command, *arguments = line.split()
                await getattr(world, f"do_{command}")(*arguments)
                if not following.startswith("until") and command != "until":
                    await asyncio.sleep(_COMMAND_SECONDS)
        told = "\n".join(world.told) + "\n"
        try:
            world.judge()
        except AssertionError as error:
            raise AssertionError(told) from error
        finally:
            await world.do_kill("engine")
    return told
