"""A fact that a cluster may not have revealed, or only some time ago. Pure."""

from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from clusterlink_engine.base.printable import duration
from clusterlink_engine.checks.finding import Finding, Severity

Value = TypeVar("Value")

MAX_AGE_SECONDS = 3600.0
"""Age above which a comparison that found nothing no longer counts."""


@dataclass(frozen=True, slots=True)
class Known(Generic[Value]):
    """Last result of a request to a cluster.

    Attributes:
        value: Last result. None if there has never been one.
        age: Its age in seconds.
        error: Why there is no newer result. None if it is current.
    """

    value: Value | None = None
    age: float = 0.0
    error: str | None = None


def unchecked(code: str, what: str, *parts: Known[Any]) -> Finding:
    """Return the finding of a rule whose facts are missing."""
    reasons = " ".join(dict.fromkeys(part.error for part in parts if part.value is None and part.error))
    return Finding(code, Severity.UNKNOWN, f"The {what} were not checked. {reasons}".rstrip())


def dated(finding: Finding, *parts: Known[Any]) -> Finding:
    """Add the age of the facts to a finding, and say why they are old."""
    age = max(part.age for part in parts)
    if not (reasons := " ".join(dict.fromkeys(part.error for part in parts if part.error))):
        return finding._replace(age=age)
    severity = max(finding.severity, Severity.UNKNOWN) if age > MAX_AGE_SECONDS else finding.severity
    return finding._replace(
        severity=severity, text=f"{finding.text} This is as of {duration(age)} ago. {reasons}", age=age
    )
