"""Callers that reach the engine only through an HTTP proxy, under another name than that of its certificate."""

import pytest

from clusterlink_engine.cli import main
from clusterlink_proto.channel import Tls
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics
from clusterlink_provider.resources.provider import ClusterlinkProvider
from tests.support import ways
from tests.support.connectors import Inbound
from tests.support.tunnel_proxy import TunnelProxy

_HIDDEN = "engine.invalid:7171"


@pytest.fixture(autouse=True)
def _no_exemptions(monkeypatch):
    for name in ("no_proxy", "no_grpc_proxy", "HTTPS_PROXY", "https_proxy"):
        monkeypatch.delenv(name, raising=False)


def _configure(environment=(), **config):
    diagnostics = Diagnostics()
    session = ClusterlinkProvider(dict(environment)).configure({"connect_timeout": "1s", **config}, diagnostics)
    if diagnostics.has_errors:
        raise DiagnosticError(diagnostics)
    return session


def test_the_command_line_and_the_provider_use_it(start_engine, tmp_path, capsys):
    engine = start_engine(settings={"api": {"tls": Inbound(tmp_path).api["tls"]}}, tls=Tls(ways.AUTHORITY.pem))
    routes = {("engine.invalid", 7171): int(engine.endpoint.rpartition(":")[2])}
    with TunnelProxy(routes, "ci", "s3cret") as proxy:
        url = proxy.url("http").replace("//", "//ci:s3cret@")
        command = ["link", "list", "--engine", _HIDDEN, "--ca-file", str(tmp_path / "ca.pem"), "--engine-proxy"]
        assert main.main([*command, url, "--server-name", "localhost"]) == 0
        assert main.main([*command, url]) == 1
        assert "for another host name" in capsys.readouterr().err
        assert main.main([*command, url.replace("s3cret", "wr0ng")]) == 1
        said = capsys.readouterr().err
        assert ("the proxy requires a valid login" in said, "wr0ng" in said) == (True, False), said

        tls = {"ca_pem": ways.AUTHORITY.pem}
        assert _configure(endpoint=_HIDDEN, proxy_url=url, tls=tls | {"server_name": "localhost"}).engine.version
        variables = {"CLUSTERLINK_PROXY": url, "CLUSTERLINK_SERVER_NAME": "localhost"}
        assert _configure(variables, endpoint=_HIDDEN, tls=tls).engine.version


def test_https_proxy_has_no_effect_and_the_error_says_so(monkeypatch, capsys):
    with TunnelProxy({}) as proxy:
        monkeypatch.setenv("HTTPS_PROXY", proxy.url("http"))
        assert main.main(["link", "list", "--engine", "127.0.0.1:1"]) == 1
        assert "HTTPS_PROXY is set, but has no effect on this connection. Use --engine-proxy" in capsys.readouterr().err
        with pytest.raises(DiagnosticError, match=r"HTTPS_PROXY is set, .* Set `proxy_url`"):
            _configure(endpoint="127.0.0.1:1")
        assert proxy.asked == []


@pytest.mark.parametrize("url", ["proxy:3128", "https://u:s3cret@127.0.0.1:1", "http://u:s3 cret@127.0.0.1:1"])
def test_a_malformed_proxy_is_refused_without_its_password(url, capsys):
    assert main.main(["link", "list", "--engine", "127.0.0.1:1", "--engine-proxy", url]) == 2
    said = capsys.readouterr().err
    assert ("The proxy is not http://HOST:PORT" in said, "cret" in said) == (True, False)


def test_a_token_does_not_pass_a_proxy_without_tls(monkeypatch, capsys):
    monkeypatch.setenv("CLUSTERLINK_TOKEN", "token")
    assert main.main(["link", "list", "--engine", "127.0.0.1:1", "--engine-proxy", "http://127.0.0.1:2"]) == 2
    assert "without TLS" in capsys.readouterr().err
