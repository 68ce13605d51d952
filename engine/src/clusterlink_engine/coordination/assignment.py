"""Assignment of shards to engine processes: calculate the next one from the current one and from the reports.

The mirror partitions are divided into shards, so that several processes can share the work. All
links use the same shards, until only some processes can take a direction of a link: those that reach its
remote cluster, or run at its remote site. That direction then becomes a *lane*, with shards of its own.
This module is pure.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from zlib import crc32

from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.shards import Grant, ShardAssignment, ShardOwner

# Name of the only assignment in the state.
ASSIGNMENT = "all"

# Enough for an even distribution among a dozen processes, and few enough to be stored as one record.
SHARDS = 64


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """Engine process that reports to the leader.

    Attributes:
        worker: Description of the process. Its slot is ignored, because the assignment chooses it.
        claimed: Producer ids of its transactional ids.
        released: Shards that it was told to release, and of whose partitions it has none left.
        undrained: Released shards whose brokers may still have pending writes of the process.
        leaving: Whether the process is stopping.
        outranked_by: Highest generation that a partition remembers, if it is above the grants of
            the process; else 0.
        site: Link at whose remote site it runs. Empty for a process near the local cluster.
        cut_off: Links whose remote clusters other processes reach better.
        is_on_trial: Whether it is new, and it is not known yet what it reaches.
    """

    worker: ShardOwner
    claimed: Collection[int] = ()
    released: Collection[int] = ()
    undrained: Collection[int] = ()
    leaving: bool = False
    outranked_by: int = 0
    site: str = ""
    cut_off: Collection[str] = ()
    is_on_trial: bool = False


def shard_of(topic: str, index: int) -> int:
    """Return the shard of a mirror partition, counted from the `first_shard` of its topic. It never changes."""
    return crc32(f"{topic}/{index}".encode()) % SHARDS


def first_shard(lanes: Sequence[str], mirror: MirrorTopic | None) -> int:
    """Return the number of the first shard that a mirror topic uses."""
    lane = _lane(mirror.link, mirror.direction) if mirror is not None and lanes else ""
    return SHARDS * (lanes.index(lane) + 1) if lane in lanes else 0


def _lane(link: str, direction: Direction) -> str:
    return f"{link}/{direction}"


def _takers(lane: str, present: Mapping[str, MemberStatus]) -> list[str]:
    """Return the processes that share the partitions of a lane. The empty name stands for all other partitions."""
    link, _, direction = lane.rpartition("/")
    staying = {member: process for member, process in present.items() if not process.leaving}
    local = [member for member, process in staying.items() if not process.site]
    tried = [member for member in local if not staying[member].is_on_trial] or local
    able = {member for member, process in staying.items() if link not in process.cut_off and not process.is_on_trial}
    # Each transaction costs two round trips to the destination, so its partitions are written from near it.
    near = [
        member for member in sorted(able) if staying[member].site == link and direction == Direction.LOCAL_TO_REMOTE
    ]
    return near or [member for member in tried if member in able] or tried


def _missing_lanes(lanes: Sequence[str], present: Mapping[str, MemberStatus]) -> list[str]:
    links = {link for process in present.values() for link in (process.site, *process.cut_off) if link}
    possible = (_lane(link, direction) for link in sorted(links) for direction in Direction)
    return [lane for lane in possible if lane not in lanes and _takers(lane, present) != _takers("", present)]


def distribute(owners: Mapping[int, str], members: Collection[str]) -> dict[int, str]:
    """Return the owner that each shard should have: an even distribution that moves as few shards as possible.

    Args:
        owners: Current owner of each shard. It may have left the group.
        members: Processes that can own shards. If there are none, the result is empty.
    """
    if not members:
        return {}
    kept: dict[str, list[int]] = {member: [] for member in sorted(members)}
    for shard in range(SHARDS):
        if owners.get(shard, "") in kept:
            kept[owners[shard]].append(shard)
    least, with_one_more = divmod(SHARDS, len(kept))
    # The members with the most shards keep the extra ones, because that moves the fewest.
    order = sorted(kept, key=lambda member: (-len(kept[member]), member))
    room = {member: least + (place < with_one_more) for place, member in enumerate(order)}
    result = {shard: member for member in order for shard in kept[member][: room[member]]}
    free = (shard for shard in range(SHARDS) if shard not in result)
    for member in order:
        for _ in range(room[member] - min(len(kept[member]), room[member])):
            result[next(free)] = member
    return result


def planned_owners(assignment: ShardAssignment, present: Mapping[str, MemberStatus]) -> dict[int, str]:
    """Return the owner that each shard should have, among the processes that report and are not leaving.

    Before partitions move to a new lane, the common shards have none. So no partition ever has two writers.
    """
    plan: dict[int, str] = {}
    for number, lane in enumerate(("", *assignment.lanes)):
        first = number * SHARDS
        owners = {
            shard - first: grant.member_id for shard, grant in assignment.grants.items() if shard // SHARDS == number
        }
        # While an owner does not report, its shards cannot be released, so the others would only pause.
        if lane or not (_missing_lanes(assignment.lanes, present) and present.keys() >= set(owners.values())):
            plan |= {first + shard: member for shard, member in distribute(owners, _takers(lane, present)).items()}
    return plan


def _with_lanes(assignment: ShardAssignment, present: Mapping[str, MemberStatus]) -> ShardAssignment:
    """Add the missing lanes if no common shard has an owner. Lanes end only when no shard has one, as after a stop."""
    if any(shard < SHARDS for shard in assignment.grants):
        return assignment
    kept = assignment.lanes if assignment.grants else ()
    lanes = (*kept, *_missing_lanes(kept, present))
    unsettled = {shard if kept else shard % SHARDS for shard in assignment.unsettled}
    unsettled.update(range(SHARDS * (len(kept) + 1), SHARDS * (len(lanes) + 1)))
    return assignment.model_copy(update={"lanes": lanes, "unsettled": tuple(unsettled)})


def next_assignment(
    assignment: ShardAssignment, present: Mapping[str, MemberStatus], gone: Collection[str]
) -> ShardAssignment:
    """Return the next assignment, which equals the current one if nothing changes.

    A shard moves to another process only after its owner has released it or is gone. If partitions
    remember higher generations than the state, an older state was restored. Grants then get higher
    generations and keep their owners.

    Args:
        assignment: Current assignment.
        present: Processes that report now, by member id.
        gone: Members that are dead or whose lease has expired, and whose transactional ids are
            fenced.
    """
    plan = planned_owners(assignment, present)
    grants, unsettled, workers = dict(assignment.grants), set(assignment.unsettled), dict(assignment.workers)
    remembered = max((process.outranked_by for process in present.values()), default=0)
    generation = max(assignment.generation, remembered)
    for shard, grant in assignment.grants.items():
        if grant.generation <= remembered:
            generation += 1
            grants[shard] = grant.model_copy(update={"generation": generation})
        process = present.get(grant.member_id)
        if grant.member_id in gone:
            del grants[shard]
            unsettled.add(shard)
        elif process is not None and plan.get(shard) != grant.member_id and shard in process.released:
            del grants[shard]
            if shard in process.undrained:
                unsettled.add(shard)
    for member in gone:
        workers.pop(member, None)
    for member, process in present.items():
        if process.leaving and not any(grant.member_id == member for grant in grants.values()):
            workers.pop(member, None)
        elif member not in workers and member not in gone:
            taken = {worker.slot for worker in workers.values()}
            workers[member] = process.worker.model_copy(
                update={"slot": min(slot for slot in range(len(taken) + 1) if slot not in taken)}
            )
    assignment = _with_lanes(assignment.model_copy(update={"grants": grants, "unsettled": tuple(unsettled)}), present)
    unsettled = set(assignment.unsettled)
    for shard, member in sorted(planned_owners(assignment, present).items()):
        if shard not in grants and member in workers and member not in gone:
            generation += 1
            grants[shard] = Grant(member_id=member, generation=generation, settled=shard not in unsettled)
            unsettled.discard(shard)
    claimed = {producer_id for process in present.values() for producer_id in process.claimed}
    return assignment.model_copy(
        update={
            "generation": generation,
            "grants": dict(sorted(grants.items())),
            "unsettled": tuple(sorted(unsettled)),
            "workers": workers,
            "gap_producer_ids": tuple(sorted(claimed.union(assignment.gap_producer_ids))),
        }
    )
