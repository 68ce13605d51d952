"""Where processes of one engine meet, without Kafka: who is let in, at which socket and port, and by which certificate."""

import os
import re
import socket
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import Mock

import grpc
import pytest
from grpc import aio

from clusterlink_engine.api.peers.service import Peers
from clusterlink_engine.api.peers.transport import PeerTransport
from clusterlink_engine.api.server import Server
from clusterlink_engine.base.address import MAX_SOCKET_PATH_BYTES
from clusterlink_engine.coordination.group import Member
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.settings import Api, PeerTls, SettingsError, load
from clusterlink_engine.settings import Peers as Settings
from clusterlink_proto import v1
from clusterlink_proto.rpc import Stub
from tests.support.certificates import Authority, Certificate
from tests.support.waiting import MAX_WAIT

_NO_LEADER = "There is no leader at the moment; try again in a few seconds."
_MAX_DIRECTORY_BYTES = MAX_SOCKET_PATH_BYTES - len(f"/clusterlink-{os.getuid()}/1-01234567.sock")
PEERS, STRANGERS = Authority("peers"), Authority("strangers")


@pytest.fixture
def directory() -> Iterator[Path]:
    """Not below pytest's directory, whose name may be too long for a socket."""
    with tempfile.TemporaryDirectory(prefix="cl-") as path:
        yield Path(path)


def peers(directory: Path, shown: Certificate, listen: str = "", authority: Authority = PEERS) -> Settings:
    """Return the settings of a process with its own files."""
    files = {"certificate_file": shown.certificate, "key_file": shown.key, "ca_file": authority.pem}
    directory.mkdir(exist_ok=True)
    for name, text in files.items():
        (directory / name).write_text(text)
    return Settings(listen=listen, tls=PeerTls.model_validate({name: directory / name for name in files}))


@asynccontextmanager
async def meeting(directory: Path | str, settings: Settings) -> AsyncIterator[PeerTransport]:
    """Provide a process that others can reach, and that is not the leader."""
    found = PeerTransport(str(directory), settings)
    server = Server(Api(listen="127.0.0.1:0"), found, Peers(lambda: None, Journal().add), lambda: "", Journal())
    await server.start()
    try:
        yield found
    finally:
        await server.stop()


async def asked(channel: aio.Channel) -> tuple[str, str]:
    """Return the code and the message of a forwarded call."""
    async with channel:
        stub = Stub(channel, v1.DESCRIPTOR, "EngineService")
        try:
            await stub.GetEngine(v1.GetEngineRequest(), timeout=MAX_WAIT)
        except aio.AioRpcError as error:
            return error.code().name, error.details() or ""
    raise AssertionError("there is no leader, but a process responded")


async def test_processes_of_one_machine_meet_where_only_their_user_may_look(directory: Path) -> None:
    """The socket is where no other user can enter; it responds without a token, since who asks there has asked for one."""
    private = directory / f"clusterlink-{os.getuid()}"
    private.mkdir(mode=0o700)
    with socket.socket(socket.AF_UNIX) as left:
        left.bind(str(private / "1-dead.sock"))
    async with meeting(directory, Settings()) as found:
        path = Path(found.socket.removeprefix("unix:"))
        assert list(private.iterdir()) == [path], "sockets of dead processes go"
        assert found.address == ""
        member = Member("any", 1, found.socket, "elsewhere:7173")
        assert found.place_of(member) == found.socket
        assert await asked(found.open(found.socket)) == ("UNAVAILABLE", _NO_LEADER)
        path.unlink()  # noqa: ASYNC240 - as from another machine, which does not have it
        assert found.place_of(member) == "", "without certificates no process on another machine is called"
    private.chmod(0o755)
    with pytest.raises(SettingsError, match=r"api\.peer_directory: .* must be a directory of this user with mode 0700"):
        async with meeting(directory, Settings()):
            pass


def _of_size(directory: Path, size: int) -> Path:
    """Return a path in a directory that has a number of bytes, and fewer characters."""
    return directory / ("é" + "x" * (size - len(os.fsencode(directory / "é"))))


@pytest.mark.parametrize("excess", [0, 1, 100])
async def test_processes_meet_whatever_the_length_of_the_temporary_directory(
    directory: Path, monkeypatch: pytest.MonkeyPatch, excess: int
) -> None:
    """The directory is kept as long as any process id fits."""
    temporary = _of_size(directory, _MAX_DIRECTORY_BYTES + excess)
    temporary.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(temporary))
    expected = (Path("/tmp") if excess else temporary) / f"clusterlink-{os.getuid()}"  # noqa: S108
    async with meeting("", Settings()) as first, meeting("", Settings()) as second:
        assert first.socket != second.socket
        for caller, called in ((first, second), (second, first)):
            assert Path(called.socket.removeprefix("unix:")).parent == expected
            place = caller.place_of(Member("any", 1, called.socket, ""))
            assert await asked(caller.open(place)) == ("UNAVAILABLE", _NO_LEADER)


async def test_a_peer_directory_that_is_too_long_is_refused_with_the_limit(directory: Path) -> None:
    longest, too_long = (_of_size(directory, _MAX_DIRECTORY_BYTES + excess) for excess in (0, 1))
    longest.mkdir()
    async with meeting(longest, Settings()) as found:
        assert await asked(found.open(found.socket)) == ("UNAVAILABLE", _NO_LEADER)
    with pytest.raises(SettingsError) as refused:
        async with meeting(too_long, Settings()):
            pass
    assert str(refused.value) == (
        f"api.peer_directory: {too_long} is too long for the Unix sockets in it: it has {_MAX_DIRECTORY_BYTES + 1} "
        f"bytes, and the limit is {_MAX_DIRECTORY_BYTES}; choose a shorter path"
    )


def test_an_api_socket_that_is_too_long_is_refused_with_the_limit(directory: Path) -> None:
    longest, too_long = (_of_size(directory, MAX_SOCKET_PATH_BYTES + excess) for excess in (0, 1))
    local = {"CLUSTERLINK_LOCAL_CLUSTER__BOOTSTRAP_SERVERS": "localhost:9092"}
    assert load(None, {**local, "CLUSTERLINK_API__LISTEN": f"unix://{longest}"}).api.socket == longest
    with pytest.raises(SettingsError) as refused:
        load(None, {**local, "CLUSTERLINK_API__LISTEN": f"unix://{too_long}"})
    assert (
        f"api.listen: {too_long} is too long for a Unix socket: it has {MAX_SOCKET_PATH_BYTES + 1} bytes, and the "
        f"limit is {MAX_SOCKET_PATH_BYTES}; choose a shorter path"
    ) in str(refused.value)


async def test_a_socket_elsewhere_is_not_called(directory: Path) -> None:
    """Every client that may join the group can name an address, and would be sent calls with passwords."""
    found = PeerTransport(str(directory), Settings())
    private = directory / f"clusterlink-{os.getuid()}"
    for place in (private, directory / "evil"):
        place.mkdir(mode=0o700)
        with socket.socket(socket.AF_UNIX) as listening:
            listening.bind(str(place / "e.sock"))
    (private / "file.sock").touch()
    (private / "link").symlink_to(directory / "evil" / "e.sock")
    for address in (
        f"unix:{directory}/evil/e.sock",
        f"unix:{private}/../evil/e.sock",
        f"unix:{private}/file.sock",
        f"unix:{private}/link",
        f"unix:{private}/gone.sock",
        f"{private}/e.sock",
        "unix:\0",
        "127.0.0.1:1",
        "",
    ):
        assert found.place_of(Member("any", 1, address, "")) == "", address
    assert found.place_of(Member("any", 1, f"unix:{private}/e.sock", "")) == f"unix:{private}/e.sock"
    if os.getuid() == 0:
        os.chown(private / "e.sock", 65534, 65534)
        assert found.place_of(Member("any", 1, f"unix:{private}/e.sock", "")) == ""


async def test_processes_of_other_machines_meet_by_certificates_of_their_authority(directory: Path) -> None:
    """Only processes with a certificate of the authority are let in, and only under their own name."""
    local = PEERS.issue("one", "127.0.0.1")
    one = peers(directory / "one", local, "127.0.0.1:0")
    async with meeting(directory, one) as found:
        assert found.address.startswith("127.0.0.1:")
        assert not found.address.endswith(":0")
        member = Member("elsewhere", 1, "unix:/nowhere", found.address)
        other = PeerTransport("", peers(directory / "two", PEERS.issue("two", "10.0.0.2")))
        assert other.place_of(member) == found.address
        alone = Member("elsewhere", 1, "unix:/nowhere", "")
        assert [found.is_without_peers(leader) for leader in (alone, member)] == [True, False]
        assert not other.is_without_peers(alone), "without an address, this process always stands by"
        assert await asked(other.open(found.address)) == ("UNAVAILABLE", _NO_LEADER)
        refused = {
            "by no certificate": aio.secure_channel(found.address, grpc.ssl_channel_credentials(PEERS.pem.encode())),
            "by one of others": PeerTransport(
                "", peers(directory / "three", STRANGERS.issue("three", "127.0.0.1"))
            ).open(found.address),
            "without TLS": aio.insecure_channel(found.address),
        }
        for how, channel in refused.items():
            code, text = await asked(channel)
            assert (code, _NO_LEADER in text) == ("UNAVAILABLE", False), how
    async with meeting(directory, peers(directory / "one", PEERS.issue("one", "10.0.0.1"), "127.0.0.1:0")) as found:
        code, text = await asked(other.open(found.address))
        assert (code, _NO_LEADER in text) == ("UNAVAILABLE", False), "its certificate is for another name"


async def test_a_new_certificate_is_shown_as_soon_as_it_is_there(directory: Path) -> None:
    """By the one who is called and by the one who calls; what cannot be used is said, and nothing breaks for good."""
    mine, yours = directory / "mine", directory / "yours"
    settings = peers(mine, PEERS.issue("one", "127.0.0.1"), "127.0.0.1:0")
    async with meeting(directory, settings) as found:
        other = PeerTransport("", peers(yours, PEERS.issue("two")))
        first = other.channel(found.address)
        assert other.channel(found.address) is first
        peers(mine, STRANGERS.issue("one", "127.0.0.1"), authority=STRANGERS)
        assert (await asked(other.open(found.address)))[1] != _NO_LEADER
        peers(yours, STRANGERS.issue("two"), authority=STRANGERS)
        assert other.channel(found.address) is not first
        assert await asked(other.open(found.address)) == ("UNAVAILABLE", _NO_LEADER)
        (yours / "key_file").write_text("no key")
        with pytest.raises(Exception, match=r"peers\.tls\.key_file") as caught:
            other.open(found.address)
        assert type(caught.value).__name__ == "NotLeadingError"
        await first.close(None)
        await other.close()


async def test_each_process_of_a_machine_takes_a_port_of_its_own(directory: Path) -> None:
    """The first free one from the port on that all of them are told."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        settings = peers(directory / "files", PEERS.issue("one", "127.0.0.1"), f"127.0.0.1:{port}")
        async with meeting(directory, settings) as one, meeting(directory, settings) as two:
            ports = [int(found.address.rpartition(":")[2]) for found in (one, two)]
            assert port < ports[0] < ports[1] < port + 64


@pytest.mark.parametrize(
    ("given", "said"),
    [
        ({"listen": "127.0.0.1:7173"}, "tls is required with listen"),
        ({"listen": "nowhere"}, '"nowhere" is not a valid address; write it as host:port'),
        ({"listen": "a:1", "tls": {"certificate_file": "x", "key_file": "x"}}, "tls.ca_file"),
    ],
)
def test_what_would_let_strangers_in_or_no_client_is_refused(given: dict[str, object], said: str) -> None:
    with pytest.raises(ValueError, match=re.escape(said)):
        Settings.model_validate(given)


def test_a_process_that_listens_on_all_addresses_advertises_its_host_name(tmp_path):
    server = Mock(add_secure_port=Mock(return_value=7173))
    found = PeerTransport("", peers(tmp_path, PEERS.issue("one"), "0.0.0.0:7173"))
    found.listen(server)
    assert found.address == f"{socket.gethostname()}:7173"
