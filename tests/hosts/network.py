"""Hosts in namespaces of their own, on a bridge that is in another one. They have no route to anything else.

The namespaces have no names. Each ends with its last process, so a test that is killed leaves none behind.
"""

import ctypes
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support import programs

_CLONE_NEWNET = 0x40000000

# The receiver drops the packets. If the sender did, its kernel would know that they are lost.
_FIREWALL = """
table ip rig {
    set lost { type ipv4_addr; }
    chain input { type filter hook input priority 0; ip saddr @lost drop; }
}
"""


class Host:
    """Namespaces with a network, a host name, `/etc/hosts` and `/run` of their own.

    Attributes:
        name: Host name.
        address: IP address.
        pid: Process that keeps the namespaces alive.
    """

    def __init__(self, name: str, address: str, stack: ExitStack) -> None:
        self.name, self.address = name, address
        command = ["unshare", "--net", "--uts", "--mount", "--propagation", "private", "sh", "-c", "echo; exec cat"]
        holder = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        # Before this line, a command would enter the namespaces of the machine.
        assert holder.stdout.readline(), f"cannot create the namespaces of {name}"
        self.pid = holder.pid

    def command(self, *arguments: object) -> list[str]:
        """Return the command that runs another one on this host, in the current directory."""
        return ["nsenter", f"--target={self.pid}", "--net", "--uts", "--mount", "--wd=.", *map(str, arguments)]

    def run(self, script: str) -> None:
        """Run commands of a shell, which can call `ip` and `nft`."""
        path = ":".join(str(Path(programs.require(name)).parent) for name in ("ip", "nft"))
        subprocess.run(self.command("sh", "-ec", f"PATH=$PATH:{path}\n{script}"), check=True)

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Move this thread, and the threads that it starts, into the network of this host."""
        with Path("/proc/thread-self/ns/net").open() as own, Path(f"/proc/{self.pid}/ns/net").open() as other:
            _enter(other.fileno())
            try:
                yield
            finally:
                _enter(own.fileno())


def _enter(namespace: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(namespace, _CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")


class Network(dict[str, Host]):
    """Hosts by name."""

    def __init__(self, names: Iterable[str], aliases: Mapping[str, str], directory: Path, stack: ExitStack) -> None:
        """Create the hosts, which end with `stack`. `aliases` has further names, each with the name of its host."""
        switch = Host("switch", "", stack)
        switch.run("ip link add name switch up type bridge")
        # These addresses are reserved for tests of networks (RFC 2544).
        super().__init__({name: Host(name, f"198.18.0.{number}", stack) for number, name in enumerate(names, 1)})
        known = {**self, **{alias: self[name] for alias, name in aliases.items()}}
        hosts = directory / "hosts"
        hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{host.address} {name}\n" for name, host in known.items()))
        for host in self.values():
            switch.run(f"""
                ip link add name to-{host.pid} type veth peer name eth0 netns {host.pid}
                ip link set to-{host.pid} master switch up
            """)
            host.run(f"""
                echo {host.name} > /proc/sys/kernel/hostname
                mount --no-mtab --bind '{hosts}' /etc/hosts
                mount --no-mtab --types tmpfs none /run
                ip address add {host.address}/24 dev eth0
                ip link set eth0 up
                ip link set lo up
                echo '{_FIREWALL}' | nft --file -
            """)

    def cut(self, name: str, others: Iterable[str]) -> None:
        """Drop all packets between a host and others, silently."""
        for other in set(others) - {name}:
            for receiver, sender in ((name, other), (other, name)):
                self[receiver].run(f"nft add element ip rig lost '{{ {self[sender].address} }}'")

    def repair(self) -> None:
        """Let all packets pass again."""
        for host in self.values():
            host.run("nft flush set ip rig lost")
