"""The method GetLinkReadiness, and its findings in the preview of a failover."""

import asyncio
import time
from collections import defaultdict
from collections.abc import Iterable

from clusterlink_engine.api.convert_mirrors import affected_group, mirror_lag
from clusterlink_engine.errors import InvalidArgumentError, NotFoundError
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.lifecycle.readiness.facts import Code, Finding, Limits, Status
from clusterlink_engine.lifecycle.readiness.rules import overall
from clusterlink_engine.model.lag import combined
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.printable import printable
from clusterlink_proto import v1

# Time for which a caller waits for the clusters. A failover must hardly be delayed by a source that hangs.
_WAIT_SECONDS, _PREVIEW_SECONDS = 4.0, 0.7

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
    if unknown := sorted(set(request.ignore) - set(Code)):
        raise InvalidArgumentError(
            f'The check "{printable(unknown[0], 50)}" is unknown; use some of {", ".join(Code)}.', field="ignore"
        )
    limits = Limits(
        request.max_lag_ms if request.HasField("max_lag_ms") else Limits().milliseconds,
        request.max_lag_records if request.HasField("max_lag_records") else None,
    )
    facts, findings = await leader.readiness.report(request.link, limits, _WAIT_SECONDS)
    groups = sorted(facts.copied_groups, key=lambda group: (not group.may_skip, -group.records, group.name))
    return v1.LinkReadiness(
        link=request.link,
        status=_status(overall(findings, request.ignore)),
        findings=[_finding(request.link, one, is_ignored=one.code in request.ignore) for one in findings],
        at_risk=mirror_lag(combined(one.lag for one in facts.topics), time.time_ns() // 1_000_000),
        groups=map(affected_group, groups[:_MAX_GROUPS]),
        group_count=len(groups),
        mirror_topic_count=len(facts.topics),
    )


async def preview_findings(leader: Leader, mirrors: Iterable[MirrorTopic]) -> list[v1.ReadinessFinding]:
    """Return the findings for a failover of some mirror topics, by link."""
    names: defaultdict[str, set[str]] = defaultdict(set)
    for mirror in mirrors:
        names[mirror.link].add(mirror.name)

    async def of(link: str) -> list[v1.ReadinessFinding]:
        try:
            report = await leader.readiness.report(link, Limits(), _PREVIEW_SECONDS, names[link])
        except NotFoundError:
            return []  # The link was deleted in the meantime.
        return [_finding(link, one) for one in report.findings if report.facts.topics]

    return [finding for found in await asyncio.gather(*map(of, sorted(names))) for finding in found]


def _finding(link: str, finding: Finding, *, is_ignored: bool = False) -> v1.ReadinessFinding:
    return v1.ReadinessFinding(
        link=link,
        code=finding.code,
        status=_status(finding.status),
        text=printable(finding.text),
        command=finding.command,
        names=map(printable, finding.names[:_MAX_NAMES]),
        name_count=len(finding.names),
        age_ms=round(finding.age * 1000),
        ignored=is_ignored,
    )


def _status(status: Status) -> v1.ReadinessStatus.ValueType:
    return v1.ReadinessStatus.Value(f"READINESS_STATUS_{status.name}")
