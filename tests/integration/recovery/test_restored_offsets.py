"""The restore of saved offsets and the offset sync commit for the same groups, on a real broker."""

import asyncio
from contextlib import closing, nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.admin.group_offsets import Committed, commit_at_coordinators
from clusterlink_engine.base.errors import Side
from clusterlink_engine.lifecycle.steps.group_restore import GroupRestore
from clusterlink_engine.model.links import LinkMode
from clusterlink_engine.model.synced import SavedOffsets
from clusterlink_engine.security.connection import Security
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.sync.offset_ages import OffsetAges
from clusterlink_engine.sync.offset_writer import OffsetWriter
from clusterlink_engine.sync.source_offsets import SourceOffsetSnapshot
from clusterlink_engine.wire.cluster import Cluster
from tests.support import groups, topics
from tests.support.stored import mirror_topic, parts_of


@pytest.mark.parametrize(("takes_turns", "expected"), [(True, [120, 90]), (False, [100, 100])])
async def test_a_restore_between_the_plan_of_the_sync_and_its_commit(source_cluster, topic_name, takes_turns, expected):
    """The case without turns shows that this order of events is the harmful one."""
    bootstrap, wanted = source_cluster.bootstrap_servers, {f"{topic_name}-a": 120, f"{topic_name}-b": 90}
    await asyncio.to_thread(topics.create, bootstrap, topic_name, is_empty=True)
    await asyncio.to_thread(groups.commit, bootstrap, topic_name, topic_name, {0: 0})  # The coordinator is ready then.
    mirror = mirror_topic(name=topic_name, phase="ACTIVE", restoring=True, knows_groups=True)
    saved = SavedOffsets(name=topic_name, offsets={group: {0: (100, "")} for group in wanted})
    state = StateStore(
        AsyncMock(), AsyncMock(), {f"mirror/{topic_name}": mirror, f"offsets/{topic_name}": saved}, "id", print
    )
    restoring = []

    async def store(records):
        if not restoring:
            restoring.append(asyncio.create_task(restore.restore_offsets(mirror)))
            await asyncio.wait(restoring, timeout=2 if takes_turns else None)
        await state.write(*records)

    mirrors = SimpleNamespace(
        is_moving=lambda _: False,
        is_synced=lambda _: True,
        logs=lambda _: {0: (0, 160)},
        group=lambda topic, group: state.groups.get(f"{topic}/{group}"),
        store=store,
    )
    with closing(Cluster(Side.REMOTE, [bootstrap], Security())) as cluster:
        link = SimpleNamespace(mode=LinkMode.BIDIRECTIONAL, consumer_offset_sync=SimpleNamespace(group_filters=()))
        writer = OffsetWriter(cluster, lambda: link, mirrors, OffsetAges(), AsyncMock(return_value=True))
        sync = writer if takes_turns else SimpleNamespace(turn=nullcontext)
        flow = Mock(destination=SimpleNamespace(cluster=cluster), offset_sync=sync)
        restore = GroupRestore(
            parts_of(state, SimpleNamespace(flow=lambda _: flow), SimpleNamespace(statuses=lambda _: {}))
        )
        (node,) = (await cluster.metadata([])).brokers
        offsets = {group: {(topic_name, 0): Committed(offset, "")} for group, offset in wanted.items()}
        await writer.write(node, wanted, SourceOffsetSnapshot(1.0, offsets=offsets), [mirror])
        await restoring[0]
        await writer.write(node, wanted, SourceOffsetSnapshot(2.0, offsets=offsets), [mirror], is_last=True)
    assert [groups.committed(bootstrap, group, topic_name, 1)[0] for group in wanted] == expected


async def test_more_offsets_of_a_group_than_fit_into_one_batch(source_cluster, topic_name):
    bootstrap, partitions = source_cluster.bootstrap_servers, 40
    names = [f"{topic_name}-{number}" for number in range(8)]
    await asyncio.to_thread(topics.create_many, bootstrap, names, partitions)
    await asyncio.to_thread(groups.commit, bootstrap, topic_name, names[0], {0: 0})  # The coordinator is ready then.
    offsets = {(name, index): Committed(7, "m" * 4000) for name in names for index in range(partitions)}
    with closing(Cluster(Side.REMOTE, [bootstrap], Security())) as cluster:
        await cluster.metadata([])
        assert await commit_at_coordinators(cluster, {topic_name: offsets}) == {}
    assert groups.offsets(bootstrap, topic_name) == dict.fromkeys(offsets, 7)
    for name in names:
        topics.delete(bootstrap, name)
