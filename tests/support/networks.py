"""Containers without an image: what Docker Compose or the kubelet would start, as processes of this machine.

Each container has its own network, host name, process ids and file system, which it can only read. The engine of this
repository takes the place of the image.
"""

import os
import secrets
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from tests.support import namespace
from tests.support.waiting import MAX_WAIT

_ROOT = Path(__file__).parents[2]
_FORWARD = Path(__file__).with_name("forward.py")
_PROGRAM = [sys.executable, "-P", "-m", "clusterlink_engine"]


needs_networks = pytest.mark.skipif(
    not namespace.is_possible(), reason="only root can create networks, and not in every container"
)


class Network:
    """Bridge of this machine, to which containers are connected.

    Attributes:
        hosts: Names that all containers know, with their addresses.
    """

    def __init__(self) -> None:
        """Choose a name and a range of addresses."""
        self.hosts: dict[str, str] = {}
        self._name = f"cl{secrets.token_hex(4)}"
        # Reserved for tests of networks (RFC 2544), so it hides no real network of the machine.
        self._range = f"198.18.{secrets.randbelow(256)}"
        self._given = 1

    @contextmanager
    def running(self) -> Iterator["Network"]:
        """Create the bridge.

        Its hardware address is fixed. Otherwise it is that of a container, and when this one ends, the others cannot
        reach anything before they look for the new one.
        """
        address = ":".join(f"{byte:02x}" for byte in b"\x02" + secrets.token_bytes(5))
        _ip("link", "add", self._name, "address", address, "type", "bridge")
        try:
            _ip("address", "add", f"{self._range}.1/24", "dev", self._name)
            _ip("link", "set", self._name, "up")
            yield self
        finally:
            _ip("link", "delete", self._name)

    def _new_address(self, name: str) -> str:
        self._given += 1
        self.hosts[name] = f"{self._range}.{self._given}"
        return self.hosts[name]

    @contextmanager
    def joined(self, name: str) -> Iterator[str]:
        """Create the network of a container with this name, and return how `ip netns` calls it."""
        address = self._new_address(name)
        own, inside = f"{self._name}-{self._given}", f"{self._name}i{self._given}"
        _ip("netns", "add", own)
        try:
            _ip("link", "add", own, "type", "veth", "peer", "name", inside)
            _ip("link", "set", inside, "netns", own)
            _ip("link", "set", own, "master", self._name, "up")
            for command in (("address", "add", f"{address}/24", "dev", inside), ("link", "set", inside, "up")):
                _ip("-netns", own, *command)
            _ip("-netns", own, "link", "set", "lo", "up")
            yield own
        finally:
            _ip("netns", "delete", own)  # The link ends with it.

    @contextmanager
    def serving(self, name: str, port: int, target: int) -> Iterator[None]:
        """Let containers reach a port of this machine's loopback interface as `name:port`."""
        address = self._new_address(name)
        _ip("address", "add", f"{address}/24", "dev", self._name)
        process = subprocess.Popen([sys.executable, _FORWARD, address, str(port), str(target)])
        try:
            yield
        finally:
            process.kill()
            process.wait()

    def write_hosts(self, file: Path) -> None:
        """Write the names and addresses in the format of `/etc/hosts`."""
        lines = ["127.0.0.1 localhost", *(f"{address} {name}" for name, address in self.hosts.items())]
        file.write_text("\n".join(lines) + "\n")


class Container:
    """Container of the engine.

    Attributes:
        name: Host name.
        etc: Its directory `/etc`, which can be changed while it runs.
    """

    def __init__(
        self, name: str, arguments: Sequence[str], environment: Mapping[str, str], network: Network, directory: Path
    ) -> None:
        """Prepare its file system.

        Args:
            name: Host name.
            arguments: Arguments of the image's program.
            environment: Variables beside those of the image.
            network: Network to join.
            directory: Existing directory for its files and its log.
        """
        self.name = name
        self.etc = directory / name / "etc"
        self.etc.parent.mkdir()
        subprocess.run(["cp", "--archive", "/etc", self.etc], check=True)
        image = {"PYTHONPATH": os.environ.get("PYTHONPATH", ""), "PYTHONDONTWRITEBYTECODE": "1", "PATH": os.defpath}
        self._environment = {**image, **environment}
        self._arguments = arguments
        self._network = network
        self._log = self.etc.with_name("log")
        self._process: subprocess.Popen[bytes] | None = None
        self._stack = ExitStack()

    def start(self, address: str) -> None:
        """Start the container. Others can reach it by the name `address`."""
        inside = self._stack.enter_context(self._network.joined(address))
        self._network.write_hosts(self.etc / "hosts")
        command = namespace.command(
            [*_PROGRAM, *self._arguments],
            self._environment,
            writable=Path("/tmp"),  # noqa: S108 - an empty one
            needs=[_ROOT, Path(sys.prefix)],
            isolated=["--pid", "--fork", "--mount-proc", "--uts", "--ipc"],
            setup=[f"hostname {self.name}", f"mount --bind {self.etc} /etc"],
        )
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                ["ip", "netns", "exec", inside, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def run(self, *arguments: str, code: int = 0) -> str:
        """Run the command line in the container, as `exec` does, and return what it prints."""
        own = ["nsenter", "--all", f"--target={self._pid}", "setpriv", f"--reuid={namespace.UID}", "--clear-groups"]
        variables = [f"{name}={value}" for name, value in self._environment.items()]
        command = [*own, "env", "-i", *variables, *_PROGRAM, *arguments]
        result = subprocess.run(command, check=False, capture_output=True, text=True, timeout=MAX_WAIT)
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout + result.stderr

    @property
    def log(self) -> str:
        """Return what the container has printed."""
        return self._log.read_text()

    @property
    def _pid(self) -> int:
        """Process id of the engine on this machine. In the container it is 1."""
        assert self._process is not None
        pid = self._process.pid
        return int(Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[0])

    def stop(self, seconds: float) -> int:
        """Stop the container, and return the exit code. It is -9 if the engine had to be killed after this time."""
        assert self._process is not None
        os.kill(self._pid, signal.SIGTERM)
        try:
            return self._process.wait(seconds)
        except subprocess.TimeoutExpired:
            return -signal.SIGKILL
        finally:
            self.close()

    def close(self) -> None:
        """Leave nothing behind."""
        if self._process is not None and self._process.poll() is None:
            with suppress(ProcessLookupError, IndexError):
                os.kill(self._pid, signal.SIGKILL)
            self._process.kill()
            self._process.wait()
        self._stack.close()


def _ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True, capture_output=True)
