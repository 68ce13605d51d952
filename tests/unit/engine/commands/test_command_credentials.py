"""Passwords, certificates and tokens on the command line."""

import getpass
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from clusterlink_engine.api.access import Access
from clusterlink_engine.settings import Api, Role
from clusterlink_proto import v1
from tests.support.certificates import Authority
from tests.support.commands import no_terminal, run, terminal
from tests.support.fake_engine import FakeEngine

TOKEN = "the-token"  # noqa: S105
CREATE = ("link", "create", "new", "--remote-bootstrap-server", "b:9092", "--username", "u")
SASL = ("--config", "security.protocol=SASL_PLAINTEXT,sasl.mechanism=PLAIN")


@pytest.mark.parametrize(
    "words",
    [
        (*CREATE, *SASL, "--password-file"),
        (*CREATE[:-2], "--proxy", "http://me@proxy:3128", "--proxy-password-file"),
        ("status", "--token-file"),
        ("status", "--key-file"),
        ("connect", "--link", "x", "--engine", "127.0.0.1:1", "--allow", "b:9092", "--token-file"),
    ],
    ids=" ".join,
)
def test_a_secret_in_place_of_its_file_is_not_printed(engine, capsys, words):
    assert run(*words, "hunter2") == 2
    printed = capsys.readouterr().err
    assert f"{words[-1]}: cannot be read" in printed
    assert "hunter2" not in printed


def test_a_password_comes_from_a_file_the_environment_or_a_terminal(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    no_terminal(monkeypatch)
    assert run(*CREATE, *SASL) == 2
    assert "--password-file or $CLUSTERLINK_REMOTE_PASSWORD" in capsys.readouterr().err
    monkeypatch.setenv("CLUSTERLINK_REMOTE_PASSWORD", "of the environment")
    assert run(*CREATE, *SASL) == 0
    (tmp_path / "secret").write_text("of the file\n")
    assert run("link", "update", "new", "--password-file", str(tmp_path / "secret")) == 0
    monkeypatch.delenv("CLUSTERLINK_REMOTE_PASSWORD")
    terminal(monkeypatch, "")
    monkeypatch.setattr(getpass, "getpass", lambda prompt: f"of the terminal ({prompt.strip()})")
    assert run("link", "update", "new", "--config", "sasl.mechanism=SCRAM-SHA-512") == 0
    assert engine.passwords["new"] == ["of the environment", "of the file", "of the terminal (Password of u:)"]
    # A client's secret goes the same ways, and nothing of the other mechanism stays.
    bearer = "sasl.mechanism=OAUTHBEARER,sasl.oauthbearer.client.credentials.client.id=c"
    assert run("link", "update", "new", "--config", bearer, "--password-file", str(tmp_path / "secret")) == 0
    sasl = engine.links["new"].remote_cluster.sasl
    assert (sasl.username, sasl.password, sasl.oauth.client_id, sasl.oauth.client_secret) == (
        "",
        "",
        "c",
        "of the file",
    )
    assert run("link", "update", "new", "--username", "u", "--password-file", str(tmp_path / "secret")) == 2
    plain = ("--config", "sasl.mechanism=PLAIN", "--username", "u", "--password-file", str(tmp_path / "secret"))
    assert run("link", "update", "new", *plain) == 0
    assert not engine.links["new"].remote_cluster.sasl.HasField("oauth")
    # And without SASL there is none.
    assert run("link", "configuration", "update", "new", "--config", "security.protocol=,sasl.mechanism=") == 0
    assert not engine.links["new"].remote_cluster.HasField("sasl")
    assert "of the" not in capsys.readouterr().out


def test_certificates_come_from_files(engine: FakeEngine, capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    authority = Authority("tests")
    client = authority.issue("mirror")
    (tmp_path / "ca.pem").write_text(authority.pem)
    (tmp_path / "both.pem").write_text(client.key + client.certificate)
    (tmp_path / "store.jks").write_bytes(b"\xfe\xed\xfe\xed")
    ca, both, store = ([str(tmp_path / name)] for name in ("ca.pem", "both.pem", "store.jks"))
    create = ("link", "create", "new", "--remote-bootstrap-server", "b:9092", "--config", "security.protocol=SSL")
    assert run(*create, "--tls-ca-file", *store) == 2
    assert "keytool -importkeystore" in capsys.readouterr().err
    assert run(*create, "--tls-ca-file", *ca) == 0
    assert engine.links["new"].remote_cluster.tls == v1.Tls(ca_pem=authority.pem)
    assert run("link", "update", "new", "--tls-certificate-file", *both) == 2
    assert "add --tls-key-file" in capsys.readouterr().err
    assert run("link", "update", "new", "--tls-certificate-file", *both, "--tls-key-file", *both) == 0
    tls = engine.links["new"].remote_cluster.tls
    assert (tls.ca_pem, tls.certificate_pem, tls.key_pem) == (authority.pem, client.certificate, client.key)
    assert run("link", "configuration", "update", "new", "--config", "security.protocol=PLAINTEXT") == 0
    assert not engine.links["new"].remote_cluster.HasField("tls")
    assert client.key.splitlines()[1] not in capsys.readouterr().out


def test_a_new_token_is_printed_once_with_its_line(capsys: pytest.CaptureFixture[str]) -> None:
    """The token alone on standard output; the line, as it goes into the settings, has its hash only."""
    assert run("token", "new", "ci", "--role", "operator") == 0
    printed = capsys.readouterr()
    token = printed.out.removesuffix("\n")
    _, toml, for_helm, values = printed.err.split("\n\n")
    settings = Api.model_validate(tomllib.loads(toml)["api"])
    assert "Helm" in for_helm
    assert Api.model_validate(yaml.safe_load(values)["api"]) == settings
    assert token not in printed.err
    assert Access(settings).identify(f"Bearer {token}", [], "h") == ('the token "ci"', Role.OPERATOR)
    assert run("token", "new", "ci") == 0
    assert capsys.readouterr().out != printed.out
    assert run("token", "new", "no name") == 2
    assert capsys.readouterr().out == ""


@pytest.fixture
def guarded(tmp_path: Path) -> Iterator[FakeEngine]:
    """Provide an engine with TLS and one token, which is in the file `token`."""
    authority = Authority("authority")
    issued = authority.issue("api", "127.0.0.1")
    (tmp_path / "ca.pem").write_text(authority.pem)
    (tmp_path / "token").write_text(f"{TOKEN}\n")
    engine = FakeEngine(certificate=issued, token=TOKEN).start()
    yield engine
    engine.stop()


def test_a_token_and_an_authority_from_files(
    guarded: FakeEngine, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    command = ("link", "list", "--engine", guarded.endpoint)
    trusting = (*command, "--ca-file", str(tmp_path / "ca.pem"))
    assert run(*trusting, "--token-file", str(tmp_path / "token")) == 0
    capsys.readouterr()
    assert run(*trusting) == 1
    said = capsys.readouterr().err
    assert "Authentication required" in said
    assert "set $CLUSTERLINK_TOKEN or use --token-file" in said
    monkeypatch.setenv("CLUSTERLINK_TOKEN", TOKEN)
    assert run(*trusting) == 0
    capsys.readouterr()
    assert run(*command, "--tls") == 1
    assert "the engine's certificate is not trusted" in capsys.readouterr().err
    assert run(*command) == 1
    assert "it may accept only TLS" in capsys.readouterr().err
    assert run(*trusting, "--key-file", str(tmp_path / "token")) == 2
    assert run(*trusting, "--token-file", str(tmp_path / "missing")) == 2
    assert TOKEN not in capsys.readouterr().err
