"""Tables with which gateways continue the producers of a route on another cluster. No I/O.

All values in the tables are those that the clients know. Times are milliseconds since 1970.

After a switchover, lookups are a cache of the logs. After a failover, they are the only record of the last batches,
because the old cluster is gone. They then stay as long as their entries, if there is room.
"""

import zlib
from collections.abc import Container, Iterable, Mapping, Sequence
from typing import NamedTuple

from clusterlink_engine.model.doubts import SEQUENCES, DoubtResult, FetchedBatch, SequenceKey, last_batches
from clusterlink_engine.model.producer_ids import virtual_id, writer_of, written_id
from clusterlink_engine.model.routes import (
    MAX_TABLE_ENTRIES,
    MovedTransactionalId,
    PreparedId,
    ProducerSequence,
    ProducerTables,
)

# The record of a route has two sets of tables during a switchover, and brokers limit its compressed size to 1 MiB.
MAX_TABLE_BYTES = 350_000

# Size that lookups may add to the tables that are in use, and a number of lookups that always fits into it.
_MAX_LOOKUP_BYTES = 150_000
_MAX_LOOKUPS = 1000

# A client can repeat a batch of the old cluster until its delivery timeout has passed.
_CONTINUED_MS = 10 * 60_000
# Kafka forgets a silent producer after a day too.
_SILENT_MS = 24 * 3_600_000
_SILENT_IF_FULL_MS = 3_600_000

_Pair = tuple[int, int]
"""Producer id and epoch."""


class PartitionProducer(NamedTuple):
    """What a partition remembers of a producer, in the values of the cluster.

    Attributes:
        last_sequence: Last sequence number in the epoch, or -1 if there is none.
        last_timestamp: Time of its last batch or marker. The producer can choose that of a batch.
    """

    topic: str
    partition: int
    producer_id: int
    epoch: int
    last_sequence: int
    last_timestamp: int = -1


class LookedUp(NamedTuple):
    """Lookup for an entry, and the producers that its partition had on the active cluster when it began."""

    key: SequenceKey
    lookup: DoubtResult
    producers: Sequence[PartitionProducer]


class TransactionState(NamedTuple):
    """What a coordinator knows of a transactional id.

    Attributes:
        is_open: Whether a transaction runs, or its markers are still to be written.
        has_committed: Whether the last transaction was committed. None if none has ended in this epoch.
        started_at: Start of the open transaction.
        topics: Topics of the open transaction.
    """

    producer_id: int
    epoch: int
    timeout_ms: int = 60_000
    is_open: bool = False
    has_committed: bool | None = None
    started_at: int = -1
    topics: frozenset[str] = frozenset()


def tables_after_failover(
    last: ProducerTables, fetched: Mapping[tuple[str, int], Sequence[FetchedBatch]], *, generation: int, now: int
) -> tuple[ProducerTables, bool]:
    """Return the tables for the local cluster after a failover, and whether they have room for all producers.

    Args:
        last: Tables with which the gateways have worked on the old cluster.
        fetched: By topic and partition, the last batches that the local cluster has, in the order of their offsets.
        generation: Generation of the route on the old cluster.
        now: Current time.
    """
    transactional = {moved.virtual_id for moved in last.transactional_ids}
    entries = {
        entry.key: entry
        for entry in expired(last, now).sequences
        if not entry.has_continued and entry.producer_id not in transactional
    }
    found: dict[SequenceKey, list[FetchedBatch]] = {}
    for (topic, partition), batches in fetched.items():
        for batch in batches:
            if (writer := writer_of(batch.producer_id, generation)) is not None:
                found.setdefault((topic, partition, writer), []).append(batch)
    for key, batches in found.items():
        _, epoch, newest = batches[-1]
        known = last_batches(
            {batch.last_sequence: batch for _, at, batch in batches if at == epoch}, newest.last_sequence
        )
        entries[key] = ProducerSequence(*key, epoch, newest.last_sequence, now, lookup=DoubtResult(0, now, known))
    # The batches in doubt are among the newest.
    kept = sorted(
        entries.values(), key=lambda entry: -found[entry.key][-1].batch.timestamp if entry.key in found else 0
    )
    while is_too_large(tables := ProducerTables(sequences=tuple(sorted(kept)))):
        del kept[len(kept) * 3 // 4 :]
    return tables, len(kept) == len(entries)


def next_tables(
    last: ProducerTables,
    producers: Iterable[PartitionProducer],
    transactions: Mapping[str, TransactionState],
    prepared: Mapping[str, PreparedId],
    *,
    generation: int,
    now: int,
) -> ProducerTables:
    """Return the tables for the target of a switchover.

    Args:
        last: Tables with which the gateways work on the old cluster.
        producers: Producers of the route's partitions on the old cluster, while writes are held.
        transactions: States of the route's transactional ids on the old cluster.
        prepared: Producer ids that the target has issued for all of `transactions`.
        generation: Generation of the route on the old cluster.
        now: Current time.
    """
    before = {moved.name: moved for moved in last.transactional_ids}
    moved = {
        (state.producer_id, state.epoch): _moved(name, state, before.get(name), prepared[name], generation)
        for name, state in sorted(transactions.items())
    }
    was_moved = {(entry.virtual_id, entry.virtual_epoch) for entry in before.values()}
    is_moved = {(entry.virtual_id, entry.virtual_epoch) for entry in moved.values()}
    earlier = {entry.key: entry._replace(lookup=None) for entry in expired(last, now).sequences}

    # An entry is still true if the producer has written nothing since. If it has, and the cluster has forgotten that,
    # a gateway would wait for ever for the batch after the entry.
    entries = {
        key: entry
        for key, entry in earlier.items()
        if not entry.has_continued and (_pair(entry) in is_moved or _pair(entry) not in was_moved)
    }
    for producer in producers:
        if producer.last_sequence < 0:
            continue
        shift = 0
        if (owner := moved.get((producer.producer_id, producer.epoch))) is not None:
            key, epoch = (producer.topic, producer.partition, owner.virtual_id), owner.virtual_epoch
            if key in earlier and _pair(earlier[key]) == (owner.virtual_id, epoch):
                shift = earlier[key].last_sequence + 1
        elif (writer := writer_of(producer.producer_id, generation)) is not None:
            key, epoch = (producer.topic, producer.partition, writer), producer.epoch
        else:
            continue
        entries[key] = ProducerSequence(*key, epoch, (producer.last_sequence + shift) % SEQUENCES, now)
    tables = ProducerTables(sequences=tuple(sorted(entries.values())), transactional_ids=tuple(moved.values()))
    return _without_older(tables, now, _SILENT_IF_FULL_MS) if is_too_large(tables) else tables


def _moved(
    name: str, state: TransactionState, before: MovedTransactionalId | None, prepared: PreparedId, generation: int
) -> MovedTransactionalId:
    if before is None or (before.active_id, before.active_epoch) != (state.producer_id, state.epoch):
        virtual = virtual_id(state.producer_id, generation)
        return MovedTransactionalId(name, virtual, state.epoch, *prepared, bool(state.has_committed))
    has_committed = before.has_committed if state.has_committed is None else state.has_committed
    return MovedTransactionalId(name, before.virtual_id, before.virtual_epoch, *prepared, has_committed)


def _pair(entry: ProducerSequence) -> _Pair:
    return entry.producer_id, entry.epoch


def continued(
    tables: ProducerTables, producers: Iterable[PartitionProducer], *, generation: int, now: int
) -> ProducerTables:
    """Return the tables with `has_continued` for the producers that have written to the active cluster."""
    active = {
        (moved.virtual_id, moved.virtual_epoch): (moved.active_id, moved.active_epoch)
        for moved in tables.transactional_ids
    }
    written = {
        (producer.topic, producer.partition, producer.producer_id): (producer.epoch, producer.last_sequence)
        for producer in producers
    }

    def marked(entry: ProducerSequence) -> ProducerSequence:
        producer_id, epoch = active.get(_pair(entry)) or (written_id(entry.producer_id, generation), entry.epoch)
        # A later epoch counts too, because the broker then rejects all batches of the entry's epoch.
        has_written = written.get((entry.topic, entry.partition, producer_id), (-1, -1)) >= (epoch, 0)
        return entry._replace(has_continued=True, since=now) if has_written and not entry.has_continued else entry

    return tables.model_copy(update={"sequences": tuple(map(marked, tables.sequences))})


def looked_up(
    tables: ProducerTables, found: Sequence[LookedUp], *, generation: int, is_after_failover: bool = False
) -> ProducerTables:
    """Return the tables with new lookups, and without the oldest ones if there are too many."""
    producers = [producer for result in found for producer in result.producers]
    tables = continued(tables, producers, generation=generation, now=max(result.lookup.at for result in found))
    entries = {entry.key: entry for entry in tables.sequences}
    for key, lookup, others in found:
        if (entry := entries.get(key)) is not None:
            entries[key] = entry._replace(lookup=lookup)
            written = written_id(entry.producer_id, generation)
            if any(other.producer_id == written and other.epoch > entry.epoch for other in others):
                del entries[key]  # The broker refuses all batches of the entry's epoch by itself.
    tables = tables.model_copy(update={"sequences": tuple(entries.values())})
    by_age = sorted((entry.lookup.at, entry.key) for entry in tables.sequences if entry.lookup)
    excess = [key for _, key in by_age[:-_MAX_LOOKUPS]]
    while excess and (not is_after_failover or _stored_bytes(tables) > MAX_TABLE_BYTES + _MAX_LOOKUP_BYTES):
        tables, excess = _without_lookups(tables, set(excess[:_MAX_LOOKUPS])), excess[_MAX_LOOKUPS:]
    return tables


def expired(tables: ProducerTables, now: int, *, is_after_failover: bool = False) -> ProducerTables:
    """Return the tables without the entries and lookups that are no longer needed.

    The entries of transactional producers stay, because gateways lower the sequence numbers by them.
    """
    tables = _without_older(tables, now, _SILENT_MS)
    if is_after_failover:
        return tables
    stale = {entry.key for entry in tables.sequences if entry.lookup and now - entry.lookup.at >= _CONTINUED_MS}
    return _without_lookups(tables, stale)


def _without_lookups(tables: ProducerTables, keys: Container[SequenceKey]) -> ProducerTables:
    sequences = tuple(entry._replace(lookup=None) if entry.key in keys else entry for entry in tables.sequences)
    return tables.model_copy(update={"sequences": sequences})


def _without_older(tables: ProducerTables, now: int, silent_ms: int) -> ProducerTables:
    transactional = {(moved.virtual_id, moved.virtual_epoch) for moved in tables.transactional_ids}
    kept = tuple(
        entry
        for entry in tables.sequences
        if _pair(entry) in transactional or now - entry.since < (_CONTINUED_MS if entry.has_continued else silent_ms)
    )
    return tables.model_copy(update={"sequences": kept})


def entry_count(tables: ProducerTables) -> int:
    """Return the number of entries in both tables."""
    return len(tables.sequences) + len(tables.transactional_ids)


def is_too_large(tables: ProducerTables) -> bool:
    """Return whether the tables do not fit into the record of a route."""
    return entry_count(tables) > MAX_TABLE_ENTRIES or _stored_bytes(tables) > MAX_TABLE_BYTES


def _stored_bytes(tables: ProducerTables) -> int:
    return len(zlib.compress(tables.model_dump_json().encode(), level=1))


def size_problem(tables: ProducerTables) -> str:
    """Return the sentences for a user about tables that are too large."""
    return (
        f"The producers of the route need {entry_count(tables):,} entries, one for each transactional id and one for each "
        f"producer and partition. The limit is {MAX_TABLE_ENTRIES:,} entries and {MAX_TABLE_BYTES // 1000} KB after "
        "compression. Divide the topics among several routes. If many of the producers have stopped, lower "
        "producer.id.expiration.ms on the brokers, so that they forget them."
    )
