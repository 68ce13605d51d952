"""A topic is watched while it has watchers."""

from unittest.mock import Mock

from clusterlink_engine.replication.metadata import MetadataWatch


def test_a_topic_is_dropped_with_its_last_watcher() -> None:
    watch = MetadataWatch(Mock(), 1.0, Mock(), Mock())
    watch.follow("link", ["orders", "payments"])
    watch.watch("orders")
    watch.follow("link", [])
    assert watch._topics == {"orders": 1}
    watch.unwatch("orders")
    assert not watch._topics
