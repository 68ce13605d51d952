"""Names of brokers: several addresses of which some are dead, and names that are never resolved."""

import asyncio
import contextlib
import socket
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from clusterlink_engine.base.errors import (
    ClusterTimeoutError,
    ClusterUnavailableError,
    Side,
    UnresolvableBootstrapError,
)
from clusterlink_engine.wire import dialing
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.dialing import Dialer
from tests.fake_broker.broker import FakeBroker
from tests.support.waiting import until

_NAME = "broker.example"
_MAX_WAIT = 20.0


def _resolve_to(monkeypatch: pytest.MonkeyPatch, *addresses: str) -> None:
    """Give the name these addresses."""
    real = socket.getaddrinfo

    def found(host: str, port: object, *arguments: Any, **options: Any) -> Any:
        if host != _NAME:
            return real(host, port, *arguments, **options)  # type: ignore[arg-type]
        if options.get("flags", 0) & socket.AI_NUMERICHOST:
            raise socket.gaierror(socket.EAI_NONAME, "not a number")
        return [entry for address in addresses for entry in real(address, None, type=socket.SOCK_STREAM)]

    monkeypatch.setattr(socket, "getaddrinfo", found)


@pytest.fixture
def dead(broker: FakeBroker) -> Iterator[str]:
    """Return an address that never responds, because its queue is full and connections are not accepted."""
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(socket.socket())
        listener.bind(("127.0.0.2", broker.port))
        listener.listen(0)
        for _ in range(4):
            filler = stack.enter_context(socket.socket())
            filler.setblocking(False)
            filler.connect_ex(("127.0.0.2", broker.port))
        yield "127.0.0.2"


async def test_a_dead_address_of_a_name_does_not_keep_from_the_others(
    broker: FakeBroker, dead: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    _resolve_to(monkeypatch, dead, "127.0.0.1")
    connection = await Connection.open(Side.REMOTE, _NAME, broker.port, timeout=_MAX_WAIT)
    assert connection.is_open
    connection.close()


async def test_addresses_that_refuse_are_passed_over(broker: FakeBroker, monkeypatch: pytest.MonkeyPatch) -> None:
    _resolve_to(monkeypatch, "127.0.0.3", "127.0.0.4", "127.0.0.1")
    (await Connection.open(Side.REMOTE, _NAME, broker.port, timeout=_MAX_WAIT)).close()
    _resolve_to(monkeypatch, "127.0.0.3", "127.0.0.4")
    with pytest.raises(ClusterUnavailableError, match=f"Cannot connect to {_NAME}:{broker.port}: Connection refused"):
        await Connection.open(Side.REMOTE, _NAME, broker.port, timeout=_MAX_WAIT)


async def test_names_that_are_never_resolved_delay_only_their_own_cluster(
    broker: FakeBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    real, release, asked = socket.getaddrinfo, threading.Event(), []

    def slow(host: str, *arguments: Any, **options: Any) -> Any:
        if not host.endswith(".tarpit.example") or options.get("flags"):
            return real(host, *arguments, **options)
        asked.append(host)
        release.wait(_MAX_WAIT)
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(socket, "getaddrinfo", slow)
    hostile = Dialer()
    names = [f"b{number}.tarpit.example" for number in range(40)]
    attempts = [
        asyncio.ensure_future(Connection.open(Side.REMOTE, name, 9092, timeout=_MAX_WAIT, dialer=hostile))
        for name in names * 2
    ]
    try:
        await until(lambda: asked, "a name to be looked up")
        (await Connection.open(Side.LOCAL, "localhost", broker.port, timeout=_MAX_WAIT, dialer=Dialer())).close()
        await asyncio.to_thread(lambda: None)  # where large responses of all links are decoded
        assert len(asked) == 2
        assert not any(attempt.done() for attempt in attempts)
    finally:
        release.set()
    failures = await asyncio.gather(*attempts, return_exceptions=True)
    assert {type(failure) for failure in failures} == {UnresolvableBootstrapError}


async def test_clients_that_come_and_go_leave_a_bounded_number_of_threads(
    broker: FakeBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Checks of links with slow name servers left 685 threads behind in 15 s, and systemd allows 256."""
    monkeypatch.setattr(dialing, "_MAX_THREADS_OF_ALL", 5)
    real, release = socket.getaddrinfo, threading.Event()

    def slow(host: str, *arguments: Any, **options: Any) -> Any:
        if host.endswith(".tarpit.example") and not options.get("flags"):
            release.wait(_MAX_WAIT)
        return real(host, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", slow)
    known = Dialer()
    (await known.connect("localhost", broker.port)).close()
    try:
        for number in range(20):
            with pytest.raises((ClusterTimeoutError, UnresolvableBootstrapError)) as caught:
                await Connection.open(Side.REMOTE, f"b{number}.tarpit.example", 9092, timeout=0.02)
        assert "too many other names are being resolved" in str(caught.value)
        assert sum(thread.name == "resolve" for thread in threading.enumerate()) == 5
        (await known.connect("localhost", broker.port)).close()
    finally:
        release.set()
