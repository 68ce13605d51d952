"""Tokens that authenticate the engine, fetched once for all connections and renewed before they expire.

All connections and libraries with the same credentials share a source (`source_of`), so they present
the same token. A separate thread fetches tokens, so the event loop never waits for a token endpoint,
and any thread may request a token.
"""

import asyncio
import base64
import json
import logging
import re
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from concurrent.futures import TimeoutError as FutureTimeoutError
from dataclasses import dataclass, field
from typing import Any
from weakref import WeakValueDictionary

from clusterlink_engine.base.retries import Backoff, Delays
from clusterlink_engine.security import msk_iam, oauth_client
from clusterlink_engine.security.oauth_client import TokenError
from clusterlink_engine.security.proxy import Proxy
from clusterlink_engine.security.sasl import LocalSasl, OAuth, OAuthFiles, Sasl, secret_in
from clusterlink_proto.link.security import AWS_MSK_IAM

log = logging.getLogger(__name__)

# Share of a token's lifetime after which a new one is fetched. Connections re-authenticate a little
# later.
RENEW_AT = 0.6
# Lifetime of a token that contains no expiry time.
_ASSUMED_SECONDS = 300.0
# Maximum time to wait for a token, without and with a previous token that is still valid.
_WAIT_SECONDS = 15.0
_SHORT_WAIT_SECONDS = 2.0

# Characters that are allowed in headers and SASL messages (RFC 6750 section 2.1).
_TOKEN = re.compile(r"[A-Za-z0-9._~+/-]+=*")


@dataclass(frozen=True, slots=True)
class Token:
    """Token with the times at which it was received and expires, in seconds since 1970."""

    value: str = field(repr=False)
    since: float
    until: float

    @property
    def age(self) -> float:
        """Elapsed share of the lifetime: 0 to 1, and more after the token has expired."""
        return (time.time() - self.since) / max(self.until - self.since, 0.001)

    def described(self) -> str:
        """Return the claims of the token that explain a rejection, or an empty text if it is unreadable."""
        claims = _claims(self.value)
        named = {"issuer": claims.get("iss"), "audience": claims.get("aud"), "subject": claims.get("sub")}
        parts = [f"{name} {_short(value)}" for name, value in named.items() if value]
        expires = claims.get("exp")
        if isinstance(expires, int | float):
            seconds = expires - time.time()
            parts.append(f"expired {-seconds:.0f} s ago" if seconds <= 0 else f"valid for {seconds:.0f} s")
        return ", ".join(parts)


class TokenSource:
    """Source of the tokens for one set of credentials. It is thread-safe."""

    def __init__(self, fetch: Callable[[], Token], is_current: Callable[[Token], bool] = lambda _: True) -> None:
        """Configure the source. Nothing is fetched yet.

        Args:
            fetch: Fetches a token, which may take seconds. Raises TokenError.
            is_current: Returns quickly whether a fetched token is still the one to use, regardless
                of its age.
        """
        self._fetch = fetch
        self._is_current = is_current
        self._lock = threading.Lock()
        self._token: Token | None = None
        self._fetching: Future[Token] | None = None
        self._backoff = Backoff(1.0, 30.0, activity="fetching a token")
        self._failed: TokenError | None = None
        self._not_before = 0.0  # On the monotonic clock, like `_forget_at`.
        self._forget_at: float | None = None  # Set while brokers reject the token.
        self._refusals = Delays(1.0, 60.0)

    async def token(self) -> Token:
        """Return a token that remains valid for a while.

        Raises:
            TokenError: No token could be obtained.
        """
        last, fetching = self._current_or_fetching()
        if fetching.done():
            return fetching.result()
        try:
            async with asyncio.timeout(_wait_seconds(last)):
                return await asyncio.shield(asyncio.wrap_future(fetching))
        except TimeoutError as error:
            return self._instead(last, error)

    def token_now(self) -> Token:
        """Return a token like `token`, for threads that may block.

        Raises:
            TokenError: No token could be obtained.
        """
        last, fetching = self._current_or_fetching()
        if fetching.done():
            return fetching.result()
        try:
            return fetching.result(_wait_seconds(last))
        except FutureTimeoutError as error:
            return self._instead(last, error)

    def was_accepted(self) -> None:
        """Record that a broker has accepted the token."""
        with self._lock:
            self._forget_at = None
            self._refusals.reset()

    def was_refused(self, token: Token) -> None:
        """Record that a broker has rejected a token.

        A new one will be fetched soon, even if the token has not expired.
        """
        with self._lock:
            if self._token is token and self._forget_at is None:
                self._forget_at = time.monotonic() + self._refusals.next()

    def _current_or_fetching(self) -> "tuple[Token | None, Future[Token]]":
        """Return a fallback token, if there is one, and the future with the token to use."""
        with self._lock:
            token = self._token
            is_refused = self._forget_at is not None and time.monotonic() >= self._forget_at
            if token is not None and (is_refused or not self._is_current(token)):
                token = self._token = self._forget_at = None
            if token is not None and token.age < RENEW_AT:
                return token, _done(token)
            if self._fetching is None:
                if time.monotonic() < self._not_before:
                    if token is not None and token.age < 1:
                        return token, _done(token)
                    assert self._failed is not None  # noqa: S101 - without a previous failure there is no delay
                    raise TokenError(str(self._failed), is_passing=self._failed.is_passing)
                self._fetching = Future()
                # A daemon thread, because an endpoint that hangs must not delay the end of the
                # process.
                threading.Thread(target=self._run, args=(self._fetching,), name="token", daemon=True).start()
            # Wait for the new token even if the last one is still valid, because a connection with
            # that one would soon have to re-authenticate.
            return (token if token is not None and token.age < 1 else None), self._fetching

    def _run(self, future: "Future[Token]") -> None:
        token: Token | None = None
        failed: TokenError | None = None
        try:
            token = self._fetch()
        except TokenError as error:
            failed = error
        except Exception as error:  # Every exception must reach the waiting callers.
            failed = TokenError(f"cannot fetch a token ({type(error).__name__})")
            failed.__cause__ = error
        with self._lock:
            self._fetching = None
            if token is not None:
                self._token, self._failed = token, None
                self._backoff.reset()
                self._not_before = 0.0
            else:
                self._failed = failed
                self._backoff.failed(failed or "")
                self._not_before = time.monotonic() + self._backoff.next()
                if self._token is not None and self._token.age < 1:
                    log.warning("cannot renew the token: %s; the previous one is still valid", failed)
                    token = self._token
        if token is not None:
            future.set_result(token)
        elif failed is not None:
            future.set_exception(failed)
            future.exception()

    @staticmethod
    def _instead(last: Token | None, error: BaseException) -> Token:
        """Return the last token because the new one is late. The thread continues to fetch it."""
        if last is not None:
            return last
        text = f"the token endpoint did not respond within {_WAIT_SECONDS:g} s"
        raise TokenError(text, is_passing=True) from error


def _done(token: Token) -> "Future[Token]":
    future: Future[Token] = Future()
    future.set_result(token)
    return future


def _wait_seconds(last: Token | None) -> float:
    return _WAIT_SECONDS if last is None else _SHORT_WAIT_SECONDS


_sources: WeakValueDictionary[str, TokenSource] = WeakValueDictionary()
_sources_lock = threading.Lock()


def source_of(sasl: Sasl, proxy: Proxy | None = None) -> TokenSource:
    """Return the source for some credentials. All users of the same credentials and proxy share it."""
    key = f"{type(sasl).__name__} {sasl.model_dump_json()} {proxy and proxy.model_dump_json()}"
    with _sources_lock:
        source = _sources.get(key)
        if source is None:
            source = _sources[key] = _make(sasl, proxy)
        return source


def _make(sasl: Sasl, proxy: Proxy | None) -> TokenSource:
    if sasl.mechanism == AWS_MSK_IAM:
        return TokenSource(lambda: _signed(sasl))
    oauth = sasl.oauth
    assert oauth is not None  # noqa: S101 - validated for OAUTHBEARER
    if isinstance(oauth, OAuthFiles) and oauth.token_file is not None:
        path = oauth.token_file

        def in_file() -> Token:
            try:
                return _token(secret_in("token_file", path), None)
            except ValueError as error:
                raise TokenError(str(error)) from error

        def is_in_file(token: Token) -> bool:
            try:
                return secret_in("token_file", path) == token.value
            except ValueError:
                return True  # The file is being replaced or was removed, so the last token is used until it expires.

        return TokenSource(in_file, is_in_file)
    return TokenSource(lambda: _granted(oauth, proxy))


def _granted(oauth: OAuth, proxy: Proxy | None) -> Token:
    response = oauth_client.ask(oauth, proxy)
    return _token(response.token, response.expires_in)


def _signed(sasl: Sasl) -> Token:
    if sasl.aws_role_arn and not isinstance(sasl, LocalSasl):
        msk_iam.check_allowed_for_links(sasl.aws_role_arn)
    try:
        password = sasl.secret()
    except ValueError as error:
        raise TokenError(str(error)) from error
    value, until = msk_iam.sign(sasl.aws_region, sasl.username, password, sasl.aws_role_arn)
    return Token(value, time.time(), until)


def _token(value: str, expires_in: float | None) -> Token:
    if not _TOKEN.fullmatch(value):
        raise TokenError("the received token has an invalid format")
    now, expires = time.time(), _claims(value).get("exp")
    until = now + expires_in if expires_in is not None else None
    if isinstance(expires, int | float) and not isinstance(expires, bool):
        until = float(expires) if until is None else min(until, float(expires))
    return Token(value, now, now + _ASSUMED_SECONDS if until is None else until)


def _claims(token: str) -> dict[str, Any]:
    """Return the claims of a token if it is a JWT (RFC 7519). The signature is not verified."""
    parts = token.split(".")
    if len(parts) != 3:
        return {}
    try:
        found = json.loads(base64.urlsafe_b64decode(parts[1] + "=" * (-len(parts[1]) % 4)))
    except (ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}


def _short(value: object) -> str:
    text = value if isinstance(value, str) else json.dumps(value)
    return "".join(letter for letter in text if letter.isprintable())[:100]
