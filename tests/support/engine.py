"""The engine as a process of its own, with the calls that most tests make."""

import io
import json
import os
import re
import secrets
import signal
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from copy import copy
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import patch

import grpc
import psutil

from clusterlink_engine.cli import main
from clusterlink_engine.devkit import engine
from clusterlink_engine.devkit.child import ChildProcess
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from clusterlink_proto.channel import Tls
from clusterlink_proto.operations.table import Verb
from tests.support import forks, offline, topics
from tests.support.waiting import MAX_WAIT, wait_until

_CALL_SECONDS = 60.0
_TOLD = 8_000  # characters at the end of a log that a failed test shows
_LABELS = re.compile(r"\{([^}]*)\}")
STATE_KEY = "c3RhdGUga2V5IG9mIGFsbCBlbmdpbmVzIGluIHRlc3Q="
_CRASHING_ENGINE = Path(__file__).with_name("crashing_engine.py")
_STOPPED_MACHINE = Path(__file__).with_name("stopped_machine.py")


@dataclass(frozen=True)
class Printed:
    """Output of a command."""

    stdout: str
    stderr: str


class EngineProcess(engine.EngineProcess):
    """An engine that can be started, killed and started again on the same state and address.

    Attributes:
        state_topic: Of this engine alone, so that tests share a cluster.
        key_file: Keys of its state, read at each start.

    With `has_own_machine` it can be stopped like a virtual machine by its hypervisor: its clocks stand still meanwhile.
    """

    def __init__(
        self,
        local_bootstrap: str,
        directory: Path,
        *,
        state_topic: str = "",
        state_keys: Sequence[str] = (STATE_KEY,),
        settings: Mapping[str, Mapping[str, object]] | None = None,
        log_level: str = "info",
        workers: int = 1,
        token: str = "",
        tls: Tls | None = None,
        has_own_machine: bool = False,
    ) -> None:
        self.state_topic = state_topic or f"_state-{secrets.token_hex(4)}"
        place = directory / f"engine-{secrets.token_hex(4)}"
        place.mkdir()
        self.key_file = place / "state.key"
        self.key_file.write_text("\n".join(state_keys))
        own: dict[str, dict[str, object]] = {
            "state": {"topic": self.state_topic, **({"key_file": self.key_file} if state_keys else {})},
            "replication": {"watch_interval_ms": 200, "grace_ms": 300, "session_ms": 3000},
        }
        for section, values in (settings or {}).items():
            own.setdefault(section, {}).update(values)
        super().__init__(local_bootstrap, place, settings=own, token=token, tls=tls)
        self._crash_at = ""
        self._clock_file = place / "clock" if has_own_machine else None
        self._clocks_behind = 0.0
        if self._clock_file is not None:
            self._clock_file.write_text("0")
        self._flags = ["--log-level", log_level, "--workers", str(workers)]
        api = self._api = self.api()
        self.links, self.mirror_topics, self.operations = api.links, api.mirror_topics, api.operations

    @property
    def command(self) -> list[str]:
        """The command line; with a place to crash at, if `crash_at` gave one."""
        if self._clock_file is not None:
            arguments = super().command[super().command.index("serve") :]
            return [sys.executable, str(_STOPPED_MACHINE), str(self._clock_file), *arguments, *self._flags]
        if not self._crash_at:
            return [*super().command, *self._flags]
        serve = ["serve", "--config", str(self.config_file)]
        return [sys.executable, str(_CRASHING_ENGINE), self._crash_at, *serve]

    def launch(self) -> None:
        """Start the process without waiting for it, and remember where its part of the log begins."""
        self._process = forks.start(self.command, engine.own_environment() | offline.WITHOUT_DNS, self.log_file)

    def twin(self) -> "EngineProcess":
        """Return another process with the same settings, and so with the same address. It is not started yet."""
        other = copy(self)
        ChildProcess.__init__(other, "the engine", self.log_file.with_name(f"engine-{secrets.token_hex(4)}.log"))
        return other

    def crash_at(self, point: str) -> None:
        """Start the engine again, to crash at a point (see `crashing_engine`); the start after that is a usual one."""
        self.stop()
        self._crash_at = point
        try:
            self.start()
        finally:
            self._crash_at = ""

    def wait_until_frozen(self) -> None:
        """Wait until it has reached a point at which it stops."""
        wait_until(lambda: psutil.Process(self.pid).status() == psutil.STATUS_STOPPED, "the frozen process")

    @contextmanager
    def asleep(self, *, notices: bool = True) -> Iterator[None]:
        """Stop the process for a while; unless it notices, its machine is stopped, and no clock tells it for how long."""
        pid, began = self.pid, time.monotonic()
        os.kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            if not notices:
                assert self._clock_file is not None
                self._clocks_behind += time.monotonic() - began
                self._clock_file.write_text(str(self._clocks_behind))
            os.kill(pid, signal.SIGCONT)

    def wait(self, deadline: float = MAX_WAIT) -> int:
        """Wait until the process has ended by itself, and return the exit code."""
        return super().wait(deadline)

    def close(self) -> None:
        """Leaves nothing behind."""
        self.kill()
        self._api.close()

    def status(self) -> v1.Status:
        """Return what needs attention, and a summary of all links."""
        with self.api() as api:
            status: v1.Status = api.engine.GetStatus(v1.GetStatusRequest(), timeout=_CALL_SECONDS)
            return status

    def history(self, *, link: str = "", mirror_topic: str = "") -> list[v1.Measurement]:
        """Return the measurements of the last hour."""
        request = v1.GetHistoryRequest(link=link, mirror_topic=mirror_topic)
        with self.api() as api:
            return list(api.engine.GetHistory(request, timeout=_CALL_SECONDS).measurements)

    def shards(self) -> dict[int, int]:
        """How many shards each process on the state has, by pid; nothing while none leads."""
        with self.api() as api:
            try:
                response: v1.Engine = api.engine.GetEngine(v1.GetEngineRequest(), timeout=10)
            except grpc.RpcError:
                return {}
        return {process.pid: process.shards for process in response.processes}

    def wait_for_shares(self, *others: "EngineProcess") -> None:
        """Wait until exactly this process and the others have an even share of the work."""
        processes = {self.pid, *(other.pid for other in others)}

        def is_even() -> bool:
            shards = self.shards()
            is_shared = shards.keys() == processes and sum(shards.values()) == 64
            return is_shared and max(shards.values()) <= 64 // len(shards) + 1

        wait_until(is_even, "the processes to share the work")

    def workers(self) -> set[int]:
        """Return the pids of its workers, if it was started with several."""
        return {child.pid for child in psutil.Process(self.pid).children()}

    def http(self, path: str, request: object = None, *, token: str = "") -> tuple[int, str]:
        """Return the status and the text of an HTTP endpoint. With a request, it is a method of the API."""
        data = json.dumps(request).encode() if request is not None else None
        headers = {"Content-Type": "application/json", **({"Authorization": f"Bearer {token}"} if token else {})}
        call = urllib.request.Request(f"{self.http_address}{path}", data, headers)  # noqa: S310 - http, as it says itself
        try:
            with urllib.request.urlopen(call, timeout=30) as response:  # noqa: S310
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read().decode()

    def metrics(self) -> str:
        """Return the metrics, with sorted labels."""
        status, text = self.http("/metrics", token=self._token)
        assert status == 200, text
        return _LABELS.sub(lambda labels: "{" + ",".join(sorted(labels[1].split(","))) + "}", text)

    def log(self) -> str:
        """Return the log."""
        return self.log_file.read_text()

    def run(self, *arguments: str, code: int = 0) -> Printed:
        """Run a command of an operator against it, which must end with this code."""
        return _run(*arguments, "--engine", self.endpoint, code=code)

    def verify(self, link: str, *arguments: str, code: int = 0) -> Printed:
        """Compare the mirror topics of a link by the product's own means, which must end with this code."""
        return _run("verify", "--config", str(self.config_file), link, *arguments, code=code)

    def verify_by_engine(self, link: str, *names: str, **options: Any) -> v1.Verification:
        """Let the engine compare mirror topics of a link, and return the result."""
        request = v1.VerifyMirrorTopicsRequest(link=link, names=names, **options)
        found: v1.Verification = self.mirror_topics.VerifyMirrorTopics(request, timeout=_CALL_SECONDS)
        return self.wait_for_verification(found.id)

    def wait_for_verification(self, verification_id: str) -> v1.Verification:
        """Return the result of a comparison as soon as there is one."""
        request = v1.GetVerificationRequest(id=verification_id)
        found = v1.Verification()

        def has_ended() -> bool:
            found.CopyFrom(self.mirror_topics.GetVerification(request, timeout=_CALL_SECONDS))
            return found.state > v1.VERIFICATION_STATE_RUNNING

        wait_until(has_ended, "the comparison to end")
        return found

    # The calls that most tests make.

    def create_link(self, name: str, bootstrap: str, **fields: Any) -> v1.Link:
        """Create a link to a cluster. It copies groups only on request, because the tests share their clusters."""
        fields.setdefault("consumer_offset_sync", v1.ConsumerOffsetSync(enable=False))
        remote = v1.RemoteCluster(bootstrap_servers=bootstrap.split(","), cluster_id=fields.pop("cluster_id", ""))
        request = v1.CreateLinkRequest(link=v1.Link(name=name, remote_cluster=remote, **fields))
        response: v1.Link = self.links.CreateLink(request, timeout=_CALL_SECONDS)
        return response

    def create_mirror(self, link: str, source_topic: str, token: str = "", **fields: Any) -> v1.MirrorTopic:
        """Create a mirror topic."""
        mirror = v1.MirrorTopic(link=link, source_topic=source_topic, **fields)
        request = v1.CreateMirrorTopicRequest(mirror_topic=mirror, client_token=token)
        response: v1.MirrorTopic = self.mirror_topics.CreateMirrorTopic(request, timeout=_CALL_SECONDS)
        return response

    def mirror(self, name: str) -> v1.MirrorTopic:
        """Read a mirror topic with its partitions."""
        response: v1.MirrorTopic = self.mirror_topics.GetMirrorTopic(
            v1.GetMirrorTopicRequest(name=name), timeout=_CALL_SECONDS
        )
        return response

    def state(self, name: str) -> str:
        """Return the name of a mirror topic's state."""
        return v1.MirrorTopicState.Name(self.mirror(name).state).removeprefix("MIRROR_TOPIC_STATE_")

    def change(self, verb: Verb, name: str, **fields: Any) -> v1.MirrorTopicResult:
        """Change a mirror topic, or raise ChangeRefusedError."""
        return self._api.change(verb, name, timeout=_CALL_SECONDS, include_partitions=verb.is_stop, **fields)

    def pause(self, name: str) -> None:
        """Pauses a mirror topic."""
        self.change(Verb.PAUSE, name)

    def resume(self, name: str) -> None:
        """Resume a paused mirror topic."""
        self.change(Verb.RESUME, name)

    def wait_until_caught_up(self, name: str, source: KafkaCluster) -> None:
        """Wait until a mirror topic is ACTIVE and ends where its source ends."""
        wait_until(lambda: self.is_caught_up(name, source), f"{name} to be mirrored")

    def is_caught_up(self, name: str, source: KafkaCluster) -> bool:
        """Return whether a mirror topic is ACTIVE and ends where its source ends. Assert that nothing is wrong with it."""
        mirror = self.mirror(name)
        assert not mirror.error, f"{mirror.error}: {mirror.error_message}"
        ends = {partition.partition: partition.log_end_offset for partition in mirror.partitions}
        return self.state(name) == "ACTIVE" and ends == topics.log_ends(source.bootstrap_servers, mirror.source_topic)

    def promote(self, name: str) -> v1.MirrorTopic:
        """Begins to promote a mirror topic."""
        return self.change(Verb.PROMOTE, name).mirror_topic

    def cancel_promote(self, name: str) -> v1.MirrorTopic:
        """Cancel a promote that waits."""
        return self.change(Verb.CANCEL, name).mirror_topic

    def failover(self, name: str, *, validate_only: bool = False) -> v1.MirrorTopic:
        """Begins to fail a mirror topic over."""
        return self.change(Verb.FAILOVER, name, validate_only=validate_only).mirror_topic

    def reverse(self, name: str, *, paused: bool = False, validate_only: bool = False) -> v1.MirrorTopic:
        """Begins to reverse a mirror topic."""
        verb = Verb.REVERSE_AND_PAUSE if paused else Verb.REVERSE_AND_START
        return self.change(verb, name, validate_only=validate_only).mirror_topic

    def restore(self, name: str, **fields: Any) -> v1.TopicTruncation:
        """Begins to make the former source of a stopped mirror topic its mirror."""
        result = self.change(Verb.RESTORE, name, **fields)
        count = sum(cut.messages_truncated for cut in result.truncations)
        return v1.TopicTruncation(
            mirror_topic=result.mirror_topic, messages_truncated=count, partitions=result.truncations
        )

    def rebuild(self, name: str, **fields: Any) -> v1.MirrorTopic:
        """Rebuild a failed mirror topic."""
        return self.change(Verb.REBUILD, name, **fields).mirror_topic

    def delete_mirror(self, name: str, *, keep: bool = False, with_data: bool = False) -> None:
        """Detaches or deletes a mirror topic; `with_data` one that is STOPPED, too."""
        disposal = v1.TOPIC_DISPOSAL_KEEP_TOPIC if keep else v1.TOPIC_DISPOSAL_DELETE_TOPIC
        if with_data:
            disposal = v1.TOPIC_DISPOSAL_DELETE_TOPIC_WITH_DATA
        self.change(Verb.DELETE, name, topic_disposal=disposal)


def _run(*arguments: str, code: int) -> Printed:
    """Run a command in this process, which is many times as fast as in one of its own."""
    out, err = io.StringIO(), io.StringIO()
    with redirect_stdout(out), redirect_stderr(err), patch.object(sys, "stdin", io.StringIO()):
        found = main.main(arguments)
    printed = Printed(out.getvalue(), err.getvalue())
    assert code in (found, None), printed
    return printed
