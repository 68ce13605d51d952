"""Which topics Kafka Streams purges."""

import pytest

from clusterlink_engine.model.applications import is_purged_by_streams


@pytest.mark.parametrize(
    ("topic", "retention", "is_purged"),
    [
        ("app-KSTREAM-AGGREGATE-STATE-STORE-0000000003-repartition", "-1", True),
        ("app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic", "-1", True),
        ("app-counts-repartition", "60000", False),
        ("orders", "-1", False),
    ],
)
def test_only_purges_of_streams_are_no_loss(topic, retention, is_purged):
    assert is_purged_by_streams(topic, {"retention.ms": retention}) is is_purged
