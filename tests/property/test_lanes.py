"""Whatever processes reach and wherever they run, a partition has one writer, and in the end one that suits it."""

from hypothesis import given
from hypothesis import strategies as st

from clusterlink_engine.coordination.assignment import (
    SHARDS,
    MemberStatus,
    first_shard,
    next_assignment,
    planned_owners,
)
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.shards import ShardAssignment, ShardOwner
from tests.support.stored import mirror_topic

_MIRRORS = [mirror_topic(link=link, direction=direction) for link in "lm" for direction in Direction]
_SITES = {"a": "", "b": "", "c": "", "near": "l"}
# Links from which each running process is cut off, and the processes that obey their commands in this round.
_ROUNDS = st.tuples(
    st.dictionaries(st.sampled_from(sorted(_SITES)), st.sets(st.sampled_from("lm"))),
    st.sets(st.sampled_from(sorted(_SITES))),
)


@given(st.lists(_ROUNDS, min_size=1, max_size=12))
def test_a_partition_has_one_writer(rounds):
    assignment, held = ShardAssignment(name="all"), {}  # The lanes and shards with which each process writes.
    last = rounds[-1][0]
    for running, obeying in [*rounds, *[(last, _SITES)] * 6]:
        held = {name: held.get(name, ((), set())) for name in running}
        present = {
            name: MemberStatus(
                ShardOwner(slot=-1, host=name, pid=1, process=name),
                released=assignment.grants.keys() - held[name][1] if name in obeying else (),
                site=_SITES[name],
                cut_off=links,
            )
            for name, links in running.items()
        }
        assignment = next_assignment(assignment, present, assignment.workers.keys() - running.keys())
        plan = planned_owners(assignment, present)
        for name in running.keys() & set(obeying):
            own = {shard for shard, grant in assignment.grants.items() if grant.member_id == name == plan.get(shard)}
            held[name] = assignment.lanes, own
        writers = {
            (mirror.link, mirror.direction, number): [
                name for name, (lanes, own) in held.items() if first_shard(lanes, mirror) + number in own
            ]
            for mirror in _MIRRORS
            for number in range(SHARDS)
        }
        assert max(map(len, writers.values())) <= 1
    local = [name for name in last if not _SITES[name]]
    for (link, direction, _), names in writers.items() if local else ():
        is_near = "near" in last and "l" not in last["near"] and (link, direction) == ("l", Direction.LOCAL_TO_REMOTE)
        (name,) = names
        assert name in (["near"] if is_near else [each for each in local if link not in last[each]] or local)


def test_lanes_end_when_all_processes_have_stopped():
    worker = ShardOwner(slot=-1, host="", pid=1, process="")
    split = next_assignment(
        ShardAssignment(name="all"), {"a": MemberStatus(worker), "near": MemberStatus(worker, site="l")}, ()
    )
    assert split.lanes
    stopped = next_assignment(split, {"a": MemberStatus(worker, leaving=True, released=split.grants.keys())}, ["near"])
    assert (stopped.lanes, stopped.grants, stopped.unsettled) == ((), {}, tuple(range(SHARDS)))
