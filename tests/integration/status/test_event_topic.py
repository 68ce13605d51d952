"""The events topic: what a broker does with the records."""

from datetime import UTC, datetime, timedelta

import pytest

from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import CallerTurns
from clusterlink_engine.base.errors import Side
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.events.topic import EventTopic
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.settings import Settings
from clusterlink_engine.wire.cluster import Cluster
from tests.support import topics


@pytest.mark.parametrize(
    "exists",
    [
        pytest.param(False, id="new topic"),
        pytest.param(True, id="topic of an earlier version", marks=pytest.mark.nightly),
    ],
)
async def test_events_are_stored_although_the_clocks_of_engine_and_brokers_differ(
    source_cluster: KafkaCluster, topic_name: str, exists: bool
) -> None:
    """A broker refuses records whose own time is an hour ahead, and deletes those that seem to be old."""
    # On the destination, the topic would have LogAppendTime by default.
    bootstrap, name = source_cluster.bootstrap_servers, f"_{topic_name}"
    if exists:
        topics.create(bootstrap, name, is_empty=True)
    local = {"bootstrap_servers": bootstrap}
    settings = Settings.model_validate({"local_cluster": local, "events": {"topic": name}})
    cluster = Cluster(Side.LOCAL, settings.local_cluster.bootstrap_servers, settings.local_cluster)
    admin = TopicAdmin(cluster)
    event_topic = EventTopic(Topics(cluster, admin, "_state"), admin, settings, CallerTurns())
    now = datetime.now(UTC)
    events = [Event(time=now + timedelta(days=days), kind=EventKind.STATE) for days in (1, -20_000)]
    try:
        await event_topic.write(events)
        assert [event for _, event in await event_topic.read(*await event_topic.ends())] == events
    finally:
        event_topic.close()
        cluster.close()
    assert topics.settings(bootstrap, name)["message.timestamp.type"] == "LogAppendTime"
