"""The short form of a failover, failback or undo: numbers for all that is usual, and sentences only for the rest.

`screens` lays the numbers out. A kind of finding that this module does not know becomes a remark, so none can get lost.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import singledispatch

from clusterlink_engine.base.printable import counted
from clusterlink_engine.checks.finding import MAX_TEXT, Severity
from clusterlink_engine.model.record_sets import total
from clusterlink_engine.model.record_totals import RecordTotal, missing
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


@dataclass(slots=True)
class Digest:
    """See the message of this name in the API."""

    topic_count: int = 0
    records: RecordTotal | None = None
    set_aside_until: int = 0
    copied_again: Sequence[str] = ()
    returned_records: RecordTotal | None = None
    returned_group_count: int = 0
    to_replay: RecordTotal | None = None
    has_direct_clients: bool = False
    has_routes: bool = False
    is_guarded: bool = False
    next_step: str = ""
    next_command: str = ""
    remarks: list[str] = field(default_factory=list)


def digest_of(plan: OperationPlan, earlier_warnings: Iterable[Found], set_aside: findings.SetAside | None) -> Digest:
    """Return the short form of a plan, and of what its operation has set aside."""
    digest = Digest()
    preview = plan.topics or Preview()
    digest.remarks.append(preview.source_text)
    for note in plan.notes:
        _add(note, digest)
    digest.remarks += _unusual_effects(preview)
    shown, hidden = _limited([*earlier_warnings, *plan.warnings])
    for warning in shown:
        _add(warning, digest)
    _add_result(plan.status, digest)
    if hidden:
        digest.remarks.append(f"--verbose shows {counted(hidden, 'more warning')} about single topics.")
    if set_aside is not None:
        _add_sets(set_aside, digest)
    digest.remarks = list(dict.fromkeys(filter(None, digest.remarks)))
    return digest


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


@singledispatch
def _add(finding: Found, digest: Digest) -> None:
    """Add a note or a warning."""
    if finding not in _LAID_OUT:
        digest.remarks.append(long.text(finding))


@_add.register
def _only_long(_finding: findings.Continuing | findings.CouldKeep, _digest: Digest) -> None:
    pass


@_add.register
def _extent(finding: findings.Extent, digest: Digest) -> None:
    digest.topic_count = finding.topic_count
    digest.has_routes = finding.has_routes


@_add.register
def _expected_loss(finding: findings.ExpectedLoss, digest: Digest) -> None:
    digest.records = missing(finding.lags, finding.at)


@_add.register
def _last_copies(finding: findings.LastCopies, digest: Digest) -> None:
    by_topic = {name: count.records for name, count in finding.counts.items()}
    digest.records = RecordTotal(by_topic, total(finding.counts.values()).is_exact, caveat=long.newer_records(finding))
    digest.set_aside_until = finding.expires_at
    if finding.fate not in (Fate.SET_ASIDE, Fate.DISCARDED):
        digest.remarks.append(long.fate_of(finding))


@_add.register
def _copied_again(finding: findings.CopiedAgain, digest: Digest) -> None:
    if finding.obstacle:
        digest.remarks.append(long.text(finding))
    else:
        digest.copied_again = finding.names


@_add.register
def _returning(finding: findings.Returning, digest: Digest) -> None:
    work = finding.work
    by_topic = {name: count.records for name, count in work.records.items()}
    digest.returned_records = RecordTotal(by_topic, total(work.records.values()).is_exact)
    digest.returned_group_count = len(work.groups)


@_add.register
def _direct_applications(finding: findings.DirectApplications, digest: Digest) -> None:
    digest.has_direct_clients = True
    digest.is_guarded = finding.is_guarded


@singledispatch
def _add_result(_status: Found, _digest: Digest) -> None:
    """Add the status of an operation that is done. Clients show any other status as it is."""


@_add_result.register
def _failed_over(status: findings.FailedOver, digest: Digest) -> None:
    digest.topic_count = status.topic_count
    digest.has_routes = bool(status.routes)
    digest.remarks += map(long.text, status.routes)
    if status.direct:
        digest.records = missing(status.lags, status.at)
        digest.has_direct_clients = True
    if status.recovery:
        digest.next_step = status.recovery.next_step
        digest.next_command = status.recovery.command


@_add_result.register
def _failed_back(status: findings.FailedBack, digest: Digest) -> None:
    digest.topic_count = status.topic_count
    digest.has_direct_clients = bool(status.direct_servers)
    digest.remarks += map(long.text, status.routes)
    if status.left_alone:
        digest.remarks.append(long.text(status.left_alone))


@_add_result.register
def _nothing_to_fail_back(status: findings.NothingToFailBack, digest: Digest) -> None:
    if status.left_alone:
        digest.remarks.append(long.text(status.left_alone))


def _add_sets(set_aside: findings.SetAside, digest: Digest) -> None:
    records = Counter[str]()
    to_replay = Counter[str]()
    for record_set in set_aside.sets:
        records[record_set.mirror_topic] += record_set.tally.records
    for part in set_aside.replayable:
        to_replay[part.topic] += part.records
    digest.records = RecordTotal(records)
    digest.to_replay = RecordTotal(to_replay, is_exact=False)
    digest.set_aside_until = set_aside.expires_at
