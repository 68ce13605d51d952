"""Where an operation stands, and its next steps."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple, Protocol

from clusterlink_engine.base.printable import counted, some_of
from clusterlink_engine.checks.copy_estimates import Estimated
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model.continuation import Truncation
from clusterlink_engine.model.operations import Confirmation
from clusterlink_engine.model.record_totals import RecordTotal
from clusterlink_engine.operations.last_copies import Fate
from clusterlink_engine.operations.previews import Preview
from clusterlink_engine.operations.steps import Step

UNFINISHED, NOT_CONFIRMED = "UNFINISHED", "NOT_CONFIRMED"
NOT_FAILED_OVER = "NOT_FAILED_OVER"
UNATTENDED, SAVE_RECORDS = "UNATTENDED", "SAVE_RECORDS"


class OperationState(StrEnum):
    """See OperationState in the API."""

    RUNNING = "RUNNING"
    WAITING = "WAITING"
    DONE = "DONE"
    FAILED = "FAILED"
    CANCELLED = "CANCELLED"

    @property
    def is_final(self) -> bool:
        """Whether the operation has ended."""
        return self not in (OperationState.RUNNING, OperationState.WAITING)


class OperationStage(StrEnum):
    """Part of an operation."""

    PREPARING = "PREPARING"
    SETTLING = "SETTLING"
    RESTORING = "RESTORING"
    COPYING = "COPYING"
    SWITCHING_OVER = "SWITCHING_OVER"
    REVERSING = "REVERSING"
    PROMOTING = "PROMOTING"
    FAILING_OVER = "FAILING_OVER"
    UNBLOCKING = "UNBLOCKING"
    REPAIRING = "REPAIRING"
    COMPARING = "COMPARING"


class TopicResult(NamedTuple):
    """What has become of one mirror topic. See MirrorTopicResult in the API. `note` says why nothing was to do."""

    reason: str = ""
    message: str = ""
    note: str = ""
    truncations: Sequence[Truncation] = ()
    is_pending: bool = False
    trimmed: Mapping[int, int] = {}

    @classmethod
    def of(cls, outcome: Outcome) -> "TopicResult":
        """Return the result of a command."""
        if (error := outcome.error) is not None:
            return cls(error.reason, str(error), is_pending=error.is_pending)
        return cls(note=outcome.note, truncations=outcome.truncations or (), trimmed=outcome.trimmed)

    @property
    def is_unfinished(self) -> bool:
        """Whether the mirror topic is being changed."""
        return self.reason == UNFINISHED

    @property
    def has_failed(self) -> bool:
        """Whether the mirror topic was refused, or has not completed its change."""
        return self.reason not in ("", UNFINISHED)


@dataclass(slots=True)
class Digest:
    """See the message of this name in the API. `details` are the notes and warnings whose facts it has."""

    topic_count: int = 0
    records: RecordTotal | None = None
    set_aside_until: int = 0
    copied_again: Sequence[str] = ()
    returned_records: RecordTotal | None = None
    returned_group_count: int = 0
    has_direct_clients: bool = False
    has_routes: bool = False
    is_guarded: bool = False
    next_step: tuple[str, str] = ("", "")
    remarks: list[str] = field(default_factory=list)
    details: set[str] = field(default_factory=set)

    def covers(self, text: str) -> str:
        """Return a note or warning, which a short output leaves out."""
        self.details.add(text)
        return text

    def shorten(self, texts: Sequence[str], most: int = 3) -> None:
        """Keep only the first of the warnings about single mirror topics, and count the others."""
        if others := texts[most:]:
            self.details.update(others)
            self.remarks.append(f"--verbose shows {counted(len(others), 'more warning')} about single topics.")


@dataclass(slots=True)
class OperationPlan:
    """Result of a look at an operation. See the message Operation in the API.

    Attributes:
        steps: What to do now, in this order.
        discards: Last copies that restores delete, by mirror topic: in a preview all, otherwise those to save.
        notes: Sentences of a preview about all that `topics` does not describe.
        fate: What becomes of the last copies in a preview, if it has any.
        topics: Preview of the change of the mirror topics in `results`.
    """

    state: OperationState = OperationState.RUNNING
    reason: str = ""
    stage: OperationStage | None = None
    text: str = ""
    steps: Sequence[Step] = ()
    warnings: list[str] = field(default_factory=list)
    results: Mapping[str, TopicResult] = field(default_factory=dict)
    discards: Mapping[str, Sequence[Truncation]] = field(default_factory=dict)
    done: int = 0
    total: int = 0
    seconds_left: float | None = None
    has_started: bool = False
    notes: list[str] = field(default_factory=list)
    fate: Fate | None = None
    topics: Preview | None = None
    estimate: Estimated | None = None
    confirmation: Confirmation | None = None
    digest: Digest = field(default_factory=Digest)

    @classmethod
    def waiting(cls, stage: OperationStage | None, reason: str, text: str) -> "OperationPlan":
        """Return the plan of an operation that cannot go on before the user has done something."""
        return cls(OperationState.WAITING, reason, stage, text)

    @classmethod
    def unattended(cls, stage: OperationStage | None) -> "OperationPlan":
        """Return the plan of an operation whose next step needs a user who watches."""
        return cls.waiting(stage, UNATTENDED, "The next step blocks or moves applications, and no client watches.")


Saved = Mapping[str, Sequence[Truncation]]
"""Discarded records of which the user has a copy, by mirror topic."""


class Planner(Protocol):
    """Rules of one kind of operation. An error of a method ends the operation, unless it is retriable."""

    async def preview(self) -> OperationPlan:
        """Return what the operation would do, with the confirmation for that."""

    async def next(self, saved: Saved, *, is_attended: bool) -> OperationPlan:
        """Return what is left of what the user has confirmed."""

    def took(self, outcomes: Sequence[Outcome]) -> None:
        """Learn what a step has done with mirror topics."""

    def undo(self) -> Sequence[Step] | None:
        """Return the steps that cancel the operation, or None if that is impossible."""


def listed(names: Sequence[str]) -> str:
    """Return the number of mirror topics, with the first names."""
    return f"{counted(len(names), 'mirror topic')} ({some_of(names)})"
