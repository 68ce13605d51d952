"""Channels from clients to an engine, with TLS and tokens."""

import os
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import grpc

COMMAND_LINE: Final = ("grpc.primary_user_agent", "clusterlink-cli")
"""Option by which the command line names itself for the engine's events."""
PROVIDER: Final = ("grpc.primary_user_agent", "terraform-provider-clusterlink")
"""Option by which the Terraform provider names itself for the engine's events."""

# Without this, gRPC would use a proxy from the environment even for 127.0.0.1.
_OPTIONS: Final = (("grpc.enable_http_proxy", 0),)
_LOCAL: Final = re.compile(r"unix:.*|(127\.0\.0\.1|localhost|\[::1\]):\d+")
# Characters that a header can contain. If a token had others, gRPC would print it in the error.
_TOKEN: Final = re.compile(r"[\x21-\x7e]+")

# Parts of gRPC's messages about failed connections.
_NOT_TRUSTED: Final = "CERTIFICATE_VERIFY_FAILED"
_OTHER_NAME: Final = "Hostname Verification"
_NO_TLS: Final = "WRONG_VERSION_NUMBER"
_CAUSES: Final = (
    (
        re.compile(r"parsing HTTP/2|ALPN"),
        "the web console or another program responds there; the API has its own port, by default 7171",
    ),
    (re.compile(r"refused", re.IGNORECASE), "the connection was refused"),
    (re.compile(r"DNS|resol|not known", re.IGNORECASE), "the host name cannot be resolved"),
    (re.compile(r"timed? ?out|deadline", re.IGNORECASE), "there was no response"),
    (re.compile(r"No such file"), "there is no such socket"),
    (re.compile(r"unreachable|no route", re.IGNORECASE), "there is no route to it"),
)


class CredentialsError(ValueError):
    """A token or a certificate is unusable. The message explains why, without containing it."""


@dataclass(frozen=True, slots=True)
class Tls:
    """TLS settings of a client.

    Attributes:
        ca_pem: CA certificates to trust; None for those that the system trusts.
        certificate_pem: Client certificate.
        key_pem: Private key of the client certificate.
        server_name: Host name that the engine's certificate must have; None for the host of the
            endpoint.
    """

    ca_pem: str | None = None
    certificate_pem: str | None = None
    key_pem: str | None = field(default=None, repr=False)
    server_name: str | None = None


class _Authorization(grpc.UnaryUnaryClientInterceptor):  # type: ignore[type-arg] # the class itself has none
    """Interceptor that adds the token to each call. gRPC's own call credentials require TLS."""

    def __init__(self, token: str) -> None:
        self._header = ("authorization", f"Bearer {token}")

    def intercept_unary_unary(self, continuation: Callable[..., Any], details: Any, request: Any) -> Any:
        return continuation(details._replace(metadata=(*(details.metadata or ()), self._header)), request)


def open_channel(
    endpoint: str, *, token: str = "", tls: Tls | None = None, options: Sequence[tuple[str, Any]] = ()
) -> grpc.Channel:
    """Create a channel to an engine without connecting.

    Args:
        endpoint: `host:port` or `unix:///path`.
        token: Token for each call; empty for none.
        tls: TLS settings; None for a connection without encryption.
        options: Further gRPC options.

    Raises:
        CredentialsError: The token would be sent unencrypted, a token or certificate is malformed, or
            the socket belongs to another user.
    """
    _check_owner(endpoint)
    if token and not _TOKEN.fullmatch(token):
        raise CredentialsError(
            "The token contains spaces, line breaks or other characters that are not allowed in a token."
        )
    if token and tls is None and not _LOCAL.fullmatch(endpoint):
        raise CredentialsError(
            f"The token is not sent to {endpoint} without TLS, because it could be read on the network."
        )
    arguments = [*_OPTIONS, *options]
    if tls is None:
        channel = grpc.insecure_channel(endpoint, options=arguments)
    else:
        if tls.server_name:
            arguments.append(("grpc.ssl_target_name_override", tls.server_name))
        channel = grpc.secure_channel(endpoint, _credentials(tls), options=arguments)
    return grpc.intercept_channel(channel, _Authorization(token)) if token else channel


def _check_owner(endpoint: str) -> None:
    """Raise CredentialsError for a socket of another user, who would receive the token, and the passwords of links."""
    if not endpoint.startswith("unix:") or os.getuid() == 0:  # root may use the engines of all users.
        return
    path = Path(endpoint.removeprefix("unix:").removeprefix("//"))
    try:
        owner = path.stat().st_uid
    except OSError:
        return  # There is no engine, so the call fails.
    if owner != os.getuid():
        raise CredentialsError(f"The socket {path} belongs to another user (id {owner}), so nothing is sent to it.")


def _credentials(tls: Tls) -> grpc.ChannelCredentials:
    if (tls.certificate_pem is None) != (tls.key_pem is None):
        raise CredentialsError("A client certificate needs its private key, and a private key needs its certificate.")
    parts = {"CA": tls.ca_pem, "certificate": tls.certificate_pem, "key": tls.key_pem}
    for what, pem in parts.items():
        if pem is not None and "-----BEGIN " not in pem:
            raise CredentialsError(f"The {what} is not in PEM format.")
    ca, key, certificate = (
        pem.encode() if pem is not None else None for pem in (tls.ca_pem, tls.key_pem, tls.certificate_pem)
    )
    return grpc.ssl_channel_credentials(ca, key, certificate)


def is_tls_failure(details: str) -> bool:
    """Return whether a connection failed because of TLS, so that a retry cannot help."""
    return any(sign in details for sign in (_NOT_TRUSTED, _OTHER_NAME, _NO_TLS))


def why_refused(details: str, tls: Tls | None) -> str:
    """Return why TLS prevented a connection to an engine, or an empty string if it did not.

    Args:
        details: Error message of gRPC.
        tls: TLS settings of the connection.
    """
    if _NOT_TRUSTED in details:
        reason = details.partition(f"{_NOT_TRUSTED}:")[2].strip().removesuffix(": OK")
        return f"the engine's certificate is not trusted ({reason})"
    if _OTHER_NAME in details:
        return "the engine's certificate is for another host name"
    if _NO_TLS in details:
        return "the engine does not use TLS on this port"
    if "Socket closed" in details or "onnection reset" in details:
        if tls is None:
            return "the engine closed the connection; it may accept only TLS"
        if tls.certificate_pem is None:
            return "the engine closed the connection; it may require a client certificate"
        return "the engine closed the connection; it may not trust the client certificate"
    return ""


def why_unreachable(details: str) -> str:
    """Return why there is no connection to an engine, or an empty string if the reason is unknown.

    Args:
        details: Error message of gRPC.
    """
    last = details.rsplit("last error:", 1)[-1]
    return next((text for pattern, text in _CAUSES if pattern.search(last)), "")
