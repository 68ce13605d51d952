"""A partition's log as a broker keeps it.

The broker's rules are those of Kafka's `ProducerAppendInfo` and `ProducerStateEntry`: a batch with the sequences of one of the
last five counts as a duplicate, else its first sequence must follow the last one in its epoch; a lower epoch is refused, a
higher one begins with sequence 0; `FirstSequence` says what a broker takes that remembers nothing of the producer id. A marker
takes one offset, is never a duplicate, and is refused if its epoch or its generation is below what is remembered. The marker
of an empty transaction has another producer id, so it is always appended and leaves no trace in what is remembered.
"""

from collections import deque
from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple

from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader
from clusterlink_engine.core.events import NO_MARKER, AppendError, Producer
from clusterlink_engine.core.memory import Memory

PRODUCER_ID = 7
TRANSACTION_PRODUCER_ID = 8
MODULUS = 2**31

MARKER = -2


class FirstSequence(Enum):
    """The first sequence that a broker takes from a producer id of which it remembers nothing."""

    ANY = "any, as Kafka 2.5 to 4.4 do"
    ZERO_IF_NEVER_WRITTEN = "0 on a partition that was never written, as Kafka 4.5 does (KAFKA-15591)"
    ZERO = "always 0, as apache/kafka#22619 proposes"


class Entry(NamedTuple):
    """A batch in the log.

    `source` is its base offset at the source, -1 if another client wrote it. `sequence` is MARKER for a marker, which may stand
    at every offset that has no records.
    """

    base: int
    size: int
    source: int
    sequence: int
    epoch: int = 0
    is_filler: bool = False
    producer_id: int = PRODUCER_ID


class Request(NamedTuple):
    """A batch on its way, or a marker."""

    source: int
    size: int
    epoch: int
    sequence: int
    generation: int = 0
    is_filler: bool = False
    producer_id: int = PRODUCER_ID


class Response(NamedTuple):
    """The response to a batch; or, with `is_marker`, to the last marker of a gap."""

    appended: AppendError | None
    base: int
    is_marker: bool = False


@dataclass
class Broker:
    """The log and what is remembered of our producer id: the last batches in order, none if it is forgotten.

    `memory` is what the state topic has of the partition, and `warnings` what operators see. Without
    `allows_markers`, writers fill gaps with empty transactions.
    """

    first_sequence: FirstSequence = FirstSequence.ANY
    allows_markers: bool = True
    log_start: int = 0
    log_start_on_disk: int = 0
    memory: Memory = field(default_factory=Memory)
    warnings: list[str] = field(default_factory=list)
    entries: list[Entry] = field(default_factory=list)
    remembered: deque[Entry] = field(default_factory=lambda: deque(maxlen=5))
    epoch: int = -1
    generation: int = -1
    misplaced: int = 0
    most_in_flight: int = 0  # batches of one writer
    watermark: int = 0
    visible: frozenset[int] = frozenset()  # offsets that have records at the source, if it has gaps
    foreign_from: int | None = None

    @property
    def end(self) -> int:
        return self.entries[-1].base + self.entries[-1].size if self.entries else 0

    @property
    def producer(self) -> Producer | None:
        if self.epoch < 0:
            return None
        if not self.remembered:
            return Producer(self.epoch, -1)
        last = self.remembered[-1]
        return Producer(self.epoch, (last.sequence + last.size - 1) % MODULUS)

    def produce(self, request: Request) -> tuple[AppendError | None, int]:
        """Append a batch, or return why not, as in a Produce response."""
        if request.sequence == MARKER:
            return self._mark(request)
        if request.epoch < self.epoch:
            return AppendError.NOT_NOW, -1  # INVALID_PRODUCER_EPOCH
        if request.epoch > self.epoch >= 0:
            if request.sequence:
                return AppendError.OUT_OF_SEQUENCE, -1
            self.remembered.clear()
            return self._append(request)
        for entry in self.remembered:
            if (entry.sequence, entry.size) == (request.sequence, request.size):
                return None, entry.base
        last = self.producer
        if last is None:
            must_be_0 = self.first_sequence is FirstSequence.ZERO or (
                self.first_sequence is FirstSequence.ZERO_IF_NEVER_WRITTEN and not self.entries
            )
            if request.sequence and must_be_0:
                return AppendError.OUT_OF_SEQUENCE, -1  # OUT_OF_ORDER_SEQUENCE_NUMBER, UNKNOWN_PRODUCER_ID
        elif request.sequence != last.next_sequence:
            return AppendError.OUT_OF_SEQUENCE, -1  # OUT_OF_ORDER_SEQUENCE_NUMBER
        return self._append(request)

    def _append(self, request: Request) -> tuple[AppendError | None, int]:
        entry = Entry(self.end, request.size, request.source, request.sequence, request.epoch, request.is_filler)
        self.epoch = request.epoch
        self.entries.append(entry)
        self.remembered.append(entry)
        self.misplaced += entry.base != entry.source
        return None, entry.base

    def _mark(self, request: Request) -> tuple[AppendError | None, int]:
        if request.producer_id == PRODUCER_ID:
            if request.epoch < self.epoch or request.generation < self.generation:
                return AppendError.NOT_NOW, -1  # INVALID_PRODUCER_EPOCH, TRANSACTION_COORDINATOR_FENCED
            if request.epoch > self.epoch:
                self.remembered.clear()
            self.epoch, self.generation = request.epoch, request.generation
        self.entries.append(Entry(self.end, 1, request.source, MARKER, request.epoch, producer_id=request.producer_id))
        self.misplaced += self.entries[-1].base in self.visible
        return None, self.entries[-1].base

    def repeat_marker(self) -> bool:
        """Write the marker at the end of the log a second time; return whether there is one."""
        last = self.entries[-1] if self.entries else None
        if last is None or last.sequence != MARKER:
            return False
        self._mark(Request(self.end, 1, last.epoch, MARKER, self.generation, producer_id=last.producer_id))
        self.watermark = self.end
        return True

    def foreign(self, count: int) -> None:
        """Write as another client."""
        if self.foreign_from is None:
            self.foreign_from = self.end
        self.entries.append(Entry(self.end, count, -1, -1, producer_id=99))

    def crash(self) -> None:
        """Restart the only replica. Its log starts where the disk says."""
        self.log_start = self.log_start_on_disk

    def forget(self) -> None:
        """Let the newest record of the producer become a day old."""
        self.remembered.clear()
        self.epoch = self.generation = -1

    def truncate(self) -> None:
        """Lose the last batch by an unclean election. The producer state is rebuilt from the log."""
        self.entries.pop()
        ours = [entry for entry in self.entries if entry.producer_id == PRODUCER_ID]
        self.epoch = ours[-1].epoch if ours else -1
        of_epoch = (entry for entry in ours if entry.epoch == self.epoch and entry.sequence != MARKER)
        self.remembered = deque(of_epoch, maxlen=5)
        self.watermark = min(self.watermark, self.end)

    def marker_ids(self, first: int) -> frozenset[int]:
        """Return who wrote the markers from an offset on, as a probe reads it."""
        entries = [entry for entry in self.entries if entry.base + entry.size > first]
        return frozenset(entry.producer_id if entry.sequence == MARKER else NO_MARKER for entry in entries)

    def last_batch(self) -> BatchHeader | None:
        """Return the header of the last batch, as a fetch would return it."""
        if not self.entries:
            return None
        last = self.entries[-1]
        is_marker = last.sequence == MARKER
        return BatchHeader(
            base_offset=last.base,
            last_offset=last.base + last.size - 1,
            records=last.size,
            attributes=CONTROL_BIT if is_marker else 0,
            magic=2,
            size=100,
            producer_id=last.producer_id,
            producer_epoch=last.epoch,
            base_sequence=-1 if is_marker else last.sequence,
        )
