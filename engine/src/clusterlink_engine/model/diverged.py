"""Ranges of offsets in which a mirror has kept its own records, and lacks those of its source. Pure."""

from collections.abc import Mapping
from typing import NamedTuple

from clusterlink_engine.base.printable import day_of, some_of
from clusterlink_engine.model.spans import Spans

MAX_RANGES = 16
"""Largest number of ranges in a partition."""


class Diverged(NamedTuple):
    """Range from the offset `first` to `end` (exclusive).

    Attributes:
        entry: Offset after the last equal record. The next record of a consumer at this offset is in the range.
        ends_at: Time in milliseconds since 1970 at which retention is expected to have deleted it. 0 if it never does.
    """

    first: int
    end: int
    entry: int
    ends_at: int = 0


Ranges = Mapping[int, tuple[Diverged, ...]]
"""Ranges by partition, in ascending order."""


def size(ranges: Ranges) -> int:
    """Return the number of offsets in ranges."""
    return sum(each.end - each.first for some in ranges.values() for each in some)


def offsets(ranges: Ranges) -> Spans:
    """Return the offsets in ranges."""
    return {index: [(each.first, each.end) for each in some] for index, some in ranges.items()}


def above(ranges: Ranges, starts: Mapping[int, int]) -> dict[int, tuple[Diverged, ...]]:
    """Return the ranges that end after some log starts."""
    found = {index: tuple(each for each in some if each.end > starts.get(index, 0)) for index, some in ranges.items()}
    return {index: some for index, some in found.items() if some}


def below(ranges: Ranges, ends: Mapping[int, int]) -> dict[int, tuple[Diverged, ...]]:
    """Return the parts of ranges before the offsets at which copying continues. Other partitions keep theirs."""
    found = dict(ranges)
    for index in ranges.keys() & ends.keys():
        found[index] = tuple(
            each._replace(end=min(each.end, ends[index])) for each in ranges[index] if each.first < ends[index]
        )
    return {index: some for index, some in found.items() if some}


def joined(ranges: tuple[Diverged, ...], new: Diverged) -> tuple[Diverged, ...]:
    """Return the ranges of a partition with one at its end. No equal record lies between those that become one."""
    kept = tuple(each for each in ranges if each.end < new.entry)
    touched = [new, *ranges[len(kept) :]]
    first, entry = min(each.first for each in touched), min(each.entry for each in touched)
    return (*kept, new._replace(first=first, entry=entry))


def outside(ranges: Ranges, index: int, offset: int) -> int:
    """Return the offset that a group gets in the other log. Inside a range, it has read none of that log's records there."""
    return next((each.first for each in ranges.get(index, ()) if each.first < offset < each.end), offset)


def ahead_of(ranges: Ranges, offsets: Mapping[int, int], source_ends: Mapping[int, int]) -> int:
    """Return at how many offsets a group would not get the records of the source. `offsets` are those that it has there.

    It reads the mirror's own records in each range that it has not passed, instead of the rest of the source's.
    """
    return sum(
        each.end - each.first
        if offset < each.entry
        else max(min(each.end, source_ends.get(index, each.end)) - max(offset, each.first), 0)
        for index, offset in offsets.items()
        for each in ranges.get(index, ())
    )


def until(ends_at: int) -> str:
    """Return for how long a range lasts, as a part of a sentence."""
    if not ends_at:
        return "for ever, because the topic has no time limit"
    return f"until about {day_of(ends_at)}"


def warning(ranges: Ranges) -> str:
    """Return the warning of a mirror topic with at least one range."""
    every = [(index, each) for index, some in sorted(ranges.items()) for each in some]
    places = [
        f"{each.first} to {each.end - 1} of partition {index}"
        if each.end - each.first > 1
        else f"{each.first} of partition {index}"
        for index, each in every
    ]
    times = [each.ends_at for _, each in every]
    return (
        f"The clusters have different records at the offsets {some_of(places, 3)}, {until(all(times) and max(times))}. "
        "Consumers that have not passed them, also in groups, read other records on the mirror than at its source."
    )
