"""Start engines and gateways without their imports, which take most of the CPU time of a short test.

Demos, packages, workers and crashing engines start as they do for users, and so does everything with a higher effort.
"""

import atexit
import functools
import json
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

from tests.support import seed

_CLUSTERLINK = [sys.executable, "-P", "-m", "clusterlink_engine"]
_IMPORTS = {"serve": ("cli.serve", "app.process"), "gateway": ("cli.route.gateway", "gateway.process")}
_lock = threading.RLock()

IS_ENABLED = seed.EFFORT == 1 and sys.platform == "linux"
"""A test that looks at command lines switches this off, because a fork has that of its server."""


def _network():
    """Return the network namespace of this thread. A fork would get that of its server."""
    return Path("/proc/thread-self/ns/net").readlink() if sys.platform == "linux" else None


_FIRST_NETWORK = _network()


def start(command, environment, log_file):
    """Start a command in a session of its own, and return its process."""
    program, arguments = command[:4], list(map(str, command[4:]))
    with log_file.open("ab") as log:
        if program != _CLUSTERLINK or not IS_ENABLED or _network() != _FIRST_NETWORK:
            # Linux shares CPU time among sessions, and each broker has its own.
            return subprocess.Popen(
                command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
    variables = frozenset(each for each in environment.items() if each[0] != "PYTEST_CURRENT_TEST")
    with _lock:
        return _Fork(_server(arguments[0], variables), arguments, log_file)


@functools.cache
def _server(name, variables):
    """Start a server. Imports read the environment, so each one has its own."""
    command = [sys.executable, "-P", Path(__file__).with_name("fork_server.py"), *_IMPORTS[name]]
    server = subprocess.Popen(
        command, env=dict(variables), stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, start_new_session=True
    )
    atexit.register(server.communicate)
    return server


class _Fork:
    """Child of a server, with the methods of `subprocess.Popen`."""

    def __init__(self, server, arguments, log_file):
        self._server, self.args, self.returncode = server, arguments, None
        self.pid = self._ask({"arguments": arguments, "log": str(log_file), "directory": str(Path.cwd())})

    def _ask(self, request):
        self._server.stdin.write(f"{json.dumps(request)}\n".encode())
        if not (response := self._server.stdout.readline()):
            _server.cache_clear()
            raise RuntimeError(f"the fork server has ended with the code {self._server.wait()}; see standard error")
        return json.loads(response)

    def poll(self):
        with _lock:
            if self.returncode is None:
                self.returncode = self._ask(self.pid)
        return self.returncode

    def wait(self, timeout=float("inf")):
        end = time.monotonic() + timeout
        while self.poll() is None:
            if time.monotonic() > end:
                raise subprocess.TimeoutExpired(self.args, timeout)
            time.sleep(0.01)
        return self.returncode

    def send_signal(self, number):
        with _lock:
            if self.poll() is None:
                os.kill(self.pid, number)

    terminate = functools.partialmethod(send_signal, signal.SIGTERM)
    kill = functools.partialmethod(send_signal, signal.SIGKILL)
