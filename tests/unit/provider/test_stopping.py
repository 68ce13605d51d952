"""The error for a mirror topic that is stopped."""

from clusterlink_provider.resources.mirror_topic.stopping import permanent_stop


def test_a_permanent_stop_names_the_failback() -> None:
    prior = {"id": "dr/orders", "link": "dr", "on_destroy": "KEEP_TOPIC"}
    assert "`clusterlink failback dr`" in permanent_stop(prior, "FAILED_OVER", "ACTIVE")
