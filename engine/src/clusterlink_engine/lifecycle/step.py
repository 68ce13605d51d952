"""Contract of a step, for mirror topics and routes alike.

* The reconciler repeats attempts of a step while it is due. The step ends that by storing the next phase. It does so
  before anything that depends on that phase, so the next leader can continue from the stored record.
* An attempt checks its conditions once, and returns the reason why it has to wait, or None. It waits for the responses
  to its requests, but for nothing else for more than a moment.
* An attempt raises its errors. The reconciler logs them, reports them, and tries again.
"""

from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Generic, Protocol, TypeVar


class Phased(Protocol):
    """Anything that a reconciler drives from phase to phase."""

    @property
    def name(self) -> str:
        """Name, unique among its kind."""

    @property
    def phase(self) -> Enum:
        """Stored phase."""


Subject = TypeVar("Subject", bound=Phased)

Waits = Mapping[str, str | Exception | None]
"""Reason or error for which a subject waits, by its name. None or missing if there is none."""

LOOK_SECONDS = 0.3
"""Default of `Step.look_seconds`."""


@dataclass(frozen=True, slots=True, eq=False)
class Step(Generic[Subject]):
    """Work that a reconciler repeats while it is due.

    Attributes:
        when: Phase in which it is due. For a side step, which is independent of the phases, a function of the subject.
        run: Makes one attempt.
        unit: Returns the same value for the subjects that one attempt handles together.
        cancel_seconds: Time after which an attempt is cancelled if it is not due any more, and delays another step.
            None if it must not be cancelled.
        look_seconds: Longest time between two attempts without an error. A change of the subject ends it.
        activity: What `status` names if the step keeps failing. `{}` stands for the name of the subject.
    """

    when: Enum | Callable[[Subject], object]
    run: Callable[[Sequence[Subject]], Awaitable[Waits]]
    unit: Callable[[Subject], Hashable]
    cancel_seconds: float | None = None
    look_seconds: float = LOOK_SECONDS
    activity: str = "its operation"

    def is_due(self, subject: Subject) -> bool:
        """Return whether a subject needs this step."""
        return subject.phase is self.when if isinstance(self.when, Enum) else bool(self.when(subject))


def alone(
    when: Enum | Callable[[Subject], object],
    run: Callable[[Subject], Awaitable[str | None]],
    look_seconds: float = LOOK_SECONDS,
    cancel_seconds: float | None = None,
) -> Step[Subject]:
    """Return a step that each subject takes by itself."""

    async def run_single(subjects: Sequence[Subject]) -> Waits:
        return {subjects[0].name: await run(subjects[0])}

    return Step(when, run_single, lambda subject: subject.name, cancel_seconds, look_seconds)
