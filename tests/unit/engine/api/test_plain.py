"""Conversion between API messages and plain data."""

import json

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from clusterlink_engine.api.plain import from_plain, to_plain
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_proto import v1

_TIME = Timestamp(seconds=1_800_000_000)


def test_numbers_names_and_times_are_as_people_write_them() -> None:
    mirror = v1.MirrorTopic(
        name="orders", state=v1.MIRROR_TOPIC_STATE_ACTIVE, state_since=_TIME, config={"b": "1", "a": "2"}
    )
    mirror.partitions.add(lag=2**60)
    plain = json.loads(json.dumps(to_plain(mirror)))
    assert plain["state"] == "ACTIVE"
    assert plain["stop"] == ""
    assert plain["state_since"] == "2027-01-15T08:00:00Z"
    assert plain["partitions"][0]["lag"] == 2**60
    assert plain["config"] == {"a": "2", "b": "1"}
    assert plain["warnings"] == []
    assert "lag" not in plain
    assert from_plain(plain, v1.MirrorTopic) == mirror


def test_a_request_may_have_short_and_full_names() -> None:
    expected = v1.UpdateLinkRequest(link=v1.Link(mode=v1.LINK_MODE_BIDIRECTIONAL, remote_cluster=v1.RemoteCluster()))
    expected.update_mask.paths.extend(["mode", "remote_cluster.sasl"])
    for mode in ("BIDIRECTIONAL", "LINK_MODE_BIDIRECTIONAL"):
        data = {
            "link": {"mode": mode, "remote_cluster": {}, "name": None},
            "update_mask": "mode,remote_cluster.sasl",
        }
        assert from_plain(data, v1.UpdateLinkRequest) == expected


def test_an_enum_value_of_a_newer_engine_is_a_number() -> None:
    assert to_plain(v1.MirrorTopic.FromString(b"\x48\x63"))["state"] == "99"


@pytest.mark.parametrize(
    ("data", "field", "words"),
    [
        ([], "", "request: expected an object, but found a list"),
        ({"nam": "x"}, "nam", "Did you mean name?"),  # codespell:ignore
        ({"lag": {"x": 1}}, "lag.x", "there is no such field. Use records, partitions,"),
        ({"state": "ACTIV"}, "state", "expected one of CREATING, ACTIVE, PAUSED,"),  # codespell:ignore
        ({"state": 2}, "state", "but found a number"),
        ({"partition_count": True}, "partition_count", "expected a whole number, but found a boolean"),
        ({"partition_count": 2**40}, "partition_count", "a number may be too large"),
        ({"partitions": {}}, "partitions", "expected a list, but found an object"),
        ({"partitions": [{"lag": "5"}]}, "partitions[0].lag", "expected a whole number, but found a string"),
        ({"partitions": [None]}, "partitions[0]", "expected an object, but found null"),
        ({"state_since": "soon"}, "state_since", 'but found "soon"'),
        ({"state_since": 5}, "state_since", "expected an RFC 3339 time"),
        ({"config": {"a": 1}}, "config.a", "expected a string, but found a number"),
        ({"config": {"a": "\ud800"}}, "config", "not valid Unicode"),
        ({"\ud800": 1}, "\ud800", "there is no such field"),
        ({"state": "\ud800"}, "state", "expected one of"),
        ({"config": 1}, "config", "expected an object"),
        ({1: 2}, "1", "there is no such field"),
    ],
)
def test_a_wrong_field_is_named(data: object, field: str, words: str) -> None:
    with pytest.raises(InvalidArgumentError) as refused:
        from_plain(data, v1.MirrorTopic)
    assert refused.value.field == field
    assert words in str(refused.value)


def test_a_value_that_may_be_a_secret_is_not_repeated() -> None:
    with pytest.raises(InvalidArgumentError) as refused:
        from_plain({"password": 12345}, v1.Sasl)
    assert "12345" not in str(refused.value)


def test_a_map_with_numbers_as_keys_can_be_sent_back():
    request = v1.ChangeMirrorTopicsRequest(accepted_log_ends={0: 1011, 12: 5})
    assert from_plain(to_plain(request), v1.ChangeMirrorTopicsRequest) == request
    with pytest.raises(InvalidArgumentError, match="accepted_log_ends"):
        from_plain({"accepted_log_ends": {"first": 1}}, v1.ChangeMirrorTopicsRequest)
