"""Two network namespaces, of which only one may connect to the other, and a reverse tunnel of OpenSSH between them."""

import ctypes
import secrets
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support import programs
from tests.support.waiting import wait_until

PROXY_PORT = 1080
_SSH_PORT = 22

needs_ssh = pytest.mark.needs("ssh", "sshd", "ip")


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
def firewalled() -> Iterator[tuple[Site, Site]]:
    """Create a data center and a cloud, which have no route to this machine. The data center sends only to SSH."""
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
        inside.ip(f"rule add priority 1 to {cloud.address} ipproto tcp dport {_SSH_PORT} lookup main")
        inside.ip(f"rule add priority 2 to {cloud.address} ipproto tcp blackhole")
        yield inside, cloud


@contextmanager
def ssh_server(cloud: Site, directory: Path) -> Iterator[None]:
    """Run a server that allows one key to open the proxy's port, and nothing else."""
    for name in ("host", "tunnel"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / name], check=True)
    (directory / "known_hosts").write_text(f"{cloud.address} {(directory / 'host.pub').read_text()}")
    (directory / "sshd_config").write_text(
        f"ListenAddress {cloud.address}:{_SSH_PORT}\nHostKey {directory}/host\nAuthorizedKeysFile {directory}/tunnel.pub\n"
        "PidFile none\nStrictModes no\nAuthenticationMethods publickey\n"
        f"AllowTcpForwarding remote\nPermitListen 127.0.0.1:{PROXY_PORT}\nMaxSessions 0\n"
        "ClientAliveInterval 1\nClientAliveCountMax 3\n"
    )
    # The server needs the directory /run/sshd, which only its own mounts get.
    sshd = programs.require("sshd")
    script = f"mount -t tmpfs -o mode=0755 none /run && mkdir /run/sshd && exec {sshd} -D -e -f {directory}/sshd_config"
    with _running(cloud, ["unshare", "--mount", "--propagation", "private", "sh", "-c", script]):
        wait_until(lambda: cloud.reaches(cloud.address, _SSH_PORT), "sshd to listen")
        yield


@contextmanager
def tunnel(inside: Site, cloud: Site, directory: Path, *brokers: str) -> Iterator[None]:
    """Run `ssh -R` in the data center. It gives the cloud a SOCKS5 proxy that leads only to the brokers."""
    options = ["ExitOnForwardFailure=yes", "BatchMode=yes", "IdentitiesOnly=yes", "IdentityAgent=none"]
    options += [f"UserKnownHostsFile={directory}/known_hosts", f"PermitRemoteOpen={' '.join(brokers)}"]
    command = ["ssh", "-F", "none", "-N", "-i", f"{directory}/tunnel", *(f"-o{option}" for option in options)]
    with _running(inside, [*command, "-R", f"127.0.0.1:{PROXY_PORT}", cloud.address]):
        wait_until(lambda: cloud.reaches("127.0.0.1", PROXY_PORT), "the tunnel to open")
        yield


@contextmanager
def _running(site: Site, command: list[str]) -> Iterator[None]:
    with site.entered():
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL)
    try:
        yield
    finally:
        process.kill()
        process.wait()
