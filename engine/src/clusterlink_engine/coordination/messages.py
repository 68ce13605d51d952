"""Messages between the leader and the other engine processes: commands one way, reports the other, encoded as JSON."""

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from clusterlink_engine.base.retries import Stall
from clusterlink_engine.model.lag import silence_ms
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.reach import BrokerReach, Sights
from clusterlink_engine.replication.status import RECENTLY, PartitionStatus
from clusterlink_engine.security.validity import Expiry

Key = tuple[str, int]

# A report costs its process about 10 µs for each partition, and the leader about as much for each changed one. So the
# pauses between reports grow with the partitions of the process, which spends 2 % of a core on them. They also grow with
# the partitions of the engine, so that the leader spends at most a third of a core, however many processes there are.
_SHORTEST_SECONDS, _LONGEST_SECONDS = 0.3, 2.0
_SECONDS_EACH, _SECONDS_EACH_OF_ALL = 0.0005, 0.00003
_URGENT_SECONDS_EACH = 0.00005


def report_pauses(partitions: int, mirrors: Collection[MirrorTopic]) -> tuple[float, float]:
    """Return the seconds between two reports of a process: with news that the leader waits for, and without.

    Args:
        partitions: Number of partitions of the process.
        mirrors: All mirror topics of the engine.
    """
    # A promote or reverse compares the reported log ends with the source. With old reports, a busy topic would never
    # seem to have caught up.
    regular = _SHORTEST_SECONDS
    if not any(mirror.phase is Phase.PROMOTING for mirror in mirrors):
        of_all = sum(mirror.partition_count for mirror in mirrors if mirror.phase is not Phase.STOPPED)
        regular = min(max(partitions * _SECONDS_EACH, of_all * _SECONDS_EACH_OF_ALL, regular), _LONGEST_SECONDS)
    return min(partitions * _URGENT_SECONDS_EACH, regular), regular


def for_report(statuses: Mapping[Key, PartitionStatus], now: int) -> tuple[dict[Key, PartitionStatus], dict[str, int]]:
    """Return statuses with `RECENTLY` if the source responds, and by topic the oldest of the times that it replaces."""
    reported, oldest = dict(statuses), dict[str, int]()
    for key, status in statuses.items():
        if not silence_ms(status.heard_at, now):
            reported[key] = status._replace(heard_at=RECENTLY)
            oldest[key[0]] = min(oldest.get(key[0], now), status.heard_at)
    return reported, oldest


class Usage(NamedTuple):
    """Counters of a process: its CPU time, and by link the time for which fetches have waited for a bandwidth limit."""

    cpu_seconds: float = 0.0
    limited_seconds: Mapping[str, float] = {}


class ShardGrant(NamedTuple):
    """Grant of a shard to the process that receives the command. See `model.shards.Grant`."""

    generation: int
    settled: bool


@dataclass(frozen=True, slots=True)
class Command:
    """Command of the leader to a process. Parts that are None do not change.

    Attributes:
        number: Sequence number. It grows with each command to a process.
        records: Changed records of the state by key, or None for a deleted one. Secrets are
            included unencrypted. See `shared_records`.
        is_snapshot: Whether `records` is all that the process needs, and replaces what it knows.
        slot: Slot of the process. It never changes.
        grants: Grants of all shards of the process.
        lanes: See `ShardAssignment`. They come with the grants.
        gap_producer_ids: All producer ids that fill gaps, or may have filled some.
        write_limits: By partition, the offset up to which batches may be written.
        goodbye: Whether the process may end, because it has no shards left and that is stored.
    """

    number: int = 0
    records: Mapping[str, str | None] | None = field(default=None, repr=False)
    is_snapshot: bool = False
    slot: int | None = None
    grants: Mapping[int, ShardGrant] | None = None
    lanes: Sequence[str] | None = None
    gap_producer_ids: tuple[int, ...] | None = None
    write_limits: Mapping[Key, int] | None = None
    goodbye: bool = False

    def encode(self) -> bytes:
        """Encode the command for another process."""
        parts = ((name, getattr(self, name)) for name in self.__slots__)
        values = {name: value for name, value in parts if value is not None and value is not False}
        if self.write_limits is not None:
            values["write_limits"] = [[*key, offset] for key, offset in self.write_limits.items()]
        return json.dumps(values).encode()

    @staticmethod
    def decode(data: bytes) -> "Command":
        """Decode the result of `encode`."""
        values: dict[str, Any] = json.loads(data)
        if "grants" in values:
            values["grants"] = {int(shard): ShardGrant(*grant) for shard, grant in values["grants"].items()}
        if "gap_producer_ids" in values:
            values["gap_producer_ids"] = tuple(values["gap_producer_ids"])
        if "write_limits" in values:
            values["write_limits"] = {(topic, index): offset for topic, index, offset in values["write_limits"]}
        return Command(**values)


@dataclass(frozen=True, slots=True)
class WorkerReport:
    """Report of a process to the leader.

    Attributes:
        member_id: Member id of the process in the group.
        host: Name of its machine.
        pid: Its process id on that machine.
        process: Its identity, as returned by `process_identity.identity`.
        number: Number of the last command that it applied. Parts that wait for brokers may still be
            in progress.
        changed: Partitions whose status changed since the last report.
        gone: Partitions that it does not have any more.
        claimed: Producer ids of its transactional ids.
        undrained: Released shards whose brokers may still have pending writes of the process.
        leaving: Whether the process is stopping.
        outranked_by: Highest generation that a partition remembers, if it is above the grants of
            the process; else 0.
        stalls: What has been failing in the process for too long.
        recently: By topic, the time for which `RECENTLY` stands in its statuses, also in unchanged ones.
        usage: What limits its copies.
        certificates: Its certificates that expire soon.
        site: Link at whose remote site it runs, or empty.
        sights: Remote brokers that it reaches. None if it shares no work with other machines.
    """

    member_id: str
    host: str
    pid: int
    process: str
    number: int = 0
    changed: Mapping[Key, PartitionStatus] = field(default_factory=dict)
    gone: tuple[Key, ...] = ()
    claimed: tuple[int, ...] = ()
    undrained: tuple[int, ...] = ()
    leaving: bool = False
    outranked_by: int = 0
    stalls: tuple[Stall, ...] = ()
    recently: Mapping[str, int] = field(default_factory=dict)
    usage: Usage = field(default_factory=Usage)
    certificates: tuple[Expiry, ...] = ()
    site: str = ""
    sights: Sights | None = None

    def encode(self) -> bytes:
        """Encode the report for another process."""
        values = {name: getattr(self, name) for name in self.__slots__}
        values["changed"] = [[*key, status] for key, status in self.changed.items()]
        return json.dumps(values).encode()

    @staticmethod
    def decode(data: bytes) -> "WorkerReport":
        """Decode the result of `encode`."""
        values: dict[str, Any] = json.loads(data)
        values["changed"] = {(topic, index): PartitionStatus(*status) for topic, index, status in values["changed"]}
        values["gone"] = tuple((topic, index) for topic, index in values["gone"])
        values["claimed"], values["undrained"] = tuple(values["claimed"]), tuple(values["undrained"])
        values["stalls"] = tuple(Stall(*stall) for stall in values["stalls"])
        values["usage"] = Usage(*values["usage"])
        values["certificates"] = tuple(Expiry(*expiry) for expiry in values["certificates"])
        if values["sights"] is not None:
            values["sights"] = {link: BrokerReach(*sight) for link, sight in values["sights"].items()}
        return WorkerReport(**values)
