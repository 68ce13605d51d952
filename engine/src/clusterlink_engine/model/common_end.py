"""Find the offset below which two logs of a partition are equal, by reading as little as possible. Pure.

A log that was cut can have grown again to any length, so a stored offset proves nothing. But two logs that have parted do not
meet again. So an equal record shows that all before it is equal too, and the search only has to find the last one.
"""

from collections.abc import Collection, Generator, Mapping
from typing import NamedTuple

from clusterlink_engine.model.diverged import Diverged

# Offsets that are compared first. Each further step back is four times as long.
_WINDOW = 64


class WindowComparison(NamedTuple):
    """Result of a comparison of the offsets from `start` to `until` (exclusive). It ends at the first difference.

    Attributes:
        last_equal: Offset of the last record that both logs have, or None.
        differs: Whether the logs differ at `until`.
        aborted_from: First offset of the aborted transactions that were open at `start`. At most `start`.
    """

    start: int
    until: int
    last_equal: int | None = None
    differs: bool = False
    aborted_from: int = 2**63


class Common(NamedTuple):
    """Result of the search.

    Attributes:
        end: Offset below which no difference was found.
        last_equal: Offset of the last equal record below it. None if none could be shown.
        differs: Whether the logs differ at `end`. Otherwise one of them ends there.
    """

    end: int
    last_equal: int | None
    differs: bool

    @classmethod
    def assumed(cls, end: int) -> "Common":
        """Return the result for logs of which no records were compared."""
        return cls(end=end, last_equal=None, differs=False)


def compare(
    own: Mapping[int, object],
    source: Mapping[int, object],
    window: range,
    *,
    known: Collection[Diverged] = (),
    rewritten: Collection[int] = (),
    is_compacted: bool = False,
) -> WindowComparison:
    """Compare the committed records of two logs, by offset.

    Args:
        own: Records of the log that is to become the mirror.
        source: Records of its source.
        window: Offsets for which both are complete.
        known: Ranges that are left out.
        rewritten: Offsets whose records have another leader epoch than when they were copied. An application that
            processes its input again writes the same records, but not always at the same offsets.
        is_compacted: Whether a record that only one log has proves nothing.
    """
    last_equal = None
    for offset in sorted(own.keys() | source.keys()):
        if offset not in window or any(each.first <= offset < each.end for each in known):
            continue
        is_in_both = offset in own and offset in source
        if offset in rewritten or (own.get(offset) != source.get(offset) and (is_in_both or not is_compacted)):
            return WindowComparison(window.start, offset, last_equal, differs=True)
        last_equal = offset if is_in_both else last_equal
    return WindowComparison(window.start, window.stop, last_equal)


def search(low: int, expected: int, high: int) -> Generator[range, WindowComparison, Common]:
    """Yield offsets to compare, of which each look covers at least the first one, and return where the logs part.

    Args:
        low: First offset that both logs have.
        expected: Offset up to which they were equal according to the stored state. The search begins there.
        high: End of the committed records of the shorter log.
    """
    top = begin = min(max(expected, low), high)
    proof: WindowComparison | None = None
    end, step = None, _WINDOW
    while top > (floor := low if proof is None else proof.until):
        if proof is None:
            start, step = max(top - step, low), step * 4
        else:
            start = floor if top - floor <= _WINDOW else (floor + top) // 2
        look = yield from _read(start, top, to_the_end=False)
        end = look.until if look.differs else end
        if look.last_equal is None:
            top = start
        else:
            proof, top = look, look.until if look.differs else top
    last_equal = proof.last_equal if proof else None
    if proof is not None:
        # If a cut has taken the marker that committed a transaction, it is aborted now, also its older records.
        look = yield from _read(max(proof.aborted_from, low), proof.start, to_the_end=True)
        if look.differs:
            return Common(look.until, look.until - 1 if look.last_equal is None else look.last_equal, differs=True)
    if end is not None:
        return Common(end, last_equal, differs=True)
    look = yield from _read(begin, high, to_the_end=True)
    return Common(min(look.until, high), last_equal if look.last_equal is None else look.last_equal, look.differs)


def _read(start: int, end: int, *, to_the_end: bool) -> Generator[range, WindowComparison, WindowComparison]:
    """Compare up to the first difference. Without `to_the_end`, the first look with an equal record is enough."""
    total = WindowComparison(start, start)
    while total.until < end and not total.differs and (to_the_end or total.last_equal is None):
        look = yield range(total.until, end)
        last_equal = total.last_equal if look.last_equal is None else look.last_equal
        total = WindowComparison(
            start, look.until, last_equal, look.differs, min(total.aborted_from, look.aborted_from)
        )
    return total
