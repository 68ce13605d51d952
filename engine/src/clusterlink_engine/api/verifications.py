"""API methods that compare mirror topics with their sources."""

from collections.abc import Mapping
from itertools import islice

from clusterlink_engine.api.calls import Method
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.lifecycle.verifications import MAX_DETAILS, Verification, Verifications, Wanted
from clusterlink_engine.schemas.comparison import SchemaReport
from clusterlink_proto import v1

_DAY_MS = 86_400_000
_MAX_DAYS = 7


def verification_methods(verifications: Verifications) -> Mapping[str, Method]:
    """Return the methods by name."""

    async def start(request: v1.VerifyMirrorTopicsRequest) -> v1.Verification:
        found = await verifications.start(_wanted(request), request.id, validate_only=request.validate_only)
        response = _message(found)
        if request.validate_only:
            response.ClearField("id")
            response.ClearField("state")
        return response

    async def get(request: v1.GetVerificationRequest) -> v1.Verification:
        return _message(verifications.get(request.id))

    async def cancel(request: v1.CancelVerificationRequest) -> v1.Verification:
        return _message(await verifications.cancel(request.id))

    return {"VerifyMirrorTopics": start, "GetVerification": get, "CancelVerification": cancel}


def _wanted(request: v1.VerifyMirrorTopicsRequest) -> Wanted:
    if not 0 <= request.sample_percent <= 100:  # also refuses NaN
        raise InvalidArgumentError(
            f"sample_percent is {request.sample_percent:g}; use a number up to 100.", field="sample_percent"
        )
    if not 0 <= request.timeout_ms <= _MAX_DAYS * _DAY_MS:
        raise InvalidArgumentError(
            f"timeout_ms is {request.timeout_ms}; use at most {_MAX_DAYS * _DAY_MS} ({_MAX_DAYS} days).",
            field="timeout_ms",
        )
    return Wanted(
        link=request.link,
        names=tuple(request.names),
        sample=request.sample_percent or 100.0,
        at_rest=request.at_rest,
        strict=request.strict,
        seconds=(request.timeout_ms or _DAY_MS) / 1000,
    )


def _message(found: Verification) -> v1.Verification:
    return v1.Verification(
        id=found.id,
        link=found.wanted.link,
        state=v1.VerificationState.Value(f"VERIFICATION_STATE_{found.result}"),
        detail=found.detail,
        mirror_topic_count=len(found.names),
        offset_count=found.offsets,
        compared_count=found.compared,
        current=found.current,
        records_compared=found.records,
        lag=found.lag,
        difference_count=found.count,
        differences=[
            v1.RecordDifference(mirror_topic=name, partition=partition, **difference)
            for name, partition, difference in found.differences
        ],
        schemas=None if found.schemas is None else schema_message(found.schemas),
        not_compared_count=len(found.uncompared),
        not_compared=[
            v1.NotCompared(mirror_topic=name, reason=reason)
            for name, reason in islice(found.uncompared.items(), MAX_DETAILS)
        ],
    )


def schema_message(report: SchemaReport) -> v1.SchemaVerification:
    """Convert the result for the schema registries."""
    return v1.SchemaVerification(
        versions_compared=report.versions,
        difference_count=len(report.differences),
        differences=report.differences[:MAX_DETAILS],
    )
