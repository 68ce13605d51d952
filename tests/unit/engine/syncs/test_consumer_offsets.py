"""What is committed for a group, what is left alone, and which groups are meant."""

from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.admin.group_offsets import UNDECIDED, Committed, Offsets
from clusterlink_engine.model.filters import Filter, select
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.synced import Mark, SyncedGroup
from clusterlink_engine.sync import offset_writer, unused_groups
from clusterlink_engine.sync.group_offsets import (
    PlannedCommits,
    known_commits,
    mark_of,
    nearest,
    plan,
    with_changes,
    with_restored,
)
from clusterlink_engine.sync.offset_ages import OffsetAges
from clusterlink_engine.sync.offset_renewal import renewed
from clusterlink_engine.sync.offset_writer import OffsetWriter, _Group
from clusterlink_engine.wire.error_codes import Code
from tests.support.stored import with_fields

KEY = ("orders", 0)
MIRROR = MirrorTopic(
    name="orders",
    link="link",
    source_topic="orders",
    source_topic_id="5" * 32,
    topic_id="d" * 32,
    partition_count=2,
    replication_factor=1,
    knows_groups=True,
)


def _at(offset: int, metadata: str = "") -> Offsets:
    return {KEY: Committed(offset, metadata)}


def _plan(source: Offsets, present: Offsets, *written: Committed) -> PlannedCommits:
    marks: dict[tuple[str, int], list[Mark]] = {KEY: [mark_of(value) for value in written]}
    return plan(source, present, {KEY: (10, 100)}, marks)


@pytest.mark.parametrize(
    ("source", "present", "written", "kind", "committed"),
    [
        (_at(50), {}, [], "changes", Committed(50, "")),
        (_at(50), _at(30), [Committed(30, "")], "changes", Committed(50, "")),
        (_at(50), _at(80), [Committed(80, "")], "changes", Committed(50, "")),
        (_at(50), _at(50), [Committed(50, "")], "", None),
        (_at(50, "new"), _at(50, "old"), [Committed(50, "old")], "changes", Committed(50, "new")),
        # What the group has committed itself, behind and ahead, and at an offset that the engine wrote.
        (_at(90), _at(30), [Committed(50, "")], "kept", Committed(30, "")),
        (_at(50), _at(80), [Committed(50, "")], "kept", Committed(80, "")),
        (_at(90), _at(30), [], "kept", Committed(30, "")),
        (_at(90), _at(50, "its own"), [Committed(50, "")], "kept", Committed(50, "its own")),
        (_at(50), _at(50), [], "", None),
        # Outside the mirror's log, where the metadata would be about other records.
        (_at(500, "bits"), {}, [], "changes", Committed(100, "")),
        (_at(5, "bits"), {}, [], "changes", Committed(10, "")),
        (_at(500, "bits"), _at(100), [Committed(100, "")], "", None),
        # A transaction is about to commit there.
        (_at(50), {KEY: UNDECIDED}, [], "", None),
    ],
)
def test_plan(source: Offsets, present: Offsets, written: list[Committed], kind: str, committed: Committed) -> None:
    found = _plan(source, present, *written)
    assert {name for name in ("changes", "kept") if getattr(found, name)} == ({kind} if kind else set())
    if kind:
        assert getattr(found, kind)[KEY] == committed


def test_a_partition_that_is_not_synced_is_left_alone() -> None:
    assert plan(_at(5), {}, {}, {}) == PlannedCommits()


def test_an_offset_inside_the_log_keeps_its_metadata() -> None:
    assert nearest(Committed(10, "bits"), (10, 100)) == Committed(10, "bits")
    assert nearest(Committed(100, "bits"), (10, 100)) == Committed(100, "bits")


def _known(mirror: MirrorTopic, record: SyncedGroup | None, there: int, *, may_have_worked: bool = True) -> bool:
    """Return whether the engine recognizes a commit as its own, with the group at 900 at the source."""
    there_, source = Committed(there, ""), {0: Committed(900, "")}
    found = known_commits(mirror, record, "app", source, {0: there_}, may_have_worked=may_have_worked)
    assert (found.name, found.topic_id) == ("orders/app", mirror.topic_id)
    return mark_of(there_) in found.written.get(0, ())


def test_what_was_written_outlives_the_process_until_the_group_commits_itself() -> None:
    record = SyncedGroup(name="orders/app", topic_id=MIRROR.topic_id)
    for offset, before in ((100, {}), (300, {0: Committed(100, "")})):
        source = {0: Committed(offset, "")}
        record = with_changes(record, source, before, source, is_settled=False, may_turn=False)
    # The last commit may not have arrived, and the one before may still come.
    assert [offset for offset in (50, 100, 200, 300) if _known(MIRROR, record, offset)] == [100, 300]
    source = {0: Committed(400, "")}
    record = with_changes(record, source, {0: Committed(300, "")}, source, is_settled=True, may_turn=False)
    assert [offset for offset in (100, 300, 400) if _known(MIRROR, record, offset)] == [300, 400]
    assert not _known(MIRROR.model_copy(update={"topic_id": "e" * 32}), record, 400)


def test_a_group_that_has_worked_on_the_mirror_may_go_back_to_where_the_engine_had_put_it() -> None:
    """Its operator has reset it there, so that it reads records again."""
    source = {0: Committed(300, ""), 1: Committed(7, "")}
    record = SyncedGroup(name="orders/app", topic_id=MIRROR.topic_id)
    record = with_changes(record, source, {}, source, is_settled=True, may_turn=False)
    assert _known(MIRROR, record, 300)
    record = with_changes(record, source, {0: Committed(500, "")}, {}, kept={0}, is_settled=True, may_turn=False)
    assert not _known(MIRROR, record, 300)
    assert list(record.written) == [1]


def test_a_group_that_an_earlier_version_has_synced_is_followed_unless_it_has_worked_on_the_mirror() -> None:
    older = MIRROR.model_copy(update={"knows_groups": False})
    assert _known(older, None, 300, may_have_worked=False)
    assert not _known(older, None, 300, may_have_worked=True)
    assert not _known(older, None, 901, may_have_worked=False)
    assert not _known(MIRROR, None, 300, may_have_worked=False)


def test_a_group_follows_in_the_other_direction_from_where_it_was_when_that_turned() -> None:
    source = {0: Committed(300, "")}
    before = SyncedGroup(name="orders/app", topic_id=MIRROR.topic_id)
    record = with_changes(before, source, {}, source, is_settled=True, may_turn=True)
    turned = with_fields(MIRROR, topic_id=MIRROR.source_topic_id, source_topic_id=MIRROR.topic_id, own_until={0: 500})
    assert [offset for offset in (200, 300, 400, 500, 501, 502) if _known(turned, record, offset)] == [300, 500, 501]


def test_a_group_follows_after_it_got_its_offsets_back() -> None:
    record = with_restored(MIRROR, None, "app", {0: Committed(70, "text")})
    assert record.written == {0: (mark_of(Committed(70, "text")),)}


@pytest.mark.parametrize(
    ("filters", "selected"),
    [
        ([], set()),
        ([Filter(name="*")], {"a", "ab", "*", "b"}),
        ([Filter(name="*", pattern_type="PREFIXED")], {"*"}),
        ([Filter(name="a")], {"a"}),
        ([Filter(name="a", pattern_type="PREFIXED")], {"a", "ab"}),
        ([Filter(name="*"), Filter(name="a", pattern_type="PREFIXED", filter_type="EXCLUDE")], {"*", "b"}),
        ([Filter(name="ab"), Filter(name="ab", filter_type="EXCLUDE")], set()),
    ],
)
def test_filters(filters: list[Filter], selected: set[str]) -> None:
    names = ("a", "ab", "*", "b")
    assert select(filters, names) == [name for name in names if name in selected]


async def test_a_group_that_commits_while_the_lease_is_in_doubt_is_left_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its offsets are read after the lease was confirmed, right before the commit."""
    present = _at(30)
    commits: list[Offsets] = []

    async def confirm() -> bool:
        present[KEY] = Committed(80, "")
        return True

    async def read(*_: object) -> Offsets:
        return dict(present)

    async def commit(_: object, __: str, offsets: Offsets) -> dict[tuple[str, int], int]:
        commits.append(offsets)
        return dict.fromkeys(offsets, 0)

    monkeypatch.setattr(offset_writer, "read_offsets", read)
    monkeypatch.setattr(offset_writer, "commit_offsets", commit)
    mirrors: Any = SimpleNamespace(is_synced=lambda _: True)
    sync = OffsetWriter(Mock(), Mock(), mirrors, OffsetAges(), confirm)
    record = SyncedGroup(name="orders/g", topic_id="d", written={0: (mark_of(Committed(30, "")),)})
    group = _Group("g", {"orders": {0: Committed(50, "")}}, {"orders": record}, PlannedCommits(changes=_at(50)))
    (error,) = await sync._commit(cast("Any", None), group, {KEY: (10, 100)})
    assert error.code == "CONSUMER_GROUP_IN_USE_ERROR"
    assert not commits


async def test_metadata_that_was_too_long_is_tried_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """The operator has done what the error said, and raised the limit of the destination."""
    sync = OffsetWriter(*cast("Any", [Mock()] * 5))
    code = Code.OFFSET_METADATA_TOO_LARGE
    assert [error.code for error in sync._refused("g", _at(5, "long"), {KEY: code})] == [code.name]
    assert sync._acceptable("g", _at(6, "long"), []) == _at(6)
    monkeypatch.setattr(offset_writer, "_LONG_AGAIN_SECONDS", 0.0)
    assert list(sync._refused("g", _at(6, "long"), {KEY: code}))
    assert sync._acceptable("g", _at(7, "long"), []) == _at(7, "long")


async def test_groups_that_were_used_once_are_forgotten_when_kafka_has_deleted_their_offsets(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Only after two checks, because a record is stored before its offsets are committed."""
    committed = {"old": {}, "new": {}, "used": _at(5), "moving": {KEY: UNDECIDED}}
    stored = dict.fromkeys([*(f"orders/{group}" for group in committed), "orders/refused", "another/old"])

    async def coordinators(_: object, groups: list[str], __: int) -> tuple[dict[str, int], dict[str, int]]:
        return {group: 1 for group in groups if group != "refused"}, {}

    async def fetch(_: object, __: int, groups: list[str], **___: object) -> tuple[dict[str, Offsets], dict[str, int]]:
        return {group: dict(committed[group]) for group in groups}, {}

    async def forget(names: list[str]) -> None:
        for name in names:
            del stored[name]

    monkeypatch.setattr(unused_groups, "find_coordinators", coordinators)
    monkeypatch.setattr(unused_groups, "fetch_offsets", fetch)
    monkeypatch.setattr(unused_groups, "_INTERVAL_SECONDS", 0.0)
    mirrors: Any = SimpleNamespace(all=lambda: [MIRROR], groups=lambda: stored, forget=forget)
    sync = OffsetWriter(Mock(), Mock(), mirrors, OffsetAges(), AsyncMock())
    await sync.forget_unused({"orders"})
    assert len(stored) == 6
    committed["new"] = _at(7)
    await sync.forget_unused({"orders"})
    assert set(stored) == {"orders/new", "orders/used", "orders/moving", "orders/refused", "another/old"}


def test_the_age_of_offsets_is_the_time_since_the_source_was_known_to_have_them():
    ages = OffsetAges()
    assert not ages.seen("g", _at(5), 10)
    assert ages.true_at("g") == 10, "nothing is copied, since at least then"
    ages.copied("g", "orders", {0: Committed(5, "")}, 10)
    assert ages.seen("g", _at(5), 20)
    assert not ages.seen("g", _at(9), 30)
    assert (ages.true_at("g"), ages.offsets("g", "orders")) == (20, {0: 5})
    ages.copied("g", "orders", None, 30)  # The mirror ends before 9.
    assert ages.true_at() == 20
    ages.left_alone("g", "orders")
    assert ages.true_at() is None


def test_a_group_is_idle_without_members_and_recent_commits_once_its_offsets_are_copied():
    ages, idle = OffsetAges(), []
    for offset, at, has_members in ((5, 10, False), (5, 20, True), (9, 30, False), (9, 80, False), (9, 91, False)):
        ages.seen("g", _at(offset), at, has_members=has_members)
        ages.copied("g", "orders", {0: Committed(offset, "")}, at)
        idle.append(ages.is_idle("g", "orders"))
    assert idle == [True, False, False, False, True]
    ages.copied("g", "orders", None, 92)
    assert not ages.is_idle("g", "orders")


def test_only_offsets_that_change_get_ahead_of_a_mirror_and_a_complete_wait_ends_that():
    records = {topic: SyncedGroup(name=f"{topic}/g", topic_id="d") for topic in ("busy", "idle")}
    group = _Group("g", {}, records, PlannedCommits())
    for changed, is_ahead, expected in (({"busy"}, True, {"busy"}), (set(), True, {"busy"}), (set(), False, set())):
        group.lacking = changed
        offset_writer._mark_ahead([group], is_ahead=is_ahead)
        assert {topic for topic, record in group.records.items() if record.is_ahead} == expected


@pytest.mark.parametrize(
    ("there", "marks", "log_start", "expected"),
    [
        (Committed(50, "bits"), [mark_of(Committed(50, "bits"))], None, Committed(50, "bits")),
        (Committed(50, "bits"), [mark_of(Committed(50, "bits"))], 70, Committed(70, "")),
        (Committed(60, ""), [(50, 0)], 70, None),  # The group's own.
        (UNDECIDED, [(50, 0)], 10, None),
        (None, [(40, 0), (50, 0)], 10, Committed(40, "")),  # Expired.
        (None, [], 10, Committed(10, "")),  # The first copy waits.
        (None, [], None, None),
    ],
)
def test_a_renewal_leaves_no_group_without_a_valid_offset(there, marks, log_start, expected):
    assert renewed(there, marks, log_start) == expected


def test_a_group_is_forgotten_only_when_all_coordinators_have_responded():
    ages = OffsetAges()
    ages.seen("g", _at(5), 10)
    ages.keep({"orders"}, None, {"orders"})
    ages.keep({"orders"}, {}, ())  # The mirror topic is paused, so it was not read.
    assert ages.true_at("g") == 10
    ages.keep({"orders"}, {}, {"orders"})
    assert ages.true_at("g") is None
