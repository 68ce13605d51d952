"""Every key that a compacted source deleted while its mirror was away gets a tombstone, and no other key loses a record."""

from collections.abc import Sequence

from hypothesis import example, given
from hypothesis import strategies as st

from clusterlink_engine.core.copy_plan import Gap, Tombstones
from clusterlink_engine.core.key_set import KeyRange, KeySet
from clusterlink_engine.core.lost_tombstones import LostTombstones

Log = dict[int, tuple[bytes, bytes | None]]

# Keys and whether they are deleted; None stands for a transaction's marker.
WRITES = st.lists(st.none() | st.tuples(st.integers(0, 8), st.booleans()), max_size=60)


def written(writes: Sequence[tuple[int, bool] | None]) -> Log:
    """Return the log before anything was compacted."""
    return {
        offset: (b"key-%d" % write[0], None if write[1] else b"%d" % offset)
        for offset, write in enumerate(writes)
        if write is not None
    }


def cleaned(log: Log, until: int, gone: frozenset[int]) -> Log:
    """Return the log after compaction up to an offset, with the tombstones at some offsets removed."""
    last = {key: offset for offset, (key, _) in log.items() if offset < until}
    return {
        offset: (key, value)
        for offset, (key, value) in log.items()
        if offset >= until or (last[key] == offset and (value is not None or offset not in gone))
    }


def live(log: Log) -> dict[bytes, bytes]:
    """Return the last records that a consumer of the whole log sees."""
    state = {key: value for _, (key, value) in sorted(log.items())}
    return {key: value for key, value in state.items() if value is not None}


@given(WRITES, st.data())
def test_the_mirror_ends_with_the_keys_of_its_source(
    writes: list[tuple[int, bool] | None], data: st.DataObject
) -> None:
    """However often the gaps are planned again, and wherever the mirror stopped."""
    log = written(writes)
    stopped = data.draw(st.integers(0, len(writes)), "the mirror stopped at")
    until = data.draw(st.integers(stopped, len(writes)), "the cleaner went up to")
    gone = data.draw(st.frozensets(st.integers(stopped, len(writes))), "tombstones that are gone")
    mirror = {offset: record for offset, record in log.items() if offset < stopped}
    source = cleaned(log, until, gone)

    keys = KeySet(KeyRange(), 100, b"secret")
    keys.update((key, value is None) for _, (key, value) in sorted(mirror.items()))
    keys.discard(key for key, _ in source.values())
    lost = LostTombstones()
    lost.add([key for key in live(mirror) if keys.remove(key)], until=len(writes))

    end = len(writes)
    holes = [offset for offset in range(stopped, end) if offset not in source]
    while holes:
        first = last = holes[0]
        while last + 1 in holes:
            last += 1
        pieces = lost.place(Gap(first, last + 1))
        assert lost.place(Gap(first, last + 1)) == pieces
        assert [piece.first for piece in pieces] == [first, *(piece.end for piece in pieces[:-1])]
        assert pieces[-1].end == last + 1
        for piece in pieces:
            if isinstance(piece, Tombstones):
                mirror |= {piece.first + number: (key, None) for number, key in enumerate(piece.keys)}
        holes = [offset for offset in holes if offset > last]
    mirror |= {offset: record for offset, record in source.items() if offset >= stopped}
    assert lost.are_written(end)
    assert live(mirror) == live(source) == live(log)


@given(st.sets(st.binary(max_size=4), max_size=200), st.integers(1, 50))
@example({b"", b"\x01"}, 1)
def test_passes_find_each_key_once(keys: set[bytes], most: int) -> None:
    """However few digests fit into one pass."""
    found: list[bytes] = []
    ranges = [KeyRange()]
    while ranges:
        one = KeySet(ranges.pop(), most, b"secret")
        one.update((key, False) for key in sorted(keys))
        ranges += one.left_out
        assert len(one) <= most
        found += [key for key in sorted(keys) if one.remove(key)]
    assert sorted(found) == sorted(keys)
