"""The result of a rule. Pure."""

from collections.abc import Iterable, Sequence
from enum import IntEnum
from typing import NamedTuple

from clusterlink_engine.base.errors import Side

MAX_TEXT = 5000
"""Length at which the API cuts the text of a finding, because clusters determine the names in it."""

_PASSING = frozenset(
    {
        # A cluster does not respond, or an engine process is taking over.
        *("SOURCE", "SOURCE_DOWN", "SOURCE_PARTLY_DOWN", "FORMER_SOURCE_DOWN", "REMOTE_DOWN", "MIRROR_CLUSTER_DOWN"),
        *("NO_LEADER", "TASK_FAILING", "STOP_INCOMPLETE"),
        # Copying is behind, or an operation is in progress.
        *("LAG", "LATE", "QUOTA_EXCEEDED", "INCOMPLETE_TOPICS", "RESTORING", "WAITING", "ROUTE_WAITING"),
        *("WRITES_HELD", "SWITCHOVER_WAITING"),
        # These are shown for some time.
        *("RECORDS_LOST", "DIVERGED", "SWITCHOVER_WARNINGS"),
    }
)


class Severity(IntEnum):
    """How bad a finding is. A higher value is worse. `api/` translates it into the scale of each command."""

    OK = 1
    """The requirement was checked, and is met."""
    WARNING = 2
    """It works, but with a drawback."""
    UNKNOWN = 3
    """It could not be checked."""
    ERROR = 4
    """Something does not work, or would be lost."""


class Requirement(NamedTuple):
    """Something that a link needs from a cluster. The link check has one finding for each.

    Attributes:
        name: Name for users, such as "READ on source topics".
        side: The cluster.
        needed_by: Feature that needs it.
        is_required: Whether no link can be created without it.
    """

    name: str
    side: Side
    needed_by: str
    is_required: bool = False

    def found(self, code: str, severity: Severity, text: str = "", command: str = "") -> "Finding":
        """Return a finding about this requirement."""
        return Finding(code, severity, text, command, requirement=self)


class Finding(NamedTuple):
    """Result of a rule.

    Attributes:
        code: Stable name of the kind of finding.
        severity: How bad it is.
        text: Sentences for users.
        command: Command that helps. Empty if there is none.
        subject: Names of the topics, groups, users or other things that it is about.
        age: Seconds since the oldest response of a cluster on which it relies.
        state: Short name of the state that `status` shows for it.
        since: Time at which this state began, in milliseconds since 1970. 0 if it is unknown.
        requirement: What a link needs, if the finding is about that.
        is_lasting: Whether it needs a user, although others of its code end by themselves.
        follows_failover: Whether it only follows from a failover, and ends with the failback.
    """

    code: str
    severity: Severity
    text: str
    command: str = ""
    subject: Sequence[str] = ()
    age: float = 0.0
    state: str = ""
    since: float = 0
    requirement: Requirement | None = None
    is_lasting: bool = False
    follows_failover: bool = False

    @property
    def ends_by_itself(self) -> bool:
        """Whether no user has to change anything. That is false for a new code, until `_PASSING` names it."""
        return self.severity is Severity.OK or (self.code in _PASSING and not self.is_lasting)


def one_for_each_code(findings: Iterable[Finding]) -> list[Finding]:
    """Return the worst finding of each code, with the texts and subjects of the others that are not OK."""
    by_code: dict[str, Finding] = {}
    for finding in worst_first(dict.fromkeys(finding._replace(subject=tuple(finding.subject)) for finding in findings)):
        if (worst := by_code.setdefault(finding.code, finding)) is not finding and finding.severity is not Severity.OK:
            by_code[finding.code] = worst._replace(
                text=f"{worst.text} {finding.text}",
                command=worst.command or finding.command,
                subject=(*worst.subject, *finding.subject),
                age=max(worst.age, finding.age),
                is_lasting=worst.is_lasting or finding.is_lasting,
            )
    return list(by_code.values())


def worst_first(findings: Iterable[Finding]) -> list[Finding]:
    """Return findings by severity, and otherwise in the order of their rules."""
    return sorted(findings, key=lambda finding: -finding.severity)
