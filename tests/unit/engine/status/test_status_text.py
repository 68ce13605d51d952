"""The sentence that says what a mirror topic waits for."""

from types import SimpleNamespace
from typing import Any

import pytest

from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.core.events import ProbeResult
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.lifecycle.status.state_details import state_detail
from clusterlink_engine.model.mirrors import MirrorTopic, PartitionFailure, Phase
from clusterlink_engine.model.states import MirrorError, MirrorTopicState
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.lease import Lease, WriteGrant
from clusterlink_engine.replication.roles import Watcher
from clusterlink_engine.replication.sink import Sink
from clusterlink_engine.replication.status import status_of
from clusterlink_engine.replication.throttle import Quota
from tests.support.fetches import response
from tests.support.stored import with_fields

MIRROR = MirrorTopic(
    name="orders",
    link="eu",
    source_topic="orders",
    source_topic_id="1" * 32,
    topic_id="2" * 32,
    partition_count=3,
    replication_factor=1,
    phase=Phase.ACTIVE,
)
SEEDING = with_fields(MIRROR, phase=Phase.SEEDING, first_offsets={0: 1_000_000, 1: 200_000})
SOMEWHERE: Any = SimpleNamespace(quota=Quota())


def cursor(index: int, log_end: int = 0, fetch_error: int = 0, **attributes: Any) -> Cursor:
    """Return a partition whose log was read once, and that a source and a sink serve."""
    core = Partition(f"orders-{index}", 1, log_end)
    made = Cursor(
        core,
        topic="orders",
        topic_id="2" * 32,
        index=index,
        source_topic="orders",
        source_topic_id="1" * 32,
        producer_id=1,
        grant=WriteGrant(Lease(), 1, settled=True),
        watcher=Watcher(failed=SOMEWHERE, memory_changed=SOMEWHERE, overtaken=SOMEWHERE),
        splitter=SOMEWHERE,
    )
    core.probed(ProbeResult(log_end, log_end, 0, None, None, settled=True))
    made.fetch.source, made.write.sink = SOMEWHERE, Sink(SOMEWHERE, 1, 1.0, SOMEWHERE)
    made.lookup.at_source = made.lookup.at_mirror = True
    made.fetch.retry.error = fetch_error
    for name, value in attributes.items():
        setattr({"source": made.fetch, "sink": made.write}.get(name, made), name, value)
    return made


def held(index: int, at: int) -> Cursor:
    made = cursor(index, at)
    made.core.fetched(response(log_start=0, end=at + 7, last_stable=at))
    return made


def waiting_for_state(index: int) -> Cursor:
    """Return a partition whose source has a new leader epoch, which cannot be stored."""
    made = cursor(index, is_unstorable=True)
    made.core.fetched(response(BatchHeader(0, 0, 1, 0, 2, 70, -1, -1, -1, leader_epoch=3)))
    return made


def test_a_batch_that_is_refused_now_is_told() -> None:
    """For want of a permission, or because another client changed a setting: it is sent again."""
    partitions = [cursor(0), cursor(1), cursor(2)]
    partitions[1].write.refusal.note(29, 0)
    partitions[2].write.refusal.note(10, 0)
    told = detail(MirrorTopicState.ACTIVE, MIRROR, partitions, 9.0)
    assert told == "the mirror's cluster rejects the next batch of partition 1 and 1 more: TOPIC_AUTHORIZATION_FAILED"


def detail(state: MirrorTopicState, mirror: MirrorTopic, cursors: list[Cursor], seconds: float) -> str:
    statuses = {made.index: status_of(made) for made in cursors}
    return state_detail(state, mirror, mirror.failures.keys(), statuses, seconds)


def failed(*indexes: int) -> MirrorTopic:
    failure = PartitionFailure(error=MirrorError.FOREIGN_WRITE, message="x")
    return MIRROR.model_copy(update={"failures": dict.fromkeys(indexes, failure)})


@pytest.mark.parametrize(
    ("state", "mirror", "cursors", "sentence"),
    [
        (MirrorTopicState.ACTIVE, MIRROR, [cursor(0), cursor(1)], ""),
        (
            MirrorTopicState.ACTIVE,
            MIRROR,
            [cursor(0), waiting_for_state(1)],
            "partition 1 cannot continue until the state topic is writable again",
        ),
        (
            MirrorTopicState.ACTIVE,
            MIRROR,
            [cursor(0), held(1, 1234)],
            "waiting for an open transaction at the last stable offset 1,234 of partition 1",
        ),
        (
            MirrorTopicState.ACTIVE,
            MIRROR,
            [held(2, 5), held(1, 6)],
            "waiting for an open transaction at the last stable offset 6 of partition 1; the same applies to partition 2",
        ),
        (
            MirrorTopicState.ACTIVE,
            MIRROR,
            [held(0, 5), cursor(2, sink=None)],
            "the local cluster has no available leader for partition 2",
        ),
        (
            MirrorTopicState.ACTIVE,
            MIRROR,
            [cursor(1), cursor(2, prober=SimpleNamespace(is_reachable=False))],
            "the local cluster has no available leader for partition 2",
        ),
        (MirrorTopicState.PAUSED, MIRROR, [], ""),
        (MirrorTopicState.LINK_PAUSED, MIRROR, [], ""),
        (MirrorTopicState.SEEDING, SEEDING, [cursor(0, 300_000), cursor(1)], "seeding: 300,000 of 1,200,000 offsets"),
        (
            MirrorTopicState.SEEDING,
            SEEDING,
            [cursor(0, 1_000_000), cursor(1, 900_000)],
            "seeding: all fillers are written; waiting for the brokers to delete them",
        ),
        (
            MirrorTopicState.SEEDING,
            with_fields(SEEDING, seed_until={1: 800_000}),
            [cursor(0, 1_000_000), cursor(1, 300_000)],
            "seeding: 1,300,000 of 1,800,000 offsets",
        ),
        (MirrorTopicState.SEEDING, SEEDING, [], ""),
        (
            MirrorTopicState.SOURCE_UNAVAILABLE,
            MIRROR,
            [cursor(0), cursor(1, source=None), cursor(2, source=None)],
            "the source has no leader for partition 1 and 1 more",
        ),
        (
            MirrorTopicState.SOURCE_UNAVAILABLE,
            MIRROR,
            [cursor(0), cursor(2, fetch_error=29)],
            "the source rejects fetches of partition 2: TOPIC_AUTHORIZATION_FAILED",
        ),
        (
            MirrorTopicState.SOURCE_UNAVAILABLE,
            MIRROR,
            [cursor(0, fetch_error=13), cursor(1, fetch_error=13)],
            "the source does not respond to fetches of partition 0 and 1 more",
        ),
        (MirrorTopicState.SOURCE_UNAVAILABLE, MIRROR, [cursor(0)], ""),
        (MirrorTopicState.FAILED, failed(1), [], "1 of 3 partitions failed; the others continue"),
        (MirrorTopicState.FAILED, failed(0, 1, 2), [], "3 of 3 partitions failed; nothing is mirrored"),
    ],
)
def test_sentences(state: MirrorTopicState, mirror: MirrorTopic, cursors: list[Cursor], sentence: str) -> None:
    assert detail(state, mirror, cursors, 1.0) == sentence


def test_what_the_sources_retention_overtook_is_seeded_to_where_it_begins_now() -> None:
    overtaken = cursor(0, 100)
    overtaken.core.fetched(response(log_start=500, end=900, last_stable=900))
    assert detail(MirrorTopicState.SEEDING, MIRROR, [overtaken, cursor(1, 70)], 0.0) == "seeding: 100 of 500 offsets"


@pytest.mark.parametrize(
    ("log_end", "seconds", "said"),
    [
        (100_000, 9.0, ""),
        (325_000, 1.0, ""),
        (325_000, 9.0, ", about 27 s left"),
        (325_000, 90.0, ", about 4 min left"),
        (100_100, 90.0, ", about 9 days left"),
    ],
)
def test_how_long_seeding_may_take(log_end: int, seconds: float, said: str) -> None:
    """Counted from where this process began."""
    mirror = with_fields(SEEDING, first_offsets={0: 1_000_000})
    seeded = cursor(0, 100_000)
    seeded.core.log_end = log_end
    sentence = detail(MirrorTopicState.SEEDING, mirror, [seeded], seconds)
    assert sentence == f"seeding: {log_end:,} of 1,000,000 offsets{said}"
