"""The proxy applies a profile, and the scenario passes on a cluster without limits."""

import pytest
from confluent_kafka import KafkaException

from tests.profiles.profile import Profile
from tests.profiles.proxy import limited
from tests.support import topics

pytestmark = pytest.mark.nightly


def test_the_proxy_rejects_and_ignores_settings(destination_cluster, topic_name):
    profile = Profile(
        "test",
        "",
        editable={"segment.ms", "retention.ms"},
        ignores_others=True,
        lowest={"segment.ms": 1000},
        fixed={"retention.ms"},
    )
    with limited(destination_cluster, profile) as bootstrap:
        with pytest.raises(KafkaException, match="must be at least 1000"):
            topics.create(bootstrap, topic_name, config={"segment.ms": "999"})
        topics.create(bootstrap, topic_name, config={"retention.ms": "7000", "flush.ms": "7"})
        with pytest.raises(KafkaException, match="only at creation"):
            topics.alter(bootstrap, topic_name, {"retention.ms": "8000"})
        found = topics.settings(bootstrap, topic_name)
    assert found["retention.ms"] == "7000"
    assert found["flush.ms"] != "7"


def test_a_cluster_without_limits(limited_destination):
    limited_destination(Profile("Apache Kafka", "none")).run()
