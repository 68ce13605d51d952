"""When certificates expire: those of the settings, and those that other programs have presented to this process."""

import threading
import time
import warnings
from collections.abc import Collection, Hashable, Iterable
from contextlib import suppress
from functools import lru_cache
from math import inf
from typing import Any, Final

from cryptography import x509

from clusterlink_engine.base.printable import printable
from clusterlink_engine.security import pem
from clusterlink_engine.security.validity import CA, CALLER, OWN, SERVER, Expiry, due

# More CAs are the bundle of a system, which always has some that expire. Only those in a verified chain count then.
_MAX_CAS: Final = 20

# Other programs determine these numbers.
_MAX_PRESENTED, _MAX_CHAIN, _MAX_SUBJECT, _MAX_REPORTED = 4096, 10, 200, 20


def to_report(found: Iterable[Expiry]) -> tuple[Expiry, ...]:
    """Return the certificates of which another process tells the engine leader."""
    return tuple(due(found, time.time())[:_MAX_REPORTED])


def configured(use: str, ca: str, certificate: str = "", *, sees_chains: bool = True) -> list[Expiry]:
    """Return the expiries of trusted CAs and of an own certificate, from PEM texts.

    With `sees_chains`, a CA that has a successor of its name is left out, because `Presented` has it while it is in use.
    """
    cas = _ends(ca) if ca.count("-----BEGIN ") <= _MAX_CAS else ()
    latest = {subject: at for at, subject in sorted(cas)}
    trusted = [Expiry(at, subject, CA, use) for at, subject in cas if not sees_chains or at == latest[subject]]
    return [*_of_chain(_ends(certificate), OWN, use), *trusted]


_Ends = tuple[tuple[int, str], ...]


class Presented:
    """Latest chain of each server or caller, within a scope that the user of this class chooses. Thread-safe."""

    def __init__(self, kind: str) -> None:
        self._kind = kind
        self._chains: dict[tuple[Hashable, str], tuple[_Ends, float]] = {}  # The least recent first.
        self._lock = threading.Lock()

    def note(self, scope: Hashable, chain: str, address: str = "") -> None:
        """Remember a chain in PEM format. It replaces that of the same address, or without one, of the same subject."""
        if ends := _ends(chain)[:_MAX_CHAIN]:
            key = scope, address or ends[0][1]
            with self._lock:
                self._chains.pop(key, None)
                self._chains[key] = ends, time.monotonic()
                if len(self._chains) > _MAX_PRESENTED:
                    del self._chains[next(iter(self._chains))]

    def of(
        self, scope: Hashable, use: str, addresses: Collection[str] | None = None, max_age: float = inf
    ) -> list[Expiry]:
        """Return the expiries of a scope. `addresses` or `max_age` leave out the programs that are gone."""
        with self._lock:
            names = [name for known, name in self._chains if known == scope] if addresses is None else addresses
            chains = [(name, *self._chains[scope, name]) for name in names if (scope, name) in self._chains]
        return [
            expiry
            for name, ends, seen_at in chains
            if time.monotonic() - seen_at <= max_age
            for expiry in _of_chain(ends, self._kind, use, name if self._kind == SERVER else "")
        ]


# Connections outlive a renewal. These belong to the process, so any new connection, such as that of a check, updates them.
SERVERS: Final = Presented(SERVER)
CALLERS: Final = Presented(CALLER)


def chain_of(tls: Any) -> str:
    """Return the verified chain of the peer of an `SSLSocket` or `SSLObject` in PEM format. Empty for None."""
    inner = getattr(tls, "_sslobj", None)  # The method is public only from Python 3.13 on.
    chain = inner.get_verified_chain() if inner is not None else None
    return "".join(certificate.public_bytes() for certificate in chain or ())


def _of_chain(ends: _Ends, kind: str, use: str, address: str = "") -> list[Expiry]:
    return [*(Expiry(*end, kind, use, address) for end in ends[:1]), *(Expiry(*end, CA, use) for end in ends[1:])]


@lru_cache(maxsize=256)
def _ends(text: str) -> _Ends:
    """Return the expiry time and the subject of each certificate.

    Skip those that cannot be parsed, because OpenSSL may still accept them.
    """
    found = []
    for block in pem.certificates(text.encode()):
        with suppress(ValueError, TypeError, KeyError, x509.InvalidVersion), warnings.catch_warnings(action="ignore"):
            parsed = x509.load_pem_x509_certificate(block)
            subject = printable(parsed.subject.rfc4514_string() or _alternative_names(parsed), _MAX_SUBJECT)
            found.append((int(parsed.not_valid_after_utc.timestamp()), subject))
    return tuple(found)


def _alternative_names(certificate: x509.Certificate) -> str:
    """Return the names of a certificate without a subject, such as cert-manager issues by default."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (ValueError, x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType):
        return ""
    return ",".join(str(name.value) for name in names)
