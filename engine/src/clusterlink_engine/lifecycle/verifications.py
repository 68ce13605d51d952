"""Compare mirror topics with their source topics: one verification at a time, in a process of its own."""

import asyncio
import json
import logging
import secrets
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any
from uuid import uuid4

from clusterlink_engine.base.aio import Tasks, Turns
from clusterlink_engine.base.errors import (
    AlreadyExistsError,
    ClusterlinkError,
    FailedPreconditionError,
    NotFoundError,
    TooManyCallsError,
)
from clusterlink_engine.base.printable import counted
from clusterlink_engine.coordination.engine_processes import EngineProcesses
from clusterlink_engine.events.journal import Add
from clusterlink_engine.model.events import MAX_NAMES, Event, EventKind
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.properties import MAX_BYTES_PER_SECOND, value_of
from clusterlink_engine.schemas.comparison import SchemaReport, compare_registries
from clusterlink_engine.schemas.roles import roles_in
from clusterlink_engine.settings import Settings
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.verify.comparing import Options
from clusterlink_engine.verify.job import CHANGED, Job, ahead_of, has_changed, obstacle

log = logging.getLogger(__name__)

# A verification that no client asks for any more has no use.
_ABANDONED_SECONDS = 60.0

# Time for which the result remains available.
_KEPT_SECONDS = 600.0

# Maximum number of verifications that wait or run, and of results that are kept.
_MAX_ACTIVE, _MAX_KEPT = 100, 100

# Maximum number of differences and reasons that are shown of one verification.
MAX_DETAILS = 100

# Mirror topics in a row that are unreadable before the verification ends. Each one takes up to a minute.
_MAX_UNREADABLE = 3

# Memory for the keys of compacted topics: about 40 MB for each of the two topics.
_MAX_KEYS = 200_000

_LINE_BYTES = 1024 * 1024


class VerificationState(StrEnum):
    """State of a verification. The names are those of the API."""

    WAITING = "WAITING"
    RUNNING = "RUNNING"
    EQUAL = "EQUAL"
    DIFFERENT = "DIFFERENT"
    INCOMPLETE = "INCOMPLETE"


@dataclass(frozen=True, slots=True)
class Wanted:
    """Request for a verification.

    Attributes:
        link: Name of the link.
        names: Names of its mirror topics. Empty for all.
        sample: Percentage of the offsets to compare.
        at_rest: Whether a lag is a difference.
        strict: Whether compacted topics must have exactly the same records.
        seconds: Time limit.
    """

    link: str
    names: Sequence[str] = ()
    sample: float = 100.0
    at_rest: bool = False
    strict: bool = False
    seconds: float = 86_400.0


@dataclass(slots=True)
class Verification:
    """Verification of some mirror topics of a link.

    Attributes:
        id: Id of the verification.
        wanted: Request.
        names: Names of the mirror topics to compare.
        offsets: Number of offsets in their logs, as far as it is known.
        result: State, and finally the result.
        detail: Why the verification ended early. Empty if it did not.
        compared: Number of mirror topics that were compared.
        current: Mirror topic that is being compared.
        records: Number of compared records.
        records_before: Their number when `current` began.
        lag: Number of offsets that the mirror topics did not have yet.
        count: Number of differences.
        differences: Mirror topics, and the first differences as `PartitionReport.as_json` has them.
        verdicts: By compared mirror topic, where it differs first. Empty if it does not.
        schemas: Result for the schema registries, if they were compared. `count` includes its differences.
        uncompared: Reasons by mirror topic that could not be compared.
        ends_at: Latest end on the clock of the event loop, or the actual one once it has ended.
        timeout: Earlier end, unless a client asks for the verification again.
        task: Task that runs the verification.
    """

    id: str
    wanted: Wanted
    names: Sequence[str]
    offsets: int
    result: VerificationState = VerificationState.RUNNING
    detail: str = ""
    compared: int = 0
    current: str = ""
    records: int = 0
    records_before: int = 0
    lag: int = 0
    count: int = 0
    differences: list[tuple[str, int, dict[str, Any]]] = field(default_factory=list)
    verdicts: dict[str, str] = field(default_factory=dict)
    schemas: SchemaReport | None = None
    uncompared: dict[str, str] = field(default_factory=dict)
    ends_at: float = 0.0
    timeout: asyncio.Timeout | None = None
    task: asyncio.Task[None] | None = None

    @property
    def is_active(self) -> bool:
        """Whether the verification has no result yet."""
        return self.result in (VerificationState.WAITING, VerificationState.RUNNING)


class Verifications:
    """Verifications that clients have requested. A new leader does not know those of an earlier one."""

    def __init__(
        self, state: StateStore, processes: EngineProcesses, settings: Settings, add_event: Add, tasks: Tasks
    ) -> None:
        """Configure the verifications. `add_event` takes the event of each result."""
        self._state = state
        self._processes = processes
        self._settings = settings
        self._add_event = add_event
        self._tasks = tasks
        self._turn = asyncio.Lock()  # It is fair: the verification that has waited longest is the next one.
        self._all: dict[str, Verification] = {}

    async def start(self, wanted: Wanted, verification_id: str, *, validate_only: bool) -> Verification:
        """Start a verification, or return the one that the same call has started before.

        Raises:
            NotFoundError: The link or a mirror topic does not exist.
            FailedPreconditionError: There is nothing to compare, or a mirror topic cannot be compared.
            AlreadyExistsError: Another verification has this id.
            TooManyCallsError: Too many verifications are waiting.
        """
        names = self._names(wanted)
        offsets = await self._offsets(names)
        found = self._all.get(verification_id)
        if found is not None and not validate_only:
            if found.wanted != wanted:
                raise AlreadyExistsError(
                    f'Another verification has the id "{verification_id}"; use a new id.', field="id"
                )
            return self.get(verification_id)
        verification = Verification(verification_id or uuid4().hex, wanted, names, offsets)
        if not validate_only:
            self._make_room()
            self._all[verification.id] = verification
            verification.ends_at = asyncio.get_running_loop().time() + wanted.seconds
            verification.task = self._tasks.start(f"verification {verification.id}", self._run(verification))
        return verification

    def get(self, verification_id: str) -> Verification:
        """Return a verification, and keep it running.

        Raises:
            NotFoundError: This process does not know it.
        """
        found = self._all.get(verification_id)
        if found is None:
            raise NotFoundError(
                "The engine does not know this verification. Either another process leads now, or the verification ended more "
                f"than {_KEPT_SECONDS / 60:g} minutes ago. Start it again.",
                reason="VERIFICATION_NOT_FOUND",
            )
        self._keep(found)
        return found

    async def cancel(self, verification_id: str) -> Verification:
        """End a verification. This has no effect if it has ended.

        Raises:
            NotFoundError: This process does not know it.
        """
        found = self.get(verification_id)
        if found.is_active and found.task is not None:
            found.detail = found.detail or "The verification was cancelled."
            found.task.cancel()
            await asyncio.wait([found.task])
        return found

    def _names(self, wanted: Wanted) -> list[str]:
        link = self._state.link(wanted.link, "link")
        if not wanted.names:
            names = [mirror.name for mirror in self._state.mirrors_of(link.name) if mirror.phase is not Phase.STOPPED]
            if not names:
                raise FailedPreconditionError(f'The link "{link.name}" has no mirror topics to compare.', field="link")
            return sorted(names)
        for name in wanted.names:
            if reason := obstacle(self._state.mirror(name, link.name)):
                raise FailedPreconditionError(f'"{name}" {reason}.', field="names")
        return list(dict.fromkeys(wanted.names))

    async def _offsets(self, names: Sequence[str]) -> int:
        turns, total = Turns(), 0
        for name in names:
            await turns.share()
            statuses = self._processes.statuses(name).values()
            total += sum(max(status.log_end - max(status.log_start, 0), 0) for status in statuses)
        return total

    def _make_room(self) -> None:
        """Forget old results."""
        oldest = asyncio.get_running_loop().time() - _KEPT_SECONDS
        ended = [verification for verification in self._all.values() if not verification.is_active]
        if len(self._all) - len(ended) >= _MAX_ACTIVE:
            raise TooManyCallsError(f"{_MAX_ACTIVE} verifications are already waiting; try again later.")
        for number, verification in enumerate(ended, 1):
            if verification.ends_at < oldest or number <= len(ended) - _MAX_KEPT:
                del self._all[verification.id]

    @staticmethod
    def _keep(verification: Verification) -> None:
        """Let a verification run for another minute, up to its time limit."""
        timeout = verification.timeout
        if timeout is not None and not timeout.expired():
            now = asyncio.get_running_loop().time()
            timeout.reschedule(min(now + _ABANDONED_SECONDS, verification.ends_at))

    # One verification.

    async def _run(self, verification: Verification) -> None:
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(None) as verification.timeout:
                self._keep(verification)
                if self._turn.locked():
                    verification.result = VerificationState.WAITING
                async with self._turn:
                    verification.result = VerificationState.RUNNING
                    await self._compare_all(verification)
                    await self._compare_schemas(verification)
        except TimeoutError:
            verification.detail = (
                f"The time limit of {verification.wanted.seconds:g} s is over."
                if loop.time() >= verification.ends_at
                else "The verification ended, because no client asked for it any more."
            )
        except asyncio.CancelledError:
            verification.detail = verification.detail or "The verification was interrupted, because the engine stops."
            raise
        except ClusterlinkError as error:
            verification.detail = str(error)
        except Exception:
            log.exception("unexpected error in a verification")
            verification.detail = "Unexpected error in the engine; see its log for details."
        finally:
            verification.timeout = None
            verification.current = ""
            verification.ends_at = loop.time()
            is_complete = not verification.detail and not verification.uncompared
            verification.result = VerificationState.EQUAL if is_complete else VerificationState.INCOMPLETE
            if verification.count:
                verification.result = VerificationState.DIFFERENT
            self._report(verification)

    async def _compare_all(self, verification: Verification) -> None:
        unreadable = 0
        ahead: tuple[MirrorTopic, ...] = ()
        async with _comparing() as process:
            for number, name in enumerate(verification.names):
                verification.current, verification.records_before = name, verification.records
                ahead = (
                    ahead_of(number, lambda some: filter(None, map(self._state.mirrors.get, verification.names[some])))
                    or ahead
                )
                is_readable = await self._compare(verification, process, name, ahead)
                ahead = ahead if is_readable and name in verification.uncompared else ()  # The process has not got it.
                if is_readable:
                    unreadable = 0
                    continue
                unreadable += 1
                if unreadable == _MAX_UNREADABLE:
                    verification.detail = f"{unreadable} mirror topics in a row are unreadable."
                    return

    async def _compare_schemas(self, verification: Verification) -> None:
        link = self._state.links.get(verification.wanted.link)
        if link is not None and link.schema_sync is not None and not verification.wanted.names:
            verification.current = ""
            verification.schemas = await compare_registries(link, roles_in(self._state, link))
            verification.count += len(verification.schemas.differences)

    async def _compare(
        self, verification: Verification, process: "_Process", name: str, ahead: tuple[MirrorTopic, ...]
    ) -> bool:
        """Compare a mirror topic as it is now, and return whether it was readable."""
        mirror, link = self._state.mirrors.get(name), self._state.links.get(verification.wanted.link)
        reason = None
        if mirror is None or link is None or (reason := obstacle(mirror)):
            verification.uncompared[name] = reason or "was deleted"
            return True
        wanted = verification.wanted
        limits = (self._settings.replication.max_bytes_per_second, value_of(link.config, MAX_BYTES_PER_SECOND))
        job = Job(
            local=self._settings.local_cluster,
            aws_role_arns=self._settings.limits.aws_role_arns,
            # The other process has no hub of its own.
            link=link.model_copy(update={"remote": link.remote.model_copy(update={"proxy": link.remote.security.via})}),
            mirror=mirror,
            ahead=ahead,
            options=Options(
                sample=wanted.sample,
                seed=secrets.randbelow(2**32),
                strict=wanted.strict,
                at_rest=wanted.at_rest,
                max_keys=_MAX_KEYS,
            ),
            bytes_per_second=min(filter(None, limits), default=0),
        )
        reports = []
        async for message in process.run(job):
            verification.records += message.get("records", 0)
            if message.get("report"):
                reports.append(message["report"])
            if message.get("error"):
                verification.uncompared[name] = message["error"]
                return False
        if any(report["count"] for report in reports) and has_changed(mirror, self._state.mirrors.get(name)):
            verification.uncompared[name] = CHANGED
            return True
        verification.compared += 1
        places = (
            f"partition {report['partition']} differs from its source at offset {first['offset']} ({first['kind']})"
            for report in reports
            for first in report["differences"]
        )
        verification.verdicts[name] = next(places, "")
        for report in reports:
            verification.lag += report["lag"]
            verification.count += report["count"]
            room = MAX_DETAILS - len(verification.differences)
            verification.differences += [
                (name, report["partition"], difference) for difference in report["differences"][:room]
            ]
        return True

    def _report(self, verification: Verification) -> None:
        """Add the event of a result."""
        names = tuple(dict.fromkeys(name for name, _, _ in verification.differences))[:MAX_NAMES]
        text = f"{counted(verification.compared, 'mirror topic')} compared with their sources: "
        text += f"{counted(verification.count, 'difference')}." if verification.count else "no difference."
        if verification.uncompared:
            text += f" {counted(len(verification.uncompared), 'mirror topic')} could not be compared."
        event = Event(
            time=datetime.now(UTC),
            kind=EventKind.FAILURE if verification.count else EventKind.STATE,
            link=verification.wanted.link,
            mirror_topics=names,
            state=verification.result,
            message=f"{text} {verification.detail}".strip(),
        )
        self._add_event(event, "")


class _Process:
    """Process that compares mirror topics. `verify.__main__` describes its messages."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process

    async def run(self, job: Job) -> AsyncIterator[dict[str, Any]]:
        """Compare a mirror topic, and yield the messages of the process, the last one with `error`.

        Raises:
            ClusterlinkError: The process has ended.
        """
        assert self._process.stdin is not None  # noqa: S101 - see `_comparing`
        assert self._process.stdout is not None  # noqa: S101
        self._process.stdin.write(job.model_dump_json().encode() + b"\n")
        while line := await self._process.stdout.readline():
            message = json.loads(line)
            yield message
            if "error" in message:
                return
        code = await self._process.wait()
        how = f"was killed by signal {-code}" if code < 0 else f"ended with exit code {code}"
        raise ClusterlinkError(f"The process that compares {how}; see the log of the engine.")


@asynccontextmanager
async def _comparing() -> AsyncIterator[_Process]:
    """Run a process that compares mirror topics. It also ends if this process is killed."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-P", "-m", "clusterlink_engine.verify"),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        limit=_LINE_BYTES,
        process_group=0,  # A terminal would interrupt it together with the engine.
    )
    try:
        yield _Process(process)
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()
