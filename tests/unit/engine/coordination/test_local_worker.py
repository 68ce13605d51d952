"""A change of one mirror topic costs a process the same for any number of others, and keeps its limits right."""

from collections import Counter
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from clusterlink_engine.coordination.assignment import SHARDS, shard_of
from clusterlink_engine.coordination.messages import Command, ShardGrant
from clusterlink_engine.coordination.shared_records import encoded
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.model.mirrors import PartitionFailure, PartitionProgress, Phase
from clusterlink_engine.model.states import MirrorError
from clusterlink_engine.replication.lease import Lease
from tests.support.stored import LINK, mirror_topic

_ALL = dict.fromkeys(range(SHARDS), ShardGrant(1, True))


class _Runtime:
    """A link that counts its calls. It notes the progress with which each partition starts."""

    is_started = True

    def __init__(self):
        self.calls = Counter()
        self.share = self.engine_share = None
        self.started_with = {}
        self.flow = self.start = self.schema_sync = Mock()
        self._cursors = {}
        self.worker = LocalWorker(lambda _: self, Lease(), Mock(), self._limit_engine, Mock())

    def _limit_engine(self, share):
        self.engine_share = share

    def limit(self, share):
        self.share = share

    def is_outdated(self, _):
        return False

    def topics(self):
        self.calls["all topics"] += 1
        return set(self._cursors)

    def lead(self):
        self.calls["all topics"] += 1

    def cursors(self, topic):
        self.calls["cursors"] += 1
        return self._cursors.get(topic, [])

    def retire(self, topic):
        del self._cursors[topic]

    def mirror(self, mirror, grants):
        core = SimpleNamespace(write_limit=None)
        self._cursors[mirror.name] = [
            SimpleNamespace(
                index=index, key=(mirror.name, index), core=core, fetch=SimpleNamespace(), finish=lambda: None
            )
            for index in grants
        ]
        for index in grants:
            self.started_with.setdefault(index, self.worker.view.progress(mirror.name, mirror.topic_id, index))


def _running(*mirrors, grants=_ALL):
    runtime = _Runtime()
    records = {"link/l": LINK, **{f"mirror/{mirror.name}": mirror for mirror in mirrors}}
    runtime.worker.apply(Command(records=encoded(records), is_snapshot=True, grants=grants))
    return runtime


def _change(runtime, name, **fields):
    runtime.worker.view.apply({f"mirror/{name}": mirror_topic(name, **fields)})


def test_the_steps_of_a_failover_look_only_at_their_own_topic():
    def work(count):
        runtime = _running(*(mirror_topic(f"t{number}", phase=Phase.FINISHING) for number in range(count)))
        runtime.worker.leads = True
        runtime.calls.clear()
        for phase in (Phase.RELEASING, Phase.STOPPED):
            _change(runtime, "t0", phase=phase)
        return runtime.calls

    assert work(300) == work(3)
    assert not work(3)["all topics"]


@pytest.mark.parametrize(
    "after",
    [
        mirror_topic(phase=Phase.FINISHING),
        mirror_topic(phase=Phase.ACTIVE, direction="LOCAL_TO_REMOTE"),
        mirror_topic(phase=Phase.ACTIVE, source_topic="other"),
        None,
    ],
    ids=["stopped", "reversed", "another-source", "deleted"],
)
def test_the_leader_watches_other_topics_only_after_such_a_change(after):
    runtime = _running(mirror_topic(phase=Phase.ACTIVE))
    runtime.worker.leads = True
    runtime.calls.clear()
    _change(runtime, "t", phase=Phase.PROMOTING)
    assert not runtime.calls["all topics"]
    runtime.worker.view.apply({"mirror/t": after})
    assert runtime.calls["all topics"] == 1


def test_the_share_of_the_limits_follows_each_change():
    own, other = shard_of("a", 0), [shard_of("b", index) for index in range(3)]
    assert own not in other
    mirrors = mirror_topic("a", phase=Phase.ACTIVE), mirror_topic("b", phase=Phase.ACTIVE, partition_count=3)
    runtime = _running(*mirrors, grants={own: ShardGrant(1, True)})
    assert runtime.share == runtime.engine_share == 1 / 4
    failure = PartitionFailure(error=MirrorError.FOREIGN_WRITE, message="failed")
    runtime.worker.view.apply({"partition/b/0": PartitionProgress(name="b/0", topic_id="m", failure=failure)})
    assert runtime.share == runtime.engine_share == 1 / 3
    _change(runtime, "b", phase=Phase.ACTIVE, partition_count=3, paused=True)
    assert runtime.share == 1
    _change(runtime, "b", phase=Phase.ACTIVE, partition_count=2)
    assert runtime.share == 1 / 2
    runtime.worker.view.apply({"mirror/b": None})
    assert runtime.share == runtime.engine_share == 1


def test_a_partition_starts_with_the_progress_that_comes_with_its_grant():
    runtime = _running(mirror_topic(phase=Phase.ACTIVE), grants={})
    progress = PartitionProgress(name="t/0", topic_id="m", source_epochs=((3, 0),))
    runtime.worker.apply(Command(grants=_ALL, records=encoded({"partition/t/0": progress})))
    assert runtime.started_with == {0: progress}
