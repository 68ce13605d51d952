"""Parse and format network addresses. Bootstrap servers are parsed by `clusterlink_proto.link.addresses`."""

import sys
from ipaddress import IPv6Address, ip_address

from clusterlink_proto.link.addresses import quoted

MAX_SOCKET_PATH_BYTES = 107 if sys.platform == "linux" else 103
"""Longest path that the kernel accepts for a Unix socket."""


def parse_address(value: str) -> tuple[str, int]:
    """Split an address of the form `host:port` or `[IPv6 address]:port`.

    Raises:
        ValueError: The host is missing, or the port is not in the range 0 to 65535. Port 0 means
            any free port.
    """
    host, colon, port = value.rpartition(":")
    host = host.removeprefix("[").removesuffix("]")
    if not colon or not host or not port.isdecimal() or int(port) > 65535:
        raise ValueError(f"{quoted(value)} is not a valid address; write it as host:port")
    return host, int(port)


def format_address(host: str, port: int) -> str:
    """Return an address in the form that `parse_address` splits."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def network_of(host: str) -> str:
    """Return the part of an IP address that a client cannot choose, to count what one client does.

    A machine with IPv6 has at least 2^64 addresses, which begin with the same 64 bits.
    """
    address = ip_address(host)
    if not isinstance(address, IPv6Address):
        return host
    return str(address.ipv4_mapped or IPv6Address(int(address) >> 64 << 64))
