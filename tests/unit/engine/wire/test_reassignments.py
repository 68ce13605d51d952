"""The reassignment for another number of replicas: few moves, spread over racks and brokers."""

from collections import Counter
from collections.abc import Mapping, Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from clusterlink_engine.admin.reassignments import command, reassign
from clusterlink_engine.api.errors import details_of
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.wire.metadata import PartitionInfo, TopicInfo


def _topic(partitions: Sequence[Sequence[int]], leaders: Mapping[int, int] | None = None) -> TopicInfo:
    infos = {
        index: PartitionInfo((leaders or {}).get(index, replicas[0]), 0, tuple(replicas))
        for index, replicas in enumerate(partitions)
    }
    return TopicInfo("orders", "id", infos, 0)


@pytest.mark.parametrize(
    ("partitions", "racks", "wanted", "expected"),
    [
        # The leader stays first, and the brokers get equally many replicas.
        ([[1], [2], [3]], {1: "", 2: "", 3: ""}, 2, [[1, 2], [2, 3], [3, 1]]),
        # Each replica gets a rack of its own, although broker 2 is next.
        ([[1], [3]], {1: "a", 2: "a", 3: "b", 4: "b"}, 2, [[1, 4], [3, 2]]),
        # Of three replicas, one of the two in the same rack goes.
        ([[1, 3, 2]], {1: "a", 2: "a", 3: "b"}, 2, [[1, 3]]),
        # A partition that has the number already is not changed.
        ([[1, 2], [2]], {1: "", 2: ""}, 2, [[1, 2], [2, 1]]),
        # The replica of a broker that is gone goes first.
        ([[1, 9, 2]], {1: "", 2: ""}, 2, [[1, 2]]),
    ],
)
def test_replicas_are_added_and_removed(
    partitions: list[list[int]], racks: dict[int, str], wanted: int, expected: list[list[int]]
) -> None:
    assert list(reassign(_topic(partitions), racks, wanted).values()) == expected


def test_the_leader_stays() -> None:
    assert reassign(_topic([[1, 2, 3]], {0: 3}), {1: "", 2: "", 3: ""}, 1) == {0: [3]}


@given(st.data())
def test_any_topic(data: st.DataObject) -> None:
    racks = data.draw(st.dictionaries(st.integers(1, 9), st.sampled_from(["", "a", "b"]), min_size=1))
    replicas = st.lists(st.sampled_from(sorted(racks)), min_size=1, unique=True)
    before = _topic(data.draw(st.lists(replicas, min_size=1, max_size=12)))
    wanted = data.draw(st.integers(1, len(racks)))
    after = reassign(before, racks, wanted)
    for index, nodes in after.items():
        old = before.partitions[index]
        assert len(nodes) == len(set(nodes)) == wanted
        assert set(nodes) <= racks.keys()
        assert old.leader in nodes
        assert len({*nodes} & {*old.replicas}) == min(wanted, len(old.replicas)), "a replica is moved needlessly"


def test_load_is_even() -> None:
    racks = dict.fromkeys(range(1, 7), "")
    after = reassign(_topic([[index % 6 + 1] for index in range(60)]), racks, 3)
    assert set(Counter(node for nodes in after.values() for node in nodes).values()) == {30}


def test_the_longest_command_fits_into_the_metadata_of_an_error() -> None:
    """Clients of gRPC accept 8 KiB. Beyond that they would not even see the reason."""
    lengths = []
    for partitions in range(1, 300):
        text = command("orders", {index: [1, 2, 3] for index in range(partitions)}, ["broker-1:9092"])
        error = FailedPreconditionError("x" * 300, field="a.b", reason="c", metadata={"command": text})
        ((key, value),) = details_of(error)
        lengths.append((partitions, bool(text)))
        assert len(key) + len(value) * 4 / 3 + len(str(error)) < 8192 - 500
    assert max(partitions for partitions, has_command in lengths if has_command) >= 64
