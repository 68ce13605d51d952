"""Which mirror topics a round of the sync of settings looks at."""

import asyncio
from collections import Counter
from collections.abc import Collection, Mapping
from types import SimpleNamespace
from typing import Any, cast

import pytest

from clusterlink_engine.admin.destruction import _removes_records
from clusterlink_engine.admin.topic_admin import TopicSettings
from clusterlink_engine.base.errors import ClusterUnavailableError, Side
from clusterlink_engine.lifecycle.steps.promotion import Promotion
from clusterlink_engine.model import topic_settings
from clusterlink_engine.model.links import Link, RemoteCluster, TopicConfigSync
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.sync import topic_configs
from clusterlink_engine.sync.mirror_access import MirrorAccess, Writing
from clusterlink_engine.sync.task import TaskError
from clusterlink_engine.wire.error_codes import Code, broker_error
from tests.support.stored import parts_of
from tests.unit.engine.api.test_conversion import MIRROR

_LINK = Link(
    name="eu",
    link_id="id",
    remote=RemoteCluster(bootstrap_servers=("a:1",), cluster_id="c"),
    topic_config_sync=TopicConfigSync(interval_ms=60_000),
    producer_id=7,
)
_MIRRORS = [
    MIRROR.model_copy(
        update={
            "name": name,
            "source_topic": name,
            "paused": False,
            "config": {},
            "desired": {},
            "replication_factor": 1,
        }
    )
    for name in ("a", "b", "c")
]


class _Admin:
    """A cluster's topics and their settings, and the values that it refuses.

    Attributes:
        topics: Settings by topic.
        refused: Values that are refused, by setting.
        asked: Topics whose settings were read, request by request.
        altered: What was changed, request by request.
        replaced: Topics that were deleted and re-created.
    """

    def __init__(self, **topics: dict[str, str]) -> None:
        self.topics = topics
        self.refused: dict[str, str] = {}
        self.asked: list[list[str]] = []
        self.altered: list[dict[str, str]] = []
        self.replaced: set[str] = set()

    async def settings_of_each(
        self, topics: Collection[str], _: Any = None
    ) -> tuple[dict[str, dict[str, str]], list[Any]]:
        self.asked.append(sorted(topics))
        return {topic: dict(self.topics[topic]) for topic in topics if topic in self.topics}, []

    async def settings_and_own_of_each(self, topics: Collection[str], _: Any = None):
        found, errors = await self.settings_of_each(topics)
        return {topic: TopicSettings(settings, settings) for topic, settings in found.items()}, errors

    async def unchanged(self, topic_ids: Mapping[str, str]) -> set[str]:
        return topic_ids.keys() - self.replaced

    async def alter_what_is_allowed(self, topic, changes, reason):
        assert all(reason.covers_setting(*change) for change in changes.items() if _removes_records(*change))
        self.altered.append(dict(changes))
        refusals = {name for name, value in changes.items() if self.refused.get(name) == value}
        self.topics[topic] |= {name: value for name, value in changes.items() if name not in refusals}
        return {name: broker_error(Code.POLICY_VIOLATION, f"Changing {name}", Side.LOCAL) for name in refusals}


class _Mirrors:
    """What the sync has access to: mirror topics, and what is stored of them."""

    def __init__(self) -> None:
        self.mirrors = {mirror.name: mirror for mirror in _MIRRORS}
        self.warnings: list[str] = []
        self.writing: dict[int, Writing] = {}
        self.replicas = 1
        self.ceiling = 800

    async def store(self, mirror: MirrorTopic, desired: Mapping[str, str]) -> None:
        self.mirrors[mirror.name] = mirror.model_copy(update={"desired": dict(desired)})

    async def warn(self, _: MirrorTopic, message: str) -> None:
        self.warnings.append(message)

    async def count_replicas(self, _: str) -> int:
        return self.replicas

    async def max_bytes(self, _: str) -> int:
        return self.ceiling

    def task(self, source: _Admin, destination: _Admin) -> topic_configs.TopicConfigSyncTask:
        access = MirrorAccess(
            lambda: list(self.mirrors.values()),
            self.mirrors.get,
            self.store,
            self.warn,
            lambda _: self.writing,
            self.count_replicas,
            self.max_bytes,
        )
        return topic_configs.TopicConfigSyncTask(cast("Any", source), cast("Any", destination), lambda: _LINK, access)


@pytest.fixture(autouse=True)
def _without_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(topic_configs, "_COMPACTED_SECONDS", 0.0)
    monkeypatch.setattr(topic_configs, "_KNOWN_SECONDS", 0.0)


@pytest.fixture
def source() -> _Admin:
    return _Admin()


@pytest.fixture
def mirrors() -> _Mirrors:
    return _Mirrors()


@pytest.fixture
def task(source: _Admin, mirrors: _Mirrors) -> topic_configs.TopicConfigSyncTask:
    return mirrors.task(source, _Admin())


async def test_a_source_that_is_a_mirror_is_remembered_until_it_is_seen_as_a_normal_topic(mirrors: _Mirrors) -> None:
    chained, other = _MIRRORS[:2]
    source = _Admin(**{chained.source_topic: dict(topic_settings.FORCED), other.source_topic: {}})
    task = mirrors.task(source, _Admin())
    await task.sync(_MIRRORS)
    assert (task.source_is_mirror(chained), task.source_is_mirror(other)) == (True, False)
    del source.topics[chained.source_topic]
    await task.sync(_MIRRORS)
    assert task.source_is_mirror(chained)
    source.topics[chained.source_topic] = {}
    await task.sync(_MIRRORS)
    assert not task.source_is_mirror(chained)


async def test_the_former_source_of_a_reversed_topic_is_not_a_chain(mirrors: _Mirrors) -> None:
    mirror = mirrors.mirrors.pop(_MIRRORS[0].name)
    task = mirrors.task(_Admin(**{mirror.source_topic: dict(topic_settings.FORCED)}), _Admin())
    await task.sync([mirror])
    assert not task.source_is_mirror(mirror)


async def test_mirror_topics_that_begin_one_after_the_other_are_read_alone(
    task: topic_configs.TopicConfigSyncTask, source: _Admin
) -> None:
    """All of them in the first round, and in those that are due; else the ones that must run now, together."""
    await task.work()
    task.run_now_for("b")
    await task.work()
    task.run_now_for("c")
    task.run_now_for("a")
    await task.work()
    task.run_now_for("gone")
    await task.work()
    assert source.asked == [["a", "b", "c"], ["b"], ["a", "c"]]


async def test_a_change_of_the_link_is_one_for_all(task: topic_configs.TopicConfigSyncTask, source: _Admin) -> None:
    await task.work()
    task.run_now_for("b")
    task.run_now()
    await task.work()
    assert source.asked == [["a", "b", "c"]] * 2


async def test_errors_of_others_stay_until_they_are_looked_at(task: topic_configs.TopicConfigSyncTask) -> None:
    await task.work()
    task.errors = (TaskError("AN_ERROR", "of c"),)
    task.run_now_for("b")
    assert await task.work() == [TaskError("AN_ERROR", "of c")]
    task.run_now()
    assert await task.work() == []


# One mirror topic, "a", from round to round.

_FORCED = dict(topic_settings.FORCED)


@pytest.fixture
def ours() -> _Admin:
    """Return the cluster of the mirror topics, with everything in step."""
    return _Admin(a={**_FORCED, "cleanup.policy": "delete", "segment.ms": "7", "min.insync.replicas": "1"})


@pytest.fixture
def theirs() -> _Admin:
    return _Admin(
        a={"cleanup.policy": "delete", "segment.ms": "7", "retention.ms": "60000", "max.message.bytes": "1000"}
    )


async def _round(task: topic_configs.TopicConfigSyncTask) -> list[str]:
    """Have a round for all mirror topics, and return what it told."""
    task.run_now()
    return [error.message for error in await task.work()]


async def test_a_refused_setting_is_named_and_delays_no_other(mirrors: _Mirrors, theirs: _Admin, ours: _Admin) -> None:
    theirs.topics["a"] |= {"cleanup.policy": "compact", "segment.ms": "8"}
    ours.refused = {"cleanup.policy": "compact"}
    task = mirrors.task(theirs, ours)
    (message,) = await _round(task)
    assert (
        'Cannot set cleanup.policy=compact on the mirror topic "a": Changing cleanup.policy was rejected by the local cluster'
        in message
    )
    assert ours.topics["a"]["segment.ms"] == "8"
    assert mirrors.mirrors["a"].desired["cleanup.policy"] == "compact"  # what it gets after a failover
    assert await _round(task) == [message]
    assert len(ours.altered) == 1  # it is not asked for again in each round
    assert not task.restored


async def test_where_a_policy_forbids_what_mirroring_needs_the_sources_value_is_next(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin
) -> None:
    ours.topics["a"]["retention.ms"], ours.refused = "500", {"retention.ms": "-1"}
    assert len(await _round(mirrors.task(theirs, ours))) == 1
    assert ours.topics["a"]["retention.ms"] == "60000"


async def test_a_ceiling_for_batches_is_an_error_only_below_the_sources_limit(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin
) -> None:
    ours.topics["a"]["max.message.bytes"], ours.refused = "500", {"max.message.bytes": _FORCED["max.message.bytes"]}
    mirrors.ceiling = 1000
    task = mirrors.task(theirs, ours)
    for _ in range(3):
        assert await _round(task) == []
    assert ours.topics["a"]["max.message.bytes"] == "1000"
    assert len(ours.altered) == 2
    theirs.topics["a"]["max.message.bytes"] = "1001"
    (message,) = await _round(task)
    assert "allows at most max.message.bytes=1000" in message
    theirs.topics["a"]["max.message.bytes"] = "900"
    assert await _round(task) == []


async def test_a_batch_above_the_ceiling_is_an_error(mirrors: _Mirrors, theirs: _Admin, ours: _Admin) -> None:
    """The source has it from a time when its limit was higher."""
    ours.topics["a"]["max.message.bytes"], ours.refused = "2000", {"max.message.bytes": _FORCED["max.message.bytes"]}
    mirrors.ceiling = 2000
    task = mirrors.task(theirs, ours)
    assert await _round(task) == []
    mirrors.writing = {0: Writing(5, 9, Code.MESSAGE_TOO_LARGE)}
    (message,) = await _round(task)
    assert "allows at most max.message.bytes=2000" in message


@pytest.mark.parametrize("is_ignored", [True, False])
@pytest.mark.parametrize(("name", "is_note"), [("segment.ms", True), ("delete.retention.ms", False)])
async def test_a_setting_that_cannot_be_edited_is_not_written_in_each_round(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin, name: str, *, is_note: bool, is_ignored: bool
) -> None:
    """It is an error only if records depend on it."""
    theirs.topics["a"] |= {"cleanup.policy": "compact", name: "8"}
    ours.topics["a"] |= {"cleanup.policy": "compact", name: "7"}
    ours.refused = {} if is_ignored else {name: "8"}
    task = mirrors.task(theirs, ours)
    for _ in range(10):
        await _round(task)
        ours.topics["a"][name] = "7"
    assert len(ours.altered) == (3 if is_ignored else 1)
    task.run_now()
    (error,) = await task.work()
    assert (error.is_note, f"{name}=8" in error.message) == (is_note, True)
    assert not task.restored


async def test_notes_do_not_displace_errors(task: topic_configs.TopicConfigSyncTask) -> None:
    notes = [TaskError("LEFT_ALONE", str(number)) for number in range(50)]
    task._report(notes)
    assert all(error.is_note for error in task.errors)
    task._report([*notes, TaskError("AN_ERROR", "")])
    assert [error.code for error in task.errors if not error.is_note] == ["AN_ERROR"]


async def test_only_a_tiered_mirror_follows_the_local_retention(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin
) -> None:
    theirs.topics["a"] |= {"remote.storage.enable": "true", "local.retention.ms": "5000", "retention.ms": "-1"}
    ours.topics["a"] |= {"remote.storage.enable": "false", "local.retention.ms": "-2"}
    task = mirrors.task(theirs, ours)
    for _ in range(2):
        (message,) = await _round(task)
        assert "uses tiered storage, but the mirror does not" in message
    assert not ours.altered
    ours.topics["a"]["remote.storage.enable"] = "true"
    assert await _round(task) == []
    assert ours.altered == [{"local.retention.ms": "5000"}]


async def test_a_setting_that_another_client_keeps_changing_is_named(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin
) -> None:
    task = mirrors.task(theirs, ours)
    assert await _round(task) == []
    ours.topics["a"]["retention.ms"] = "604800000"
    assert await _round(task) == []  # once may be a mistake
    ours.topics["a"]["retention.ms"] = "604800000"
    (message,) = await _round(task)
    assert 'Another client keeps changing retention.ms of the mirror topic "a": 2 times so far.' in message
    assert ours.topics["a"]["retention.ms"] == "-1"
    assert task.restored == 2
    assert not mirrors.warnings  # what retention removes shows in the log start


async def test_a_mirror_that_was_compacted_for_a_while_is_told_to_be_incomplete(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin
) -> None:
    """Also when the engine did not run while that happened: what the topic should have is stored."""
    await _round(mirrors.task(theirs, ours))
    ours.topics["a"]["cleanup.policy"] = "compact"
    await _round(mirrors.task(theirs, ours))
    (message,) = mirrors.warnings
    assert 'cleanup.policy was "compact" instead of "delete"' in message
    assert "clusterlink mirror rebuild a" in message
    assert ours.topics["a"]["cleanup.policy"] == "delete"


@pytest.mark.parametrize("is_refused", [True, False])
async def test_a_value_that_the_engine_could_not_change_is_not_another_clients(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin, monkeypatch: pytest.MonkeyPatch, *, is_refused: bool
) -> None:
    """The source keeps tombstones for longer from now on, and the mirror's cluster refuses that, or does not respond."""
    for admin in (theirs, ours):
        admin.topics["a"] |= {"cleanup.policy": "compact", "delete.retention.ms": "1000"}
    task = mirrors.task(theirs, ours)
    await _round(task)
    theirs.topics["a"]["delete.retention.ms"] = "5000"
    if is_refused:
        ours.refused["delete.retention.ms"] = "5000"
        await _round(task)
    else:

        async def fail(*_: object) -> None:
            raise ClusterUnavailableError("The cluster does not respond.", side=Side.LOCAL)

        with monkeypatch.context() as patch:
            patch.setattr(ours, "alter_what_is_allowed", fail)
            with pytest.raises(ClusterUnavailableError):
                await _round(task)
    assert mirrors.mirrors["a"].desired["delete.retention.ms"] == "5000"
    await _round(task)
    assert not mirrors.warnings
    ours.topics["a"]["delete.retention.ms"] = "10"
    await _round(task)
    assert "delete.retention.ms" in mirrors.warnings[0]


async def test_what_a_broker_does_not_know_yet_is_no_change_of_another_client(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Right after the engine has changed a setting itself, for example at the end of the seeding."""
    monkeypatch.setattr(topic_configs, "_KNOWN_SECONDS", 0.01)
    await _round(mirrors.task(theirs, ours))
    present, read = ours.topics["a"], ours.settings_of_each

    async def read_late(topics: Collection[str], _: Any = None) -> tuple[dict[str, dict[str, str]], list[Any]]:
        monkeypatch.setattr(ours, "settings_of_each", read)
        return {"a": {**present, "cleanup.policy": "compact"}}, []

    monkeypatch.setattr(ours, "settings_of_each", read_late)
    await _round(mirrors.task(theirs, ours))
    assert not mirrors.warnings


async def test_settings_that_wait_for_other_topics_are_as_old_as_when_they_were_read(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Those of all mirror topics are read together. The last one may be compared minutes later."""
    monkeypatch.setattr(topic_configs, "_KNOWN_SECONDS", 0.01)
    await _round(mirrors.task(theirs, ours))
    loop, unchanged = asyncio.get_running_loop(), theirs.unchanged
    time = loop.time

    async def take_minutes(topic_ids: Mapping[str, str]) -> set[str]:
        ours.topics["a"]["cleanup.policy"] = "delete"
        monkeypatch.setattr(loop, "time", lambda: time() + 120)
        return await unchanged(topic_ids)

    monkeypatch.setattr(theirs, "unchanged", take_minutes)
    ours.topics["a"]["cleanup.policy"] = "compact"  # A broker does not know yet that the engine has changed it.
    await _round(mirrors.task(theirs, ours))
    assert not mirrors.warnings


async def test_a_source_that_is_compacted_for_a_moment_changes_nothing(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its own cleaner may not have removed anything, and the mirror's would."""
    monkeypatch.setattr(topic_configs, "_COMPACTED_SECONDS", 60.0)
    task = mirrors.task(theirs, ours)
    for policy in ("compact", "delete", "compact,delete", "delete"):
        theirs.topics["a"]["cleanup.policy"] = policy
        assert await _round(task) == []
        assert ours.topics["a"]["cleanup.policy"] == "delete"
        assert mirrors.mirrors["a"].desired["cleanup.policy"] == policy
    assert not mirrors.warnings


async def test_a_mirror_that_was_compacted_as_its_source_may_lack_records_when_that_ends(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin
) -> None:
    for policy in ("compact", "compact,delete"):
        theirs.topics["a"]["cleanup.policy"] = policy
        assert await _round(mirrors.task(theirs, ours)) == []
        assert ours.topics["a"]["cleanup.policy"] == policy
        assert not mirrors.warnings
    theirs.topics["a"]["cleanup.policy"] = "delete"
    assert await _round(mirrors.task(theirs, ours)) == []
    assert ours.topics["a"]["cleanup.policy"] == "delete"
    (message,) = mirrors.warnings
    assert "The source topic is no longer compacted." in message


async def test_records_without_keys_are_let_in_before_the_mirror_is_compacted(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin
) -> None:
    theirs.topics["a"]["cleanup.policy"] = "compact"
    task = mirrors.task(theirs, ours)
    mirrors.writing = {0: Writing(5, 9, Code.INVALID_RECORD), 1: Writing(3, 3, 0)}
    await _round(task)
    assert ours.topics["a"]["cleanup.policy"] == "delete"
    assert mirrors.mirrors["a"].desired["cleanup.policy"] == "compact"
    mirrors.writing[0] = Writing(8, 20, 0)
    await _round(task)
    assert ours.topics["a"]["cleanup.policy"] == "delete"
    mirrors.writing[0] = Writing(9, 20, 0)
    await _round(task)
    assert ours.topics["a"]["cleanup.policy"] == "compact"
    assert not mirrors.warnings


async def test_a_value_that_is_too_low_for_the_mirrors_cluster_is_raised_and_told(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin
) -> None:
    theirs.topics["a"]["segment.bytes"], ours.topics["a"]["segment.bytes"] = "100000", "1073741824"
    (message,) = await _round(mirrors.task(theirs, ours))
    assert "segment.bytes=1048576, because its cluster does not allow the source's value 100000" in message
    assert ours.topics["a"]["segment.bytes"] == "1048576"


async def test_a_promote_counts_only_what_the_normal_topic_will_lack(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin
) -> None:
    """Not a raised value, nor what mirroring alone needs, nor that another client keeps changing a setting."""
    theirs.topics["a"]["segment.bytes"], ours.topics["a"]["segment.bytes"] = "100000", "1073741824"
    needed = ours.topics["a"]["max.message.bytes"]
    ours.topics["a"]["max.message.bytes"], ours.refused = "500", {"max.message.bytes": needed}
    task = mirrors.task(theirs, ours)
    for _ in range(3):
        await _round(task)
        ours.topics["a"]["retention.ms"] = "604800000"
    offsets = SimpleNamespace(is_enabled=False)
    local_worker = SimpleNamespace(flow=lambda _: SimpleNamespace(config_sync=task, offset_sync=offsets))
    promotion = Promotion(parts_of(SimpleNamespace(listeners=[], mirrors={}), local_worker), *cast("Any", (None,)))
    assert len(await _round(task)) == 3
    assert await promotion._last_syncs(mirrors.mirrors["a"]) is None
    assert not promotion._progress["a"].warnings
    theirs.topics["a"]["cleanup.policy"] = "compact"
    ours.refused["cleanup.policy"] = "compact"
    may_pass = await promotion._last_syncs(mirrors.mirrors["a"])
    refusals = promotion._progress["a"].warnings
    assert "Cannot set cleanup.policy=compact" in refusals[MirrorWarning.SETTINGS_REFUSED]
    assert "segment.bytes" not in refusals[MirrorWarning.SETTINGS_REFUSED]
    assert may_pass


async def test_a_source_that_responds_after_a_failover_changes_nothing(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The topic is a normal one by then, with its own settings. As a mirror topic it would never delete records."""
    read = theirs.settings_of_each

    async def read_late(topics: Collection[str], _: Any = None) -> tuple[dict[str, dict[str, str]], list[Any]]:
        del mirrors.mirrors["a"]
        ours.topics["a"]["retention.ms"] = "604800000"
        return await read(topics)

    monkeypatch.setattr(theirs, "settings_of_each", read_late)
    assert await _round(mirrors.task(theirs, ours)) == []
    assert ours.altered == []


async def test_values_are_compared_by_their_meaning(mirrors: _Mirrors, theirs: _Admin, ours: _Admin) -> None:
    config = {"min.cleanable.dirty.ratio": "0.50", "leader.replication.throttled.replicas": ""}
    mirrors.mirrors["a"] = mirrors.mirrors["a"].model_copy(update={"config": config})
    theirs.topics["a"] |= {"cleanup.policy": "delete, compact", "retention.ms": "-1"}
    ours.topics["a"] |= {
        "min.cleanable.dirty.ratio": "0.5",
        "leader.replication.throttled.replicas": "",
        "cleanup.policy": "compact,delete",
    }
    assert await _round(mirrors.task(theirs, ours)) == []
    assert not ours.altered


async def test_only_a_mirror_topic_for_which_something_changed_is_looked_at(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Comparing all settings of a thousand idle mirror topics again and again took 5 % of a core."""
    task, compared = mirrors.task(theirs, ours), Counter[str]()
    unchanged = ours.unchanged

    async def count(topic_ids: Mapping[str, str]) -> set[str]:
        compared.update(topic_ids.keys())
        return await unchanged(topic_ids)

    monkeypatch.setattr(ours, "unchanged", count)

    async def is_compared() -> bool:
        compared.clear()
        assert await _round(task) == []
        return bool(compared)

    assert [await is_compared() for _ in range(4)] == [True, True, False, False]
    theirs.topics["a"]["segment.ms"] = "8"
    assert await is_compared()
    assert ours.topics["a"]["segment.ms"] == "8"
    ours.topics["a"]["segment.ms"] = "9"
    assert await is_compared(), "another client changed it"
    assert ours.topics["a"]["segment.ms"] == "8"
    assert [await is_compared() for _ in range(2)] == [True, False]
    mirrors.writing = {0: Writing(5, 9, Code.INVALID_RECORD)}
    assert await is_compared(), "a refused batch may need other settings"


async def test_an_operator_who_adds_replicas_may_raise_the_in_sync_ones_at_once(
    mirrors: _Mirrors, theirs: _Admin, ours: _Admin
) -> None:
    """The engine learns of the number of replicas later than of the setting."""
    assert mirrors.mirrors["a"].replication_factor == 1
    mirrors.replicas, ours.topics["a"]["min.insync.replicas"] = 3, "2"
    task = mirrors.task(theirs, ours)
    for _ in range(3):
        await _round(task)
        assert ours.topics["a"]["min.insync.replicas"] == "2"
    mirrors.replicas = 1
    await _round(task)
    assert ours.topics["a"]["min.insync.replicas"] == "1", "otherwise the topic would reject all writes"


async def test_a_block_of_producers_by_another_engine_is_not_a_setting_of_the_source(mirrors: _Mirrors) -> None:
    """If the source is lost at that moment, producers must be able to write here after a failover."""
    limit = "max.message.bytes"
    source, destination = _Admin(a={limit: "5000000"}), _Admin(a={limit: "2147483647"})
    task = mirrors.task(source, destination)
    for value, expected in (("5000000", "5000000"), ("78", "5000000"), ("6000000", "6000000")):
        source.topics["a"] = {limit: value}
        await task.sync([mirrors.mirrors["a"]])
        assert mirrors.mirrors["a"].desired == {limit: expected}


async def test_a_topic_that_was_recreated_passes_no_setting_on(mirrors: _Mirrors, theirs: _Admin, ours: _Admin) -> None:
    """After a failover, the retention of the new source topic would delete the only copy of the old records."""
    theirs.topics["a"]["retention.ms"] = "-1"
    task = mirrors.task(theirs, ours)
    await _round(task)
    assert mirrors.mirrors["a"].desired["retention.ms"] == "-1"
    theirs.topics["a"] |= {"retention.ms": "604800000", "segment.ms": "8"}
    theirs.replaced = {"a"}
    await _round(task)
    theirs.replaced, ours.replaced = set(), {"a"}
    await _round(task)
    assert (mirrors.mirrors["a"].desired["retention.ms"], ours.altered) == ("-1", [])
