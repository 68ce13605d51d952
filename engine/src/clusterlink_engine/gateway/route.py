"""What a gateway knows of its route: the desired state, indexed for the rules, and what it has seen itself. No I/O."""

from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from math import inf
from typing import Any
from uuid import UUID

from clusterlink_engine.base.address import parse_address
from clusterlink_engine.gateway.awaited import Awaited, Offset
from clusterlink_engine.gateway.holds import Holds
from clusterlink_engine.gateway.recent_names import RecentNames
from clusterlink_engine.gateway.sequences import Sequences
from clusterlink_engine.gateway.standby import Standby
from clusterlink_engine.gateway.witness import Witness
from clusterlink_proto import v1

Address = tuple[str, int]

# Members of KIP-848 groups learn of assignments only by heartbeats. So these stay frequent after a switchover.
_SHORT_HEARTBEATS_SECONDS = 8.0

# A little below the default limit of the API.
_REPORT_BYTES = 500 * 1024

# A coordinator makes a member id of the client id and this much more.
_MEMBER_SUFFIX = len(f"-{UUID(int=0)}")

FENCED_PHASES = (v1.ROUTE_PHASE_FENCING, v1.ROUTE_PHASE_FAILING_OVER)

# Maximum memory of the offsets of migrating members, and that of one offset without its metadata.
_MAX_OFFSETS_BYTES, _OFFSET_BYTES = 32 * 1024 * 1024, 400

OffsetKey = tuple[str, str, int]
"""Member id, topic and partition."""


class MigratingOffsets:
    """Offsets and metadata that migrating members have last committed. Further ones are left out when it is full."""

    def __init__(self) -> None:
        self._offsets: dict[OffsetKey, tuple[int, str | None]] = {}
        self._bytes = 0

    def get(self, key: OffsetKey) -> tuple[int, str | None] | None:
        """Return the last offset with its metadata."""
        return self._offsets.get(key)

    def note(self, key: OffsetKey, offset: int, metadata: str | None) -> None:
        """Register an offset that the coordinator has stored."""
        if (last := self._offsets.pop(key, None)) is not None:
            self._bytes -= _OFFSET_BYTES + len(key[0]) + len(last[1] or "")
        size = _OFFSET_BYTES + len(key[0]) + len(metadata or "")
        if self._bytes + size <= _MAX_OFFSETS_BYTES:
            self._offsets[key] = offset, metadata
            self._bytes += size


@dataclass(frozen=True, slots=True)
class Handover:
    """Group whose members have joined on the other cluster. See `v1.GroupHandover`."""

    members: frozenset[str]
    uses_consumer_protocol: bool
    placeholder_member_id: str
    placeholder_generation: int
    is_complete: bool
    instances: Mapping[str, str]


class RouteView:
    """State that all connections of a gateway share.

    Attributes:
        desired: Latest desired state from the engine.
        brokers: Real addresses by cluster id and broker id, as the brokers have told them.
        virtual_ids: Topic ids that clients see, by the ids on the active cluster, if they differ.
        active_ids: The reverse.
        sequences: Last sequence numbers from before the switchover.
        witness: What the clients have seen, while the route can fail over.
        standby: What the standby has, if the route is synchronous.
        waits: For each outbox with held responses, the time since which the first one waits, and for what.
        on_standby_work: See `Standby`. Set by the part that asks the engine.
        abandoned_topics: See `v1.GatewayOrders`.
        open_transactions: Transactional ids whose transaction has begun through this gateway, and has not ended.
            A transaction that times out stays, so only the latest are kept.
        arrived_members: See `v1.GatewayReport`.
        slow_heartbeats_until: Time by which all members of KIP-848 groups with a long interval have sent a heartbeat.
        active_problem: See `v1.GatewayReport`.
        target_problem: See `v1.GatewayReport`.
        tried_attempt: Latest switchover in which the target was tried.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        """Start without a desired state. `clock` returns seconds."""
        self.clock = clock
        self.desired = v1.GatewayOrders()
        self.holds = Holds()
        self.generation = 0
        self.advertised_host = ""
        self.brokers: defaultdict[str, dict[int, Address]] = defaultdict(dict)
        self.apis: dict[int, tuple[int, int]] = {}
        self.virtual_ids: dict[bytes, bytes] = {}
        self.active_ids: dict[bytes, bytes] = {}
        self.sequences = Sequences(self.desired, clock)
        self.witness = Witness()
        self.on_standby_work: Callable[[], None] = lambda: None
        self.standby = self._new_standby()
        self.waits: dict[object, tuple[float, Awaited]] = {}
        self.abandoned_topics: frozenset[str] = frozenset()
        self.lost_ids: dict[str, v1.MovedTransactionalId] = {}
        self.moved_ids: dict[str, v1.MovedTransactionalId] = {}
        self.open_transactions = RecentNames()
        self.migrating_offsets = MigratingOffsets()
        self.handovers: dict[str, Handover] = {}
        self.arrived_members: set[str] = set()
        self.slow_heartbeats_until = 0.0
        self.active_problem: str | None = None
        self.target_problem: str | None = None
        self.tried_attempt = 0
        self._short_heartbeats_until = 0.0
        self._left = RecentNames()

    def _new_standby(self) -> Standby:
        return Standby(self.witness, self.clock, lambda: self.on_standby_work())  # noqa: PLW0108 - it is set later

    def is_switched_by(self, desired: v1.GatewayOrders) -> bool:
        """Return whether a desired state leads to another cluster, after a switchover or because the route was re-created."""
        return (desired.generation, desired.active_cluster_id) != (self.generation, self.desired.active_cluster_id)

    def follow(self, desired: v1.GatewayOrders) -> None:
        """Apply a new desired state. If it switches the route, all connections must be retired before any rule continues."""
        if self.is_switched_by(desired):
            for cluster_id in self.brokers.keys() - {desired.active_cluster_id, desired.target_cluster_id}:
                del self.brokers[cluster_id]
            self.active_problem = self.target_problem = None
            self.sequences = Sequences(desired, self.clock)
            self.witness, self.open_transactions = Witness(), RecentNames()
            self.standby = self._new_standby()
            self.on_standby_work()
            self.arrived_members = {
                member
                for handover in desired.handovers
                for member in handover.guests
                if (handover.group, member) in self._left
            }
            self._left = RecentNames()
        if all(handover.is_complete for handover in desired.handovers) or self.is_switched_by(desired):
            self.migrating_offsets = MigratingOffsets()
        if self.desired.phase == v1.ROUTE_PHASE_SETTLING or desired.generation != self.generation > 0:
            self._short_heartbeats_until = self.clock() + _SHORT_HEARTBEATS_SECONDS
        self.desired, self.generation = desired, desired.generation
        self.holds.follow(desired, self.clock())
        self.advertised_host = parse_address(desired.advertise)[0]
        self.apis = {api.api_key: (api.min_version, api.max_version) for api in desired.apis}
        self.virtual_ids = {
            UUID(topic.active_id).bytes: UUID(topic.shown_id).bytes
            for topic in desired.topics
            if topic.active_id and topic.shown_id and topic.active_id != topic.shown_id
        }
        self.active_ids = {virtual: active for active, virtual in self.virtual_ids.items()}
        self.sequences.follow(desired.sequences)
        watched = (topic.name for topic in desired.topics if desired.active == v1.ROUTE_SIDE_REMOTE)
        self.witness.follow(watched, desired.processes)
        self.standby.follow(desired)
        self.abandoned_topics = frozenset(desired.abandoned_topics)
        self.lost_ids = {lost.name: lost for lost in desired.lost_transactional_ids}
        self.moved_ids = {moved.name: moved for moved in desired.transactional_ids}
        self.handovers = {
            handover.group: Handover(
                frozenset(handover.guests),
                handover.uses_consumer_protocol,
                handover.seat_member_id,
                handover.seat_generation,
                handover.is_complete,
                dict(handover.instances),
            )
            for handover in desired.handovers
        }

    @property
    def active_brokers(self) -> dict[int, Address]:
        """Real addresses of the active cluster's brokers, by id."""
        return self.brokers[self.desired.active_cluster_id]

    @property
    def is_fenced(self) -> bool:
        """Whether no client may be connected to a broker, because the active cluster is given up."""
        return self.desired.phase in FENCED_PHASES

    @property
    def has_short_heartbeats(self) -> bool:
        """Whether members of KIP-848 groups get a short heartbeat interval."""
        return self.desired.phase != v1.ROUTE_PHASE_READY or self.clock() < self._short_heartbeats_until

    @property
    def confirms(self) -> bool:
        """Whether the gateway has done what the phase demands."""
        if self.desired.phase == v1.ROUTE_PHASE_PREPARING:
            is_reachable = self.tried_attempt == self.desired.attempt and not self.target_problem
            return is_reachable and self.clock() >= self.slow_heartbeats_until
        if self.desired.phase == v1.ROUTE_PHASE_HOLDING and self.waits:
            return False  # The switch would drop these responses, and their producers would send the records again.
        # After a fence, no client gets the response to a write that is still in flight.
        return self.is_fenced or self.holds.is_complete

    @property
    def sync_wait_seconds(self) -> float:
        """Time for which the oldest held response has waited for the standby."""
        return self.clock() - min(since for since, _ in self.waits.values()) if self.waits else 0.0

    def report(self, **connections: Any) -> v1.GatewayReport:
        """Return the report to the engine, with these fields about the connections."""
        report = v1.GatewayReport(
            known_revision=self.desired.revision,
            confirms=self.confirms,
            abandoned_attempt=self.holds.abandoned_attempt,
            arrived_guests=sorted(self.arrived_members),
            pause_ms=round(self.holds.pause_seconds * 1000),
            active_problem=self.active_problem or "",
            target_problem=self.target_problem or "",
            doubts=self.sequences.report(self.clock()),
            **connections,
        )
        self._add_standby(report)
        if self.witness.ends:
            report.witness.CopyFrom(self.witness.report(self.generation, _REPORT_BYTES - report.ByteSize()))
        return report

    def _add_standby(self, report: v1.GatewayReport) -> None:
        standby, self.standby.has_news = self.standby, False
        report.unmirrored_topics.extend(sorted(standby.unmirrored_topics))
        if standby.released_at < inf:
            report.released_ms = max(round((self.clock() - standby.released_at) * 1000), 1)
        if self.waits:
            _, awaited = min(self.waits.values(), key=lambda wait: wait[0])
            report.sync_wait_ms = round(self.sync_wait_seconds * 1000)
            if isinstance(last := awaited[-1], Offset):
                report.sync_wait_topic, report.sync_wait_partition = last.topic, last.partition

    def virtual_topic_id(self, active: bytes) -> bytes:
        """Return the id that clients see for a topic id of the active cluster."""
        return self.virtual_ids.get(active, active)

    def active_topic_id(self, virtual: bytes) -> bytes:
        """Return the id on the active cluster for a topic id that clients see."""
        return self.active_ids.get(virtual, virtual)

    def handover_of(self, group: str, member_id: str) -> Handover | None:
        """Return the handover of a group if the member is one of its migrating members."""
        handover = self.handovers.get(group)
        return handover if handover is not None and member_id in handover.members else None

    def restarted_member(self, group: str, instance_id: str | None) -> str:
        """Return the member id of the static migrating member that a new member replaces. Empty if there is none."""
        handover = self.handovers.get(group)
        return "" if handover is None or handover.is_complete else handover.instances.get(instance_id or "", "")

    def former_member(self, group: str, client_id: str) -> str:
        """Return the only migrating member of a group with this client id. Empty if there is none, or several."""
        found = [member for member in self.handovers[group].members if member[:-_MEMBER_SUFFIX] == client_id]
        return found[0] if len(found) == 1 else ""

    def is_handing_over(self, group: str) -> bool:
        """Return whether a group still waits for its migrating members."""
        handover = self.handovers.get(group)
        return handover is not None and not handover.is_complete

    def holds_joins(self, group: str) -> bool:
        """Return whether the gateway is the barrier of a classic group. After a failover, it has no placeholder."""
        return self.generation == self.desired.failover_generation and self.is_handing_over(group)

    @property
    def notes_leaving(self) -> bool:
        """Whether the engine may have listed a member that leaves now as a migrating member already."""
        return self.desired.phase == v1.ROUTE_PHASE_COPYING_GROUPS

    def leaves(self, group: str, member_id: str) -> None:
        """Note a member that leaves, so that its group does not wait for it after the switch."""
        if self.handover_of(group, member_id) is not None:
            self.arrived_members.add(member_id)
        if self.notes_leaving:
            self._left.add((group, member_id))

    def learn_brokers(self, addresses: Mapping[int, Address]) -> None:
        """Note the brokers that the active cluster lists. Others are kept only if they have a port."""
        known = self.active_brokers
        for broker_id in known.keys() - addresses.keys() - set(self.desired.broker_ports):
            del known[broker_id]
        known.update(addresses)
