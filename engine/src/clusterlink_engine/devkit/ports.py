"""Free ports on the loopback interface that stay free."""

import random
import socket
import threading

# This range is below the ephemeral ports (from 32768 on Linux, 49152 elsewhere). There, a stopped
# broker could lose its port to a client, and a client that connects to a closed port could get the
# same port and connect to itself.
_RANGE = range(20_000, 32_000)

_lock = threading.Lock()
_given: set[int] = set()
_mine = _RANGE


def keep_to_share(index: int, shares: int) -> None:
    """Use only one share of the port range, for processes that start brokers in parallel.

    Args:
        index: Index of the share, starting at 0.
        shares: Number of shares.
    """
    global _mine  # noqa: PLW0603 - the share applies to the whole process
    size = len(_RANGE) // shares
    _mine = _RANGE[index * size : (index + 1) * size]


def free_port() -> int:
    """Return a free port. This process never gets the same one twice."""
    return free_ports(1).start


def free_ports(count: int) -> range:
    """Return consecutive free ports, as a gateway needs them. This process never gets the same one twice."""
    with _lock:
        for first in random.sample(_mine, k=len(_mine)):
            found = range(first, first + count)
            if all(port in _mine and port not in _given and is_free(port) for port in found):
                _given.update(found)
                return found
    raise RuntimeError(f"no port is free between {_RANGE.start} and {_RANGE.stop}, or not {count} in a row")


def is_free(port: int) -> bool:
    """Return whether a port of the loopback interface is free."""
    with socket.socket() as probe:
        # Like Java's server sockets: a port is free if only closed connections linger on it.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True
