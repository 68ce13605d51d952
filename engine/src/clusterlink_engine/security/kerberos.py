"""Kerberos logins with a keytab: SASL GSSAPI (RFC 4752) on the library gssapi.

A login uses only its own keytab and a ticket cache of its own in memory, never those of the machine.
The Kerberos library gets a new ticket from the keytab after half of the lifetime of the last one.
"""

import asyncio
import hashlib
import threading
from concurrent.futures import Future
from typing import Any
from weakref import WeakValueDictionary

from clusterlink_engine.base.printable import printable
from clusterlink_engine.security import pem
from clusterlink_engine.security.oauth_client import TokenError
from clusterlink_engine.security.sasl import Sasl

_DEFAULT_SERVICE = "kafka"
_TIMEOUT_SECONDS = 15.0
# The choice of no security layer, with a buffer size of 0. Kafka uses TLS instead.
_NO_LAYER = b"\x01\0\0\0"
# KRB5_KDC_UNREACH, KRB5_REALM_CANT_RESOLVE and KRB5KRB_AP_ERR_TKT_EXPIRED, as unsigned minor codes of GSSAPI. The
# library reports the last one instead of the cause if it could not replace a ticket.
_KDC_UNAVAILABLE = frozenset(code % (1 << 32) for code in (-1765328228, -1765328164, -1765328352))

# One thread at a time asks the KDC for each ticket cache, so that the others find its tickets.
_locks: "WeakValueDictionary[str, threading.Semaphore]" = WeakValueDictionary()
_locks_lock = threading.Lock()


class Exchange:
    """Authentication of one connection, with the interface of kafka-python's mechanisms. It does not block."""

    def __init__(self, context: Any, first: bytes) -> None:
        self._context = context
        self._next = first
        self._has_chosen_layer = False
        self._is_done = False

    def auth_bytes(self) -> bytes:
        """Return the next message."""
        return self._next

    def receive(self, data: bytes) -> None:
        """Process a response of the broker.

        Raises:
            Exception: The response is invalid, or the broker did not prove its identity.
        """
        if self._has_chosen_layer:
            self._is_done = True
        elif not self._context.complete:
            self._next = self._context.step(data) or b""
        else:
            offer = self._context.unwrap(data).message
            if len(offer) != len(_NO_LAYER) or not offer[0] & _NO_LAYER[0]:
                raise ValueError("the broker requires a security layer")
            self._next, self._has_chosen_layer = self._context.wrap(_NO_LAYER, False).message, True

    def is_done(self) -> bool:
        """Return whether the broker has accepted the last message."""
        return self._is_done

    def is_authenticated(self) -> bool:
        """Return whether the login succeeded. A rejection ends with an error of SaslAuthenticate instead."""
        return self._is_done


async def begin(sasl: Sasl, host: str) -> Exchange:
    """Get a ticket for a broker like `begin_now`, without blocking the event loop.

    Raises:
        TokenError: There is no ticket.
    """
    future: Future[Exchange] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(begin_now(sasl, host))
        except Exception as error:
            future.set_exception(error)

    # A thread of its own, because a KDC that hangs must delay neither other links nor the end of the process.
    threading.Thread(target=run, name="kerberos", daemon=True).start()
    try:
        async with asyncio.timeout(_TIMEOUT_SECONDS):
            return await asyncio.wrap_future(future)
    except TimeoutError:
        raise _too_slow() from None


def begin_now(sasl: Sasl, host: str) -> Exchange:
    """Get a ticket for a broker, and return the exchange that presents it. This may wait for the KDC.

    Raises:
        TokenError: The library is not installed, the keytab is unusable, or the KDC is unavailable or refuses.
    """
    try:
        import gssapi
    except ImportError as error:
        raise TokenError("the library for GSSAPI is not installed; run: pip install gssapi") from error
    try:
        keytab = sasl.keytab_bytes()
    except ValueError as error:
        raise TokenError(str(error)) from error
    # The name depends on the keytab, so a link with a wrong one cannot use the tickets of another login.
    cache = "MEMORY:" + hashlib.sha256(hashlib.sha256(keytab).digest() + sasl.username.encode()).hexdigest()
    with _locks_lock:
        lock = _locks.setdefault(cache, threading.Semaphore())
    if not lock.acquire(timeout=_TIMEOUT_SECONDS):
        raise _too_slow()
    service = sasl.kerberos_service_name or _DEFAULT_SERVICE
    try:
        with pem.as_file(keytab) as path:
            credentials = gssapi.Credentials(
                name=gssapi.Name(sasl.username, gssapi.NameType.kerberos_principal),
                mechs=[gssapi.MechType.kerberos],
                usage="initiate",
                store={"client_keytab": f"FILE:{path}", "ccache": cache},
            )
            context = gssapi.SecurityContext(
                name=gssapi.Name(f"{service}@{host}", gssapi.NameType.hostbased_service),
                creds=credentials,
                mech=gssapi.MechType.kerberos,
                flags=[gssapi.RequirementFlag.mutual_authentication, gssapi.RequirementFlag.integrity],
                usage="initiate",
            )
            context.__DEFER_STEP_ERRORS__ = False
            return Exchange(context, context.step())
    except gssapi.exceptions.GSSError as error:
        reason = printable("; ".join(error.get_all_statuses(error.min_code, False)), 300)
        raise TokenError(
            f'Kerberos gave "{sasl.principal}" no ticket for {service}/{printable(host, 253)} ({reason}); check the '
            "KDC, the principal, the keytab, and krb5.conf on the engine's machine",
            is_passing=error.min_code in _KDC_UNAVAILABLE,
        ) from None
    finally:
        lock.release()


def _too_slow() -> TokenError:
    return TokenError(f"the Kerberos KDC did not respond within {_TIMEOUT_SECONDS:g} s", is_passing=True)
