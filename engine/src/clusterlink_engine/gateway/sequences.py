"""What a broker would do with a batch of a producer that has written to the partition before a switchover. No I/O.

The active cluster does not know such a producer, and takes any sequence number as its first one. So it would write a
repeated batch again. It would also let a batch overtake the first, and a client would take the refusal of the first for
a success. After a failover, the table can lack such a producer, so its batches are kept in order without an entry too.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable
from enum import Enum, auto
from typing import Final, NamedTuple

from clusterlink_engine.gateway.recent_names import RecentNames
from clusterlink_engine.model.doubts import MAX_DOUBTS, SEQUENCES, SequenceKey, WrittenBatch, is_behind, settles
from clusterlink_engine.model.producer_ids import is_from_before
from clusterlink_proto import v1

# Pairs of producer and partition that are known to have continued, in 63 MB. A forgotten one costs its client a retry.
_MAX_CONTINUED: Final = 500_000

# Pairs whose lowest batch is remembered. Further ones get AGAIN until there is room.
_MAX_LOWEST: Final = 50_000

# Time after which a lowest batch that is not repeated is forgotten. Its client has given it up, or has sent it to another
# gateway. This must exceed five waits for the engine in `rules.moved_batches`.
_LOWEST_SECONDS: Final = 20.0


class MovedBatch(NamedTuple):
    """Batch that the active cluster cannot judge by itself, in the values of the client."""

    key: SequenceKey
    epoch: int
    sequence: int
    records: int
    is_transactional: bool
    is_pipelined: bool = True
    """Whether its client can have other batches of the partition in flight."""


class Verdict(Enum):
    """What happens to a batch that is not known to be in the log."""

    SEND = auto()
    OUT_OF_ORDER = auto()
    OLD_EPOCH = auto()
    IN_DOUBT = auto()
    """The engine has to look at the logs."""
    AGAIN = auto()
    """The client has to repeat its batches, which shows its first one."""


class _Rank(Enum):
    """Place of a batch among those that its producer has sent."""

    LATER = auto()
    LOWEST = auto()
    """Earlier ones may still be on their way."""
    FIRST = auto()


class _Lowest(NamedTuple):
    """Lowest batch that a producer has sent. `doubt_id` is from its first request, and `sent_at` from its latest."""

    epoch: int
    sequence: int
    doubt_id: int
    sent_at: float


class Sequences:
    """Table of the last sequence numbers from before a switchover.

    Attributes:
        entries: The table.
        continued: Keys whose producer has written to the active cluster.
        has_news: Whether there are doubts that no report has had yet.
    """

    def __init__(self, desired: v1.GatewayOrders, clock: Callable[[], float]) -> None:
        """Start the generation of a desired state, without entries."""
        self._generation, self._failover_generation = desired.generation, desired.failover_generation
        self._is_failover = desired.generation == desired.failover_generation
        self._has_gaps = self._is_failover and not desired.has_exact_sequences  # Lost batches may follow the entries.
        self._clock = clock
        self._lowest: OrderedDict[SequenceKey, _Lowest] = OrderedDict()  # The least recently sent first.
        self.entries: dict[SequenceKey, v1.ProducerSequence] = {}
        self.continued = RecentNames(_MAX_CONTINUED)
        self.has_news = False
        self._doubts: dict[int, tuple[MovedBatch, float]] = {}

    def follow(self, entries: Iterable[v1.ProducerSequence]) -> None:
        """Apply the table of a new desired state in the same generation."""
        self.entries = {(entry.topic, entry.partition, entry.producer_id): entry for entry in entries}
        self.note_written(key for key, entry in self.entries.items() if entry.has_continued)

    def note_written(self, keys: Iterable[SequenceKey]) -> None:
        """Register that the active cluster has batches of producers, so that it keeps their later ones in order."""
        for key in keys:
            self.continued.add(key)
            self._lowest.pop(key, None)

    def is_routine(self, key: SequenceKey, epoch: int, sequence: int, *, is_transactional: bool) -> bool:
        """Return whether the active cluster can judge a batch by itself."""
        entry = self.entries.get(key)
        if entry is None:
            is_lost = is_from_before(key[2], self._failover_generation, self._generation)
            return not is_lost or is_transactional or key in self.continued
        if key not in self.continued:
            return is_transactional and epoch != entry.epoch  # The coordinator knows which epoch is valid.
        return is_transactional or epoch != entry.epoch or not is_behind(sequence, entry.last_sequence)

    def judge(self, batch: MovedBatch, doubt_id: int, *, may_write: bool = True) -> Verdict | WrittenBatch:
        """Register a batch, and return the verdict, or the batch in the log that it repeats.

        Args:
            batch: The batch.
            doubt_id: That of `ask`. It is the same in all calls for one request.
            may_write: Whether the leader has shown that the client may write. Until then, the batch takes no memory.
        """
        if self.is_routine(batch.key, batch.epoch, batch.sequence, is_transactional=batch.is_transactional):
            return Verdict.SEND
        entry = self.entries.get(batch.key)
        if entry is None:
            rank = self._note_sent(batch, doubt_id, may_add=may_write)
            is_first = rank is _Rank.FIRST or (rank is _Rank.LOWEST and batch.sequence == 0)
            return Verdict.SEND if is_first else Verdict.AGAIN
        if batch.epoch < entry.epoch:
            return Verdict.OLD_EPOCH
        is_current = entry.doubt_id == doubt_id
        if batch.epoch == entry.epoch and is_behind(batch.sequence, entry.last_sequence):
            return self._judge_repeated(batch, entry, is_current=is_current)
        rank = self._note_sent(batch, doubt_id, may_add=may_write) if self._is_failover else _Rank.FIRST
        if batch.sequence == ((entry.last_sequence + 1) % SEQUENCES if batch.epoch == entry.epoch else 0):
            return Verdict.SEND
        if self._has_gaps and rank is not _Rank.LATER:
            return Verdict.SEND if rank is _Rank.FIRST else Verdict.AGAIN
        if not is_current:  # The first batch may have gone through another gateway, or its response was lost.
            return Verdict.IN_DOUBT
        # Ask for a repeat first, because after OUT_OF_ORDER librdkafka would double its unconfirmed batches in a new epoch.
        return Verdict.OUT_OF_ORDER if rank is _Rank.FIRST else Verdict.AGAIN

    def _note_sent(self, batch: MovedBatch, doubt_id: int, *, may_add: bool) -> _Rank:
        """Register a batch. A client repeats its batches in their order, so a lowest one that it repeats is its first."""
        if not batch.is_pipelined:
            return _Rank.FIRST  # A retry would do harm, because kafkajs then reuses the sequences of other partitions.
        now = self._clock()
        while self._lowest and next(iter(self._lowest.values())).sent_at + _LOWEST_SECONDS <= now:
            self._lowest.popitem(last=False)
        sent, lowest = _Lowest(batch.epoch, batch.sequence, doubt_id, now), self._lowest.get(batch.key)
        if lowest is None:
            if not may_add or len(self._lowest) >= _MAX_LOWEST:
                return _Rank.LOWEST
        elif (batch.epoch, batch.sequence) == (lowest.epoch, lowest.sequence):
            sent = lowest._replace(sent_at=now)
        elif batch.epoch < lowest.epoch or (
            batch.epoch == lowest.epoch and not is_behind(batch.sequence, lowest.sequence)
        ):
            return _Rank.LATER
        self._lowest[batch.key] = sent
        self._lowest.move_to_end(batch.key)
        return _Rank.LOWEST if sent.doubt_id == doubt_id else _Rank.FIRST

    def _judge_repeated(
        self, batch: MovedBatch, entry: v1.ProducerSequence, *, is_current: bool
    ) -> Verdict | WrittenBatch:
        has_continued = batch.key in self.continued
        refusal = Verdict.SEND if has_continued else Verdict.OUT_OF_ORDER
        # All transactions have ended before the switchover, so a success would claim records for the wrong transaction.
        # sarama can repeat a batch with more records, which a success would lose.
        if batch.is_transactional or not is_behind(batch.sequence + batch.records - 1, entry.last_sequence):
            return refusal
        known = [WrittenBatch(each.sequence, each.records, each.offset, each.timestamp) for each in entry.batches]
        for written in known:
            if (written.sequence, written.records) == (batch.sequence, batch.records):
                # Each later batch makes a broker forget one.
                return written if is_current or not has_continued else Verdict.IN_DOUBT
        return refusal if settles(known, batch.sequence) else Verdict.IN_DOUBT

    def ask(self, doubt_id: int, batch: MovedBatch, until: float) -> None:
        """Name a batch in the reports until a time, if there is room."""
        if doubt_id not in self._doubts and len(self._doubts) < MAX_DOUBTS:
            self._doubts[doubt_id], self.has_news = (batch, until), True

    def withdraw(self, doubt_id: int) -> None:
        """Stop naming a batch in the reports."""
        self._doubts.pop(doubt_id, None)

    def report(self, now: float) -> list[v1.BatchInDoubt]:
        """Return the doubts for a report. Those of closed connections are not withdrawn, and end here."""
        self._doubts = {doubt_id: doubt for doubt_id, doubt in self._doubts.items() if now < doubt[1]}
        self.has_news = False
        return [
            v1.BatchInDoubt(
                id=doubt_id,
                topic=batch.key[0],
                partition=batch.key[1],
                producer_id=batch.key[2],
                epoch=batch.epoch,
                sequence=batch.sequence,
            )
            for doubt_id, (batch, _) in self._doubts.items()
        ]
