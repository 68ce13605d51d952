"""Base of the synchronization tasks of a link: periodic runs and their results."""

import asyncio
import logging
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from math import inf

from clusterlink_engine.admin.joint_requests import JointRequests
from clusterlink_engine.base.aio import Tasks, wait_for
from clusterlink_engine.base.errors import ClusterlinkError, KafkaError, StateUnavailableError, is_retriable
from clusterlink_engine.base.printable import duration, printable
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic

log = logging.getLogger(__name__)

# Further errors of a run are only counted.
_MAX_ERRORS = 20

# Longer than the time limit of a request, whose error says more.
_LONGEST_RUN_SECONDS = 45.0

AUTHORIZATION_ERROR = "AUTHORIZATION_ERROR"
"""A permission is missing. `clusterlink link check` prints the command that gives it."""
CLOSES_RESOURCES = "CLOSES_RESOURCES"
"""The task works, but has created the first ACLs of resources that were open to all clients."""
WOULD_LOCK_OUT = "WOULD_LOCK_OUT"
"""ACLs are not copied, because they would close resources for the engine itself. The message has the command that helps."""
CONSUMER_GROUP_IN_USE_ERROR = "CONSUMER_GROUP_IN_USE_ERROR"
"""A consumer group works on the mirror already, so its offsets are not overwritten."""
MISCONFIGURATION_ERROR = "MISCONFIGURATION_ERROR"
"""The cluster refuses a setting of a mirror topic, or another client keeps changing it."""
POLICY_VIOLATION_ERROR = "POLICY_VIOLATION_ERROR"
"""A policy of the cluster refuses a setting of a mirror topic."""
INTERNAL = "INTERNAL"
"""The round ended with an unexpected error. The engine's log has the details."""
LEFT_ALONE = "LEFT_ALONE"
"""The task works, but intentionally leaves some differences."""
NO_EFFECT = "NO_EFFECT"
"""The task has to make the same change again and again: the cluster ignores it, or another client undoes it."""
NO_PROGRESS = "NO_PROGRESS"
"""A run has not ended in its usual time."""
NOTHING_SELECTED = "NOTHING_SELECTED"
"""The task works, but its filters select nothing."""
OFFSET_METADATA_TOO_LARGE = "OFFSET_METADATA_TOO_LARGE"
"""The local cluster refuses the text that a group committed with an offset. The offset is committed without it."""
OFFSETS_WAIT = "OFFSETS_WAIT"
"""The task works, but newer offsets wait for mirror topics that may lack what their groups have written."""
OUTPUT_LEFT_BEHIND = "OUTPUT_LEFT_BEHIND"
"""Newer offsets are not copied, because a topic was failed over without records that their groups may have written."""
REGISTRY_LOCKED = "REGISTRY_LOCKED"
"""Applications have moved to the local cluster, but its schema registry does not accept new schemas yet."""
REGISTRY_REFUSED = "REGISTRY_REFUSED"
"""A schema registry refuses the login, a request or a schema."""
REGISTRY_UNAVAILABLE = "REGISTRY_UNAVAILABLE"
"""A schema registry is unreachable, too slow or overloaded, or its response is invalid. Records are still copied."""
REGISTRY_UNSUITABLE = "REGISTRY_UNSUITABLE"
"""A schema registry cannot take the schemas with their ids. Nothing is copied to it."""
SCHEMA_ID_TAKEN = "SCHEMA_ID_TAKEN"
"""Both registries have an id, but for different schemas. Records with that id cannot be read at the other site."""
SCHEMA_VERSIONS_DIFFER = "SCHEMA_VERSIONS_DIFFER"
"""Both registries gave the same version of a subject to different schemas. All records stay readable."""
SHARE_GROUPS_UNSUPPORTED = "SHARE_GROUPS_UNSUPPORTED"
"""A cluster cannot read or set the start offsets of a share group. That needs Kafka 4.2 with share groups enabled."""
GROUP_SETTINGS_REFUSED = "GROUP_SETTINGS_REFUSED"
"""The cluster of the mirror topics rejects the settings of a group. They need Kafka 4.0."""
OFFSETS_DIFFER = "OFFSETS_DIFFER"
"""A group has different offsets at the two active sites, and an operator has to decide which are right."""
OFFSETS_NOT_RETURNED = "OFFSETS_NOT_RETURNED"
"""The offsets that a group has on mirror topics have not arrived at the other active site."""
OFFSETS_UNDECIDED = "OFFSETS_UNDECIDED"
"""A transaction that has not ended contains offsets of a group. A promote waits for them."""
SECURITY_DISABLED_ERROR = "SECURITY_DISABLED_ERROR"
"""One of the clusters has no authorizer, so it has no ACLs."""
SUPPRESSED_ERRORS = "SUPPRESSED_ERRORS"
"""The round had more errors than are listed."""
TOO_MANY = "TOO_MANY"
"""The source has more groups or topics than one link handles, so the task handles only some of them."""
VALUE_ADJUSTED = "VALUE_ADJUSTED"
"""The task works, but a setting has the nearest value that the cluster allows."""
TOPIC_EXISTS_ERROR = "TOPIC_EXISTS_ERROR"
"""A topic with the name of an automatic mirror topic exists already on the local cluster."""


@dataclass(frozen=True, slots=True)
class TaskError:
    """Error or note of a run.

    Attributes:
        code: Name of the error, as in Cluster Linking if it exists there.
        message: Failure, and what to do about it.
        is_retriable: Whether a later run can succeed without intervention.
        ends_with_mirroring: Whether the error becomes irrelevant when the mirror topic is a normal
            topic. A promote then neither waits for it nor reports it.
        is_behind: Whether it is about a group whose own offsets on the mirror are below those at the source, and that
            has no members there. Such a group has not moved, or has moved back.
    """

    code: str
    message: str
    is_retriable: bool = True
    ends_with_mirroring: bool = False
    is_behind: bool = False

    @property
    def is_note(self) -> bool:
        """Whether this is a note about a task that works."""
        return self.code in (CLOSES_RESOURCES, LEFT_ALONE, NOTHING_SELECTED, OFFSETS_WAIT, VALUE_ADJUSTED)

    @property
    def leaves_old_offsets(self) -> bool:
        """Whether, as an error of the offset sync, it leaves a group that has not moved yet without its offsets."""
        return self.is_behind or self.code not in (
            CONSUMER_GROUP_IN_USE_ERROR,
            GROUP_SETTINGS_REFUSED,
            OFFSET_METADATA_TOO_LARGE,
            OFFSETS_UNDECIDED,
        )


class SyncTask(ABC):
    """Synchronization task of a link. It runs in the leader process.

    Attributes:
        name: Name of the task, as in Cluster Linking.
        errors: Errors of the last run. Set by `run`.
        rounds: Number of runs, including failed ones. Set by `run`.
        seconds: Duration of the last run. Set by `run`.
        succeeded_at: Time at which a run last ended without errors, in seconds since 1970. 0 if none did in this
            process. Set by `run`.
        failing_since: Time since which all runs have had errors, in the same unit. 0 if the last one had none.
    """

    name: str
    overlap_seconds: float | None = None
    """Time after which the interval begins although a run has not ended. None if runs never overlap."""

    def __init__(self, link: Callable[[], Link]) -> None:
        """Configure the task. `link` returns the current link."""
        self.errors: tuple[TaskError, ...] = ()
        self.rounds = 0
        self.seconds = 0.0
        self.succeeded_at = self.failing_since = 0.0
        self._link = link
        self._wake = asyncio.Event()
        self._running_since: dict[object, float] = {}

    @property
    @abstractmethod
    def is_enabled(self) -> bool:
        """Whether the link has enabled the task. Tasks of a paused link do not run."""

    @property
    @abstractmethod
    def interval_ms(self) -> int:
        """Time between the end of a run and the start of the next one, in milliseconds."""

    @abstractmethod
    async def work(self) -> list[TaskError] | None:
        """Run once, and return the errors that did not end the run. None if earlier runs still do all the work.

        Raises:
            ClusterlinkError: This error ended the run.
        """

    @property
    def errors_now(self) -> tuple[TaskError, ...]:
        """Errors of the last run, and one for a run that does not end."""
        seconds = time.time() - min(self._running_since.values(), default=time.time())
        if seconds <= self._stuck_seconds:
            return self.errors
        return (*self.errors, TaskError(NO_PROGRESS, f"A run of the task has not ended after {duration(seconds)}."))

    @property
    def _stuck_seconds(self) -> float:
        """Time after which a run counts as stuck. With very many objects, every run takes long."""
        return max(_LONGEST_RUN_SECONDS, 2 * self.seconds)

    def run_now(self) -> None:
        """Start the next run now, because something has changed."""
        self._wake.set()

    async def run(self) -> None:
        """Run the task periodically. An error is logged once, until it changes, and the next run tries again."""
        runs = Tasks(lambda _: None, self._link().name)  # A run reports its errors itself.
        try:
            while True:
                await wait_for(self._wake, self.interval_ms / 1000)
                self._wake.clear()
                if self._is_active:
                    await asyncio.wait({runs.start(f"{self.name} run", self._round())}, timeout=self.overlap_seconds)
                else:
                    self.errors, self.failing_since = (), 0.0
        finally:
            await runs.cancel()

    @property
    def _is_active(self) -> bool:
        return self.is_enabled and not self._link().paused

    async def _round(self) -> None:
        clock = asyncio.get_running_loop().time
        began, run = clock(), object()
        self._running_since[run] = time.time()
        try:
            errors = await self.work()
        except (KafkaError, StateUnavailableError) as error:
            errors = [task_error(error)]
        except Exception as error:
            # A remote cluster may send data that no version of Kafka sends. The engine must not
            # stop, because it has other links.
            log.exception("unexpected error in %s of link %s", self.name, self._link().name)
            text = (
                f"The task failed with an unexpected {type(error).__name__}; see the engine's log. The engine "
                "retries automatically."
            )
            errors = [TaskError(INTERNAL, text)]
        finally:
            del self._running_since[run]
        if errors is not None:
            self.rounds += 1
            self.seconds = clock() - began
            if all(error.is_note for error in errors):
                self.succeeded_at, self.failing_since = self._success_time(), 0.0
            else:
                self.failing_since = self.failing_since or time.time()
            self._report(errors)

    def _success_time(self) -> float:
        """Return the time, in seconds since 1970, of what a successful run has copied."""
        return time.time()

    def _report(self, errors: list[TaskError]) -> None:
        errors = [replace(error, message=printable(error.message)) for error in dict.fromkeys(errors)]
        # Notes must not displace errors, and many of them are not an error.
        more = sum(not error.is_note for error in errors) - _MAX_ERRORS
        if len(errors) > _MAX_ERRORS:
            errors = sorted(errors, key=lambda error: error.is_note)[:_MAX_ERRORS]
        if more > 0:
            errors.append(TaskError(SUPPRESSED_ERRORS, f"{more} further errors are not shown."))
        for error in errors:
            if error not in self.errors:
                level = logging.INFO if error.is_note else logging.WARNING
                log.log(level, "%s of link %s: %s: %s", self.name, self._link().name, error.code, error.message)
        if self.errors and not errors:
            log.info("%s of link %s works again", self.name, self._link().name)
        self.errors = tuple(errors)


class MirrorSyncTask(SyncTask):
    """Synchronization task that works on mirror topics one by one."""

    def __init__(self, link: Callable[[], Link]) -> None:
        """Configure the task. See `SyncTask`."""
        super().__init__(link)
        self._last = JointRequests(self._sync_last, inf)

    @abstractmethod
    async def sync(self, mirrors: Sequence[MirrorTopic]) -> list[TaskError]:
        """Synchronize some mirror topics now, without waiting for anything else, and return the errors.

        Raises:
            KafkaError: A cluster does not respond.
            StateUnavailableError: The state topic is not writable at the moment.
        """

    async def sync_last(self, mirror: MirrorTopic) -> list[TaskError]:
        """Synchronize a mirror topic for the last time, and return the errors that matter to a normal topic.

        Mirror topics for which this is called at the same time are synchronized together, because a run takes about as
        long for a thousand as for one.

        Raises:
            ClusterlinkError: See `sync`.
        """
        return await self._last.ask(mirror.name, mirror)

    async def _sync_last(self, mirrors: Mapping[str, MirrorTopic]) -> dict[str, list[TaskError] | ClusterlinkError]:
        errors = _lasting(await self.sync(list(mirrors.values())))
        if not errors or len(mirrors) == 1:
            return dict.fromkeys(mirrors, errors)
        # An error does not say which of the mirror topics it concerns.
        found: dict[str, list[TaskError] | ClusterlinkError] = {}
        for name, mirror in mirrors.items():
            try:
                found[name] = _lasting(await self.sync([mirror]))
            except ClusterlinkError as error:
                found[name] = error
        return found


def _lasting(errors: Iterable[TaskError]) -> list[TaskError]:
    return [error for error in errors if not (error.is_note or error.ends_with_mirroring)]


def task_error(error: ClusterlinkError) -> TaskError:
    """Convert an error of the engine into an error of a task."""
    name = error.metadata.get("kafka_error", error.reason)
    code = AUTHORIZATION_ERROR if name.endswith("AUTHORIZATION_FAILED") else error.reason
    return TaskError(code, str(error), is_retriable=is_retriable(error))
