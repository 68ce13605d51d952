"""Engine in a separate process, as users run it."""

import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import grpc

from clusterlink_engine.devkit import ports
from clusterlink_proto import v1
from clusterlink_proto.channel import Tls, open_channel
from clusterlink_proto.rpc import Stub

_START_SECONDS = 60.0
_STOP_SECONDS = 40.0


class EngineProcess:
    """Process of `clusterlink serve` that can be stopped, killed and restarted at the same address.

    Attributes:
        endpoint: Address of the API.
        config_file: Settings file.
        log_file: Log of all its runs.
    """

    def __init__(
        self,
        bootstrap_servers: str,
        directory: Path,
        *,
        settings: Mapping[str, Mapping[str, object]] | None = None,
        log_file: Path | None = None,
        token: str = "",
        tls: Tls | None = None,
    ) -> None:
        """Configure an engine. Nothing is started before `start`.

        Args:
            bootstrap_servers: Addresses of the local cluster, separated by commas.
            directory: Existing directory for the settings file.
            settings: Further settings by section, which override the defaults.
            log_file: Path of the log. By default it is next to the settings file.
            token: Token for the API, or an empty text.
            tls: TLS settings for calls of the API, or None without TLS.
        """
        self.endpoint = f"127.0.0.1:{ports.free_port()}"
        self.config_file = directory / "clusterlink.toml"
        self.log_file = log_file or directory / "engine.log"
        self._token, self._tls = token, tls
        self._process: subprocess.Popen[bytes] | None = None
        sections: dict[str, dict[str, object]] = {
            "local_cluster": {"bootstrap_servers": bootstrap_servers.split(",")},
            "api": {"listen": self.endpoint},
            "http": {"listen": "127.0.0.1:0"},
        }
        for name, section in (settings or {}).items():
            sections.setdefault(name, {}).update(section)
        self.config_file.write_text(_toml(sections))

    @property
    def command(self) -> list[str]:
        """Command line of the engine."""
        return [sys.executable, "-P", "-m", "clusterlink_engine", "serve", "--config", str(self.config_file)]

    @property
    def http_address(self) -> str:
        """URL of the console, without a slash at the end."""
        found: str = re.findall(r"the console is at (http\S+)", self.log_file.read_text(errors="replace"))[-1]
        return found

    @property
    def running(self) -> bool:
        """Whether the process is running."""
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int:
        """Process id.

        Raises:
            RuntimeError: The engine is not running.
        """
        if self._process is None or self._process.poll() is not None:
            raise RuntimeError("the engine is not running")
        return self._process.pid

    def start(self) -> None:
        """Start the process and wait until its API responds.

        Raises:
            RuntimeError: The process ended, or did not respond in time. The message contains the
                end of its log.
        """
        self.launch()
        self.wait_ready()

    def launch(self) -> None:
        """Start the process without waiting for it."""
        # Variables for the user's own engine must not change the settings of this one.
        environment = {k: v for k, v in os.environ.items() if not k.startswith("CLUSTERLINK_")}
        with self.log_file.open("ab") as log:
            self._process = subprocess.Popen(
                self.command,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    def wait_ready(self) -> None:
        """Wait until the API responds.

        Raises:
            RuntimeError: The process ended, or did not respond in time. The message contains the
                end of its log.
        """
        deadline = time.monotonic() + _START_SECONDS
        while not self._responds():
            if not self.running:
                raise RuntimeError(f"the engine ended while starting; its log ends:\n{self.log_tail()}")
            if time.monotonic() > deadline:
                raise RuntimeError(f"the engine did not respond within {_START_SECONDS:.0f} s:\n{self.log_tail()}")
            time.sleep(0.05)

    def stop(self) -> int:
        """Stop the process with SIGTERM, or kill it if that takes too long, and return the exit code."""
        if self._process is None:
            return 0
        self._process.send_signal(signal.SIGTERM)
        try:
            code = self._process.wait(_STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            code = self._process.wait()
        self._process = None
        return code

    def kill(self) -> None:
        """Kill the process with SIGKILL and wait for its end."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def wait(self, deadline: float) -> int:
        """Wait at most `deadline` seconds until the process ends by itself, and return the exit code."""
        if self._process is None:
            raise RuntimeError("the engine was not started")
        return self._process.wait(deadline)

    def log_tail(self, lines: int = 20) -> str:
        """Return the end of the log."""
        text = self.log_file.read_text(errors="replace") if self.log_file.exists() else ""
        return "\n".join(text.splitlines()[-lines:])

    def api(self) -> "EngineApi":
        """Return a client with a new channel."""
        return EngineApi(self.endpoint, token=self._token, tls=self._tls)

    def _responds(self) -> bool:
        with self.api() as api:
            try:
                api.engine.GetEngine(v1.GetEngineRequest(), timeout=2)
            except grpc.RpcError:
                return False
            return True

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()


class EngineApi:
    """Client for the three services of an engine, on one channel. Use it as a context manager."""

    def __init__(self, endpoint: str, *, token: str = "", tls: Tls | None = None) -> None:
        """Open the channel. See `open_channel`."""
        self._channel = open_channel(endpoint, token=token, tls=tls, options=[("grpc.max_reconnect_backoff_ms", 500)])
        self.engine: Any = Stub(self._channel, v1.DESCRIPTOR, "EngineService")
        self.links: Any = Stub(self._channel, v1.DESCRIPTOR, "LinkService")
        self.mirror_topics: Any = Stub(self._channel, v1.DESCRIPTOR, "MirrorTopicService")

    def close(self) -> None:
        """Close the channel."""
        self._channel.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


def _toml(sections: Mapping[str, Mapping[str, object]]) -> str:
    lines: list[str] = []
    for name, section in sections.items():
        lines.append(f"[{name}]")
        lines.extend(f"{key} = {_toml_value(value)}" for key, value in section.items())
    return "\n".join(lines) + "\n"


def _toml_value(value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, list | tuple):
        return f"[{', '.join(_toml_value(item) for item in value)}]"
    if isinstance(value, Mapping):
        return f"{{{', '.join(f'{name} = {_toml_value(item)}' for name, item in value.items())}}}"
    # Every JSON string is a valid TOML string.
    return str(value) if isinstance(value, int | float) else json.dumps(str(value))
