"""Log ends are read as the end of the current leader epoch, which changes, and which some logs do not record."""

import asyncio

import pytest

from clusterlink_engine.admin.partitions import LogEnd, log_ends
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from tests.fake_broker.broker import (
    FETCH,
    LIST_OFFSETS,
    LOG_ENDS,
    METADATA,
    NODE,
    TOPIC,
    FakeBroker,
    Request,
    frame,
    sending,
)
from tests.fake_broker.mirroring import ends_asked, ends_response, fetch_response, offsets_response

_KEY = (TOPIC, 0)


async def _read(cluster: Cluster) -> LogEnd:
    return (await log_ends(cluster, NODE, [_KEY]))[_KEY]


async def test_the_epoch_is_read_only_after_it_has_changed(broker: FakeBroker, cluster: Cluster) -> None:
    """It goes back if the topic is re-created."""

    async def fenced(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        asked = ends_asked(request)[0]
        error = Code.FENCED_LEADER_EPOCH if asked < broker.leader_epoch else Code.UNKNOWN_LEADER_EPOCH
        error = Code.NONE if asked == broker.leader_epoch else error
        writer.write(frame(request.correlation, ends_response(request, {0: -1 if error else 7}, error)))

    broker.handlers[LOG_ENDS] = fenced
    await cluster.metadata([TOPIC])
    await cluster.controlled(NODE, LOG_ENDS)
    for epoch, lookups in ((0, 0), (5, 1), (5, 0), (0, 1)):
        broker.leader_epoch, before = epoch, broker.count(METADATA)
        assert await _read(cluster) == LogEnd(7, 0)
        assert broker.count(METADATA) - before == lookups


async def test_a_leader_that_has_not_applied_its_epoch_gives_an_error(broker: FakeBroker, cluster: Cluster) -> None:
    code = Code.UNKNOWN_LEADER_EPOCH
    broker.handlers[LOG_ENDS] = sending(lambda asked: frame(asked.correlation, ends_response(asked, {0: -1}, code)))
    await cluster.metadata([TOPIC])
    assert (await _read(cluster)).error == code
    assert broker.count(LOG_ENDS) == 2


@pytest.mark.parametrize("is_offered", [True, False])
@pytest.mark.parametrize(("beyond", "end"), [(Code.OFFSET_OUT_OF_RANGE, 7), (Code.NONE, 8)])
async def test_a_log_without_epochs_ends_at_its_high_watermark_unless_it_is_longer(
    broker: FakeBroker, cluster: Cluster, is_offered: bool, beyond: int, end: int
) -> None:
    if not is_offered:
        del broker.offered[LOG_ENDS]
    broker.handlers |= {
        LOG_ENDS: sending(lambda asked: frame(asked.correlation, ends_response(asked, {0: -1}))),
        LIST_OFFSETS: sending(lambda asked: frame(asked.correlation, offsets_response(asked, {0: 7}))),
        FETCH: sending(
            lambda asked: frame(asked.correlation, fetch_response(asked, lambda *_: b"", error_code=beyond))
        ),
    }
    await cluster.metadata([TOPIC])
    assert await _read(cluster) == LogEnd(end, 0)
