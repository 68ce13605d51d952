"""What the applications of the switchover demo report, and the figures that follow from it. No I/O."""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import pairwise
from typing import NamedTuple, Self


class EntryKind(StrEnum):
    """What has happened to an application."""

    IDLE = "idle"  # A producer has no record in flight, or a consumer has got partitions.
    RECORD = "record"  # A record was acknowledged, committed or read.
    ERROR = "error"  # The application saw an error, and continues.


class Entry(NamedTuple):
    """One line of an application's output. The text of a record is its value, or its `placed` value."""

    seconds: float
    kind: EntryKind
    text: str

    @classmethod
    def parse(cls, line: str) -> Self:
        """Return the entry of a line that `line` has made."""
        seconds, kind, text = line.split(" ", 2)
        return cls(float(seconds), EntryKind(kind), text)

    def line(self) -> str:
        """Return the entry as one line."""
        return f"{self.seconds:.3f} {self.kind} {' '.join(self.text.split())}"


@dataclass(frozen=True, slots=True)
class Tally:
    """Comparison of the records that were written with those that were read.

    Attributes:
        written: Records that were acknowledged or committed.
        read: Records that consumers got, with repetitions.
        lost: Written records that no consumer got.
        doubled: Repetitions among the records that were read.
        unexpected: Records that were read but not written, such as those of an aborted transaction.
    """

    written: int
    read: int
    lost: int
    doubled: int
    unexpected: int

    @classmethod
    def of(cls, written: Iterable[str], read: Iterable[str]) -> Self:
        """Compare the values of records."""
        wanted, got = set(written), Counter(read)
        return cls(len(wanted), got.total(), len(wanted - got.keys()), got.total() - len(got), len(got.keys() - wanted))

    @property
    def is_exact(self) -> bool:
        """Whether records were written, and the consumers got exactly these, each once."""
        return self.written > 0 and not (self.lost or self.doubled or self.unexpected)


def records(entries: Iterable[Entry]) -> list[Entry]:
    """Return the entries that are about records."""
    return [entry for entry in entries if entry.kind is EntryKind.RECORD]


def placed(value: str, partition: int, offset: int) -> str:
    """Return the text of a record that has a place in the log. Values are unique, and have no spaces."""
    return f"{value} at offset {offset} of partition {partition}"


def value_of(text: str) -> str:
    """Return the value in the text of a record."""
    return text.partition(" ")[0]


def resent(read: Sequence[str], log: Collection[str]) -> set[str]:
    """Return the records that were read, then lost with their cluster, and read again at the place where they are now.

    A cluster can die after a consumer has got a record and before its producer has the response. The producer must
    then send it again. All texts are `placed`.
    """
    kept = {value_of(text) for text in read if text in log}
    return {text for text in read if text not in log and value_of(text) in kept}


def longest_pause(entries: Sequence[Entry], start: float, end: float) -> float:
    """Return the longest time without a record in a period, in seconds."""
    times = [entry.seconds for entry in records(entries) if start < entry.seconds < end]
    return max(later - earlier for earlier, later in pairwise([start, *times, end]))
