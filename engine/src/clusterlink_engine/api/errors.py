"""Conversion of errors to gRPC status codes and the error details of `google.rpc`."""

from typing import NamedTuple

from google.rpc import error_details_pb2, status_pb2
from grpc import StatusCode

from clusterlink_engine.base.errors import (
    AlreadyExistsError,
    ClusterlinkError,
    FailedPreconditionError,
    InvalidArgumentError,
    KafkaError,
    LimitExceededError,
    NotFoundError,
    NotLeadingError,
    PermissionDeniedError,
    RequestError,
    StateError,
    TooManyCallsError,
    UnauthenticatedError,
    is_retriable,
)
from clusterlink_engine.base.printable import printable
from clusterlink_proto.rpc import DETAILS_KEY
from clusterlink_proto.stray_secrets import hide_private_keys

DOMAIN = "clusterlink.v1"


class FailedCall(NamedTuple):
    """Result of a call that failed: the arguments for `abort` of a gRPC context.

    Call `abort` outside the `except` block, and first set local variables that refer to the request to
    None. gRPC keeps the exception that `abort` raises in a reference cycle, and its traceback and
    context would keep the request until the next full garbage collection. Large requests are few
    objects, so hundreds of MiB of them can come before that.

    Attributes:
        code: gRPC status code.
        message: Text for people.
        metadata: Trailing metadata with the error details.
    """

    code: StatusCode
    message: str
    metadata: tuple[tuple[str, bytes], ...] = ()


_CODES: tuple[tuple[type[ClusterlinkError], StatusCode], ...] = (
    (InvalidArgumentError, StatusCode.INVALID_ARGUMENT),
    (NotFoundError, StatusCode.NOT_FOUND),
    (AlreadyExistsError, StatusCode.ALREADY_EXISTS),
    (LimitExceededError, StatusCode.RESOURCE_EXHAUSTED),
    (UnauthenticatedError, StatusCode.UNAUTHENTICATED),
    (PermissionDeniedError, StatusCode.PERMISSION_DENIED),
    (TooManyCallsError, StatusCode.RESOURCE_EXHAUSTED),
    (FailedPreconditionError, StatusCode.FAILED_PRECONDITION),
    (StateError, StatusCode.UNAVAILABLE),
    (NotLeadingError, StatusCode.UNAVAILABLE),
)


def code_of(error: ClusterlinkError) -> StatusCode:
    """Return the gRPC status code of an error."""
    if isinstance(error, KafkaError):
        return StatusCode.UNAVAILABLE if is_retriable(error) else StatusCode.FAILED_PRECONDITION
    return next((code for kind, code in _CODES if isinstance(error, kind)), StatusCode.INTERNAL)


def details_of(error: ClusterlinkError) -> tuple[tuple[str, bytes], ...]:
    """Return the trailing metadata of an error.

    It is a google.rpc.Status with ErrorInfo and, if a field is invalid, BadRequest.
    """
    text = hide_private_keys(str(error))
    details = [error_details_pb2.ErrorInfo(reason=error.reason, domain=DOMAIN, metadata=error.metadata)]
    if isinstance(error, RequestError) and error.field:
        violation = error_details_pb2.BadRequest.FieldViolation(
            field=printable(hide_private_keys(error.field)), description=text
        )
        details.append(error_details_pb2.BadRequest(field_violations=[violation]))
    status = status_pb2.Status(code=code_of(error).value[0], message=text)
    for detail in details:
        status.details.add().Pack(detail)
    return ((DETAILS_KEY, status.SerializeToString()),)


def refusal_of(error: ClusterlinkError) -> FailedCall:
    """Return the result of a call that failed with an error."""
    return FailedCall(code_of(error), hide_private_keys(str(error)), details_of(error))


def plain_error(refusal: FailedCall) -> dict[str, str]:
    """Return the code, reason, message and field of a refusal as plain data."""
    plain = {"code": refusal.code.name, "reason": "", "message": refusal.message, "field": ""}
    info, request = error_details_pb2.ErrorInfo(), error_details_pb2.BadRequest()
    for packed in status_pb2.Status.FromString(dict(refusal.metadata).get(DETAILS_KEY, b"")).details:
        if packed.Unpack(info):
            plain["reason"] = info.reason
        elif packed.Unpack(request):
            plain["field"] = request.field_violations[0].field
    return plain
