"""Figures of the switchover demo, and its verdict."""

import pytest

from clusterlink_engine.devkit.journal import Entry, EntryKind, Tally, longest_pause, placed, resent


@pytest.mark.parametrize(
    ("written", "read", "expected", "is_exact"),
    [
        ("abc", "cab", Tally(3, 3, lost=0, doubled=0, unexpected=0), True),
        ("abc", "ab", Tally(3, 2, lost=1, doubled=0, unexpected=0), False),
        ("abc", "abccc", Tally(3, 5, lost=0, doubled=2, unexpected=0), False),
        ("abc", "abcx", Tally(3, 4, lost=0, doubled=0, unexpected=1), False),
        ("abc", "abb", Tally(3, 3, lost=1, doubled=1, unexpected=0), False),
        ("", "", Tally(0, 0, lost=0, doubled=0, unexpected=0), False),
    ],
)
def test_only_each_record_once_is_exact(written: str, read: str, expected: Tally, is_exact: bool) -> None:
    tally = Tally.of(written, read)
    assert (tally, tally.is_exact) == (expected, is_exact)


EARLY, LATE = placed("a", 0, 7), placed("a", 0, 9)


@pytest.mark.parametrize(
    ("read", "log", "expected"),
    [
        pytest.param([EARLY, LATE], {LATE}, {EARLY}, id="lost and sent again"),
        pytest.param([EARLY, LATE], {EARLY, LATE}, set(), id="twice in the log"),
        pytest.param([EARLY, EARLY], {EARLY}, set(), id="read twice at one offset"),
        pytest.param([EARLY], set(), set(), id="lost and not sent again"),
        pytest.param([EARLY], {LATE}, set(), id="skipped at its new offset"),
    ],
)
def test_only_a_lost_record_may_be_read_again(read, log, expected):
    assert resent(read, log) == expected


def test_a_pause_ends_only_with_a_record() -> None:
    entries = [Entry(at, EntryKind.RECORD, "") for at in (0, 10, 11, 14, 15, 30)]
    entries.insert(3, Entry(12.5, EntryKind.IDLE, ""))
    assert longest_pause(entries, 9, 16) == 3
    assert longest_pause(entries, 9, 20) == 5
    assert longest_pause([], 9, 20) == 11


@pytest.mark.parametrize(("text", "kept"), [("", ""), ("an error\nof two lines", "an error of two lines")])
def test_an_entry_is_one_line(text: str, kept: str) -> None:
    assert Entry.parse(Entry(1.5, EntryKind.ERROR, text).line()) == Entry(1.5, EntryKind.ERROR, kept)
