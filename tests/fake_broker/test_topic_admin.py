"""The administration of topics, asked of a broker that sends damaged responses: a named error, and never a crash."""

import asyncio
from collections.abc import Callable, Mapping

import pytest
from kafka.protocol.admin import (
    DescribeConfigsResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)

from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError, ProtocolViolationError
from clusterlink_engine.wire.cluster import Cluster
from tests.fake_broker.broker import TOPIC, FakeBroker, Request, frame

_DESCRIBE_CONFIGS, _INCREMENTAL_ALTER_CONFIGS = 32, 44
_VALUE = b"value-of-a-setting"


@pytest.fixture
def admin(broker: FakeBroker, cluster: Cluster) -> TopicAdmin:
    broker.offered |= {_DESCRIBE_CONFIGS: (1, 4), _INCREMENTAL_ALTER_CONFIGS: (0, 1)}
    return TopicAdmin(cluster)


def described(*names: str, error: int = 0, damage: Callable[[bytes], bytes] = bytes) -> Callable[..., object]:
    """Return a handler that responds with the settings of topics, after `damage`."""
    result = DescribeConfigsResponse.DescribeConfigsResult
    setting = result.DescribeConfigsResourceResult

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        common = {"read_only": False, "is_sensitive": False, "synonyms": [], "documentation": None}
        configs = [
            setting(name="segment.bytes", value=_VALUE.decode(), config_source=1, config_type=5, **common),
            setting(name="cleanup.policy", value="delete", config_source=5, config_type=7, **common),
            setting(name="secret", value=None, config_source=1, config_type=9, **common),
        ]
        results = [
            result(error_code=error, error_message="no\x1b", resource_type=2, resource_name=name, configs=configs)
            for name in names
        ]
        body = DescribeConfigsResponse(throttle_time_ms=0, results=results).encode(version=request.version)
        writer.write(frame(request.correlation, b"\0" + damage(bytes(body))))

    return handle


async def test_settings_are_read_and_those_of_the_topic_itself_told_apart(
    broker: FakeBroker, admin: TopicAdmin
) -> None:
    broker.handlers[_DESCRIBE_CONFIGS] = described(TOPIC)  # type: ignore[assignment]
    assert await admin.settings([TOPIC]) == {TOPIC: {"segment.bytes": _VALUE.decode(), "cleanup.policy": "delete"}}
    assert (await admin.settings_and_own(TOPIC)).own == {"segment.bytes": _VALUE.decode()}
    assert await admin.settings([]) == {}


@pytest.mark.parametrize(
    "damage",
    [
        lambda body: body.replace(_VALUE, b"\xff" * len(_VALUE)),  # no UTF-8
        lambda body: body[: len(body) // 2],
        lambda body: body[:5] + b"\xff\xff\xff\xff\x07" + body[5:],
        lambda _: b"",
    ],
    ids=["no-text", "cut", "many", "empty"],
)
async def test_a_damaged_response_ends_the_connection_and_nothing_else(
    broker: FakeBroker, admin: TopicAdmin, damage: Callable[[bytes], bytes]
) -> None:
    """With text that is no UTF-8 a library in the process ended it."""
    broker.handlers[_DESCRIBE_CONFIGS] = described(TOPIC, damage=damage)  # type: ignore[assignment]
    with pytest.raises(ProtocolViolationError):
        await admin.settings([TOPIC])
    broker.handlers[_DESCRIBE_CONFIGS] = described(TOPIC)  # type: ignore[assignment]
    assert TOPIC in await admin.settings([TOPIC])


@pytest.mark.parametrize("names", [(), ("another",), (TOPIC, "another")])
async def test_a_response_about_other_topics_is_none(
    broker: FakeBroker, admin: TopicAdmin, names: tuple[str, ...]
) -> None:
    broker.handlers[_DESCRIBE_CONFIGS] = described(*names)  # type: ignore[assignment]
    with pytest.raises(KafkaError):
        await admin.settings([TOPIC])


async def test_a_refusal_names_the_topic_the_side_and_the_reason(broker: FakeBroker, admin: TopicAdmin) -> None:
    broker.handlers[_DESCRIBE_CONFIGS] = described(TOPIC, error=29)  # type: ignore[assignment]
    with pytest.raises(BrokerRefusedError, match=f'settings of the topic "{TOPIC}" was rejected .*TOPIC_AUTHORIZATION'):
        await admin.settings([TOPIC])

    async def refuses(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        response = IncrementalAlterConfigsResponse.AlterConfigsResourceResponse
        refused = response(error_code=40, error_message="no such value", resource_type=2, resource_name=TOPIC)
        reply = IncrementalAlterConfigsResponse(throttle_time_ms=0, responses=[refused])
        writer.write(frame(request.correlation, b"\0" + bytes(reply.encode(version=request.version))))

    broker.handlers[_INCREMENTAL_ALTER_CONFIGS] = refuses
    with pytest.raises(BrokerRefusedError, match=f'Changing settings of the topic "{TOPIC}" .*no such value'):
        await admin.alter(TOPIC, {"segment.bytes": "1"})
    await admin.alter(TOPIC, {})


def _refusing(
    applied: dict[str, str | None], refused: Mapping[str, str | None], code: int = 40
) -> Callable[..., object]:
    """Apply settings as a cluster does, all of a request or none: none if one of them has a value that is refused."""

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        asked = IncrementalAlterConfigsRequest.decode(request.body, version=request.version)
        changes = {entry.name: entry.value for entry in asked.resources[0].configs}
        error = code if any(name in refused and refused[name] == value for name, value in changes.items()) else 0
        if not error:
            applied.update(changes)
        response = IncrementalAlterConfigsResponse.AlterConfigsResourceResponse
        result = response(error_code=error, error_message="no", resource_type=2, resource_name=TOPIC)
        reply = IncrementalAlterConfigsResponse(throttle_time_ms=0, responses=[result])
        writer.write(frame(request.correlation, b"\0" + bytes(reply.encode(version=request.version))))

    return handle


async def test_every_setting_that_is_allowed_is_changed(broker: FakeBroker, admin: TopicAdmin) -> None:
    changes = {"a": "1", "b": "2", "c": None, "d": "4", "e": "5"}
    for refused in ({}, {"b": "2"}, {"a": "1", "e": "5"}, changes):
        applied: dict[str, str | None] = {}
        broker.handlers[_INCREMENTAL_ALTER_CONFIGS] = _refusing(applied, refused)  # type: ignore[assignment]
        refusals = await admin.alter_what_is_allowed(TOPIC, changes)
        assert refusals.keys() == refused.keys()
        assert applied == {name: value for name, value in changes.items() if name not in refused}


async def test_retention_is_not_switched_on_while_the_topic_lacks_its_policy(
    broker: FakeBroker, admin: TopicAdmin
) -> None:
    """It would delete all records of a topic that should be compacted."""
    changes = {"retention.ms": None, "retention.bytes": "-1", "cleanup.policy": "compact", "segment.ms": "7"}
    applied: dict[str, str | None] = {}
    broker.handlers[_INCREMENTAL_ALTER_CONFIGS] = _refusing(applied, {"cleanup.policy": "compact"})  # type: ignore[assignment]
    refusals = await admin.alter_what_is_allowed(TOPIC, changes)
    assert refusals.keys() == {"cleanup.policy", "retention.ms"}
    assert "retention would delete records while cleanup.policy is wrong" in str(refusals["retention.ms"])
    assert applied == {"retention.bytes": "-1", "segment.ms": "7"}


async def test_a_missing_permission_is_no_refusal_of_a_setting(broker: FakeBroker, admin: TopicAdmin) -> None:
    broker.handlers[_INCREMENTAL_ALTER_CONFIGS] = _refusing({}, {"a": "1"}, code=29)  # type: ignore[assignment]
    with pytest.raises(BrokerRefusedError, match="TOPIC_AUTHORIZATION_FAILED"):
        await admin.alter_what_is_allowed(TOPIC, {"a": "1", "b": "2"})
    assert broker.count(_INCREMENTAL_ALTER_CONFIGS) == 1
