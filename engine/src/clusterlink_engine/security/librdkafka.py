"""Security settings in the form that librdkafka clients need."""

import time
from collections.abc import Mapping, Sequence
from typing import Any

from clusterlink_engine.base.address import format_address, parse_address
from clusterlink_engine.security import pem, tokens, trust
from clusterlink_engine.security.connection import Security
from clusterlink_engine.security.proxy import Proxy
from clusterlink_engine.security.relay.server import relay_of
from clusterlink_engine.security.sasl import Sasl
from clusterlink_proto.link.addresses import bootstrap_addresses
from clusterlink_proto.link.security import GSSAPI

Settings = dict[str, Any]

# Share of a token's lifetime after which librdkafka requests a new one.
_LIBRARY_RENEWS_AT = 0.8


def librdkafka_settings(bootstrap_servers: Sequence[str], security: Security) -> Settings:
    """Return the connection settings of a librdkafka client. Files are read now, tokens when they are needed.

    Raises:
        ValueError: A file is unreadable or not in PEM format.
    """
    servers = bootstrap_addresses(bootstrap_servers, security.security_protocol)
    if _needs_relay(security):
        return _relayed_settings(servers, security)
    settings: Settings = {
        "bootstrap.servers": ",".join(servers),
        "security.protocol": security.security_protocol,
        "log.connection.close": False,
    }
    if security.sasl is not None:
        settings.update(_sasl_settings(security.sasl))
    if security.tls is not None:
        pems = security.tls.pems()
        texts = {"ssl.ca.pem": pems.ca, "ssl.certificate.pem": pems.certificate, "ssl.key.pem": pems.key}
        settings.update({name: text for name, text in texts.items() if text})
        if security.tls.accept_any_server_name:
            settings["ssl.endpoint.identification.algorithm"] = "none"
    return settings


def connection_problem(security: Security) -> str | None:
    """Return why the relay to a cluster cannot connect, which librdkafka does not learn. None if nothing is known."""
    return relay_of(security).problem if _needs_relay(security) else None


def _needs_relay(security: Security) -> bool:
    if security.via is not None or (security.sasl is not None and security.sasl.mechanism == GSSAPI):
        return True
    return security.tls is not None and trust.lacks_root(security.tls.pems().ca)


def _relayed_settings(servers: Sequence[str], security: Security) -> Settings:
    relay = relay_of(security)
    if security.sasl is None or relay.password:
        login = {"sasl.mechanism": "PLAIN", "sasl.username": "clusterlink", "sasl.password": relay.password}
    else:
        login = _sasl_settings(security.sasl, security.via)
    return {
        "bootstrap.servers": ",".join(format_address(*relay.redirect(*parse_address(server))) for server in servers),
        "security.protocol": "SASL_PLAINTEXT",
        "log.connection.close": False,
        **login,
    }


def changed_settings(
    bootstrap_servers: Sequence[str], security: Security, present: Mapping[str, Any]
) -> Settings | None:
    """Return the connection settings of a librdkafka client if they differ from the present ones, otherwise None.

    Raises:
        ValueError: A file is unreadable, or the files do not match because only one of a new pair
            was replaced yet.
    """
    settings = librdkafka_settings(bootstrap_servers, security)
    if settings == present:
        return None
    if security.tls is not None:
        pem.client_context(security.tls.pems(), accept_any_server_name=security.tls.accept_any_server_name)
    return settings


class _Bearer:
    """Callback that provides tokens to librdkafka in its own threads. Two callbacks of the same source are equal."""

    def __init__(self, sasl: Sasl, proxy: Proxy | None) -> None:
        self._source = tokens.source_of(sasl, proxy)
        self._extensions = dict(sasl.oauth.extensions) if sasl.oauth is not None else {}

    def __call__(self, _: str) -> tuple[str, float, str, dict[str, str]]:
        token = self._source.token_now()
        # librdkafka requests a new token after 80 % of the lifetime, so a new one must exist by
        # then. If it got the old one again, its session would end soon.
        ends = token.since + (token.until - token.since) * min(1.0, tokens.RENEW_AT / _LIBRARY_RENEWS_AT)
        return token.value, max(ends, time.time() + 1), "clusterlink", self._extensions

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Bearer) and (self._source, self._extensions) == (other._source, other._extensions)

    __hash__ = None  # type: ignore[assignment]


def _sasl_settings(sasl: Sasl, proxy: Proxy | None = None) -> Settings:
    if sasl.uses_tokens:
        return {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": _Bearer(sasl, proxy)}
    return {"sasl.mechanism": sasl.mechanism, "sasl.username": sasl.username, "sasl.password": sasl.secret()}
