"""The judge must see each kind of fault, or the other tests prove nothing."""

import pytest

from tests.switchover import judge
from tests.switchover.judge import Event, Record


def _records(*numbers):
    return [Record("t", 0, number, f"w:{number}") for number in numbers]


CASES = [
    ((0, 1, 2), []),
    ((0, 2), ["1 lost"]),
    ((0, 1, 1, 2), ["1 doubled"]),
    ((0, 2, 1), ["1 reordered"]),
    ((0, 1, 2, 3), ["1 unexpected"]),
]


@pytest.mark.parametrize(("found", "faults"), CASES)
def test_faults_are_named(found, faults):
    expected, found = _records(0, 1, 2), _records(*found)
    for verdict in (judge.of_writer("w", expected, found), judge.of_reader(found, expected)):
        assert [fault.partition(",")[0] for fault in verdict] == faults


@pytest.mark.parametrize(("offset", "faults"), [(-1, 0), (0, 0), (7, 1)])
def test_an_acknowledged_offset_must_be_that_of_the_log(offset, faults):
    assert len(judge.of_writer("w", [Record("t", 0, offset, "w:0")], _records(0))) == faults


def test_a_pause_counts_if_it_overlaps_the_period():
    events = [Event.parse(f"{time} r 0 read t 0 0 w:0") for time in (0, 900, 1000, 1500, 1600)]
    assert judge.longest_pause(events, 950, 1200) == 500
