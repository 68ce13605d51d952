"""Connections between the processes of one engine: a Unix socket on one machine, TLS between machines."""

import os
import secrets
import socket
import stat
import tempfile
from pathlib import Path

from grpc import aio

from clusterlink_engine.api.certificates import Certificates
from clusterlink_engine.api.listeners import is_listened_on
from clusterlink_engine.base.address import MAX_SOCKET_PATH_BYTES, format_address, parse_address
from clusterlink_engine.base.errors import NotLeadingError
from clusterlink_engine.coordination.group import Member
from clusterlink_engine.settings import Peers, SettingsError
from clusterlink_proto.channel import why_refused, why_unreachable

# A message can contain all links and mirror topics. Keepalive pings detect a machine that has
# vanished.
KEEPALIVE = [
    ("grpc.keepalive_time_ms", 2000),
    ("grpc.keepalive_timeout_ms", 4000),
    ("grpc.http2.ping_timeout_ms", 4000),
    ("grpc.http2.max_pings_without_data", 0),
]
_OPTIONS = [
    ("grpc.enable_http_proxy", 0),
    ("grpc.max_reconnect_backoff_ms", 500),
    ("grpc.min_reconnect_backoff_ms", 4000),  # Despite its name, this is the time limit for connecting.
    ("grpc.max_receive_message_length", 256 * 1024 * 1024),
    *KEEPALIVE,
]

_ANY = ("0.0.0.0", "::")  # noqa: S104 - nothing is bound to them here
_PORTS = 64
_SOCKET = "unix:"
# The name of a socket for a process id with one digit. Longer names are shortened if necessary, so the choice of the
# directory does not depend on the process id.
_MIN_NAME_BYTES = len("1-01234567.sock")


class PeerTransport:
    """Addresses at which the other processes reach this one, and the channels to them.

    Attributes:
        socket: Address for processes of this user on this machine. Empty before `listen`.
        address: `host:port` for processes on other machines. Empty before `listen`, or if there is
            none.
    """

    def __init__(self, directory: str, peers: Peers) -> None:
        """Load the settings and certificates.

        Args:
            directory: Value of the setting `api.peer_directory`.
            peers: Settings of the section `peers`.

        Raises:
            SettingsError: A certificate is invalid.
        """
        self.socket = self.address = ""
        self._directory = directory
        self._peers = peers
        self._certificates = Certificates(peers.tls, "peers.tls") if peers.tls is not None else None
        self._channels: dict[str, tuple[object, aio.Channel]] = {}

    def listen(self, server: aio.Server) -> None:
        """Add the addresses for other processes to a server. Every client that can connect there is trusted.

        Raises:
            SettingsError: No private socket can be created, or no port is available.
        """
        self.socket = _new_socket(self._directory)
        try:
            server.add_insecure_port(self.socket)
        except RuntimeError as error:
            raise SettingsError(f"api.peer_directory: cannot create the socket {self.socket}") from error
        if self._peers.listen and self._certificates is not None:
            host, _ = parse_address(self._peers.listen)
            port = self._bind_port(server, self._certificates)
            self.address = format_address(
                self._peers.advertised or (socket.gethostname() if host in _ANY else host), port
            )

    def _bind_port(self, server: aio.Server, certificates: Certificates) -> int:
        host, first = parse_address(self._peers.listen)
        for port in range(first, min(first + _PORTS, 1 << 16) if first else 1):
            try:
                return int(server.add_secure_port(format_address(host, port), certificates.for_server()))
            except RuntimeError:
                continue
        raise SettingsError(
            f"peers.listen: cannot listen on {self._peers.listen} or on the next {_PORTS - 1} ports; check that "
            "they are free"
        )

    def place_of(self, member: Member) -> str:
        """Return the address of another process. It is empty for a process on another machine without `peers`.

        Every client that may join the consumer group of the engines can publish an address there,
        and this process sends passwords to the address that it uses. So a socket is accepted only
        in the directory that only this user can open.
        """
        if self._is_own_socket(member.address):
            return member.address
        return member.remote if self._certificates is not None else ""

    def is_without_peers(self, member: Member) -> bool:
        """Return whether a process on another machine offers no address, although this one does."""
        return bool(self.address) and not member.remote and not self._is_own_socket(member.address)

    def _is_own_socket(self, address: str) -> bool:
        path = Path(address.removeprefix(_SOCKET))
        try:
            status = path.lstat()
        except (OSError, ValueError):  # ValueError: the text is not a valid path.
            return False
        is_own = stat.S_ISSOCK(status.st_mode) and status.st_uid == os.getuid()
        return address.startswith(_SOCKET) and path.parent == _private(self._directory) and is_own

    def open(self, place: str) -> aio.Channel:
        """Open a new channel to another process.

        Raises:
            NotLeadingError: The certificate of this process is invalid at the moment.
        """
        if place.startswith(_SOCKET) or self._certificates is None:
            return aio.insecure_channel(place, options=_OPTIONS)
        try:
            credentials = self._certificates.for_client()
        except SettingsError as error:
            raise NotLeadingError(f"Cannot connect to the leader: {error}") from error
        return aio.secure_channel(place, credentials, options=_OPTIONS)

    def channel(self, place: str) -> aio.Channel:
        """Return the shared channel to another process. It is replaced when the certificate has changed.

        Raises:
            NotLeadingError: See `open`.
        """
        stamp = self._certificates.stamp() if self._certificates is not None else None
        known = self._channels.get(place)
        if known is None or known[0] != stamp:
            known = self._channels[place] = stamp, self.open(place)  # Calls on the previous channel can finish.
        return known[1]

    async def close(self) -> None:
        """Close the shared channels."""
        for _, channel in self._channels.values():
            await channel.close(None)


def no_connection(place: str, details: str) -> str:
    """Return why this process has no connection to the leader. `details` is the message of gRPC."""
    if "Socket closed" in details or "onnection reset" in details:
        why = "it closed the connection; check that this host's certificate is of peers.tls.ca_file, and valid for clientAuth"
    elif "tcp handshaker shutdown" in details:  # gRPC has given up an attempt to connect.
        why = "there was no response; check that this port is open"
    else:
        why = why_refused(details, None) or why_unreachable(details) or details.removesuffix(".")
    return f"The leader at {place} does not respond to this process: {why}."


def _private(directory: str) -> Path:
    """Return the directory for the sockets. All processes with the same setting and environment get the same one."""
    name = f"clusterlink-{os.getuid()}"
    private = Path(directory or tempfile.gettempdir(), name)
    if directory or _room_for_name(private) >= _MIN_NAME_BYTES:
        return private
    return Path("/tmp", name)  # noqa: S108 - `_new_socket` checks its owner and mode


def _room_for_name(private: Path) -> int:
    """Return how many bytes the name of a socket in a directory can have."""
    return MAX_SOCKET_PATH_BYTES - len(os.fsencode(private)) - len("/")


def _new_socket(directory: str) -> str:
    """Return the address of a new socket that only this user can open.

    Raises:
        SettingsError: The directory for it has too long a path, or does not belong to this user alone.
    """
    private = _private(directory)
    room = _room_for_name(private)
    if room < _MIN_NAME_BYTES:
        size = len(os.fsencode(private.parent))
        raise SettingsError(
            f"api.peer_directory: {private.parent} is too long for the Unix sockets in it: it has {size} bytes, and "
            f"the limit is {size + room - _MIN_NAME_BYTES}; choose a shorter path"
        )
    try:
        private.mkdir(mode=0o700, exist_ok=True)
        status = private.lstat()
    except OSError as error:
        raise SettingsError(
            f"api.peer_directory: cannot create the directory {private}: {error.strerror}; choose a directory in which "
            "this user can write"
        ) from error
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.getuid() or status.st_mode & 0o077:
        raise SettingsError(f"api.peer_directory: {private} must be a directory of this user with mode 0700")
    for left in private.glob("*.sock"):
        if not is_listened_on(left):
            left.unlink(missing_ok=True)  # Left by a process that was killed.
    name = f"{os.getpid()}-{secrets.token_hex(4)}.sock"
    # The path of a socket has a maximum length. Only digits of the process id are cut, so the random part keeps it unique.
    return f"{_SOCKET}{private / name[-room:]}"
