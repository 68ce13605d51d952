"""Addresses at which the API listens for users."""

import errno
import os
import socket
from pathlib import Path

from grpc import aio

from clusterlink_engine.api.certificates import Certificates
from clusterlink_engine.base.address import parse_address
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.settings import Api

_ONLY_ITS_USER = 0o177


def add_address(server: aio.Server, api: Api, certificates: Certificates | None) -> int:
    """Add the configured address to a server and return the port. For a socket, the port has no meaning.

    Raises:
        InvalidArgumentError: The address is unavailable, for example because another process uses
            it.
    """
    in_use = f"api.listen: cannot listen on {api.listen}; check that no other process uses it"
    if api.socket is not None and is_listened_on(api.socket):
        raise InvalidArgumentError(in_use)
    before = os.umask(_ONLY_ITS_USER) if api.socket is not None else None
    try:
        port: int = (
            server.add_insecure_port(api.listen)
            if certificates is None
            else server.add_secure_port(api.listen, certificates.for_server())
        )
    except RuntimeError as error:
        raise InvalidArgumentError(in_use) from error
    finally:
        if before is not None:
            os.umask(before)
    return port


def is_taken(api: Api) -> bool:
    """Return whether another process listens at the address. gRPC would log each attempt to find that out."""
    if api.socket is not None:
        return is_listened_on(api.socket)
    host, port = parse_address(api.listen)
    try:
        socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET).close()
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False


def is_listened_on(path: Path) -> bool:
    """Return whether a process listens on a socket.

    gRPC does not check this, and would replace the socket of that process.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.setblocking(False)
        try:
            probe.connect(str(path))
        except BlockingIOError:
            return True
        except OSError:
            return False
    return True
