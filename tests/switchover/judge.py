"""Compare what applications have seen with the final log. Nothing here does I/O.

The rules are on records. With millions of them, `suspects` first removes the partitions whose runs show that all is well.
"""

from collections import Counter, defaultdict
from itertools import groupby, pairwise
from operator import itemgetter
from typing import NamedTuple

_EXAMPLES = 3


class Record(NamedTuple):
    """Committed record. An acknowledgement has a negative offset if the client was not told one."""

    topic: str
    partition: int
    offset: int
    value: str


class Run(NamedTuple):
    """Records of one writer with consecutive offsets and numbers. Each has the value `writer:number`."""

    topic: str
    partition: int
    offset: int
    writer: str
    number: int
    length: int

    def records(self):
        topic, partition, offset, writer, number, length = self
        return [Record(topic, partition, offset + step, f"{writer}:{number + step}") for step in range(length)]


def runs_of(records):
    """Return records as runs, in their order. A record may be a plain tuple."""
    runs, following = [], None
    for record in records:
        topic, partition, offset, value = record
        if record != following:
            writer, _, digits = value.partition(":")
            runs.append(run := [topic, partition, offset, writer, int(digits or 0), 0])
        run[5] += 1
        following = topic, partition, offset + 1, f"{writer}:{run[4] + run[5]}"
    return [Run(*run) for run in runs]


def suspects(seen, log):
    """Return the records of two lists of runs, without the partitions in which both are the same and in order."""
    seen, log = _by_partition(seen), _by_partition(log)
    places = [place for place in {*seen, *log} if seen[place] != log[place] or not _is_in_order(log[place])]
    return [
        [record for place in sorted(places) for run in runs[place] for record in run.records()] for runs in (seen, log)
    ]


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
        *fault("reordered", _out_of_order(written, lambda record: int(record.value.rpartition(":")[2]))),
        *fault("acknowledged with another offset", moved),
    ]


def of_reader(read, log):
    """Return the faults of a consumer or group: it must have read each record once, in the order of its partition."""
    return [*_compare(log, read), *fault("reordered", _out_of_order(read, lambda record: record.offset))]


def copies(output):
    """Return the runs that each consume-transform-produce application has written, as they were in its input."""
    found = defaultdict(list)
    for role, records in groupby(map(_original, output), itemgetter(0)):
        found[role] += runs_of(map(itemgetter(1), records))
    return found


def _original(copy):
    _, partition, _, text = copy
    role, topic, offset, value = text.split()
    return role, (topic, partition, int(offset), value)


def _by_partition(runs):
    """Return the runs of each partition, each as long as possible. So equal records make equal lists."""
    partitions = defaultdict(list)
    for run in runs:
        earlier = partitions[run.topic, run.partition]
        last = earlier[-1] if earlier else None
        if last and (last.offset + last.length, last.writer, last.number + last.length) == run[2:5]:
            earlier[-1] = last._replace(length=last.length + run.length)
        else:
            earlier.append(run)
    return partitions


def _is_in_order(runs):
    offset, numbers = 0, Counter()
    for run in runs:
        if run.offset < offset or run.number < numbers[run.writer]:
            return False
        offset, numbers[run.writer] = run.offset + run.length, run.number + run.length
    return True


def _compare(expected, found):
    expected, found = Counter(expected), Counter(found)
    surplus = list((found - expected).elements())
    return [
        *fault("lost", list(expected - found)),
        *fault("doubled", [each for each in surplus if each in expected]),
        *fault("unexpected", [each for each in surplus if each not in expected]),
    ]


def _out_of_order(records, position):
    """Return the records that appear for the first time after a later one of their partition."""
    partitions = defaultdict(list)
    for record in dict.fromkeys(records):
        partitions[record.topic, record.partition].append(record)
    return [b for each in partitions.values() for a, b in pairwise(each) if position(b) < position(a)]


def fault(kind, items):
    """Return a list with one fault that counts the items, or an empty one."""
    return [f"{len(items)} {kind}, such as {items[:_EXAMPLES]}"] if items else []


def count_and_kind(text):
    """Return the number of items and the kind of a fault."""
    count, kind = text.partition(", such as ")[0].split(" ", 1)
    return int(count), kind
