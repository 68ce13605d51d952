"""Proxy through which a link reaches its remote cluster."""

import re
from collections.abc import Callable
from typing import Self

from pydantic import Field, field_validator, model_validator

from clusterlink_engine.base.address import parse_address
from clusterlink_engine.security.section import Section
from clusterlink_proto.link.addresses import bootstrap_addresses

_URL = re.compile(r"(?P<scheme>socks5h?|http)://(?P<address>[^\s/,@]+)/?")
# SOCKS5 has one byte for the length (RFC 1929), and proxies do not agree on a character set.
_LOGIN = re.compile(r"[\x20-\x7e]{0,255}")

HUB_USER = "connector-"
"""Beginning of the user names at the hub of inbound links."""

_hub: dict[str, str] = {}
_told_of_clusters: list[Callable[[int, bool], bool]] = []
_NO_HUB = "http://127.0.0.1:1"  # It is never dialled.


class Proxy(Section):
    """SOCKS5 proxy, or HTTP proxy that allows CONNECT. The proxy resolves host names."""

    url: str
    """`socks5://HOST:PORT` or `http://HOST:PORT`."""

    username: str = ""
    """User name, if the proxy requires a login."""

    password: str = Field(default="", repr=False)
    """Password of the user. It is never printed."""

    @field_validator("url")
    @classmethod
    def _is_url(cls, value: str) -> str:
        # No message repeats the value, because it may contain a password.
        if "@" in value:
            raise ValueError("the URL must not contain a login; set username and password")
        match = _URL.fullmatch(value)
        try:
            bootstrap_addresses([match["address"] if match is not None else ""], "")
        except ValueError:
            raise ValueError("the URL is not of the form socks5://HOST:PORT or http://HOST:PORT") from None
        return value

    @field_validator("username", "password")
    @classmethod
    def _can_be_sent(cls, value: str) -> str:
        if not _LOGIN.fullmatch(value):
            raise ValueError("the value cannot be sent to a proxy; use at most 255 printable ASCII characters")
        return value

    @model_validator(mode="after")
    def _is_whole(self) -> Self:
        if bool(self.username) != bool(self.password):
            raise ValueError("username and password must be set together")
        if self.is_http and ":" in self.username:
            raise ValueError("the user name for an HTTP proxy must not contain a colon")
        return self

    @property
    def is_http(self) -> bool:
        """Whether the proxy speaks HTTP instead of SOCKS5."""
        return self.url.startswith("http:")

    @property
    def address(self) -> tuple[str, int]:
        """Host and port of the proxy."""
        return parse_address(self.url.partition("://")[2].removesuffix("/"))

    @property
    def is_hub(self) -> bool:
        """Whether it leads to the connectors of an inbound link."""
        return self.username.startswith(HUB_USER) and self.address[0] == "127.0.0.1"

    @property
    def is_closed(self) -> bool:
        """Whether it stands for the hub of a process that has none."""
        return self.is_hub and self.url == _NO_HUB


def use_no_hub() -> None:
    """Keep this process from dialling the sources of inbound links itself. Their names may mean other servers here."""
    _hub.update(url=_NO_HUB, password=_NO_HUB)


def use_hub(port: int, password: str, saw_cluster: Callable[[int, bool], bool]) -> None:
    """Register the hub of this process. See `saw_cluster` for the function."""
    _told_of_clusters[:] = [saw_cluster]
    _hub.update(url=f"http://127.0.0.1:{port}", password=password)


def saw_cluster(local_port: int, *, is_expected: bool) -> bool:
    """Tell the hub which cluster a connection through it has reached. Return whether it has another connector."""
    return any(tell(local_port, is_expected) for tell in _told_of_clusters)


def to_connectors(token_sha256: str) -> Proxy | None:
    """Return the way to the connectors of a token. None in a process without a hub, which may run at the remote site."""
    return Proxy(**_hub, username=HUB_USER + token_sha256) if _hub and token_sha256 else None
