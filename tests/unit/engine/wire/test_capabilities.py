"""A cluster is refused only for what it is used for, in words that name requests and a Kafka version."""

import pytest

from clusterlink_engine.base.errors import Side, UnsupportedClusterError
from clusterlink_engine.wire.capabilities import Capabilities, ClusterRole
from clusterlink_engine.wire.protocol.api_names import API_NAMES

_KAFKA_2_4 = {
    "Produce": 8,
    "Fetch": 11,
    "ListOffsets": 5,
    "Metadata": 9,
    "OffsetFetch": 6,
    "FindCoordinator": 3,
    "DescribeGroups": 5,
    "ListGroups": 3,
    "CreateTopics": 5,
    "DescribeAcls": 1,
    "DescribeConfigs": 2,
}


def _offering(side: Side, **highest: int) -> Capabilities:
    return Capabilities(side, {key: (0, highest[name]) for key, name in API_NAMES.items() if name in highest})


def test_a_source_needs_no_requests_that_write() -> None:
    found = _offering(Side.REMOTE, **_KAFKA_2_4)
    assert {use for use in ClusterRole if not found.refusal(use)} == {
        ClusterRole.SOURCE,
        ClusterRole.SOURCE_OF_OFFSETS,
        ClusterRole.SOURCE_OF_ACLS,
    }


def test_a_refusal_names_requests_and_the_kafka_version() -> None:
    with pytest.raises(UnsupportedClusterError) as raised:
        _offering(Side.REMOTE, Fetch=6, Metadata=5, ListOffsets=7).require_metadata()
    assert str(raised.value) == (
        "The remote cluster cannot be the source of a link, because it lacks these requests: Fetch 11 to 13 (it offers "
        "0 to 6), Metadata 7 to 12 (it offers 0 to 5), DescribeConfigs. Use a cluster that is compatible with Kafka 2.4 "
        "or newer."
    )


def test_a_long_list_is_cut() -> None:
    text = _offering(Side.LOCAL, **_KAFKA_2_4).refusal(ClusterRole.DESTINATION)
    assert "Produce 9 to 13 (it offers 0 to 8), DescribeProducers, " in text
    assert text.endswith(" more. Use a cluster that is compatible with Kafka 2.8 or newer.")


def test_a_missing_feature_does_not_affect_the_others() -> None:
    found = _offering(Side.REMOTE, **{**_KAFKA_2_4, "OffsetFetch": 2})
    assert "OffsetFetch 3 to 8 (it offers 0 to 2)" in found.refusal(ClusterRole.SOURCE_OF_OFFSETS)
    assert not found.refusal(ClusterRole.SOURCE)
