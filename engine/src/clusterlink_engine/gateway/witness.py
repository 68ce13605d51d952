"""What the clients of a gateway have seen of the remote cluster. A failover needs it when that cluster is gone. No I/O."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from clusterlink_engine.gateway.clients import MAX_NAME_LENGTH
from clusterlink_engine.model.gateway_reports import MAX_SEEN_GROUPS, MAX_SEEN_PARTITIONS
from clusterlink_proto import v1

_MAX_MEMBERS: Final = 10_000

# Default session timeout. A member that is silent for this time while others are accepted has ended.
_SESSION_SECONDS: Final = 45.0


class _Member(NamedTuple):
    accepted_at: float
    instance_id: str
    uses_consumer_protocol: bool


class Witness:
    """Offsets and members of one generation. Both stay when their connections end.

    Attributes:
        ends: By topic of the route and by partition, the offset after the last record that a client could see.
        scope: Counter of the events after which `ends` may lack what clients have seen elsewhere, or before.
    """

    def __init__(self) -> None:
        self.ends: dict[str, list[int]] = {}
        self.scope = self._covered_scope = 0
        self._processes = ""
        self._has_all = True
        self._members: dict[tuple[str, str], _Member] = {}  # By group and member id, the least recent first.

    def follow(self, topics: Iterable[str], processes: str) -> None:
        """Watch these topics from now on. See `v1.GatewayOrders` for `processes`."""
        ends = {topic: self.ends.get(topic, []) for topic in topics}
        if ends and (processes != self._processes or ends.keys() - self.ends.keys()):
            self.scope += 1
        self.ends, self._processes = ends, processes

    def doubt(self) -> None:
        """Register that a client may have seen offsets that are unknown here."""
        self.scope += 1

    @property
    def needs_ends(self) -> bool:
        """Whether `cover` is due."""
        return bool(self.ends) and self.scope != self._covered_scope

    def cover(self, scope: int, found: v1.RouteEnds) -> None:
        """Count the log ends of the cluster as seen. They were asked for when `scope` had this value."""
        for topic in found.topics:
            for index, end in enumerate(topic.ends):
                self.saw(topic.topic, index, end)
        self._covered_scope = max(self._covered_scope, scope)

    def saw(self, topic: str, index: int, end: int) -> None:
        """Register an offset that a broker has sent, before the client gets it."""
        ends = self.ends.get(topic)
        if ends is None:
            return
        if not 0 <= index < MAX_SEEN_PARTITIONS:
            self._has_all = False
        elif index >= len(ends):
            ends.extend([0] * (index - len(ends)) + [end])
        elif end > ends[index]:
            ends[index] = end

    def accepted(
        self, group: str, member_id: str, instance_id: str, now: float, *, uses_consumer_protocol: bool
    ) -> None:
        """Register a member that its coordinator has accepted."""
        if not self.ends or not member_id or max(len(group), len(member_id), len(instance_id)) > MAX_NAME_LENGTH:
            return
        known = self._members.pop((group, member_id), None)
        # A KIP-848 member names its instance only in its first heartbeat.
        instance_id = instance_id or (known.instance_id if known is not None else "")
        self._members[group, member_id] = _Member(now, instance_id, uses_consumer_protocol)
        while True:
            oldest = next(iter(self._members))
            if len(self._members) <= _MAX_MEMBERS and self._members[oldest].accepted_at >= now - _SESSION_SECONDS:
                return
            del self._members[oldest]

    def left(self, group: str, member_id: str) -> None:
        """Forget a member."""
        self._members.pop((group, member_id), None)

    def report(self, generation: int, room: int) -> v1.GatewayWitness:
        """Return the part of a report. If it exceeds `room` bytes, the members are left out first, and then the offsets."""
        groups: dict[str, v1.GroupHandover] = {}
        for (name, member_id), member in self._members.items():
            if name not in groups:
                groups[name] = v1.GroupHandover(group=name, uses_consumer_protocol=member.uses_consumer_protocol)
            groups[name].guests.append(member_id)
            if member.instance_id:
                groups[name].instances[member.instance_id] = member_id
        found = v1.GatewayWitness(
            generation=generation,
            is_complete=self._has_all and self.scope == self._covered_scope,
            topics=[v1.SeenEnds(topic=topic, ends=ends) for topic, ends in self.ends.items() if ends],
            groups=groups.values(),
        )
        if found.ByteSize() > room or len(groups) > MAX_SEEN_GROUPS:
            found.ClearField("groups")
        return found if found.ByteSize() <= room else v1.GatewayWitness(generation=generation)
