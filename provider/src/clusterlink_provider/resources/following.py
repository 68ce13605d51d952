"""Operations of the engine that an apply carries out. Only the engine judges how far they are."""

import time
from collections.abc import Mapping, Sequence
from typing import Any, Final

import grpc

from clusterlink_proto import follow, v1
from clusterlink_proto.operations import messages
from clusterlink_proto.operations.table import OPERATIONS, Verb
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework.diagnostics import sentence
from clusterlink_provider.resources.session import Session

UNFINISHED: Final = "UNFINISHED"


def carry_out(
    session: Session, verb: Verb, link: str, names: Sequence[str], options: Mapping[str, Any], deadline: float
) -> list[v1.MirrorTopicResult]:
    """Start an operation, and follow it until it has ended, the deadline has passed, or the user asks to stop.

    Without names, it is for all mirror topics of the link. `deadline` is in the time of `time.monotonic`.

    Raises:
        EngineError: The engine has refused the operation as a whole, or does not respond.
    """

    def pause(seconds: float) -> bool:
        return (
            not session.client.wait(min(seconds, max(deadline - time.monotonic(), 0))) and time.monotonic() < deadline
        )

    request = messages.preview_request(OPERATIONS[verb], link, names, options)
    request.use_latest_preview = True
    preview = session.client.preview_operation(request)
    follower = follow.Follower(request, preview, session.client.call_operation, code_of)
    for _ in follower.follow(pause):  # Terraform shows no progress of a resource.
        pass
    return list(follower.operation.changes.results)


def waits_for(result: v1.MirrorTopicResult) -> str:
    """Return what the engine waits for, as a sentence that follows "Still waiting:"."""
    return sentence(result.message or "the engine does not say for what")


def code_of(error: Exception) -> grpc.StatusCode | None:
    """Return the status code of an error for a `Follower`."""
    if not isinstance(error, EngineError):
        return None
    if error.is_engine_away:
        return grpc.StatusCode.UNAVAILABLE
    return None if error.is_unreachable else error.code
