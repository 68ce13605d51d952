"""Whether applications lack acknowledged records."""

from collections.abc import Iterator

from clusterlink_engine.checks.facts.status import LinkAccount
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.checks.screens import lost
from clusterlink_engine.model.lost_records import RecordStatus
from clusterlink_engine.model.screens import records_of

_VANISHED = (RecordStatus.GONE, RecordStatus.DELETED)


@rule(LinkAccount, "RECORDS_WAITING")
def no_record_waits(facts: LinkAccount) -> Iterator[Finding]:
    """Check that each record that the active topics lack was replayed, saved or dropped."""
    unsettled = [part for part in facts.parts if not part.is_settled]
    kinds = {
        "Set aside": [part for part in unsettled if part.status not in _VANISHED],
        "Deleted before they were replayed or saved": [part for part in unsettled if part.status in _VANISHED],
    }
    if texts := [f"{kind}: {records_of(lost.total(parts))}." for kind, parts in kinds.items() if parts]:
        yield Finding("RECORDS_WAITING", Severity.WARNING, " ".join(texts), state="RECORDS_WAITING")
