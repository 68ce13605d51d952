"""Engine in a separate process, as users run it."""

import json
import os
import re
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self

import grpc

from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.child import ChildProcess
from clusterlink_proto import v1
from clusterlink_proto.channel import Tls, open_channel
from clusterlink_proto.operations.table import Verb
from clusterlink_proto.rpc import Stub

_START_SECONDS = 60.0


def own_environment() -> dict[str, str]:
    """Return the environment without the variables for the user's own engine, which would change the settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith("CLUSTERLINK_")}


class EngineProcess(ChildProcess):
    """Process of `clusterlink serve` that can be stopped, killed and restarted at the same address.

    Attributes:
        endpoint: Address of the API.
        config_file: Settings file.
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
        super().__init__("the engine", log_file or directory / "engine.log")
        self.endpoint = f"127.0.0.1:{ports.free_port()}"
        self.config_file = directory / "clusterlink.toml"
        self._token, self._tls = token, tls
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
        self._spawn(self.command, env=own_environment())

    def wait_ready(self) -> None:
        """Wait until the API responds. See `start`."""
        self._wait_until(self._responds, _START_SECONDS)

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

    def __exit__(self, *_: object) -> None:
        self.stop()


class ChangeRefusedError(grpc.RpcError):
    """The result for a mirror topic has an error. Callers can handle it together with the errors of calls."""

    def __init__(self, result: v1.MirrorTopicResult) -> None:
        super().__init__(f"{result.message} ({result.reason})")
        self.result = result


class EngineApi:
    """Client for the services of an engine, on one channel. Use it as a context manager."""

    def __init__(self, endpoint: str, *, token: str = "", tls: Tls | None = None) -> None:
        """Open the channel. See `open_channel`."""
        self._channel = open_channel(endpoint, token=token, tls=tls, options=[("grpc.max_reconnect_backoff_ms", 500)])
        self.engine: Any = Stub(self._channel, v1.DESCRIPTOR, "EngineService")
        self.links: Any = Stub(self._channel, v1.DESCRIPTOR, "LinkService")
        self.mirror_topics: Any = Stub(self._channel, v1.DESCRIPTOR, "MirrorTopicService")
        self.operations: Any = Stub(self._channel, v1.DESCRIPTOR, "OperationService")

    def change(self, verb: Verb, name: str, *, timeout: float = 60.0, **fields: Any) -> v1.MirrorTopicResult:
        """Change one mirror topic. `fields` are those of the request.

        Raises:
            ChangeRefusedError: Its result has an error.
        """
        action = v1.MirrorTopicAction.Value(f"MIRROR_TOPIC_ACTION_{verb}")
        request = v1.ChangeMirrorTopicsRequest(action=action, names=[name], **fields)
        result: v1.MirrorTopicResult = self.mirror_topics.ChangeMirrorTopics(request, timeout=timeout).results[0]
        if result.reason:
            raise ChangeRefusedError(result)
        return result

    def close(self) -> None:
        """Close the channel."""
        self._channel.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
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
