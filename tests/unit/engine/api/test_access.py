"""Who may call what, and how often: the table, tokens, certificates; on a clock of the tests."""

import itertools
from typing import Any

import pytest

from clusterlink_engine.api.access import (
    METHODS,
    PUBLIC_METHODS,
    Access,
    Caller,
    Slots,
    Unread,
    authorize,
    hash_of,
    role_for,
)
from clusterlink_engine.base.errors import PermissionDeniedError, TooManyCallsError, UnauthenticatedError
from clusterlink_engine.base.rates import Rates
from clusterlink_engine.settings import Api, Role
from clusterlink_proto import v1
from clusterlink_proto.rpc import method_for

_READ = {
    "GetOperation",
    *("GetEngine", "GetStatus", "GetHistory", "ListEvents", "ListConsumerGroups", "GetLinkReadiness"),
    *("ListLocalTopics", "ListRecordSets", "ListSourceTopics"),
    *("GetRoute", "ListRoutes", "ListRouteClients"),
    *("GetLink", "ListLinks", "CheckLink", "GetMirrorTopic", "ListMirrorTopics", "GetVerification"),
    "EstimateCopy",
}
_OF_GATEWAYS = {"SyncGateway", "ReadRouteEnds", "WatchMirrorEnds"}
_OPERATE = {
    *("StartOperation", "WatchOperation", "CancelOperation"),
    *("PauseLink", "ResumeLink", "ClearMirrorTopicWarnings", "ChangeMirrorTopics"),
    *("VerifyMirrorTopics", "CancelVerification"),
    *("Switchover", "CancelSwitchover", "FailoverRoute"),
}


def _token(name: str, role: str, text: str) -> dict[str, str]:
    return {"name": name, "role": role, "sha256": hash_of(text)}


def _api(**settings: Any) -> Api:
    return Api.model_validate(settings)


def test_the_table_has_every_method_of_every_service() -> None:
    methods = {
        f"/{service.full_name}/{method}"
        for service in v1.DESCRIPTOR.services_by_name.values()
        for method in service.methods_by_name
    }
    assert METHODS.keys() == methods


def test_roles_are_as_they_are_documented() -> None:
    own = {name.rpartition("/")[2]: role for name, role in METHODS.items()}
    assert {name for name, role in own.items() if role is Role.VIEWER} == _READ
    assert {name for name, role in own.items() if role is Role.OPERATOR} == _OPERATE
    assert {name for name, role in own.items() if role is Role.GATEWAY} == _OF_GATEWAYS
    assert {name for name, role in own.items() if role is Role.ADMIN} == own.keys() - _READ - _OPERATE - _OF_GATEWAYS
    assert {name.split("/")[1] for name in PUBLIC_METHODS} == {
        "grpc.health.v1.Health",
        "grpc.reflection.v1alpha.ServerReflection",
    }


def test_a_method_in_no_table_is_for_admins() -> None:
    assert role_for("/clusterlink.v1.LinkService/BurnLink") is Role.ADMIN


@pytest.mark.parametrize("method", [*METHODS, "/clusterlink.v1.LinkService/BurnLink"])
def test_who_only_checks_needs_to_be_a_viewer(method: str) -> None:
    assert role_for(method, v1.ChangeMirrorTopicsRequest(validate_only=True)) is Role.VIEWER


def test_a_failback_that_changes_the_mode_needs_the_role_that_an_update_needs() -> None:
    method = "/clusterlink.v1.OperationService/StartOperation"
    assert role_for(method, v1.StartOperationRequest(confirmation={})) is Role.OPERATOR
    assert role_for(method, v1.StartOperationRequest(confirmation={"changes_mode": True})) is Role.ADMIN


@pytest.mark.parametrize(
    "request_",
    [
        v1.StartOperationRequest(failback={"discard": True}),
        v1.StartOperationRequest(change={"discard": True}),
        v1.ChangeMirrorTopicsRequest(discard=True),
    ],
)
def test_discarding_needs_the_role_that_saving_needs(request_) -> None:
    method = method_for(request_.DESCRIPTOR)
    saving = role_for("/clusterlink.v1.MirrorTopicService/ReadRecordSet")
    assert role_for(f"/{method.containing_service.full_name}/{method.name}", request_) is saving is Role.ADMIN


def test_only_an_admin_deletes_rebuilds_or_adopts() -> None:
    method = "/clusterlink.v1.MirrorTopicService/ChangeMirrorTopics"
    for name, action in v1.MirrorTopicAction.items():
        needed = Role.ADMIN if name.endswith(("DELETE", "REBUILD", "ADOPT")) else Role.OPERATOR
        assert role_for(method, v1.ChangeMirrorTopicsRequest(action=action)) is needed, name
        assert role_for(method, v1.ChangeMirrorTopicsRequest(action=action, validate_only=True)) is Role.VIEWER


@pytest.mark.parametrize(("has", "needed"), list(itertools.product(Role, Role)))
def test_a_role_includes_those_before_it(has: Role, needed: Role) -> None:
    order = [Role.VIEWER, Role.OPERATOR, Role.ADMIN]
    if has in (needed, Role.ADMIN) or (has in order and needed in order and order.index(has) >= order.index(needed)):
        authorize(Caller("a", has), "/s/PauseLink", needed)
        return
    with pytest.raises(
        PermissionDeniedError, match=f"PauseLink needs the role {needed}; a has the role {has}"
    ) as caught:
        authorize(Caller("a", has), "/s/PauseLink", needed)
    assert caught.value.metadata == {"needed_role": needed, "role": has}


def test_a_token_is_known_by_its_hash() -> None:
    access = Access(_api(tokens=[_token("ci", "operator", "one"), _token("eye", "viewer", "two")]))
    assert access.identify("Bearer one", [], "h") == ('the token "ci"', Role.OPERATOR)
    assert access.identify("bearer two", [], "h") == ('the token "eye"', Role.VIEWER)


@pytest.mark.parametrize("given", ["Bearer three", "Bearer ", "", "Basic one", "one", f"Bearer {hash_of('one')}"])
def test_what_is_no_token_is_refused_and_not_repeated(given: str) -> None:
    access = Access(_api(tokens=[_token("ci", "operator", "one")]))
    with pytest.raises(UnauthenticatedError) as caught:
        access.identify(given, [], "h")
    assert str(caught.value) == "Authentication failed: the token is unknown. Check it against api.tokens."


def test_who_shows_nothing_is_refused_as_soon_as_a_client_is_known() -> None:
    with pytest.raises(UnauthenticatedError, match="Authentication required: send a token"):
        Access(_api(tokens=[_token("ci", "operator", "one")])).identify(None, [], "h")
    assert Access(_api()).identify(None, [], "h") == ("h", Role.ADMIN)


def test_a_certificate_has_the_greatest_role_of_its_names_and_a_token_goes_before_it() -> None:
    tls = {"certificate_file": "a", "key_file": "b", "client_ca_file": "c"}
    certificates = [{"name": "a", "role": "viewer"}, {"name": "b.example", "role": "admin"}]
    access = Access(_api(tls=tls, certificates=certificates, tokens=[_token("ci", "operator", "one")]))
    assert access.identify(None, ["a"], "h") == ('the certificate "a"', Role.VIEWER)
    assert access.identify(None, ["a", "b.example"], "h") == ('the certificate "b.example"', Role.ADMIN)
    assert access.identify("Bearer one", ["b.example"], "h").role is Role.OPERATOR
    with pytest.raises(UnauthenticatedError, match="client certificate is not listed"):
        access.identify(None, ["c"], "h")
    with pytest.raises(UnauthenticatedError, match="the token is unknown"):
        access.identify("Bearer two", ["b.example"], "h")


def test_a_second_s_worth_of_calls_may_come_at_once_and_fills_up_again() -> None:
    now = [0.0]
    rates = Rates(3, lambda: now[0])
    for _ in range(3):
        rates.acquire("a")
    rates.acquire("b")
    with pytest.raises(TooManyCallsError):
        rates.acquire("a")
    now[0] += 0.5
    rates.acquire("a")
    with pytest.raises(TooManyCallsError):
        rates.acquire("a")
    now[0] += 60
    for _ in range(3):
        rates.acquire("a")
    with pytest.raises(TooManyCallsError):
        rates.acquire("a")


def test_rates_of_any_number_of_callers_take_bounded_memory() -> None:
    rates = Rates(1, lambda: 0.0)
    for number in range(5000):
        rates.acquire(str(number))
    assert len(rates._buckets) <= 1024
    with pytest.raises(TooManyCallsError):
        rates.acquire("4999")


def test_a_slot_is_free_again_after_a_call_whatever_became_of_it() -> None:
    slots = Slots(1, 1)

    def call(outcome: type[Exception]) -> None:
        with slots.occupy("a"):
            with pytest.raises(TooManyCallsError), slots.occupy("a"):
                pass
            raise outcome

    for _ in range(2):
        with pytest.raises(KeyError):
            call(KeyError)


def test_one_caller_leaves_slots_to_others() -> None:
    slots = Slots(3, 2)
    with slots.occupy("a"), slots.occupy("a"):
        with pytest.raises(TooManyCallsError, match="already handles 2 calls of this caller"), slots.occupy("a"):
            pass
        with slots.occupy("b"), pytest.raises(TooManyCallsError, match="already handles 3 calls"), slots.occupy("c"):
            pass
        with slots.occupy("c"):
            pass


def test_one_response_of_any_size_is_always_accepted_and_others_while_there_is_room() -> None:
    unread = Unread(10, 6)
    with unread.reserve("a", 50):
        with pytest.raises(TooManyCallsError, match="has not received 50 bytes"), unread.reserve("a", 1):
            pass
        with unread.reserve("b", 3), pytest.raises(TooManyCallsError), unread.reserve("b", 1):
            pass
    with unread.reserve("a", 3), unread.reserve("a", 3):
        with pytest.raises(TooManyCallsError), unread.reserve("a", 1):
            pass
        with unread.reserve("b", 2), unread.reserve("b", 2):
            pass
    assert not unread._sizes


def test_settings_show_no_hash() -> None:
    api = _api(tokens=[_token("ci", "operator", "one")])
    assert hash_of("one") not in repr(api)
    assert "ci" in repr(api)
