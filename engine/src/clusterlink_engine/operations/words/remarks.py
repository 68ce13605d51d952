"""Remarks on the screen of a failover, failback or undo: sentences for all that its rows do not have.

A kind of finding that this module does not know becomes a remark, so none can get lost.
"""

from collections.abc import Iterable, Iterator, Sequence

from clusterlink_engine.base.printable import counted
from clusterlink_engine.checks.finding import MAX_TEXT, Severity
from clusterlink_engine.operations import findings
from clusterlink_engine.operations.facts import Preview
from clusterlink_engine.operations.findings import Fate, Found, Notice
from clusterlink_engine.operations.plan import OperationPlan
from clusterlink_engine.operations.words import long

_MAX_TOPIC_WARNINGS = 3

# A screen says these in its own words.
_LAID_OUT = (Notice.IRREVERSIBLE, Notice.UNGUARDED)

# Codes of the checks whose facts the numbers have, or that concern only the time after a failover.
_USUAL_CODES = (
    "IRREVERSIBLE",
    "DRILL",
    "GROUPS_CONTINUE",
    "SOURCE",
    "LAG",
    "FAILBACK_NEEDS_MODE",
    "FAILBACK",
    "FAILBACK_SPEED",
)


# The rows of a screen have their numbers, or only the long form shows them.
_USUAL_FINDINGS = (
    findings.Continuing,
    findings.CouldKeep,
    findings.DirectApplications,
    findings.ExpectedLoss,
    findings.Extent,
    findings.Returning,
)


def remarks_of(plan: OperationPlan, earlier_warnings: Iterable[Found]) -> list[str]:
    """Return the sentences about everything unusual in a plan, and in the earlier looks of its operation."""
    preview = plan.topics or Preview()
    shown, hidden = _limited([*earlier_warnings, *plan.warnings])
    remarks = [
        preview.source_text,
        *map(_remark, plan.notes),
        *_unusual_effects(preview),
        *map(_remark, shown),
        *map(long.text, _parts_of_result(plan.status)),
    ]
    if hidden:
        remarks.append(f"--verbose shows {counted(hidden, 'more warning')} about single topics.")
    return list(dict.fromkeys(filter(None, remarks)))


def _unusual_effects(preview: Preview) -> Iterator[str]:
    # A check is UNKNOWN if it needs the lost source, which a user expects in a failover.
    unready = [finding for _, finding in preview.readiness if finding.severity in (Severity.WARNING, Severity.ERROR)]
    for finding in (*preview.applications, *preview.consequences, *unready):
        if finding.code not in _USUAL_CODES:
            yield finding.text[:MAX_TEXT]


def _limited(warnings: Sequence[Found]) -> tuple[list[Found], int]:
    """Keep only the first of the warnings about single mirror topics, and count the others."""
    of_topics = list(dict.fromkeys(warning for warning in warnings if isinstance(warning, findings.TopicWarning)))
    first = of_topics[:_MAX_TOPIC_WARNINGS]
    shown = [warning for warning in warnings if not isinstance(warning, findings.TopicWarning) or warning in first]
    return shown, len(of_topics) - len(first)


def _remark(finding: Found) -> str:
    """Return the remark for a note or a warning. Empty if it is usual."""
    if finding in _LAID_OUT or isinstance(finding, _USUAL_FINDINGS):
        return ""
    match finding:
        case findings.LastCopies():
            return "" if finding.fate in (Fate.SET_ASIDE, Fate.DISCARDED) else long.fate_of(finding)
        case findings.CopiedAgain() if not finding.obstacle:
            return ""
    return long.text(finding)


def _parts_of_result(status: Found) -> Iterator[Found]:
    """Yield what has become of the routes of an operation that is done, and what it has left alone."""
    if isinstance(status, findings.FailedOver | findings.FailedBack):
        yield from status.routes
    if isinstance(status, findings.FailedBack | findings.NothingToFailBack) and status.left_alone:
        yield status.left_alone
