"""Errors as clients of Kafka REST v3 expect them. No I/O.

Confluent's Terraform provider repeats a request after 429 and 5xx, except 501, and forgets a resource
after 404. So only faults that pass get the former, and only a missing object gets the latter.
"""

from http import HTTPStatus
from typing import NamedTuple

from grpc import StatusCode

from clusterlink_engine.api.errors import FailedCall, plain_error


class RefusedError(Exception):
    """A method of the API has refused a request, or the translation has none for it."""

    def __init__(self, refusal: FailedCall) -> None:
        super().__init__(refusal.message)
        self.refusal = refusal


class ErrorResponse(NamedTuple):
    """Status and content of the response to a request that failed."""

    status: HTTPStatus
    error_code: int
    message: str


MALFORMED = "MALFORMED_REQUEST"
UNKNOWN_TOPIC = "UNKNOWN_TOPIC"

_INVALID, _FORBIDDEN = (HTTPStatus.BAD_REQUEST, 40002), (HTTPStatus.FORBIDDEN, 40301)
_EXISTS, _UNAVAILABLE = (HTTPStatus.CONFLICT, 409), (HTTPStatus.SERVICE_UNAVAILABLE, 50003)
_MISSING, _INTERNAL = (HTTPStatus.NOT_FOUND, 404), (HTTPStatus.INTERNAL_SERVER_ERROR, 500)

_BY_CODE = {
    StatusCode.INVALID_ARGUMENT: _INVALID,
    StatusCode.FAILED_PRECONDITION: _INVALID,
    StatusCode.ALREADY_EXISTS: _INVALID,
    StatusCode.RESOURCE_EXHAUSTED: _INVALID,
    StatusCode.UNAUTHENTICATED: (HTTPStatus.UNAUTHORIZED, 40101),
    StatusCode.PERMISSION_DENIED: _FORBIDDEN,
    StatusCode.NOT_FOUND: _MISSING,
    StatusCode.UNIMPLEMENTED: (HTTPStatus.NOT_IMPLEMENTED, 501),
    StatusCode.UNAVAILABLE: _UNAVAILABLE,
    StatusCode.DEADLINE_EXCEEDED: _UNAVAILABLE,
}

# These take precedence. The result for one of many mirror topics has a reason, but no code.
_BY_REASON = {
    MALFORMED: (HTTPStatus.BAD_REQUEST, 400),
    UNKNOWN_TOPIC: (HTTPStatus.NOT_FOUND, 40403),
    "LINK_HAS_MIRROR_TOPICS": _FORBIDDEN,
    "LINK_EXISTS": _EXISTS,
    "MIRROR_TOPIC_EXISTS": _EXISTS,
    "MIRROR_TOPIC_NOT_FOUND": _MISSING,
    "TOO_MANY_CALLS": (HTTPStatus.TOO_MANY_REQUESTS, 429),
    "STATE_UNAVAILABLE": _UNAVAILABLE,
    "INTERNAL": _INTERNAL,
}


def failure_of(refusal: FailedCall) -> ErrorResponse:
    """Translate the error of a call."""
    return _failure(plain_error(refusal)["reason"], refusal.message, _BY_CODE.get(refusal.code, _INTERNAL))


def failure_of_result(reason: str, message: str, *, is_transient: bool = False) -> ErrorResponse:
    """Translate the error of one mirror topic in a change. If it `is_transient`, the client is to repeat its request."""
    return _failure(reason, message, _UNAVAILABLE if is_transient else _INVALID)


def _failure(reason: str, message: str, otherwise: tuple[HTTPStatus, int]) -> ErrorResponse:
    if reason == "LINK_NOT_FOUND":  # Confluent's migration tool kcp looks for these words.
        message = f"The cluster link does not exist. {message}"
    return ErrorResponse(*_BY_REASON.get(reason, otherwise), f"{message} ({reason})" if reason else message)
