"""Settings of the API and of the HTTP server, and of their callers. Import them from `settings`."""

import os
from enum import StrEnum
from pathlib import Path
from typing import Annotated

from pydantic import AfterValidator, ConfigDict, Field, ValidationInfo, field_validator

from clusterlink_engine.base.address import MAX_SOCKET_PATH_BYTES, parse_address
from clusterlink_engine.security.section import Section


def _is_address_or_empty(value: str) -> str:
    if value:
        parse_address(value)
    return value


ListenAddress = Annotated[str, AfterValidator(_is_address_or_empty)]
"""Address `host:port` of a server. An empty value disables it."""


def _is_loopback(address: str) -> bool:
    host, _ = parse_address(address)
    return host in ("127.0.0.1", "localhost", "::1")


class Role(StrEnum):
    """Permissions of an API caller. From `viewer` on, each role includes the ones before it."""

    GATEWAY = "gateway"
    VIEWER = "viewer"
    OPERATOR = "operator"
    ADMIN = "admin"

    def includes(self, other: "Role") -> bool:
        """Return whether this role has all permissions of the other role."""
        if other is Role.GATEWAY:  # A false report of a gateway could lose records.
            return self in (Role.GATEWAY, Role.ADMIN)
        roles = list(Role)
        return roles.index(self) >= roles.index(other)


class Token(Section):
    """API caller that authenticates with a token."""

    model_config = ConfigDict(hide_input_in_errors=True)

    name: str = Field(pattern=r"^[\w.@-]{1,100}$")
    """Name of the caller. It appears in the log and in error messages instead of the token."""

    role: Role
    """`viewer` can read. `operator` can also pause, resume, promote, fail over, undo, repair, reverse, restore and
    switch over. `admin` can do everything. `gateway` can only serve routes."""

    sha256: str = Field(pattern=r"^[0-9a-f]{64}$", repr=False)
    """SHA-256 hash of the token, in hexadecimal digits. `clusterlink token new` prints a new token and this line."""


class Certificate(Section):
    """API caller that authenticates with a client certificate."""

    name: str = Field(min_length=1)
    """Common name of the certificate's subject, or one of its alternative names. The certificate
    must be signed by a CA in `api.tls.client_ca_file`."""

    role: Role
    """Role of the caller, as for a token. If several names of a certificate are listed, the most
    powerful role applies."""


class ApiTls(Section):
    """TLS of the API. The files are in PEM format and are reloaded when they change."""

    certificate_file: Path
    """Certificate of the API, followed by the intermediate certificates."""

    key_file: Path
    """Private key of the certificate, unencrypted."""

    client_ca_file: Path | None = None
    """CAs that sign client certificates. If set, every client must present a certificate that one
    of them signed, even if it also sends a token."""


class Api(Section):
    """gRPC API of the engine."""

    tls: ApiTls | None = None
    """TLS settings. If set, the API accepts TLS connections only. Required if other machines can reach the API."""

    tokens: tuple[Token, ...] = ()
    """Callers that authenticate with a token. If neither `tokens` nor `certificates` is set, every
    client that reaches the API has full access."""

    certificates: tuple[Certificate, ...] = ()
    """Callers that authenticate with a client certificate alone."""

    listen: str = "127.0.0.1:7171"
    """Address `host:port` of the API. Port 0 selects a free port. `unix:///path/of/a/socket`
    creates a socket that only the user of the engine can open (mode 0600). An address other than
    loopback or a socket requires `tls`, and `tokens` or `certificates`."""

    connector_listen: ListenAddress = ""
    """Address `host:port` at which `clusterlink connect` reaches this process, usually with port 7174. It needs `tls`.
    Default: none, so no link can be INBOUND."""

    peer_directory: str = ""
    """Directory in which the processes of one engine find each other. They use the subdirectory
    `clusterlink-<user id>`, which only this user can open. All processes that share the work need
    the same value. Default: the system's directory for temporary files, or `/tmp` if its path is
    too long for a Unix socket."""

    max_message_bytes: int = Field(default=512 * 1024, ge=64 * 1024, le=256 * 1024 * 1024)
    """Largest request in bytes. Default 512 KiB. A larger value is rarely needed, because each
    field of a request has its own limit, and it lets a caller use more CPU time."""

    max_concurrent_calls: int = Field(default=100, ge=1)
    """Calls that the API handles at the same time, for all callers together. A single caller can use half of them."""

    max_calls_per_second: int = Field(default=500, ge=1)
    """Calls per second that one caller may make, with a burst of one second. A caller is a token, a
    certificate, or an IP address if the API requires no authentication."""

    @property
    def socket(self) -> Path | None:
        """Path of the Unix socket to listen on. None if `listen` is a network address."""
        return Path(self.listen.removeprefix("unix:").removeprefix("//")) if self.listen.startswith("unix:") else None

    @property
    def is_local(self) -> bool:
        """Whether only clients on this machine can reach the API."""
        return self.socket is not None or _is_loopback(self.listen)

    @field_validator("tokens")
    @classmethod
    def _distinct(cls, value: tuple[Token, ...]) -> tuple[Token, ...]:
        for what in ("name", "sha256"):
            if len({getattr(token, what) for token in value}) < len(value):
                raise ValueError(f"two tokens have the same {what}")
        return value

    @field_validator("connector_listen")
    @classmethod
    def _encrypted(cls, value: str, info: ValidationInfo) -> str:
        if value and info.data.get("tls") is None:
            raise ValueError("connectors send their tokens, so TLS is required; set api.tls")
        return value

    @field_validator("certificates")
    @classmethod
    def _signed(cls, value: tuple[Certificate, ...], info: ValidationInfo) -> tuple[Certificate, ...]:
        tls = info.data.get("tls")
        if value and (tls is None or tls.client_ca_file is None):
            raise ValueError("client certificates need a CA; set api.tls.client_ca_file")
        return value

    @field_validator("listen")
    @classmethod
    def _protected(cls, value: str, info: ValidationInfo) -> str:
        if value.startswith("unix:"):
            path = value.removeprefix("unix:").removeprefix("//")
            if not path.startswith("/"):
                raise ValueError(f'"{value}" is not a valid socket; write it as unix:///path')
            if (size := len(os.fsencode(path))) > MAX_SOCKET_PATH_BYTES:
                raise ValueError(
                    f"{path} is too long for a Unix socket: it has {size} bytes, and the limit is "
                    f"{MAX_SOCKET_PATH_BYTES}; choose a shorter path"
                )
        elif not _is_loopback(value):
            given = info.data
            if given.get("tls") is None:
                raise ValueError(f"{value} is not a loopback address, so TLS is required; set api.tls")
            if not given.get("tokens") and not given.get("certificates"):
                raise ValueError(
                    f"{value} is not a loopback address, so authentication is required; set api.tokens or "
                    "api.certificates"
                )
        return value


class Http(Section):
    """HTTP server: the web console, the API as JSON, Kafka REST v3, `/metrics` for Prometheus, `/healthz` and `/readyz`.

    Callers are those of `[api]`. `/readyz` returns status 200 while the process has shards, or waits for
    the end of a leader with another version or without the `peers` that this process has, and 503 otherwise.
    """

    listen: ListenAddress = "127.0.0.1:7172"
    """Address `host:port`. An address other than loopback requires TLS and `api.tokens`, or
    `open_metrics`. Port 0 selects a free port. An empty value disables the HTTP server."""

    tls: ApiTls | None = None
    """TLS settings, with the same keys as `api.tls`. By default, a loopback address has no TLS, and any other address
    uses `api.tls`."""

    open_metrics: bool = False
    """Whether `/metrics` needs no token. If other machines can connect, and TLS or tokens are missing,
    the server then offers only metrics and health checks."""

    repository_url: str = Field(default="", pattern=r"^(https?://\S+)?$")
    """Address under which a browser finds the files of this project's repository. The console appends paths such as
    `docs/operations/runbooks/lag-grows.md` to link to runbooks. If it is empty, the console shows only the paths."""

    rest_deletes_stopped_topics: bool = False
    """Whether `DELETE /topics/NAME` of Kafka REST v3 also deletes a topic that was promoted or failed over,
    with everything that applications have written to it since. Confluent's Terraform provider sends that
    request when it destroys a mirror topic."""

    @property
    def is_local(self) -> bool:
        """Whether no client on another machine can connect."""
        return not self.listen or _is_loopback(self.listen)

    def tls_beside(self, api: Api) -> ApiTls | None:
        """Return the TLS settings that apply."""
        return self.tls or (None if self.is_local else api.tls)

    def obstacle(self, api: Api) -> str | None:
        """Return why the console and the API are not served over HTTP, and what to do. None if they are."""
        tls = self.tls_beside(api)
        if self.is_local:
            if api.socket is not None and not api.tokens and not api.certificates:
                return "api.listen is a socket for one user, and there are no tokens; set api.tokens"
            return None
        if tls is None:
            return f"{self.listen} is not a loopback address, so TLS is required; set api.tls or http.tls"
        if not api.tokens and not (api.certificates and tls.client_ca_file):
            return f"{self.listen} is not a loopback address, so authentication is required; set api.tokens"
        return None

    def check(self, api: Api) -> None:
        """Check that the server offers something to other machines only if it is protected or meant for all.

        Raises:
            ValueError: The settings do not fit together.
        """
        if not self.is_local and not self.open_metrics:
            obstacle = self.obstacle(api)
            if obstacle:
                raise ValueError(
                    f"http.listen: {obstacle}, or set http.open_metrics to serve only metrics, to everyone"
                )
