"""What a cluster allows for topics, and how creation and seeding use that."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from clusterlink_engine.admin import topic_creation
from clusterlink_engine.admin.topic_limits import NO_CEILING, Candidate, TopicLimits
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.errors import BrokerRefusedError, Side
from clusterlink_engine.lifecycle.steps import seeding
from clusterlink_engine.model.setting_limits import is_harmless
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import PartitionInfo
from tests.profiles.profile import Profile

_NEW = Candidate("t")


class _Cluster:
    """Responds to CreateTopics as a profile demands."""

    def __init__(self, monkeypatch, **limits):
        self.profile = Profile("", "", **limits)
        self.requests = 0
        self.created = {}
        monkeypatch.setattr(topic_creation, "_create_topics", self._create)

    async def _create(self, _, topics, *, validate_only):
        self.requests += 1
        ((name, topic),) = topics.items()
        if any(self.profile.objection(*setting, None) for setting in topic.settings.items()):
            return {name: broker_error(Code.POLICY_VIOLATION, "Creating", Side.LOCAL)}
        if not validate_only:
            self.created[name] = topic.settings
        shown = {key: "default" if self.profile.ignores(key) else value for key, value in topic.settings.items()}
        configs = [SimpleNamespace(name=key, value=value) for key, value in shown.items()]
        return {name: SimpleNamespace(topic_id=None, configs=configs)}


@pytest.mark.parametrize("ceiling", [1 << 16, 8_388_608, 20_971_521, NO_CEILING - 1, NO_CEILING])
async def test_the_ceiling_is_found_exactly_and_once(monkeypatch, ceiling):
    cluster, limits = _Cluster(monkeypatch, highest={"max.message.bytes": ceiling}), TopicLimits(None, None)
    assert await limits.max_bytes_of_new(_NEW) == ceiling
    cluster.requests = 0
    assert await limits.max_bytes_of_new(_NEW) == ceiling
    assert cluster.requests <= 2
    _Cluster(monkeypatch, highest={"max.message.bytes": 100_000})
    assert await limits.max_bytes_of_new(_NEW) == 100_000
    _Cluster(monkeypatch, editable=())
    assert await limits.max_bytes_of_new(_NEW) == 0


async def test_ignored_settings_are_not_allowed(monkeypatch):
    cluster = _Cluster(monkeypatch, editable={"a", "b"}, ignores_others=True, lowest={"b": 5})
    limits = TopicLimits(None, None)
    assert await limits.not_allowed(_NEW, {"a": "1", "b": "1", "c": "1"}) == {"b", "c"}
    assert [await limits.allows(_NEW, {name: "1"}) for name in "abc"] == [True, False, False]
    assert not cluster.created


async def test_own_topics_need_only_their_cleanup_policy(monkeypatch):
    settings = {"cleanup.policy": "compact", "segment.bytes": "1"}
    cluster = _Cluster(monkeypatch, editable={"cleanup.policy"})
    assert await Topics(None, None).create_own("_state", 1, settings)
    assert cluster.created == {"_state": {"cleanup.policy": "compact"}}
    cluster = _Cluster(monkeypatch, editable={"segment.bytes"})
    with pytest.raises(BrokerRefusedError):
        await Topics(None, None).create_own("_state", 1, settings)
    assert not cluster.created


@pytest.mark.parametrize(
    ("name", "wanted", "present", "expected"),
    [
        ("segment.ms", "1", {}, True),
        ("compression.type", "producer", {"compression.type": "producer"}, True),
        ("compression.type", "producer", {"compression.type": "gzip"}, False),
        ("min.compaction.lag.ms", "9", {"min.compaction.lag.ms": "0", "cleanup.policy": "delete"}, True),
        ("min.compaction.lag.ms", "9", {"min.compaction.lag.ms": "0", "cleanup.policy": "compact"}, False),
        ("delete.retention.ms", "9", {"delete.retention.ms": "10", "cleanup.policy": "compact"}, True),
        ("cleanup.policy", "compact", {"cleanup.policy": "compact,delete"}, True),
        ("cleanup.policy", "compact", {"cleanup.policy": "compact,delete", "retention.ms": "9"}, False),
        ("cleanup.policy", "delete", {"cleanup.policy": "compact,delete"}, False),
    ],
)
def test_which_differences_lose_no_records(name, wanted, present, expected):
    assert is_harmless(name, wanted, {"retention.ms": "-1", "retention.bytes": "-1", **present}) is expected


async def test_the_wait_for_a_log_start_begins_again_after_a_crash_of_the_leader(monkeypatch):
    now = [0.0]
    monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: now[0])
    monkeypatch.setattr(seeding, "log_start_interval", AsyncMock(return_value=62.0))
    step = seeding.Seeding(SimpleNamespace(cluster=None), None)
    monkeypatch.setattr(step, "_has_heads", lambda: True)
    for now[0], epoch, expected in ((0, 0, False), (61, 0, False), (63, 2, False), (124, 2, False), (126, 2, True)):
        assert await step._is_start_on_disk({0: PartitionInfo(1, epoch, (1,))}, [1]) is expected


async def test_one_request_finds_the_hidden_defaults_of_many_topics_and_no_others(monkeypatch):
    shown = AsyncMock(return_value={"segment.ms": "5", "retention.ms": "-1"})
    monkeypatch.setattr(topic_creation, "settings_of_new", shown)
    limits = TopicLimits(None, None)
    found = await asyncio.gather(*(limits.hidden_defaults(f"shop-{number}") for number in range(2000)))
    assert found == [{"segment.ms": "5"}] * 2000
    assert [call.args[1] for call in shown.call_args_list] == ["shop-0-clusterlink-check"]
    shown.side_effect = broker_error(Code.TOPIC_AUTHORIZATION_FAILED, "Creating", Side.REMOTE)
    assert await limits.hidden_defaults("shop-0") == {}
