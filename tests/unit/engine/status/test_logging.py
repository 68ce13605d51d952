"""Log lines that an opponent could cause without end."""

import logging

from clusterlink_engine.api import gate
from clusterlink_engine.observability.logging import _MAX_PER_MINUTE, _FloodFilter


def _record(level: int, line: int, second: float) -> logging.LogRecord:
    record = logging.LogRecord("engine", level, "source.py", line, "broker %d is away", (7,), None)
    record.created = second
    return record


def test_a_warning_that_repeats_without_end_is_left_out_until_the_next_minute() -> None:
    flood = _FloodFilter()
    records = [_record(logging.WARNING, 1, 60 + number / 1000) for number in range(10_000)]
    written = [record.getMessage() for record in records if flood.filter(record)]
    assert len(written) == _MAX_PER_MINUTE
    assert written[-1].startswith("broker 7 is away (similar lines are suppressed")
    assert flood.filter(_record(logging.WARNING, 2, 70)), "another line of the code"
    assert flood.filter(_record(logging.WARNING, 1, 120)), "the next minute"


def test_what_is_no_warning_is_left_out_only_if_there_is_very_much_of_it() -> None:
    """A source that changes the settings of 10,000 topics again and again would fill the disk."""
    flood = _FloodFilter()
    assert all(flood.filter(_record(logging.INFO, 1, 60)) for _ in range(10 * _MAX_PER_MINUTE))
    assert not flood.filter(_record(logging.INFO, 1, 60))


def test_who_changed_something_is_never_left_out() -> None:
    flood = _FloodFilter()
    record = _record(logging.INFO, 1, 60)
    record.name = gate.log.name
    assert all(flood.filter(record) for _ in range(100 * _MAX_PER_MINUTE))
