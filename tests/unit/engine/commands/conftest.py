"""Engine in memory for the tests of commands."""

from collections.abc import Iterator

import pytest

from clusterlink_engine.cli.shared import waiting
from clusterlink_proto import follow, v1
from tests.support.fake_engine import FakeEngine


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeEngine]:
    """Provide an engine with a bidirectional link and a mirror topic. The commands use it and poll often."""
    engine = FakeEngine().start()
    engine.create_source_topic("orders")
    engine.links["dr"] = v1.Link(name="dr", mode=v1.LINK_MODE_BIDIRECTIONAL)
    engine.topics["orders"] = v1.MirrorTopic(
        link="dr",
        name="orders",
        source_topic="orders",
        state=v1.MIRROR_TOPIC_STATE_ACTIVE,
        direction=v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL,
    )
    engine.truncations = [
        v1.PartitionTruncation(partition=0, offset_truncated_to=100, messages_truncated=0),
        v1.PartitionTruncation(partition=1, offset_truncated_to=120, messages_truncated=17),
    ]
    monkeypatch.setenv("CLUSTERLINK_ENDPOINT", engine.endpoint)
    for module in (waiting, follow):
        monkeypatch.setattr(module, "_LOOK_SECONDS", 0.01)
    yield engine
    engine.stop()
