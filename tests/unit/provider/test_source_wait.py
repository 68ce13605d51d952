"""A mirror topic waits for a source topic that the same run creates. Time is virtual."""

from types import SimpleNamespace
from typing import Any

import grpc
import pytest

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics
from clusterlink_provider.resources import late_arrivals
from clusterlink_provider.resources.mirror_topic import source_wait

ORDERS = v1.MirrorTopic(link="a", source_topic="orders", name="orders")


def _refusal(reason: str) -> EngineError:
    diagnostics = Diagnostics()
    diagnostics.error("Cannot create", reason)
    return EngineError(grpc.StatusCode.FAILED_PRECONDITION, reason, "There is no such topic.", diagnostics)


class Client:
    """An engine whose remote cluster has the source topic from a certain second on."""

    def __init__(self, appears: float, stops: float = 1e9, reason: str = "SOURCE_TOPIC_NOT_FOUND") -> None:
        self.reason = reason
        self.now = 0.0
        self.appears = appears
        self.stops = stops
        self.tokens: set[str] = set()
        self.limits: list[float] = []

    def create_mirror_topic(self, topic: v1.MirrorTopic, *, token: str, seconds: float, adopt: bool) -> v1.MirrorTopic:
        assert not adopt
        self.tokens.add(token)
        self.limits.append(self.now + seconds)
        if self.now < self.appears:
            raise _refusal(self.reason)
        return topic

    def wait(self, seconds: float) -> bool:
        self.now = min(self.now + seconds, self.stops)
        return self.now == self.stops


def _create(
    monkeypatch: pytest.MonkeyPatch, client: Client, session: Any = None, seconds: float = 120
) -> v1.MirrorTopic:
    for module in (source_wait, late_arrivals):
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: client.now))
    session = session or SimpleNamespace(missed_arrivals=set())
    session.client = client
    return source_wait.create(session, ORDERS, seconds)


@pytest.mark.parametrize("appears", [0, 0.5, 29, 30])
def test_a_topic_that_appears_in_time_is_mirrored(monkeypatch: pytest.MonkeyPatch, appears: float) -> None:
    client = Client(appears)
    assert _create(monkeypatch, client) == ORDERS
    assert client.now == pytest.approx(appears, abs=1)
    assert len(client.tokens) == 1, "the engine could create the mirror topic twice"
    assert max(client.limits) <= 120


def test_a_missing_topic_is_an_error_after_30_seconds(monkeypatch: pytest.MonkeyPatch) -> None:
    client = Client(appears=30.1)
    with pytest.raises(DiagnosticError, match=r"There is no such topic\. Apply waited 30 s for the topic\.") as refused:
        _create(monkeypatch, client)
    assert client.now == 30
    assert [item.path for item in refused.value.diagnostics] == [("source_topic",)]


def test_others_wait_less_after_one_has_waited_in_vain(monkeypatch: pytest.MonkeyPatch) -> None:
    """A run with 400 wrong names would otherwise take 20 minutes."""
    session = SimpleNamespace(missed_arrivals=set())
    for seconds in (30, 3, 3):
        client = Client(appears=100)
        with pytest.raises(DiagnosticError, match=f"waited {seconds} s"):
            _create(monkeypatch, client, session)
        assert client.now == seconds
    assert _create(monkeypatch, Client(appears=2), session) == ORDERS


def test_the_time_limit_of_create_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    client = Client(appears=20)
    with pytest.raises(DiagnosticError, match="waited 10 s"):
        _create(monkeypatch, client, seconds=10)


def test_an_interrupt_ends_the_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    client = Client(appears=20, stops=7.5)
    with pytest.raises(DiagnosticError, match="interrupted while it waited"):
        _create(monkeypatch, client)
    assert client.now == 7.5


def test_other_errors_are_not_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    client = Client(appears=0)
    monkeypatch.setattr(client, "create_mirror_topic", lambda *_, **__: (_ for _ in ()).throw(_refusal("TOPIC_EXISTS")))
    with pytest.raises(EngineError, match="TOPIC_EXISTS"):
        _create(monkeypatch, client)
    assert client.now == 0


@pytest.mark.parametrize(
    ("reason", "noun"), [("AUTHENTICATION_ERROR", "login"), ("TOPIC_AUTHORIZATION_FAILED", "permission")]
)
def test_a_login_or_permission_gets_a_minute(monkeypatch: pytest.MonkeyPatch, reason: str, noun: str) -> None:
    assert _create(monkeypatch, Client(appears=59, reason=reason)) == ORDERS
    with pytest.raises(EngineError, match=f"Apply waited 60 s for the {noun}") as refused:
        _create(monkeypatch, Client(appears=61, reason=reason))
    assert refused.value.changed_nothing


def test_a_wrong_password_is_tried_only_a_few_times(monkeypatch: pytest.MonkeyPatch) -> None:
    client = Client(appears=100, reason="AUTHENTICATION_ERROR")
    with pytest.raises(EngineError):
        _create(monkeypatch, client)
    assert len(client.limits) <= 7
