"""The method GetLinkReadiness."""

from clusterlink_engine.api.convert_mirrors import affected_group, mirror_lag
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.base.printable import printable
from clusterlink_engine.checks.facts.move import MaxLag
from clusterlink_engine.checks.finding import MAX_TEXT, Finding, Severity
from clusterlink_engine.checks.selection import GATHERED, RULES
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model.lag import combined
from clusterlink_engine.operations.previews import WAIT_SECONDS
from clusterlink_proto import v1

_CODES = sorted({code for rule in RULES if rule.kind in GATHERED["link readiness"] for code in rule.codes})

_STATUSES = {
    Severity.OK: v1.READINESS_STATUS_READY,
    Severity.WARNING: v1.READINESS_STATUS_WARNING,
    Severity.UNKNOWN: v1.READINESS_STATUS_UNKNOWN,
    Severity.ERROR: v1.READINESS_STATUS_NOT_READY,
}

_MAX_GROUPS = 1000
_MAX_NAMES = 100


async def get_link_readiness(leader: Leader, request: v1.GetLinkReadinessRequest) -> v1.LinkReadiness:
    """Return the readiness of a link.

    Raises:
        NotFoundError: The link does not exist.
        InvalidArgumentError: A limit is negative, or a code is unknown.
    """
    for field in ("max_lag_ms", "max_lag_records"):
        if getattr(request, field) < 0:
            raise InvalidArgumentError(f"`{field}` is negative; use 0 or more.", field=field)
    if unknown := sorted(set(request.ignore) - set(_CODES)):
        raise InvalidArgumentError(
            f'The check "{printable(unknown[0], 50)}" is unknown; use some of {", ".join(_CODES)}.', field="ignore"
        )
    max_lag = MaxLag(
        request.max_lag_ms if request.HasField("max_lag_ms") else MaxLag().milliseconds,
        request.max_lag_records if request.HasField("max_lag_records") else None,
    )
    facts, findings = await leader.readiness.report(request.link, max_lag, WAIT_SECONDS)
    groups = sorted(facts.copied_groups, key=lambda group: (not group.may_skip, -group.records, group.name))
    return v1.LinkReadiness(
        link=request.link,
        status=_STATUSES[
            max((found.severity for found in findings if found.code not in request.ignore), default=Severity.OK)
        ],
        findings=[
            readiness_finding(request.link, found, is_ignored=found.code in request.ignore) for found in findings
        ],
        at_risk=mirror_lag(combined(topic.lag for topic in facts.topics), now_ms()),
        groups=map(affected_group, groups[:_MAX_GROUPS]),
        group_count=len(groups),
        mirror_topic_count=len(facts.topics),
    )


def readiness_finding(link: str, finding: Finding, *, is_ignored: bool = False) -> v1.ReadinessFinding:
    """Describe a finding of the readiness check."""
    return v1.ReadinessFinding(
        link=link,
        code=finding.code,
        status=_STATUSES[finding.severity],
        text=printable(finding.text, MAX_TEXT),
        command=finding.command,
        names=map(printable, finding.subject[:_MAX_NAMES]),
        name_count=len(finding.subject),
        age_ms=round(finding.age * 1000),
        ignored=is_ignored,
        ends_by_itself=finding.ends_by_itself,
    )
