"""The data source `clusterlink_link_readiness`: whether a link could be failed over now."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import Context
from clusterlink_provider.framework.schema import Schema, computed, computed_objects, optional, required
from clusterlink_provider.resources.session import Session, require

_MAX_LIMIT: Final = 2**62

_FINDING: Final = {
    "code": computed("Stable name of the check, such as `LAG` or `PAUSED_TOPICS`.", cty.STRING),
    "status": computed("`READY`, `WARNING`, `NOT_READY` or `UNKNOWN`.", cty.STRING),
    "text": computed("What the check has found.", cty.STRING),
    "command": computed("Command that helps. Null if there is none.", cty.STRING),
    "names": computed("The topics, groups, users, ACLs or quotas concerned, at most 100.", cty.list_of(cty.STRING)),
    "ends_by_itself": computed("Whether it is `READY`, or ends without a change by a user, as a lag does.", cty.BOOL),
    "ignored": computed("Whether `ignore` names the check.", cty.BOOL),
}

_GROUP: Final = {
    "name": computed("Name of the group on the cluster of the mirror topics.", cty.STRING),
    "records_read_again": computed(
        "Records after the copied offsets of the group. It reads those again that it has read at the source; the others are "
        "its backlog. Null if unknown.",
        cty.NUMBER,
    ),
}


class LinkReadinessDataSource:
    """The readiness of a link for a failover."""

    type_name = "clusterlink_link_readiness"
    schema = Schema(
        description="Whether a link could be failed over now. It covers all mirror topics of the link, also automatic ones.",
        attributes={
            "link": required("Name of the link.", cty.STRING),
            "max_lag_seconds": optional("Longest lag that counts as ready. Default: 60.", cty.NUMBER),
            "max_lag_records": optional("Most missing records that count as ready. Default: any.", cty.NUMBER),
            "ignore": optional("Codes of checks that do not count for `ready` and `status`.", cty.set_of(cty.STRING)),
            "ready": computed("Whether `status` is `READY` or `WARNING`.", cty.BOOL),
            "status": computed(
                "Worst status of the findings: `NOT_READY`, `UNKNOWN`, `WARNING` or `READY`.", cty.STRING
            ),
            "records_at_risk": computed("Records that a failover would lose, as far as is known.", cty.NUMBER),
            "seconds_at_risk": computed("Time whose writes a failover could lose. Null if unknown.", cty.NUMBER),
            "findings": computed_objects("Results of the checks, the worst first.", _FINDING),
            "groups": computed_objects("Groups with copied offsets, at most 1000, the most affected first.", _GROUP),
        },
    )

    def read(self, context: Context[Session], config: Object) -> Object:
        """Return the findings."""
        request = v1.GetLinkReadinessRequest(
            link=config["link"],
            max_lag_ms=_limit(config["max_lag_seconds"], 1000),
            max_lag_records=_limit(config["max_lag_records"], 1),
            ignore=[code or "" for code in config["ignore"] or ()],
        )
        found = require(context).client.get_link_readiness(request)
        return {
            **config,
            "ready": found.status in (v1.READINESS_STATUS_READY, v1.READINESS_STATUS_WARNING),
            "status": _name(found.status),
            "records_at_risk": found.at_risk.records,
            "seconds_at_risk": None if found.at_risk.lag_ms < 0 else found.at_risk.lag_ms / 1000,
            "findings": [
                {
                    "code": finding.code,
                    "status": _name(finding.status),
                    "text": finding.text,
                    "command": finding.command or None,
                    "names": list(finding.names),
                    "ends_by_itself": finding.ends_by_itself,
                    "ignored": finding.ignored,
                }
                for finding in found.findings
            ],
            "groups": [
                {"name": group.name, "records_read_again": None if group.records < 0 else group.records}
                for group in found.groups
            ],
        }


def _limit(value: float | None, factor: int) -> int | None:
    """Convert a limit to a number that fits into the request. The engine rejects a negative one."""
    if value is None:
        return None
    return -1 if value < 0 else int(min(value * factor, _MAX_LIMIT))


def _name(status: v1.ReadinessStatus.ValueType) -> str:
    is_known = status in v1.ReadinessStatus.values()
    return v1.ReadinessStatus.Name(status).removeprefix("READINESS_STATUS_") if is_known else "UNKNOWN"
