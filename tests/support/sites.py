"""Two network namespaces, of which only one may connect to the other."""

import ctypes
import secrets
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Site:
    """Network namespace with one interface."""

    name: str
    address: str

    def ip(self, command: str) -> None:
        subprocess.run(["ip", "-netns", self.name, *command.split()], check=True)

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Move this thread to the site. The sockets, threads and processes that it creates stay there."""
        libc = ctypes.CDLL(None)
        with Path("/proc/thread-self/ns/net").open() as before, Path("/run/netns", self.name).open() as own:
            assert libc.setns(own.fileno(), 0) == 0
            try:
                yield
            finally:
                assert libc.setns(before.fileno(), 0) == 0

    def reaches(self, host: str, port: int) -> bool:
        with self.entered(), socket.socket() as probe:
            probe.settimeout(1)
            return probe.connect_ex((host, port)) == 0


@contextmanager
def firewalled(port: int) -> Iterator[tuple[Site, Site]]:
    """Create a data center and a cloud, which have no route to this machine. The data center sends only to one port."""
    name = f"cl{secrets.token_hex(4)}"
    inside, cloud = Site(f"{name}-inside", "198.18.0.1"), Site(f"{name}-cloud", "198.18.0.2")
    with ExitStack() as stack:
        for site in (inside, cloud):
            subprocess.run(["ip", "netns", "add", site.name], check=True)
            stack.callback(subprocess.run, ["ip", "netns", "delete", site.name], check=True)
        inside.ip(f"link add wan type veth peer name wan netns {cloud.name}")
        for site in (inside, cloud):
            for command in (f"address add {site.address}/24 dev wan", "link set wan up", "link set lo up"):
                site.ip(command)
        inside.ip(f"rule add priority 1 to {cloud.address} ipproto tcp dport {port} lookup main")
        inside.ip(f"rule add priority 2 to {cloud.address} ipproto tcp blackhole")
        yield inside, cloud
