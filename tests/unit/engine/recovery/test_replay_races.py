"""Whatever a producer writes while a compacted topic is replayed, its value is the last one in the end."""

from hypothesis import given
from hypothesis import strategies as st

from clusterlink_engine.set_aside.appending import OLD_OFFSET
from clusterlink_engine.set_aside.compacted import REPEATED_OFFSET, Races
from clusterlink_engine.wire.records.contents import Record

_KEYS = (b"a", b"b", b"c")
_LOST = [Record(number, 0, key, b"lost", []) for number, key in enumerate(_KEYS)]

# A producer may copy the headers of a replayed record that it has read.
_COPIED_HEADERS = st.sampled_from([[], [(OLD_OFFSET, b"0")], [(REPEATED_OFFSET, b"0")]])
_VALUES = st.tuples(st.sampled_from(_KEYS), st.just(False), _COPIED_HEADERS)
_TOMBSTONES = st.tuples(st.sampled_from(_KEYS), st.just(True), st.just([]))
_WRITES = st.lists(_VALUES | _TOMBSTONES, max_size=4)


@given(st.lists(_WRITES, max_size=5), st.booleans())
def test_the_value_of_a_producer_wins(rounds, forgets):
    log, expected = [], dict.fromkeys(_KEYS, b"lost")
    races, read = Races(_LOST), 0
    due, header = _LOST, OLD_OFFSET
    while due:
        for key, is_tombstone, headers in rounds.pop() if rounds else ():
            expected[key] = None if is_tombstone else b"%d" % len(log)
            log.append(Record(len(log), 0, key, expected[key], headers))
        for record in due:
            log.append(record._replace(offset=len(log), headers=[*record.headers, (header, b"%d" % record.offset)]))
        if forgets:  # The engine leader has changed.
            races, read = Races(_LOST), 0
        races.note(log[read:])
        read = len(log)
        due, header = races.overwritten(), REPEATED_OFFSET
    assert {record.key: record.value for record in log} == expected
    assert races.replayed == {0, 1, 2}
