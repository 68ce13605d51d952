"""Where an operation stands, and its next steps."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from clusterlink_engine.model.continuation import Truncation
from clusterlink_engine.model.estimates import Estimated
from clusterlink_engine.model.operations import Confirmation
from clusterlink_engine.operations.facts import Preview
from clusterlink_engine.operations.findings import Found, LastCopies, Notice
from clusterlink_engine.operations.steps import Step

UNFINISHED = "UNFINISHED"
NOT_CONFIRMED = "NOT_CONFIRMED"
NOT_FAILED_OVER = "NOT_FAILED_OVER"
CLIENTS_RUNNING = "CLIENTS_RUNNING"
UNATTENDED = "UNATTENDED"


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

    @property
    def is_unfinished(self) -> bool:
        """Whether the mirror topic is being changed."""
        return self.reason == UNFINISHED

    @property
    def changes(self) -> bool:
        """Whether a preview says that the mirror topic would change, or is changing already."""
        return self.is_unfinished or not (self.reason or self.note)

    @property
    def has_failed(self) -> bool:
        """Whether the mirror topic was refused, or has not completed its change."""
        return self.reason not in ("", UNFINISHED)


@dataclass(frozen=True, slots=True)
class OperationPlan:
    """Result of a look at an operation. See the message Operation in the API.

    Attributes:
        status: Where it stands.
        steps: What to do now, in this order.
        discards: Last copies that restores delete, by mirror topic. Only in a preview.
        notes: Findings of a preview about all that `topics` does not describe.
        topics: Preview of the change of the mirror topics in `results`.
        is_shown_before_steps: Whether a waiting client gets it at once. Otherwise it gets the plan after these steps.
    """

    state: OperationState = OperationState.RUNNING
    reason: str = ""
    stage: OperationStage | None = None
    status: Found = Notice.NONE
    steps: Sequence[Step] = ()
    warnings: Sequence[Found] = ()
    results: Mapping[str, TopicResult] = field(default_factory=dict)
    discards: Mapping[str, Sequence[Truncation]] = field(default_factory=dict)
    done: int = 0
    total: int = 0
    seconds_left: float | None = None
    has_started: bool = False
    notes: Sequence[Found] = ()
    topics: Preview | None = None
    estimate: Estimated | None = None
    confirmation: Confirmation | None = None
    is_shown_before_steps: bool = False

    @classmethod
    def waiting(cls, stage: OperationStage | None, reason: str, status: Found) -> "OperationPlan":
        """Return the plan of an operation that cannot go on before the user has done something."""
        return cls(OperationState.WAITING, reason, stage, status)

    @classmethod
    def unattended(cls, stage: OperationStage | None) -> "OperationPlan":
        """Return the plan of an operation whose next step needs a user who watches."""
        return cls.waiting(stage, UNATTENDED, Notice.UNATTENDED)

    @property
    def last_copies(self) -> LastCopies | None:
        """The note of a preview about records that only one cluster has, if there are any."""
        return next((note for note in self.notes if isinstance(note, LastCopies)), None)
