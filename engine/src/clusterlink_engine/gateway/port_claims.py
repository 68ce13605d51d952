"""Ports that belong to the workers of one gateway.

Workers share a port by SO_REUSEPORT. The kernel would let the workers of another gateway share it too, and clients would
then reach the wrong route. So the supervisor also binds the UDP port of the same number, which only one process can have.
"""

import logging
import socket
from collections.abc import Iterable
from contextlib import ExitStack

from clusterlink_engine.base.address import format_address

log = logging.getLogger(__name__)


class PortClaims:
    """Claimed ports of one host. No datagram is ever read or sent."""

    def __init__(self, host: str, stack: ExitStack) -> None:
        """Keep the ports until the stack is closed."""
        self._host = host
        self._stack = stack
        self._claimed: set[int] = set()

    def claim(self, ports: Iterable[int]) -> list[int]:
        """Claim ports, and return those that belong to this gateway."""
        return [port for port in ports if port in self._claimed or self._bind(port)]

    def _bind(self, port: int) -> bool:
        try:
            with ExitStack() as bound:
                found = socket.getaddrinfo(self._host, None, type=socket.SOCK_DGRAM)
                for family, host in {(family, address[0]) for family, _, _, _, address in found}:
                    claim = bound.enter_context(socket.socket(family, socket.SOCK_DGRAM))
                    if family == socket.AF_INET6:  # As the listeners have it.
                        claim.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
                    claim.bind((host, port))
                self._stack.enter_context(bound.pop_all())
        except (OSError, OverflowError) as error:
            log.error("cannot reserve the UDP port %s for the workers: %s", format_address(self._host, port), error)
            return False
        self._claimed.add(port)
        return True
