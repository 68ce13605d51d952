"""Proxies and keytabs of links: their values, their errors, and how they are stored."""

import json
from base64 import b64encode
from collections.abc import Iterator
from typing import Any
from unittest.mock import patch

import pytest

from clusterlink_engine.base.errors import ClusterUnavailableError, Side, StateError
from clusterlink_engine.devkit import ports
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.model.recipients import new_recipient
from clusterlink_engine.security import kerberos, oauth_client, trust
from clusterlink_engine.security.oauth_client import TokenError
from clusterlink_engine.security.proxy import Proxy
from clusterlink_engine.security.sasl import LocalSasl, Sasl
from clusterlink_engine.state.keyring import Keyring
from clusterlink_engine.state.records import decode, encode
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.dialing import Dialer
from tests.support import ways
from tests.support.tunnel_proxy import TunnelProxy

_KEYTAB = b64encode(b"\x05\x02hidden").decode()
_KERBEROS = {"mechanism": "GSSAPI", "username": "mirror@EXAMPLE", "keytab": _KEYTAB}
_PROXY = {"url": "socks5://proxy:1080", "username": "user", "password": "hidden"}
_KEYS = Keyring([bytes(32)])


def _remote(**fields: Any) -> RemoteCluster:
    given = {"bootstrap_servers": ["a:1"], "security_protocol": "SASL_SSL", "sasl": ways.user("PLAIN"), **fields}
    return RemoteCluster.model_validate(given)


def _link(**fields: Any) -> Link:
    return Link(name="a", link_id="1", producer_id=1, remote=_remote(**fields))


@pytest.fixture
def proxy() -> Iterator[TunnelProxy]:
    with TunnelProxy({}, "user", "right") as running:
        yield running


@pytest.mark.parametrize(
    "fields",
    [
        *({"url": url} for url in ("proxy:1080", "socks4://a:1", "http://a", "http://a:0", "http://a:1/hidden")),
        {"url": "http://user:hidden@a:1"},
        {"username": ""},
        {"password": ""},
        {"password": "hidden\r\n"},
        {"password": "hidden" * 50},
        {"url": "http://a:1", "username": "a:b"},
    ],
)
def test_an_invalid_proxy_is_refused_without_its_password(fields: dict[str, str]) -> None:
    with pytest.raises(ValueError, match=r"URL|username|user name|ASCII") as caught:
        Proxy(**_PROXY | fields)
    assert "hidden" not in str(caught.value)


@pytest.mark.parametrize("scheme", ["socks5", "http"])
@pytest.mark.parametrize(
    ("password", "host", "said"),
    [
        ("hidden", "broker", 'rejected the user "user"'),
        ("", "broker", "requires a login"),
        ("right", "broker", "did not connect to it"),
        ("right", "a\r\nb", "its name is not valid"),
    ],
)
async def test_a_refusal_names_the_proxy(proxy: TunnelProxy, scheme: str, password: str, host: str, said: str) -> None:
    dialer = Dialer(Proxy(url=proxy.url(scheme), username="user" if password else "", password=password))
    with pytest.raises(ClusterUnavailableError, match=f"the proxy {scheme}://.*{said}") as caught:
        await Connection.open(Side.REMOTE, host, 9092, timeout=30, dialer=dialer)
    assert "Basic" not in str(caught.value)
    assert proxy.asked == ([("broker", 9092)] if said == "did not connect to it" else [])


async def test_a_proxy_that_is_down_is_named() -> None:
    dialer = Dialer(Proxy(url=f"socks5://127.0.0.1:{ports.free_port()}"))
    with pytest.raises(ClusterUnavailableError, match=r"broker:9092: the proxy .* refuses connections"):
        await Connection.open(Side.REMOTE, "broker", 9092, timeout=30, dialer=dialer)


def test_a_token_endpoint_without_tls_is_not_asked_through_the_proxy(proxy: TunnelProxy) -> None:
    with ways.token_server() as server:
        oauth = Sasl.model_validate(ways.client(server)).oauth
        assert oauth is not None
        assert oauth_client.ask(oauth, Proxy(url=proxy.url("http"))).token


def test_another_connector_is_a_new_recipient() -> None:
    direct, one, other = _remote(), _remote(connector_token_sha256="a" * 64), _remote(connector_token_sha256="b" * 64)
    assert new_recipient(direct, one) == new_recipient(other, one) == "through other connectors"
    assert new_recipient(one, direct) == "without its connectors"
    assert new_recipient(one, one) is None


def test_another_proxy_is_a_new_recipient() -> None:
    direct, proxied = _remote(), _remote(proxy=_PROXY)
    assert new_recipient(direct, proxied) == "through the proxy socks5://proxy:1080"
    assert new_recipient(proxied, _remote(proxy={"url": "http://other:1"})) == "through the proxy http://other:1"
    assert new_recipient(proxied, direct) == "without its proxy"
    assert new_recipient(proxied, _remote(proxy=_PROXY | {"password": "new"})) is None


@pytest.mark.parametrize("fields", [{"proxy": _PROXY}, {"sasl": _KERBEROS}])
def test_the_secrets_of_proxy_and_kerberos_are_encrypted(fields: dict[str, Any]) -> None:
    data = encode("link/a", _link(**fields), _KEYS)
    assert [secret for secret in ("hidden", _KEYTAB) if secret in data.decode() + repr(_link(**fields))] == []
    assert decode("link/a", data, _KEYS) == _link(**fields)


def test_a_proxy_that_was_added_in_the_topic_gets_no_password() -> None:
    record = json.loads(encode("link/a", _link(), _KEYS))
    record["value"]["remote"]["proxy"] = {"url": "http://other:1"}
    with pytest.raises(StateError, match="Cannot decrypt"):
        decode("link/a", json.dumps(record).encode(), _KEYS)


@pytest.mark.parametrize(
    ("kind", "fields", "said"),
    [
        (Sasl, {"keytab": "/etc/krb5.keytab"}, "not a keytab in base64"),
        (Sasl, {"keytab_file": "own.keytab"}, "Extra inputs"),
        (Sasl, {"keytab": ""}, "keytab is required"),
        (Sasl, {"password": "p"}, "password cannot be used with GSSAPI"),
        (Sasl, {"mechanism": "PLAIN", "password": "p"}, "keytab cannot be used with PLAIN"),
        (LocalSasl, {"keytab": ""}, "either keytab or keytab_file"),
        (LocalSasl, {"keytab": "", "keytab_file": __file__}, "is not a keytab"),
    ],
)
def test_invalid_keytabs(kind: type[Sasl], fields: dict[str, str], said: str) -> None:
    with pytest.raises(ValueError, match=said):
        kind.model_validate(_KERBEROS | fields)


def test_without_the_extra_the_error_says_what_to_install() -> None:
    with patch.dict("sys.modules", {"gssapi": None}), pytest.raises(TokenError, match="pip install gssapi"):
        kerberos.begin_now(Sasl.model_validate(_KERBEROS), "broker")


def test_only_certificates_without_their_root_need_the_relay() -> None:
    root, issuer = ways.AUTHORITY.pem, ways.INTERMEDIATE.pem
    assert [trust.lacks_root(text) for text in ("", root, root + issuer)] == [False] * 3
    assert [trust.lacks_root(text) for text in (issuer, ways.AUTHORITY.issue("broker").certificate)] == [True] * 2
