"""Sets of offsets in the partitions of one topic. Pure."""

from collections.abc import Iterable, Mapping, Sequence

Span = tuple[int, int]
"""First offset, and the offset after the last one."""

Spans = Mapping[int, Sequence[Span]]
"""Spans by partition."""

NO_END = 2**63 - 1
"""End of a span that has all later offsets."""


def below(ends: Mapping[int, int]) -> dict[int, tuple[Span, ...]]:
    """Return all offsets below an offset of each partition."""
    return union({index: [(0, end)] for index, end in ends.items()})


def union(*sets: Spans) -> dict[int, tuple[Span, ...]]:
    """Return the offsets that any set has, in ascending order, and without empty spans or partitions."""
    indexes = sorted({index for spans in sets for index in spans})
    found = {index: _merged(span for spans in sets for span in spans.get(index, ())) for index in indexes}
    return {index: some for index, some in found.items() if some}


def without(spans: Spans, *others: Spans) -> dict[int, tuple[Span, ...]]:
    """Return the offsets of a set that no other one has."""
    removed = union(*others)
    left: dict[int, list[Span]] = {}
    for index, some in spans.items():
        left[index] = list(some)
        for low, high in removed.get(index, ()):
            before = [(first, min(end, low)) for first, end in left[index] if first < low]
            left[index] = before + [(max(first, high), end) for first, end in left[index] if end > high]
    return union(left)


def common(spans: Spans, other: Spans) -> dict[int, tuple[Span, ...]]:
    """Return the offsets that both sets have."""
    return without(spans, without(spans, other))


def contains(spans: Spans, index: int, offset: int) -> bool:
    """Return whether a set has an offset of a partition."""
    return any(first <= offset < end for first, end in spans.get(index, ()))


def size(spans: Spans) -> int:
    """Return the number of offsets."""
    return sum(end - first for some in spans.values() for first, end in some)


def _merged(spans: Iterable[Span]) -> tuple[Span, ...]:
    found: list[Span] = []
    for first, end in sorted(span for span in spans if span[0] < span[1]):
        if found and first <= found[-1][1]:
            found[-1] = found[-1][0], max(end, found[-1][1])
        else:
            found.append((first, end))
    return tuple(found)
