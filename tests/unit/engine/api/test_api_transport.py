"""How callers reach the API: TLS, certificates and Unix sockets."""

import os
import socket
import stat
from pathlib import Path

import grpc
import psutil
import pytest

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.security import pem
from clusterlink_engine.settings import Api, Role, SettingsError
from clusterlink_proto.channel import CredentialsError, Tls, open_channel, why_refused
from tests.support.api_server import ADMITTED, TOKENS, WRONG, Pki, asked, known, made, serving
from tests.support.certificates import Authority, Certificate


async def test_tls_with_a_token(directory: Path, pki: Pki) -> None:
    async with serving(directory, tls=pki.files(clients=False), tokens=known(Role.VIEWER)) as server:
        assert await asked(server.address, tls=pki.client(), token=TOKENS[Role.VIEWER]) == ADMITTED
        code, _ = await asked(server.address, tls=pki.client())
        assert code is grpc.StatusCode.UNAUTHENTICATED


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
async def test_certificates_may_come_from_windows(directory, pki, encoding):
    files = pki.files(clients=True)
    for file in map(Path, files.values()):
        file.write_text(file.read_text(), encoding=encoding, newline="\r\n")
    assert pem.blocks((pki.directory / "ca.pem").read_bytes(), pem.CERTIFICATE) == pki.authority.pem
    own = pki.authority.issue("ci")
    with_marks = Tls(*(f"\ufeff{text}" for text in (pki.authority.pem, own.certificate, own.key)))
    async with serving(directory, tls=files, certificates=[{"name": "ci", "role": "viewer"}]) as server:
        assert await asked(server.address, tls=with_marks) == ADMITTED


async def test_certificates_of_clients(directory: Path, pki: Pki) -> None:
    """By common name and by alternative name; one that is signed but not listed needs a token, and the token decides."""
    listed = [{"name": "ci", "role": "operator"}, {"name": "eye.example", "role": "viewer"}]
    link = "/clusterlink.v1.LinkService"
    issue = pki.authority.issue
    settings = {"tls": pki.files(clients=True), "certificates": listed, "tokens": known(Role.ADMIN)}
    async with serving(directory, **settings) as server:

        async def code(method: str, certificate: Certificate, token: str = "") -> grpc.StatusCode:
            found, _ = await asked(server.address, f"{link}/{method}", tls=pki.client(certificate), token=token)
            return found

        by_name, by_other_name, unlisted = issue("ci"), issue("alice", "eye.example"), issue("stranger")
        assert await code("PauseLink", by_name) is ADMITTED[0]
        assert await code("DeleteLink", by_name) is grpc.StatusCode.PERMISSION_DENIED
        assert await code("ListLinks", by_other_name) is ADMITTED[0]
        assert await code("PauseLink", by_other_name) is grpc.StatusCode.PERMISSION_DENIED
        assert await code("ListLinks", unlisted) is grpc.StatusCode.UNAUTHENTICATED
        assert await code("DeleteLink", unlisted, TOKENS[Role.ADMIN]) is ADMITTED[0]
        assert await code("DeleteLink", by_name, TOKENS[Role.ADMIN]) is ADMITTED[0]
        assert await code("ListLinks", by_name, "wrong") is grpc.StatusCode.UNAUTHENTICATED


@pytest.mark.parametrize(
    ("how", "said"),
    [
        ("other authority", "the engine's certificate is not trusted"),
        ("other name", "the engine's certificate is for another host name"),
        ("no certificate", "it may require a client certificate"),
        ("certificate of another authority", "it may not trust the client certificate"),
        ("no TLS", "it may accept only TLS"),
        ("expired", "the engine's certificate is not trusted (certificate has expired)"),
    ],
)
async def test_connections_that_are_not_secure_say_why(directory: Path, pki: Pki, how: str, said: str) -> None:
    other, own = Authority("other"), pki.authority.issue("ci")
    tls = {
        "other authority": Tls(other.pem, own.certificate, own.key),
        "other name": Tls(pki.authority.pem, own.certificate, own.key, server_name="elsewhere.example"),
        "no certificate": pki.client(),
        "certificate of another authority": pki.client(other.issue("ci")),
        "no TLS": None,
        "expired": pki.client(own),
    }[how]
    if how == "expired":
        pki.write(pki.authority.issue("api", "127.0.0.1", expired=True))
    listed = [{"name": "ci", "role": "admin"}]
    async with serving(directory, tls=pki.files(clients=True), certificates=listed) as server:
        code, details = await asked(server.address, tls=tls)
        assert code is grpc.StatusCode.UNAVAILABLE
        assert said in why_refused(details, tls), details


async def test_tls_where_the_engine_has_none(directory: Path, pki: Pki) -> None:
    async with serving(directory) as server:
        _, details = await asked(server.address, tls=pki.client())
        assert why_refused(details, pki.client()) == "the engine does not use TLS on this port"


async def test_a_certificate_is_read_again_when_it_changes(
    directory: Path, pki: Pki, caplog: pytest.LogCaptureFixture
) -> None:
    """Without a restart; one that cannot be used leaves the old one in place."""
    caplog.set_level("INFO")
    first = pki.client()
    async with serving(directory, tls=pki.files(clients=False)) as server:
        assert await asked(server.address, tls=first) == ADMITTED
        pki.authority = Authority("the next one")
        pki.write(pki.authority.issue("api", "127.0.0.1"))
        assert await asked(server.address, tls=pki.client()) == ADMITTED
        assert (await asked(server.address, tls=first)) != ADMITTED
        (pki.directory / "api.key").write_text("no key")
        assert await asked(server.address, tls=pki.client()) == ADMITTED
        assert "cannot load the new certificate, so the previous one stays in use: api.tls.key_file" in caplog.text


@pytest.mark.parametrize(
    ("file", "content", "key"),
    [
        ("api.pem", None, "api.tls.certificate_file"),
        ("api.key", None, "api.tls.key_file"),
        ("ca.pem", None, "api.tls.client_ca_file"),
        ("api.key", Authority("x").issue("x").key, "api.tls.key_file"),
        ("api.pem", "no PEM", "api.tls.key_file"),
        ("ca.pem", "no PEM", "api.tls.client_ca_file"),
    ],
)
def test_files_that_cannot_be_used_are_refused_by_key(pki: Pki, file: str, content: str | None, key: str) -> None:
    if content is None:
        (pki.directory / file).unlink()
    else:
        (pki.directory / file).write_text(content)
    with pytest.raises(SettingsError) as caught:
        made(Api.model_validate({"tls": pki.files(clients=True)}))
    assert str(caught.value).startswith(f"{key}: ")
    assert "\n" not in str(caught.value)


def leave_socket(path: Path) -> None:
    """Create a socket without a listener, as a killed process leaves it."""
    with socket.socket(socket.AF_UNIX) as left:
        left.bind(str(path))


async def test_a_socket_is_for_its_user_alone(directory: Path) -> None:
    """One that a dead process left is used again; one on which a process listens is left to it, until it has stopped."""
    path = directory / "api.sock"
    leave_socket(path)
    api = Api(listen=f"unix://{path}", peer_directory=str(directory))
    second = made(api)
    async with serving(directory, listen=api.listen) as server:
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        assert stat.S_ISSOCK(path.stat().st_mode)
        assert await asked(api.listen) == ADMITTED
        with pytest.raises(InvalidArgumentError, match=r"api\.listen: cannot listen on .* no other process uses it"):
            await second.listen()
        assert await asked(server.address) == ADMITTED
    await second.listen()
    assert await asked(api.listen) == ADMITTED
    await second.stop()
    assert not path.exists()


async def test_nothing_is_sent_to_a_socket_of_another_user(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with serving(directory, listen=f"unix://{directory / 'api.sock'}") as server:
        owner = os.getuid()
        monkeypatch.setattr(os, "getuid", lambda: owner + 1)
        with pytest.raises(CredentialsError, match=rf"belongs to another user \(id {owner}\)"):
            open_channel(server.address, token=TOKENS[Role.VIEWER])
        monkeypatch.undo()
        assert await asked(server.address) == ADMITTED


async def test_nothing_else_is_listened_on(directory: Path) -> None:
    """No port of the loopback address is a way around."""
    before = _listening()
    async with serving(directory, tokens=known(Role.ADMIN)) as server:
        assert _listening() - before == {int(server.address.rpartition(":")[2])}


def _listening() -> set[int]:
    found = psutil.Process().net_connections(kind="tcp")
    return {connection.laddr.port for connection in found if connection.status == psutil.CONN_LISTEN}


@pytest.mark.parametrize("token", ["a b", "line\n", "ü"])
def test_what_no_header_can_carry_is_refused_and_not_repeated(token: str) -> None:
    with pytest.raises(CredentialsError) as caught:
        open_channel("127.0.0.1:1", token=token)
    assert token not in str(caught.value)


@pytest.mark.parametrize("endpoint", ["10.0.0.1:7171", "engine.example:7171", "127.0.0.1.example:1", "unix.example:1"])
def test_a_token_is_not_sent_where_others_can_read_it(endpoint: str) -> None:
    with pytest.raises(CredentialsError, match="could be read on the network"):
        open_channel(endpoint, token=WRONG)


@pytest.mark.parametrize("parts", [{"ca_pem": "x"}, {"certificate_pem": "x"}, {"key_pem": "x"}])
def test_what_is_no_pem_is_refused(parts: dict[str, str]) -> None:
    with pytest.raises(CredentialsError):
        open_channel("127.0.0.1:1", tls=Tls(**parts))
    assert "'x'" not in repr(Tls(key_pem="x"))
