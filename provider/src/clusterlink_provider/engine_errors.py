"""The errors of calls to the engine, with their messages for the user."""

import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final, TypeVar

import grpc

from clusterlink_proto import rpc, v1
from clusterlink_proto.channel import NoAddressError, Tls, is_tls_failure, proxy_advice, why_refused, why_unreachable
from clusterlink_provider.framework import paths
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics, sentence
from clusterlink_provider.framework.paths import Path

T = TypeVar("T")
_log = logging.getLogger(__name__)

# Reasons that disappear without help: the engine did not respond at all, has no leader yet, or
# cannot write its state at the moment.
_PASSING_REASONS: Final = frozenset({"", "NO_LEADER", "STATE_UNAVAILABLE"})
# Reasons after which the same request is sent again. That of an unfinished change then waits for its end.
_REPEATED_REASONS: Final = frozenset({"TOO_MANY_CALLS", "UNFINISHED"})
# Longer messages are cut, because they are not meant for people.
_MESSAGE_LIMIT: Final = 2000
# With these codes, the engine has certainly not made the change.
_DEFINITE: Final = frozenset(
    {
        grpc.StatusCode.INVALID_ARGUMENT,
        grpc.StatusCode.ALREADY_EXISTS,
        grpc.StatusCode.NOT_FOUND,
        grpc.StatusCode.FAILED_PRECONDITION,
        grpc.StatusCode.RESOURCE_EXHAUSTED,
        grpc.StatusCode.OUT_OF_RANGE,
        grpc.StatusCode.UNIMPLEMENTED,
        grpc.StatusCode.PERMISSION_DENIED,
        grpc.StatusCode.UNAUTHENTICATED,
    }
)


_CODE = "\n\nError code: "


def _before_code(detail: str, note: str) -> str:
    text, separator, code = detail.partition(_CODE)
    return f"{text} {note}{separator}{code}"


class EngineError(DiagnosticError):
    """A call to the engine failed.

    Attributes:
        code: gRPC status code.
        reason: Stable error code of the engine; empty if the engine itself did not respond.
        message: Explanation from the engine.
        command: Command line that solves the problem; empty if there is none.
        kafka_error: Kafka's name of the error with which a broker has refused; empty if none has.
    """

    def __init__(
        self,
        code: grpc.StatusCode,
        reason: str,
        message: str,
        diagnostics: Diagnostics,
        command: str = "",
        kafka_error: str = "",
    ) -> None:
        super().__init__(diagnostics)
        self.code = code
        self.reason = reason
        self.message = message
        self.command = command
        self.kafka_error = kafka_error

    def with_note(self, note: str) -> "EngineError":
        """Return the same error with one more sentence."""
        noted = Diagnostics([replace(item, detail=_before_code(item.detail, note)) for item in self.diagnostics])
        return EngineError(
            self.code, self.reason, f"{sentence(self.message)} {note}", noted, self.command, self.kafka_error
        )

    @property
    def changed_nothing(self) -> bool:
        """Whether the call certainly changed nothing."""
        return self.code in _DEFINITE

    @property
    def is_unreachable(self) -> bool:
        """Whether the engine, or a cluster behind it, could not be reached in time."""
        return self.code in {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED}

    @property
    def is_engine_away(self) -> bool:
        """Whether the engine itself did not respond, or is not ready yet."""
        return self.is_unreachable and self.reason in _PASSING_REASONS

    @property
    def is_transient(self) -> bool:
        """Whether the same call may succeed a moment later."""
        # If the engine sent another reason, it is running, and the cluster behind it will not be
        # back within a second.
        is_passing = self.code is grpc.StatusCode.UNAVAILABLE and self.reason in _PASSING_REASONS
        return (is_passing and not is_tls_failure(self.message)) or self.reason in _REPEATED_REASONS


def explain(
    failure: grpc.RpcError,
    action: str,
    seconds: float,
    *,
    endpoint: str,
    tls: Tls | None,
    has_token: bool,
    proxy: str = "",
) -> EngineError:
    """Return the error for a failed call that had a time limit of `seconds`."""
    # Every error of a call on a channel is also a Call, although the type does not say so.
    call: Any = failure
    code, message = call.code(), call.details() or ""
    reason, about, fields = _details(call.trailing_metadata())
    command, about_proxy = about.get("command", ""), proxy_advice(endpoint, proxy, "Set `proxy_url` in the provider.")
    diagnostics = Diagnostics()
    if isinstance(failure, NoAddressError) and not reason:
        diagnostics.error(
            "Cannot reach the engine",
            f"The provider could not {action}: {message}. Check that the engine runs (`clusterlink serve`), and the "
            f"provider's `endpoint` or CLUSTERLINK_ENDPOINT, and `tls`.{about_proxy}",
        )
    elif code is grpc.StatusCode.UNAVAILABLE and not reason:
        message = message.rsplit("last error: ", 1)[-1]
        if refused := why_refused(message, tls):
            diagnostics.error(
                "Cannot connect securely to the engine",
                f"The provider could not connect to the engine at {endpoint} to {action}: {refused}. Check the "
                "provider's `tls` settings.",
            )
        else:
            diagnostics.error(
                "Cannot reach the engine",
                f"The provider could not connect to the engine at {endpoint} to {action}: "
                f"{sentence(why_unreachable(message) or message)} Check that the engine runs (`clusterlink serve`), "
                f"and that the provider's `endpoint` or CLUSTERLINK_ENDPOINT is its address.{about_proxy}",
            )
    elif code is grpc.StatusCode.DEADLINE_EXCEEDED and not reason:
        diagnostics.error(
            "Engine did not finish in time",
            f"The engine at {endpoint} did not {action} within {seconds:g} s. It may still finish: the next plan "
            "shows the result. To wait longer, raise the value in `timeouts`.",
        )
    elif code is grpc.StatusCode.UNAUTHENTICATED:
        advice = (
            "Check the provider's `token` or CLUSTERLINK_TOKEN."
            if has_token
            else "The provider has no token: set `token` or CLUSTERLINK_TOKEN."
        )
        diagnostics.error(
            "Authentication failed",
            f"The engine at {endpoint} rejected the request to {action}: {sentence(message)} {advice}",
        )
    else:
        title = f"Cannot {action}"
        for path, description in fields or [((), message)]:
            detail = with_command(_detail(message, description), command)
            diagnostics.error(title, f"{detail}{_CODE}{reason or code.name}.", path)
    return EngineError(code, reason, message, diagnostics, command, about.get("kafka_error", ""))


def error_of_result(result: v1.MirrorTopicResult, action: str) -> EngineError | None:
    """Return the error in the result for one mirror topic, or None. A result has no status code, so its reason decides."""
    if not result.reason:
        return None
    if result.reason in ("MIRROR_TOPIC_NOT_FOUND", "LINK_NOT_FOUND"):
        code = grpc.StatusCode.NOT_FOUND
    elif result.is_pending or result.reason in _PASSING_REASONS:
        code = grpc.StatusCode.UNAVAILABLE
    else:
        code = grpc.StatusCode.FAILED_PRECONDITION
    diagnostics = Diagnostics()
    diagnostics.error(f"Cannot {action}", f"{_detail(result.message, '')}{_CODE}{result.reason:.100}.")
    return EngineError(code, result.reason, result.message, diagnostics)


def try_read(read: Callable[[], T | None], otherwise: T | None = None) -> T | None:
    """Read while another error is handled.

    Return `otherwise` if that fails, so the first error is shown.
    """
    try:
        return read()
    except EngineError as error:
        _log.warning("could not read the state after an error: %s", error)
        return otherwise


def with_command(text: str, command: str) -> str:
    """Add a command line to a text, if there is one. Terraform does not wrap indented lines."""
    return f"{text}\n\n    {command}" if command else text


def _detail(message: str, description: str) -> str:
    text = message[:_MESSAGE_LIMIT] or description[:_MESSAGE_LIMIT] or "The engine returned no message."
    if description and description[:_MESSAGE_LIMIT] not in text:
        text = f"{text} ({description[:_MESSAGE_LIMIT]})"
    return text


def _details(metadata: Any) -> tuple[str, dict[str, str], list[tuple[Path, str]]]:
    """Return the reason, further facts by name, and the fields at fault, as far as the trailing metadata is readable."""
    data = next((value for key, value in metadata or () if key == rpc.DETAILS_KEY), None)
    if data is None:
        return "", {}, []
    # Import only after an error, because these classes slow down each start by several
    # milliseconds.
    from google.protobuf.message import DecodeError
    from google.rpc import error_details_pb2, status_pb2

    reason = ""
    about: dict[str, str] = {}
    fields: list[tuple[Path, str]] = []
    try:
        for detail in status_pb2.Status.FromString(data).details:
            info, bad_request = error_details_pb2.ErrorInfo(), error_details_pb2.BadRequest()
            if detail.Unpack(info):
                reason, about = info.reason, dict(info.metadata)
            elif detail.Unpack(bad_request):
                # The first step is the message in the request (`link`, `mirror_topic`), which is
                # the resource itself.
                fields = [(paths.parse(item.field)[1:], item.description) for item in bad_request.field_violations]
    except DecodeError:
        _log.warning("could not decode the details of an error from the engine")
    return reason, about, fields
