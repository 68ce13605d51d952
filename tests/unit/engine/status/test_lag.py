"""The lag in time: since when the source has had what its mirror has not."""

import random

import pytest

from clusterlink_engine.api.convert_mirrors import mirror_lag
from clusterlink_engine.lifecycle.status.samples import Point, Samples
from clusterlink_engine.model.lag import MAX_RECORDS, PartitionLag, TopicLag, combined, total
from clusterlink_engine.replication.lag import Contact, Lag
from clusterlink_proto import v1


def test_a_mirror_that_has_everything_is_not_behind() -> None:
    lag = Lag()
    assert lag.since(0) == 0
    lag.seen(1000, 5)
    assert lag.since(5) == 0
    assert lag.since(4) == 0, "what was reached once is not looked for again"


def test_it_is_behind_since_the_first_end_that_it_has_not_reached() -> None:
    lag = Lag()
    for now, end in ((1000, 5), (2000, 8), (3000, 8), (4000, 20)):
        lag.seen(now, end)
    assert [lag.since(end) for end in (0, 4, 5, 7, 8, 19, 20)] == [1000, 1000, 2000, 2000, 4000, 4000, 0]


def test_a_source_that_was_truncated_is_observed_again() -> None:
    lag = Lag()
    lag.seen(1000, 5)
    lag.seen(2000, 9)
    lag.seen(3000, 7)
    assert lag.since(6) == 3000


@pytest.mark.parametrize("seed", range(20))
def test_many_ends_take_little_room_and_it_is_never_said_to_be_less(seed: int) -> None:
    chance = random.Random(seed)
    lag, seen, end = Lag(), [], 0
    for now in range(1, 3000):
        end += chance.randrange(3)
        lag.seen(now, end)
        seen.append((now, end))
    assert len(lag._seen) <= 65
    for reached in sorted(chance.sample(range(end), 50)):
        first = next(now for now, at in seen if at > reached)
        assert 0 < lag.since(reached) <= first
    assert lag.since(end) == 0


def _fetch(contact: Contact, sent_at: int) -> None:
    contact.asked_at = sent_at
    contact.responded()


def test_a_late_response_counts_for_the_time_of_its_request_but_a_write_for_the_time_at_which_it_is_seen() -> None:
    """Both err on the safe side: the lag seems older, and the source seems to be quiet for a shorter time."""
    lag, contact = Lag(), Contact()
    lag.follow(contact)
    contact.asked_at = 1000
    assert lag.heard_at == 0
    lag.seen(9000, 5)
    assert (lag.heard_at, lag.end_since) == (1000, 9000)


def test_a_response_confirms_the_log_ends_of_all_partitions_that_were_asked_for() -> None:
    """A broker names a partition in its response only if it has changed."""
    lag, idle, contact = Lag(), Lag(), Contact()
    _fetch(contact, 500)
    for each in (lag, idle):
        each.follow(contact)
        assert each.heard_at == 0, "the response came before the partition was asked for"
    lag.seen(1000, 5)
    _fetch(contact, 1000)
    _fetch(contact, 1500)
    assert (lag.heard_at, idle.heard_at) == (1500, 1500)


def test_a_partition_that_is_not_asked_for_is_not_heard() -> None:
    lag, contact, next_contact = Lag(), Contact(), Contact()
    lag.follow(contact)
    _fetch(contact, 1000)
    lag.unfollow(contact)
    _fetch(contact, 2000)
    assert lag.heard_at == 1000
    _fetch(next_contact, 2500)
    lag.follow(next_contact)
    assert lag.heard_at == 1000
    lag.unfollow(contact)  # The former leader forgets the partition later.
    _fetch(next_contact, 3000)
    assert lag.heard_at == 3000


NOW = 100_000


@pytest.mark.parametrize(
    ("lag", "records", "milliseconds"),
    [
        (PartitionLag(5, 5, 0, NOW), 0, 0),
        (PartitionLag(5, 5, 0, NOW - 1000), 0, 0),
        (PartitionLag(5, 5, 0, NOW - 62_000), 0, 62_000),
        (PartitionLag(5, 9, NOW - 70_000, NOW - 62_000), 4, 70_000),
        (PartitionLag(6, 5, 0, NOW), 0, 0),
        (PartitionLag(5, 109, 0, NOW, fillers_until=100), 9, 0),
        (PartitionLag(105, 109, 0, NOW, fillers_until=100), 4, 0),
    ],
    ids=[
        "complete",
        "idle",
        "complete, but the source is silent",
        "behind",
        "ahead, because the source was truncated",
        "before the fillers end",
        "after them",
    ],
)
def test_lag_in_time_grows_while_records_are_missing_or_the_source_is_silent(
    lag: PartitionLag, records: int, milliseconds: int
) -> None:
    assert (lag.records, lag.milliseconds(NOW)) == (records, milliseconds)


def test_the_lag_of_a_topic_is_as_old_as_that_of_its_oldest_partition() -> None:
    lags = [PartitionLag(5, 9, 70_000, 80_000), PartitionLag(5, 5, 0, 60_000), None, PartitionLag(0, 1, 90_000, 95_000)]
    assert total(lags, NOW) == TopicLag(5, 2, 1, 60_000, 40_000)
    assert total([PartitionLag(5, 5, 0, NOW - 1000)], NOW) == TopicLag(0, 0, 0, NOW - 1000, 0)
    assert total([PartitionLag(5, 109, 0, NOW, 100)], NOW) == TopicLag(9, 1, 0, NOW, 0, fillers=95)
    assert total([None], 100) == TopicLag(0, 0, 1, 0, -1)
    assert total([], 100) == TopicLag(0, 0, 0, 0, -1)


def test_a_broker_with_an_impossible_log_end_does_not_end_the_status_of_all_links() -> None:
    """The API has 64 bits for a number of records, and one value beyond that makes the whole response fail."""
    partition = PartitionLag(0, 2**63 - 1, 0, NOW)
    topic = total([partition] * 3, NOW)
    link = combined([topic] * 1000)
    samples = Samples()
    samples.put(0, "link", Point(link.records, link.milliseconds, 0.0))
    samples.complete(0, NOW)
    (_, point), *_ = samples.of("link")
    measurement = v1.Measurement(lag_records=round(point.lag_records))
    found = {partition.records, mirror_lag(topic, NOW).records, mirror_lag(link, NOW).records, measurement.lag_records}
    assert found == {MAX_RECORDS}
