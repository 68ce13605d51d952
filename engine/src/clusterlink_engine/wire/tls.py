"""TLS contexts for connections to one cluster, and explanations of failed handshakes."""

import asyncio
import logging
import ssl

from clusterlink_engine.base.errors import CertificateRefusedError, ClusterUnavailableError, KafkaError, Side
from clusterlink_engine.security import pem
from clusterlink_engine.security.connection import Tls

log = logging.getLogger(__name__)

# Beginnings of OpenSSL's names for the TLS alerts with which a broker rejects the client
# certificate.
_REFUSED = ("CERTIFICATE", "HANDSHAKE_FAILURE", "UNKNOWN_CA", "ACCESS_DENIED")


class Contexts:
    """Provides the TLS context for new connections, and replaces it when the certificate files have changed."""

    def __init__(self, tls: Tls, side: Side) -> None:
        """Configure the contexts. No file is read before `current`."""
        self._tls = tls
        self._side = side
        self._pems: pem.Pems | None = None
        self._context: ssl.SSLContext | None = None
        self._lock = asyncio.Lock()  # Connections that are opened at the same time share one context.

    async def current(self) -> ssl.SSLContext:
        """Return the context for a new connection. It is created in a thread, because that can take 100 ms.

        If the certificates are invalid, for example because only one of two files was replaced yet,
        the last context stays in use.

        Raises:
            CertificateRefusedError: The certificates are invalid, and there is no earlier context.
        """
        try:
            async with self._lock:
                pems = self._tls.pems()
                if self._context is None or pems != self._pems:
                    any_name = self._tls.accept_any_server_name
                    self._context = await asyncio.to_thread(pem.client_context, pems, accept_any_server_name=any_name)
                    self._pems = pems
        except ValueError as error:
            text = f"The certificates for the {self._side} cluster are invalid: {error}."
            if self._context is None:
                raise CertificateRefusedError(text, side=self._side) from error
            log.warning("%s The previous certificates stay in use.", text)
        return self._context


def explained(error: BaseException, address: str, side: Side) -> KafkaError:
    """Convert an error during or just after the TLS handshake into an error of the engine."""
    where = f"{address} of the {side} cluster"
    if isinstance(error, ssl.SSLCertVerificationError):
        return CertificateRefusedError(
            f"The certificate of {where} is not trusted: {error.verify_message.rstrip('.')}.", side=side
        )
    reason = (error.reason or "") if isinstance(error, ssl.SSLError) else ""
    if "ALERT" in reason and any(word in reason for word in _REFUSED):
        return CertificateRefusedError(
            f"{where} rejected the engine's client certificate, or requires one but received none "
            f"({reason.lower().replace('_', ' ')}).",
            side=side,
        )
    if isinstance(error, ssl.SSLError) and not isinstance(error, ssl.SSLEOFError):
        return ClusterUnavailableError(
            f"{where} failed the TLS handshake ({reason.lower().replace('_', ' ') or error}); check that this port "
            "expects TLS.",
            side=side,
        )
    return ClusterUnavailableError(
        f"{where} closed the connection during the TLS handshake; check that this port expects TLS.", side=side
    )
