"""Channels from clients to an engine, with TLS, tokens and several addresses."""

import os
import re
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, cast

import grpc

from clusterlink_proto.rpc import DETAILS_KEY

COMMAND_LINE: Final = ("grpc.primary_user_agent", "clusterlink-cli")
"""Option by which the command line names itself for the engine's events."""
PROVIDER: Final = ("grpc.primary_user_agent", "terraform-provider-clusterlink")
"""Option by which the Terraform provider names itself for the engine's events."""

PROXY_VARIABLE: Final = "CLUSTERLINK_PROXY"
SERVER_NAME_VARIABLE: Final = "CLUSTERLINK_SERVER_NAME"

# Without this, gRPC would use a proxy from the environment even for 127.0.0.1.
_NO_PROXY: Final = ("grpc.enable_http_proxy", 0)
# Pipelines that set these for other programs reach the engine directly.
_IGNORED_VARIABLES: Final = ("HTTPS_PROXY", "https_proxy")
# gRPC would log a URL that it cannot parse, with its password, and connect directly.
_PROXY: Final = re.compile(
    r"http://(?:(?:[\w.~!$&'()*+,;=:-]|%[0-9A-Fa-f]{2})+@)?(?P<address>(?:[\w.-]+|\[[0-9A-Fa-f:.]+\]):\d{1,5})/?",
    re.ASCII,
)
# With another address to try, give up a silent host within 3 s. The engine permits a ping every half second.
_IMPATIENT: Final = {
    "grpc.min_reconnect_backoff_ms": 2000,  # Despite its name, this is the time limit for connecting.
    "grpc.keepalive_time_ms": 1000,
    "grpc.keepalive_timeout_ms": 2000,
    "grpc.http2.ping_timeout_ms": 2000,
    "grpc.http2.max_pings_without_data": 0,
}
# By default, an address that has failed for long is not tried for two minutes.
_RECONNECT: Final = ("grpc.max_reconnect_backoff_ms", 2000)
# Encoded field `reason` of an ErrorInfo. The classes that decode it are slow to import.
_NO_LEADER: Final = b"\x0a\x09NO_LEADER"
_LOCAL: Final = re.compile(r"unix:.*|(127\.0\.0\.1|localhost|\[::1\]):\d+")
# Characters that a header can contain. If a token had others, gRPC would print it in the error.
_TOKEN: Final = re.compile(r"[\x21-\x7e]+")

# Parts of gRPC's messages about failed connections.
_NOT_TRUSTED: Final = "CERTIFICATE_VERIFY_FAILED"
_OTHER_NAME: Final = "Hostname Verification"
_NO_TLS: Final = "WRONG_VERSION_NUMBER"
_CAUSES: Final = (
    (re.compile(r"proxy returned response code 407"), "the proxy requires a valid login"),
    (re.compile(r"proxy returned response code"), "the proxy has refused the connection, or cannot reach that address"),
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
        server_name: Host name that the engine's certificate must have; None for the host of each
            address.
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


class NoAddressError(grpc.RpcError):
    """None of several addresses has taken a call. It has the methods of a failed call."""

    def __init__(self, failures: Sequence[tuple[str, Any]], tls: Tls | None) -> None:
        """Combine the errors of gRPC, each with its address."""
        causes = "; ".join(f"{address}: {_cause(error, tls)}" for address, error in failures)
        super().__init__(f"no address of the engine works ({causes})")
        self._metadata = next((error.trailing_metadata() for _, error in failures if _engine_details(error)), ())

    def code(self) -> grpc.StatusCode:
        """Return UNAVAILABLE."""
        return grpc.StatusCode.UNAVAILABLE

    def details(self) -> str:
        """Return each address with its cause."""
        return str(self)

    def trailing_metadata(self) -> Any:
        """Return the metadata with the reason NO_LEADER, if a process has responded."""
        return self._metadata


class _Channels:
    """Channel with several addresses, for unary calls. It stays with an address until that fails.

    gRPC's own lists of addresses share one name for TLS, and never leave a process that responds.
    """

    def __init__(self, channels: Sequence[tuple[str, grpc.Channel]], tls: Tls | None) -> None:
        self.channels, self.tls, self.current = channels, tls, 0

    def unary_unary(self, method: str, *arguments: Any, **named: Any) -> "_Method":
        calls = [channel.unary_unary(method, *arguments, **named) for _, channel in self.channels]
        return _Method(self, calls, is_status=method.endswith("/GetStatus"))

    def leave(self, index: int) -> None:
        if self.current == index:  # Otherwise another call has moved on already.
            self.current = (index + 1) % len(self.channels)

    def close(self) -> None:
        for _, channel in self.channels:
            channel.close()

    def __enter__(self) -> "_Channels":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


@dataclass(frozen=True, slots=True)
class _Method:
    """Method of the API, with a callable for each address."""

    owner: _Channels
    calls: Sequence[Any]
    is_status: bool

    def __call__(self, request: Any, timeout: float | None = None, **named: Any) -> Any:
        call = self.future(request, timeout, **named)
        try:
            return call.result()
        finally:
            call.cancel()

    def future(self, request: Any, timeout: float | None = None, **named: Any) -> Future[Any]:
        return _Call(self, request, timeout, named)


class _Call(Future[Any]):
    """Call that tries each address at most once, all within one time limit."""

    def __init__(self, method: _Method, request: Any, timeout: float | None, named: dict[str, Any]) -> None:
        super().__init__()
        self._method, self._request, self._named = method, request, named
        self._end = None if timeout is None else time.monotonic() + timeout
        self._index = method.owner.current
        self._failures: list[tuple[str, Any]] = []
        self._leaderless: Any = None  # Status of a process without a leader.
        self._left = len(method.calls)
        self._try()

    def _try(self) -> None:
        timeout = None if self._end is None else max(self._end - time.monotonic(), 0.0)
        attempt = self._method.calls[self._index].future(self._request, timeout=timeout, **self._named)
        self._attempt = attempt
        attempt.add_done_callback(self._ended)
        if self.cancelled():
            attempt.cancel()

    def cancel(self) -> bool:
        is_cancelled = super().cancel()
        self._attempt.cancel()
        return is_cancelled

    def _ended(self, attempt: Any) -> None:
        with suppress(InvalidStateError):  # The caller has cancelled meanwhile.
            try:
                if not self.cancelled():
                    self._judge(attempt)
            except Exception as error:  # gRPC would only log it, and the caller would wait forever.
                if self._leaderless is None:
                    self.set_exception(error)
                else:
                    self.set_result(self._leaderless)

    def _judge(self, attempt: Any) -> None:
        """Set the result, try the next address, or raise the error of the call."""
        owner = self._method.owner
        try:
            response = attempt.result()
        except grpc.RpcError as error:
            details = _engine_details(error)
            if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED and not details:
                owner.leave(self._index)  # The process may hang, and no time is left for another one.
            if error.code() is not grpc.StatusCode.UNAVAILABLE or (details and _NO_LEADER not in details):
                raise
            self._failures.append((owner.channels[self._index][0], error))
        else:
            if not (self._method.is_status and any(problem.code == "NO_LEADER" for problem in response.problems)):
                self.set_result(response)
                return
            if self._leaderless is None:
                self._leaderless = response
        owner.leave(self._index)
        self._index, self._left = (self._index + 1) % len(owner.channels), self._left - 1
        if not self._left:
            raise NoAddressError(self._failures, owner.tls)
        self._try()


def _engine_details(error: Any) -> bytes:
    return next((value for key, value in error.trailing_metadata() or () if key == DETAILS_KEY), b"")


def _cause(error: Any, tls: Tls | None) -> str:
    details: str = error.details() or ""
    if _engine_details(error):
        return details.removesuffix(".")
    return why_refused(details, tls) or why_unreachable(details) or details.rsplit("last error: ", 1)[-1]


def addresses(endpoint: str) -> list[str]:
    """Return the addresses in a list with commas. A socket stands alone, because its path may have commas."""
    if endpoint.startswith("unix:"):
        return [endpoint]
    return list(dict.fromkeys(filter(None, map(str.strip, endpoint.split(","))))) or [endpoint]


def open_channel(
    endpoint: str, *, token: str = "", tls: Tls | None = None, proxy: str = "", options: Sequence[tuple[str, Any]] = ()
) -> grpc.Channel:
    """Create a channel to an engine without connecting.

    Args:
        endpoint: `host:port`, several of them with commas between, or `unix:///path`. With several, a call goes on
            to the next if an address cannot be reached or has no leader, and ends with `NoAddressError` after the last.
        token: Token for each call; empty for none.
        tls: TLS settings; None for a connection without encryption.
        proxy: URL of an HTTP proxy; empty for none.
        options: Further gRPC options.

    Raises:
        CredentialsError: The token would be sent unencrypted, a token, certificate or proxy is malformed, or
            the socket belongs to another user.
    """
    each = addresses(endpoint)
    if len(each) == 1:
        return _open(each[0], token, tls, proxy, options)
    options = list((dict([_RECONNECT, *options]) | _IMPATIENT).items())
    return cast(
        "grpc.Channel", _Channels([(address, _open(address, token, tls, proxy, options)) for address in each], tls)
    )


def _open(endpoint: str, token: str, tls: Tls | None, proxy: str, options: Sequence[tuple[str, Any]]) -> grpc.Channel:
    _check_owner(endpoint)
    proxy = "" if endpoint.startswith("unix:") else proxy
    if proxy and not _PROXY.fullmatch(proxy):
        raise CredentialsError(
            "The proxy is not http://HOST:PORT or http://USER:PASSWORD@HOST:PORT. Write special characters of a login as %XX."
        )
    if token and not _TOKEN.fullmatch(token):
        raise CredentialsError(
            "The token contains spaces, line breaks or other characters that are not allowed in a token."
        )
    if token and tls is None and proxy:
        raise CredentialsError(
            f"The token is not sent through a proxy without TLS. Use TLS, or unset {PROXY_VARIABLE}."
        )
    if token and tls is None and not _LOCAL.fullmatch(endpoint):
        raise CredentialsError(
            f"The token is not sent to {endpoint} without TLS, because it could be read on the network."
        )
    arguments = [("grpc.http_proxy", proxy) if proxy else _NO_PROXY, *options]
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
    # Terraform's `file` keeps a byte order mark, with which gRPC finds no certificate.
    ca, key, certificate = (
        pem.removeprefix("\ufeff").encode() if pem is not None else None
        for pem in (tls.ca_pem, tls.key_pem, tls.certificate_pem)
    )
    return grpc.ssl_channel_credentials(ca, key, certificate)


def proxy_advice(endpoint: str, proxy: str, how: str) -> str:
    """Return advice about the proxy for a connection error, with a leading space. `how` says how to set a proxy."""
    if endpoint.startswith("unix:"):
        return ""
    if found := _PROXY.fullmatch(proxy):
        return f" The connection goes through the proxy {found['address']}, unless no_proxy names the engine."
    ignored = next((name for name in _IGNORED_VARIABLES if os.environ.get(name)), "")
    return f" {ignored} is set, but has no effect on this connection. {how}" if ignored else ""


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
