"""Compare what applications have seen with the final log. Nothing here does I/O."""

from collections import Counter, defaultdict
from itertools import pairwise
from typing import NamedTuple

_EXAMPLES = 3


class Record(NamedTuple):
    """Committed record. An acknowledgement has a negative offset if the client was not told one."""

    topic: str
    partition: int
    offset: int
    value: str


class Event(NamedTuple):
    """Line that an application has printed."""

    milliseconds: int
    role: str
    member: str
    kind: str
    details: str

    @classmethod
    def parse(cls, line):
        milliseconds, role, member, kind, details = f"{line} ".split(" ", 4)
        return cls(int(milliseconds), role, member, kind, details.strip())

    @property
    def record(self):
        topic, partition, offset, value = self.details.split()
        return Record(topic, int(partition), int(offset), value)


def of_writer(role, acknowledged, log):
    """Return the faults of a writer that has ended: the log must have exactly its acknowledged records, by number."""
    written = [record for record in log if record.value.startswith(f"{role}:")]
    offsets = {record.value: record.offset for record in written}
    moved = [
        record
        for record in acknowledged
        if record.offset >= 0 and offsets.get(record.value, record.offset) != record.offset
    ]
    return [
        *_compare([record.value for record in acknowledged], [record.value for record in written]),
        *_fault("reordered", _out_of_order(written, lambda record: int(record.value.rpartition(":")[2]))),
        *_fault("acknowledged with another offset", moved),
    ]


def of_reader(read, log):
    """Return the faults of a consumer or group: it must have read each record once, in the order of its partition."""
    return [*_compare(log, read), *_fault("reordered", _out_of_order(read, lambda record: record.offset))]


def copies(role, output):
    """Return the records that a copy loop has written, as they were in its input."""
    fields = ((record.partition, *record.value.split()) for record in output)
    return [Record(topic, index, int(offset), value) for index, name, topic, offset, value in fields if name == role]


def longest_pause(events, start, end):
    """Return the longest time in milliseconds without a record that overlaps a period."""
    times = sorted(event.milliseconds for event in events if event.kind in ("acknowledged", "read"))
    return max((later - earlier for earlier, later in pairwise(times) if later > start and earlier < end), default=0)


def _compare(expected, found):
    expected, found = Counter(expected), Counter(found)
    surplus = list((found - expected).elements())
    return [
        *_fault("lost", list(expected - found)),
        *_fault("doubled", [each for each in surplus if each in expected]),
        *_fault("unexpected", [each for each in surplus if each not in expected]),
    ]


def _out_of_order(records, position):
    """Return the records that appear for the first time after a later one of their partition."""
    partitions = defaultdict(list)
    for record in dict.fromkeys(records):
        partitions[record.topic, record.partition].append(record)
    return [b for each in partitions.values() for a, b in pairwise(each) if position(b) < position(a)]


def _fault(what, items):
    return [f"{len(items)} {what}, such as {items[:_EXAMPLES]}"] if items else []
