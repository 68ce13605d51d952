"""The tables of a switchover stay true for each producer, also over many switchovers."""

import secrets
from collections.abc import Mapping, Sequence

import pytest

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model.doubts import DoubtResult, WrittenBatch, last_batches, settles
from clusterlink_engine.model.producer_ids import is_written_by, virtual_id, written_id
from clusterlink_engine.model.route_tables import (
    LookedUp,
    PartitionProducer,
    TransactionState,
    continued,
    expired,
    is_too_large,
    looked_up,
    next_tables,
    size_problem,
)
from clusterlink_engine.model.routes import (
    MAX_TABLE_ENTRIES,
    MovedTransactionalId,
    PreparedId,
    ProducerSequence,
    ProducerTables,
    Route,
)
from clusterlink_engine.state import records

_MINUTE, _HOUR, _DAY = 60_000, 3_600_000, 86_400_000
_CLIENT = virtual_id(7, 1)
_NONE = ProducerTables()

# The client has the pair (_CLIENT, 3), which is (20, 0) on the active cluster.
_MOVED = ProducerTables(
    sequences=(ProducerSequence("orders", 0, _CLIENT, 3, 99), ProducerSequence("orders", 1, _CLIENT, 3, 9)),
    transactional_ids=(MovedTransactionalId("tx", _CLIENT, 3, 20, 0, True),),
)


def _next(
    last: ProducerTables,
    producers: Sequence[PartitionProducer] = (),
    transactions: Mapping[str, TransactionState] | None = None,
    *,
    generation: int = 2,
    now: int = 0,
) -> ProducerTables:
    return next_tables(last, producers, transactions or {}, {"tx": PreparedId(30, 5)}, generation=generation, now=now)


def _plain(last_sequence: int, generation: int = 2, epoch: int = 0) -> PartitionProducer:
    return PartitionProducer("orders", 0, written_id(_CLIENT, generation), epoch, last_sequence)


def _table(since: int = 0, *, has_continued: bool = False) -> ProducerTables:
    return ProducerTables(sequences=(ProducerSequence("orders", 0, _CLIENT, 0, 41, since, has_continued),))


def test_an_entry_has_the_id_that_the_client_knows() -> None:
    assert _next(_NONE, [_plain(41, 1)], generation=1, now=5) == _table(5)


def test_other_producers_and_earlier_visits_get_no_entry() -> None:
    others = [PartitionProducer("orders", 0, 7, 0, 500), _plain(41, generation=1), _plain(-1, generation=3)]
    assert _next(_NONE, others, generation=3) == _NONE


@pytest.mark.parametrize("epoch", [0, 1])
def test_a_newer_write_replaces_the_entry_without_a_shift(epoch: int) -> None:
    found = _next(_table(has_continued=True), [_plain(50, epoch=epoch)], now=9)
    assert found.sequences == (ProducerSequence("orders", 0, _CLIENT, epoch, 50, 9),)


def test_the_entry_of_a_silent_producer_is_carried_over_with_its_age() -> None:
    assert _next(_table(5), now=_HOUR) == _table(5)
    assert _next(_table(5), now=_DAY + 5) == _NONE


def test_an_entry_is_dropped_if_the_cluster_has_forgotten_later_writes() -> None:
    assert _next(_table(has_continued=True)) == _NONE


@pytest.mark.parametrize("has_committed", [True, False, None])
def test_a_transactional_id_is_shown_with_the_tag_of_its_generation(has_committed: bool | None) -> None:
    state = TransactionState(7, 3, has_committed=has_committed)
    producers = [PartitionProducer("orders", 0, 7, 3, 99), PartitionProducer("orders", 1, 7, 2, 5)]
    found = _next(_NONE, producers, {"tx": state}, generation=1)
    assert found.transactional_ids == (MovedTransactionalId("tx", _CLIENT, 3, 30, 5, bool(has_committed)),)
    assert found.sequences == (ProducerSequence("orders", 0, _CLIENT, 3, 99),)


def test_the_shift_of_a_moved_producer_is_added_back() -> None:
    producers = [PartitionProducer("orders", 0, 20, 0, 4), PartitionProducer("orders", 2, 20, 0, 6)]
    found = _next(_MOVED, producers, {"tx": TransactionState(20, 0, has_committed=False)})
    assert found.transactional_ids == (MovedTransactionalId("tx", _CLIENT, 3, 30, 5, False),)
    assert [(entry.partition, entry.last_sequence) for entry in found.sequences] == [(0, 104), (1, 9), (2, 6)]


@pytest.mark.parametrize(("before", "written", "after"), [(2**31 - 3, 4, 2), (2**31 - 1, 0, 0), (5, 2**31 - 1, 5)])
def test_sequence_numbers_wrap_around(before: int, written: int, after: int) -> None:
    last = _MOVED.model_copy(update={"sequences": (ProducerSequence("orders", 0, _CLIENT, 3, before),)})
    found = _next(last, [PartitionProducer("orders", 0, 20, 0, written)], {"tx": TransactionState(20, 0)})
    assert [entry.last_sequence for entry in found.sequences] == [after]


def test_a_silent_transactional_producer_keeps_its_entries_and_its_last_result() -> None:
    marker = PartitionProducer("orders", 0, 20, 0, -1)
    found = _next(_MOVED, [marker], {"tx": TransactionState(20, 0)}, now=3 * _DAY)
    assert found.sequences == _MOVED.sequences
    assert found.transactional_ids[0].has_committed


def test_a_restarted_transactional_producer_begins_without_a_shift() -> None:
    found = _next(_MOVED, [PartitionProducer("orders", 0, 20, 1, 4)], {"tx": TransactionState(20, 1)})
    assert found.transactional_ids == (MovedTransactionalId("tx", virtual_id(20, 2), 1, 30, 5, False),)
    assert found.sequences == (ProducerSequence("orders", 0, virtual_id(20, 2), 1, 4),)


def test_an_expired_transactional_id_takes_its_entries_with_it() -> None:
    assert _next(_MOVED) == _NONE


@pytest.mark.parametrize(
    ("producer", "has_continued"),
    [(_plain(42), True), (_plain(0, epoch=1), True), (_plain(41, generation=4), False), (_plain(-1), False)],
)
def test_a_producer_has_continued_if_it_has_written_in_this_generation(
    producer: PartitionProducer, has_continued: bool
) -> None:
    found = continued(_table(), [producer], generation=2, now=8)
    assert found == _table(8 if has_continued else 0, has_continued=has_continued)
    assert continued(found, [producer], generation=2, now=9) == found


def test_a_transactional_producer_continues_with_its_active_pair() -> None:
    producers = [PartitionProducer("orders", 0, 20, 0, 0), PartitionProducer("orders", 1, 20, 0, -1)]
    found = continued(_MOVED, producers, generation=2, now=8)
    assert [entry.has_continued for entry in found.sequences] == [True, False]
    assert expired(found, 3 * _DAY) == found


def test_an_earlier_visit_of_a_transactional_id_does_not_count() -> None:
    tables = _next(_MOVED, [], {"tx": TransactionState(20, 0)})
    assert continued(tables, [PartitionProducer("orders", 0, 30, 4, 99)], generation=3, now=8) == tables


@pytest.mark.parametrize(("has_continued", "lifetime"), [(True, 10 * _MINUTE), (False, _DAY)])
def test_entries_without_transactions_expire(has_continued: bool, lifetime: int) -> None:
    tables = _table(5, has_continued=has_continued)
    assert expired(tables, lifetime + 4) == tables
    assert expired(tables, lifetime + 5) == _NONE


def _many(count: int, topic: str = "orders") -> ProducerTables:
    return ProducerTables(sequences=tuple(ProducerSequence(topic, 1 + index, _CLIENT, 0, 1) for index in range(count)))


def test_tables_are_limited_by_entries_and_by_bytes() -> None:
    assert not is_too_large(_many(MAX_TABLE_ENTRIES))
    assert is_too_large(_many(MAX_TABLE_ENTRIES + 1))
    names = (secrets.token_hex(100) for _ in range(MAX_TABLE_ENTRIES // 2))
    assert is_too_large(ProducerTables(sequences=tuple(ProducerSequence(name, 0, _CLIENT, 0, 1) for name in names)))
    assert "need 12 entries" in size_problem(_many(12))


def test_full_tables_drop_only_producers_that_have_been_silent_for_an_hour() -> None:
    full = _many(MAX_TABLE_ENTRIES)
    assert _next(full, now=_HOUR) == full
    assert is_too_large(_next(full, [_plain(41)], now=_HOUR - 1))
    assert _next(full, [_plain(41)], now=_HOUR) == _table(_HOUR)


# Lookups.

_LOOKUP = DoubtResult(77, _MINUTE, (WrittenBatch(40, 2, 900, 5),))


def _with_lookup(*producers: PartitionProducer) -> ProducerTables:
    return looked_up(_table(), [LookedUp(("orders", 0, _CLIENT), _LOOKUP, producers)], generation=2)


def test_a_producer_is_recognized_in_each_generation_but_not_past_the_gateway() -> None:
    written = (written_id(_CLIENT, 1), written_id(_CLIENT, 4), written_id(virtual_id(7, 2), 2), _CLIENT, 7, -1)
    assert [is_written_by(each, _CLIENT) for each in written] == [True, True, False, False, False, False]


def test_the_last_batches_are_at_most_five_and_end_at_a_gap() -> None:
    found = {
        batch.last_sequence: batch for batch in (WrittenBatch(first % 2**31, 2, 0, 0) for first in range(-5, 9, 2))
    }
    assert [batch.sequence for batch in last_batches(found, 6)] == [2**31 - 3, 2**31 - 1, 1, 3, 5]
    assert settles(last_batches(found, 6), 2**31 - 5)
    del found[2]
    assert [settles(last_batches(found, 6), sequence) for sequence in (2, 3, 6)] == [False, True, True]
    assert not settles(last_batches(found, 5), 5)


def test_a_lookup_also_shows_whether_the_producer_has_continued() -> None:
    assert _with_lookup().sequences == (_table().sequences[0]._replace(lookup=_LOOKUP),)
    assert _with_lookup(_plain(42)).sequences[0].has_continued
    assert _with_lookup(_plain(0, epoch=1)) == _NONE


def test_a_lookup_ends_after_some_minutes_and_is_not_carried_over() -> None:
    assert expired(_with_lookup(), 10 * _MINUTE) == _with_lookup()
    assert expired(_with_lookup(), 11 * _MINUTE) == _next(_with_lookup()) == _table()


def test_only_the_newest_lookups_are_kept() -> None:
    tables = ProducerTables(sequences=tuple(ProducerSequence("orders", index, _CLIENT, 0, 41) for index in range(1001)))
    found = [LookedUp(entry.key, DoubtResult(1, -entry.partition), ()) for entry in tables.sequences]
    assert [entry.partition for entry in looked_up(tables, found, generation=2).sequences if not entry.lookup] == [1000]


def test_after_a_failover_a_lookup_lasts_as_long_as_its_entry() -> None:
    assert expired(_with_lookup(), 23 * _HOUR, is_after_failover=True) == _with_lookup()
    assert expired(_with_lookup(), 25 * _HOUR, is_after_failover=True) == _NONE


@pytest.mark.parametrize(("count", "kept"), [(3000, 3000), (6500, 5500)])
def test_after_a_failover_lookups_are_dropped_only_for_lack_of_room(count: int, kept: int) -> None:
    def entry(index: int) -> ProducerSequence:
        batches = tuple(WrittenBatch(at, 1, secrets.randbits(40), secrets.randbits(40)) for at in range(5))
        return ProducerSequence("orders", index, _CLIENT, 0, 4, lookup=DoubtResult(0, 0, batches))

    tables = ProducerTables(sequences=tuple(map(entry, range(count))))
    found = looked_up(tables, [LookedUp(("orders", 0, _CLIENT), _LOOKUP, ())], generation=2, is_after_failover=True)
    assert (found.sequences[0].lookup, sum(1 for each in found.sequences if each.lookup)) == (_LOOKUP, kept)


@pytest.mark.parametrize("tables", [_table(), _with_lookup()])
def test_the_tables_of_a_route_are_read_as_they_were_written(tables: ProducerTables) -> None:
    route = Route(name="r", link="l", advertise="h:1", active=Side.LOCAL, cluster_id="c", tables=tables)
    data = records.encode("route/r", route)
    assert records.decode("route/r", data) == route
