"""Which ACLs are created and deleted, and which are left alone."""

import re
from collections.abc import Collection
from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.admin.open_resources import first_acls
from clusterlink_engine.base.errors import InvalidArgumentError, Side
from clusterlink_engine.model.acls import Acl, AclFilter, denial, make_acl_filter
from clusterlink_engine.model.links import AclSync as SyncSettings
from clusterlink_engine.sync import acls
from clusterlink_engine.sync.acls import AclSyncTask, plan
from clusterlink_engine.wire.error_codes import Code
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.resources.link import sync_rules
from tests.unit.engine.api.test_conversion import LINK


def _acl(name: str, principal: str = "User:app", operation: str = "READ") -> Acl:
    return Acl(
        resource_type="TOPIC",
        resource_name=name,
        pattern_type="LITERAL",
        principal=principal,
        host="*",
        operation=operation,
        permission_type="ALLOW",
    )


A, B, C, D = (_acl(name) for name in "abcd")
EVERY = AclFilter()


@pytest.mark.parametrize(
    ("source", "present", "created", "create", "delete"),
    [
        ({A, B}, set(), set(), (A, B), ()),
        ({A}, {A}, set(), (), ()),  # was there before: not ours
        (set(), {A}, set(), (), ()),  # never ours
        (set(), {A}, {A}, (), (A,)),
        (set(), set(), {A}, (), (A,)),  # the broker that was asked may not know of it yet
        ({A}, set(), {A}, (A,), ()),  # another client deleted it here
        ({D}, {D}, {D}, (), ()),
    ],
)
def test_plan(
    source: set[Acl],
    present: set[Acl],
    created: set[Acl],
    create: tuple[Acl, ...],
    delete: tuple[Acl, ...],
) -> None:
    found = plan(source, present, created, [EVERY])
    assert (found.create, found.delete) == (create, delete)


def test_what_is_selected_no_longer_but_is_at_the_source_stays() -> None:
    found = plan({A, B}, {A}, {A}, [AclFilter(resource_name="b")])
    assert (found.create, found.delete) == ((B,), ())


def test_a_link_creates_only_so_many_acls(monkeypatch: pytest.MonkeyPatch) -> None:
    """The engine works on all of them at each change: with 50,000 it stood still for 0.3 s each time."""
    monkeypatch.setattr(acls, "_MAX_ACLS", 3)
    found = plan({A, B, C, D}, {A}, {A}, [EVERY])
    assert (found.create, found.surplus) == ((B, C), 1)
    found = plan({A, B, C, D}, {B}, {A, B, C}, [EVERY])
    assert (found.create, found.surplus) == ((A, C), 1)
    assert plan({A, B}, {A}, {A}, [EVERY]).surplus == 0


def test_the_guard_of_a_mirror_topic_is_not_copied() -> None:
    read_too, of_another = denial("a", "READ"), denial("a").model_copy(update={"principal": "User:app"})
    assert set(plan({denial("a"), read_too, of_another}, (), (), [EVERY]).create) == {read_too, of_another}


async def test_an_acl_that_is_replaced_at_the_source_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its applications would end, although they lack the permission only for a moment at the source."""
    remote, local = Mock(name="remote"), Mock(name="local")
    acls = {remote: {A, B}, local: {A, B}}
    created: set[Acl] = {A, B}

    async def describe(cluster: Mock) -> set[Acl]:
        return set(acls[cluster])

    async def create(_: Mock, wanted: Collection[Acl]) -> list[tuple[int, str]]:
        acls[local] |= set(wanted)
        return [(0, "")] * len(wanted)

    async def delete(_: Mock, gone: Collection[Acl]) -> list[tuple[int, str]]:
        acls[local] -= set(gone)
        return [(0, "")] * len(gone)

    async def store(known: Collection[Acl]) -> None:
        created.clear()
        created.update(known)

    monkeypatch.setattr("clusterlink_engine.sync.acls.is_open", AsyncMock(return_value=False))
    for function in (describe, create, delete):
        monkeypatch.setattr(f"clusterlink_engine.sync.acls.{function.__name__}_acls", function)
    link = LINK.model_copy(update={"acl_sync": SyncSettings(enable=True, filters=(EVERY,))})
    sync = AclSyncTask(
        remote, local, lambda: link, lambda: set(created), store, lambda: (), AsyncMock(return_value=True)
    )
    for source, expected in (({B}, {A, B}), ({A, B}, {A, B}), ({B}, {A, B}), ({B}, {B}), ({A, B}, {A, B})):
        acls[remote] = source
        assert await sync.work() == []
        assert acls[local] == created == expected
    assert remote.ask_another.call_count == 2


@pytest.mark.parametrize(("pause", "attempts"), [(3600.0, 1), (0.0, 2)])
async def test_a_refused_acl_does_not_fill_the_state_topic(
    monkeypatch: pytest.MonkeyPatch, pause: float, attempts: int
) -> None:
    """Each attempt stores the ACLs of the link, and a permission can be missing for weeks."""
    store, create = AsyncMock(), AsyncMock(return_value=[(Code.CLUSTER_AUTHORIZATION_FAILED, "")])
    monkeypatch.setattr(acls, "_REFUSED_SECONDS", pause)
    monkeypatch.setattr("clusterlink_engine.sync.acls.describe_acls", AsyncMock(side_effect=[{A}, set()] * 2))
    monkeypatch.setattr("clusterlink_engine.sync.acls.create_acls", create)
    monkeypatch.setattr("clusterlink_engine.sync.acls.is_open", AsyncMock(return_value=False))
    link = LINK.model_copy(update={"acl_sync": SyncSettings(enable=True, filters=(EVERY,))})
    sync = AclSyncTask(
        Mock(), Mock(side=Side.LOCAL), lambda: link, set, store, lambda: (), AsyncMock(return_value=True)
    )
    errors = await sync.work()
    assert [error.code for error in errors] == ["AUTHORIZATION_ERROR"]
    assert await sync.work() == errors
    assert (create.await_count, store.await_count) == (attempts, attempts)


def _about(kind: str, name: str, pattern: str = "LITERAL", permission: str = "ALLOW") -> Acl:
    changes = {"resource_type": kind, "resource_name": name, "pattern_type": pattern, "permission_type": permission}
    return _acl("a").model_copy(update=changes)


def test_after_a_failover_rights_that_are_taken_away_at_the_old_primary_stay() -> None:
    """Whether an ACL names the stopped topic, or a prefix, or `*`; and rights on groups with it."""
    stopped, alone = {"orders.eu"}, _about("TOPIC", "payments")
    of_topic = {
        _about("TOPIC", "orders.eu"),
        _about("TOPIC", "orders.", "PREFIXED"),
        _about("TOPIC", "*"),
    }
    of_others = {_about("GROUP", "app"), _about("TRANSACTIONAL_ID", "app", "PREFIXED")}
    found = plan((), (), of_topic | of_others | {alone}, [EVERY], stopped)
    assert (found.create, found.delete, set(found.left)) == ((), (alone,), of_topic | of_others)
    denials = {acl.model_copy(update={"permission_type": "DENY"}) for acl in of_topic | of_others | {alone}}
    found = plan(denials, (), (), [EVERY], stopped)
    assert [acl.resource_name for acl in found.create] == ["payments"]
    # What gives rights on groups still follows, and without a stopped topic all does.
    assert set(plan(of_others, (), (), [EVERY], stopped).create) == of_others
    assert set(plan((), (), of_topic | of_others, [EVERY]).delete) == of_topic | of_others


@pytest.mark.parametrize(
    ("fields", "advice"),
    [
        ({"resource_type": "TOPIC", "resource_name": "orders.*"}, '"orders." for an ACL with PREFIXED'),
        ({"resource_type": "ANY", "resource_name": "orders*"}, "character by character"),
        ({"resource_type": "TOPIC", "resource_name": "my orders"}, "not a valid topic name"),
        ({"resource_type": "CLUSTER", "resource_name": "prod"}, "kafka-cluster"),
        ({"principal": "app"}, '"User:app"'),
        ({"principal": "User:app-*"}, "one filter for each"),
    ],
)
def test_a_filter_that_no_acl_can_match_is_refused(fields: dict[str, str], advice: str) -> None:
    with pytest.raises(InvalidArgumentError, match=re.escape(advice)):
        make_acl_filter(dict(fields), "at")
    # The provider says the same, earlier.
    assert advice in _said_by_provider(fields)


def _said_by_provider(fields: dict[str, str]) -> str:
    diagnostics = Diagnostics()
    sync_rules.validate({"acl_sync": {"filters": [fields]}}, diagnostics)
    return "".join(item.detail for item in diagnostics)


def test_filters_that_can_match_are_accepted() -> None:
    for fields in (
        {"resource_name": "*", "principal": "User:*"},
        {"resource_type": "GROUP", "resource_name": "billing [eu]"},
        {"resource_type": "CLUSTER", "resource_name": "kafka-cluster"},
    ):
        make_acl_filter(dict(fields), "at")
        assert _said_by_provider(dict(fields)) == ""


@pytest.mark.parametrize(
    ("fields", "matches"),
    [
        ({}, True),
        ({"resource_name": "a"}, True),
        ({"resource_name": "b"}, False),
        ({"resource_type": "GROUP"}, False),
        ({"principal": "User:app", "operation": "READ"}, True),
        ({"principal": "User:app", "operation": "WRITE"}, False),
        ({"host": "*", "pattern_type": "LITERAL", "permission_type": "ALLOW"}, True),
        ({"host": "10.0.0.1"}, False),
        ({"permission_type": "DENY"}, False),
        ({"pattern_type": "PREFIXED"}, False),
    ],
)
def test_filters(fields: dict[str, str], matches: bool) -> None:
    assert make_acl_filter(dict(fields), "at").matches(A) == matches


@pytest.mark.parametrize("field", ["resource_type", "pattern_type", "operation", "permission_type"])
def test_names_are_those_of_kafka(field: str) -> None:
    with pytest.raises(InvalidArgumentError, match=field):
        make_acl_filter({field: "NONE"}, "at")


@pytest.mark.parametrize(
    ("present", "wanted", "is_first"),
    [
        (("LITERAL", "a"), ("LITERAL", "a"), False),
        (("LITERAL", "a"), ("PREFIXED", "a"), True),
        (("PREFIXED", "a"), ("LITERAL", "ab"), False),
        (("PREFIXED", "ab"), ("PREFIXED", "a"), True),
        (("PREFIXED", "a"), ("LITERAL", "*"), True),
        (("LITERAL", "*"), ("PREFIXED", "a"), False),
    ],
)
def test_which_acl_is_the_first_of_a_resource(present, wanted, is_first):
    there, new = (
        A.model_copy(update={"pattern_type": kind, "resource_name": name}) for kind, name in (present, wanted)
    )
    assert first_acls([new], [there]) == [new] * is_first
    assert first_acls([new], [there.model_copy(update={"resource_type": "GROUP"})]) == [new]
