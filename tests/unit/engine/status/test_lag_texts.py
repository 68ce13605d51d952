"""Texts about missing records, and what the API says about the lag of a mirror topic."""

from datetime import UTC, datetime
from unittest.mock import Mock

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from clusterlink_engine.api import convert_mirrors
from clusterlink_engine.api.lag_messages import missing_records_of
from clusterlink_engine.base.errors import ClusterUnavailableError, Side
from clusterlink_engine.checks.descriptions import MirrorDetails, MirrorNow, describe
from clusterlink_engine.cli.shared.lag import short_lag
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.lifecycle.status.state_details import promoting
from clusterlink_engine.model.lag import PartitionLag, TopicLag
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, SourceAtFailover
from clusterlink_engine.model.record_totals import missing
from clusterlink_engine.model.screens import missing_text
from clusterlink_engine.model.states import Entered, MirrorTopicState
from clusterlink_engine.state.view import View
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb
from tests.support.stored import parts_of, with_fields

_AS_OF = Timestamp(seconds=1_800_000_000)
_TIME = "2027-01-15 08:00:00 UTC"
_ESTIMATE = "This is an estimate from offsets; records that the source received later are unknown."
_MIRROR = MirrorTopic(
    name="t", link="l", source_topic="t", source_topic_id="1" * 32, partition_count=3, replication_factor=1
)


@pytest.mark.parametrize(
    ("lag", "short", "sentences"),
    [
        (v1.MirrorLag(as_of=_AS_OF), "0 records", f"No records are missing as of {_TIME}. {_ESTIMATE}"),
        (
            v1.MirrorLag(as_of=_AS_OF, age_ms=62_000, records=21_502, partitions=2),
            "21,502 records, 62 s ago",
            f"21,502 records of 2 partitions are missing as of {_TIME} (62 s before). {_ESTIMATE}",
        ),
        (
            v1.MirrorLag(as_of=_AS_OF, records=1, partitions=1, unknown_partitions=1),
            "1 record, 1 partition unknown",
            f"1 record of 1 partition is missing as of {_TIME}. The number is unknown for 1 further partition. {_ESTIMATE}",
        ),
        (
            v1.MirrorLag(as_of=_AS_OF, source_is_mirror=True),
            "0 records, source is a mirror",
            f"No records of the source are missing as of {_TIME}. {_ESTIMATE} The source is itself a mirror, and it is "
            "unknown what it lacks of its own source.",
        ),
        (
            v1.MirrorLag(unknown_partitions=3),
            "unknown",
            "It is unknown how many records are missing, because the source has not responded.",
        ),
    ],
)
def test_missing_records_in_words(lag: v1.MirrorLag, short: str, sentences: str) -> None:
    assert (short_lag(lag), missing_records_of([lag])) == (short, sentences)


_NOW = 100_000


def _now(state, mirror, lags):
    account = Lags(parts_of(View(), Mock(source_is_mirror=lambda _: False)), None)
    sums = {"lag": account.total(mirror, lags, _NOW), "at_failover": account.at_failover(mirror)}
    now = MirrorNow(Entered(state, datetime.now(UTC)), None, {}, {}, {}, lags, {}, "", **sums, at=_NOW)
    return MirrorDetails(describe(mirror, now), now)


def test_a_mirror_topic_has_the_sum_of_its_lags() -> None:
    mirror = _MIRROR.model_copy(update={"phase": Phase.ACTIVE, "paused": True})
    lags = {0: PartitionLag(5, 9, 1000, 2000), 1: PartitionLag(5, 5, 0, 3000)}
    found = convert_mirrors.mirror_topic(mirror, _now(MirrorTopicState.PAUSED, mirror, lags), partitions=True)
    assert (found.lag.records, found.lag.partitions, found.lag.unknown_partitions) == (4, 1, 1)
    assert found.lag.as_of.ToMilliseconds() == 2000
    assert found.lag.lag_ms >= found.lag.age_ms + 1000
    assert [(partition.lag, partition.state) for partition in found.partitions] == [
        (4, "PAUSED"),
        (0, "PAUSED"),
        (-1, "PAUSED"),
    ]
    assert not found.HasField("missing_at_failover")


def test_the_missing_records_of_a_failover_are_kept() -> None:
    source = SourceAtFailover(ends={0: 9, 1: 5}, heard_at=2000, failed_over_at=64_000, lag_ms=70_000)
    stopped = {
        "phase": Phase.STOPPED,
        "stop": Verb.FAILOVER,
        "end_offsets": {0: 5, 1: 5, 2: 7},
        "source_at_failover": source,
    }
    stored = MirrorTopic.model_validate_json(with_fields(_MIRROR, **stopped).model_dump_json())
    found = convert_mirrors.mirror_topic(stored, _now(MirrorTopicState.STOPPED, stored, {})).missing_at_failover
    assert (found.records, found.partitions, found.unknown_partitions) == (4, 1, 1)
    assert (found.as_of.ToMilliseconds(), found.age_ms, found.lag_ms) == (2000, 62_000, 70_000)


def test_a_promote_always_says_what_it_waits_for() -> None:
    now = 1_800_000_000_000
    assert promoting(None, now, now, "") == "checking that the mirror has all records of the source"
    assert promoting(None, now, now, "3 offsets are missing") == "3 offsets are missing"
    silent = promoting(None, now - 62_000, now, "3 offsets are missing")
    assert silent == "the source has not responded since 07:58:58 UTC; a failover does not wait for it"
    assert promoting(ClusterUnavailableError("No broker.", side=Side.REMOTE), now, now, "").startswith(
        "the remote cluster is unavailable: "
    )


def test_a_screen_does_not_say_only_new_records_if_a_topic_is_not_counted():
    now = 1_800_000_000_000
    complete, emptied = TopicLag(0, 0, 0, now, 0), TopicLag(0, 0, 4, 0, -1)
    assert missing_text(missing({"a": complete}, now), now) == "only records written after 08:00:00 UTC"
    assert missing_text(missing({"a": complete, "b": emptied}, now), now).splitlines() == [
        "records written after 08:00:00 UTC, and maybe older ones",
        "The number is unknown for 4 further partitions.",
    ]
