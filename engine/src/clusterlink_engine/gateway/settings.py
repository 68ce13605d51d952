"""Settings of a gateway process."""

import platform
import socket
import ssl
from pathlib import Path
from typing import Any, Self

from pydantic import Field, field_validator, model_validator

from clusterlink_engine.base.address import parse_address
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.security.connection import TlsFiles
from clusterlink_engine.security.section import Section
from clusterlink_engine.settings import SettingsError
from clusterlink_engine.settings.api import ListenAddress
from clusterlink_proto.link.addresses import bootstrap_addresses

_MIB = 1024 * 1024


class ListenerTls(Section):
    """TLS between clients and the gateway. The files are in PEM format, and are reloaded when they change."""

    certificate_file: Path
    """Certificate for the advertised host, followed by the intermediate certificates."""

    key_file: Path
    """Private key of the certificate, unencrypted."""

    def context(self) -> ssl.SSLContext:
        """Return the context of the listeners.

        Raises:
            ValueError: The files cannot be used.
        """
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        try:
            context.load_cert_chain(self.certificate_file, self.key_file, password=b"")
        except OSError as error:
            reason = "they are not a certificate and its unencrypted key in PEM format"
            raise ValueError(
                f"cannot use {self.certificate_file} and {self.key_file}: "
                f"{reason if isinstance(error, ssl.SSLError) else error.strerror}"
            ) from error
        return context

    @model_validator(mode="after")
    def _is_usable(self) -> Self:
        self.context()
        return self


class Upstream(Section):
    """Listener of one cluster that the clients use through the gateway. They log in there by themselves."""

    bootstrap_servers: tuple[str, ...] = ()
    """Addresses of the listener. Default: those that the engine uses."""

    tls: TlsFiles | None = None
    """TLS to the brokers. Default: none. An empty section trusts the CAs of the machine."""

    @field_validator("bootstrap_servers", mode="before")
    @classmethod
    def _are_addresses(cls, value: Any) -> Any:
        servers = [value] if isinstance(value, str) else value
        is_texts = isinstance(servers, list | tuple) and servers and all(isinstance(server, str) for server in servers)
        return bootstrap_addresses(servers, "") if is_texts else servers

    @model_validator(mode="after")
    def _has_no_identity(self) -> Self:
        if self.tls is not None and self.tls.has_certificate:
            raise ValueError(
                "a client certificate would give its permissions to every client of the gateway; remove it"
            )
        return self


class ClientLimits(Section):
    """Limits for clients, in each worker. A connection beyond one of them is closed."""

    max_connections: int = Field(default=5000, ge=1)
    """Maximum number of client connections. Beyond it, an old connection without a login is closed."""

    login_timeout_ms: int = Field(default=10_000, ge=100)
    """Time in which a new connection must finish its TLS handshake and its login. Without SASL, one request is enough."""

    max_request_bytes: int = Field(default=16 * _MIB, ge=1024)
    """Maximum size of a request."""

    max_buffered_bytes: int = Field(default=256 * _MIB, ge=_MIB)
    """Maximum size of all requests and responses in memory. Beyond it, the connection with the most is closed: first one
    without a login, and then one that has used no topic, group or transactional id."""


class GatewayHttp(Section):
    """HTTP server for `/metrics`, `/healthz` and `/readyz`. It has no TLS and no authentication, and names no client."""

    listen: ListenAddress = "127.0.0.1:0"
    """Address `host:port`, for all workers. Do not use the ports after `listen`, which belong to the brokers. Port 0
    selects a free port, which the log names. An empty value disables the server."""


class GatewaySettings(Section):
    """Settings of `clusterlink gateway serve`."""

    route: str = Field(min_length=1)
    """Name of the route."""

    listen: str
    """Address `host:port` of the bootstrap port. The ports of the brokers follow it, as they follow the advertised port."""

    name: str = Field(default="", pattern=r"^[\w.:@\[\]-]{0,200}$")
    """Name among the gateways of the route. It must stay the same after a restart. Default: host name and `listen`."""

    workers: int = Field(default=1, ge=1, le=64)
    """Processes that share the ports. Each one uses at most one CPU core. More than one requires Linux."""

    drain_ms: int = Field(default=10_000, ge=0, le=600_000)
    """Time after SIGTERM or SIGINT in which requests in flight can still get their responses."""

    tls: ListenerTls | None = None
    """TLS for clients. Default: none."""

    remote_cluster: Upstream = Upstream()
    """Remote cluster of the route's link."""

    local_cluster: Upstream = Upstream()
    """Local cluster of the engine."""

    limits: ClientLimits = ClientLimits()
    """Limits for clients."""

    http: GatewayHttp = GatewayHttp()
    """Metrics and health checks."""

    @property
    def own_name(self) -> str:
        """Name among the gateways of the route, or its default."""
        return self.name or f"{socket.gethostname()}@{self.listen}"

    @field_validator("workers")
    @classmethod
    def _are_balanced(cls, value: int) -> int:
        if value > 1 and platform.system() != "Linux":
            raise ValueError(
                f"{platform.system()} does not spread the connections of a port over processes; use 1 worker, and run "
                "several gateways behind a load balancer"
            )
        return value

    @field_validator("listen")
    @classmethod
    def _is_address(cls, value: str) -> str:
        if not parse_address(value)[1]:
            raise ValueError("the port is 0; set the port to which the advertised address leads")
        return value


def load(path: Path | None, flags: dict[str, Any]) -> dict[str, Any]:
    """Return the settings of a file, and over them the flags (nested by section). They are not validated yet.

    Raises:
        SettingsError: The file cannot be read.
    """
    from clusterlink_engine.settings import sources  # Slow to import.

    try:
        return sources.gather(path, flags)
    except ConfigError as error:
        raise SettingsError(str(error)) from error
