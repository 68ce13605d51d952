"""The failover of all mirror topics of a link before it is destroyed."""

import time
from typing import Final

from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb
from clusterlink_provider.framework.diagnostics import DiagnosticError, sentence
from clusterlink_provider.resources.following import UNFINISHED, carry_out, waits_for
from clusterlink_provider.resources.session import Session

_RETRY_SECONDS: Final = 0.5
# The mirror topic is being created or deleted. After that, it can be failed over or no longer exists.
_NOT_READY: Final = "MIRROR_TOPIC_NOT_READY"
# States in which nothing was copied yet.
EMPTY: Final = (v1.MIRROR_TOPIC_STATE_CREATING, v1.MIRROR_TOPIC_STATE_PENDING_SETUP_FOR_RESTORE)


def fail_over_link(session: Session, link: str, deadline: float) -> None:
    """Fail over all mirror topics of a link, and wait until each is STOPPED. It continues what an earlier call began.

    Raises:
        DiagnosticError: The engine refused, or a mirror topic was not STOPPED in time. Mirror
            topics that are STOPPED already stay so.
    """
    while True:
        results = carry_out(session, Verb.FAILOVER, link, (), {}, deadline)
        left = [result for result in results if not _is_settled(session, result, deadline)]
        if not left:
            return
        first = next((result for result in left if result.reason != _NOT_READY), None)
        if first is not None or time.monotonic() >= deadline or session.client.wait(_RETRY_SECONDS):
            raise _not_stopped(link, first or left[0])


def _is_settled(session: Session, result: v1.MirrorTopicResult, deadline: float) -> bool:
    """Return whether a mirror topic needs no failover any more.

    If nothing was copied yet and the engine says what it waits for, the source may be gone for good. Such a mirror topic is
    deleted instead, because there is nothing to fail over to.
    """
    topic = result.mirror_topic
    if result.reason == _NOT_READY and topic.state in EMPTY and topic.state_detail:
        # If it has become ACTIVE just now, KEEP_TOPIC leaves the topic as it is.
        seconds = max(deadline - time.monotonic(), _RETRY_SECONDS)
        session.client.delete_mirror_topic(topic.name, topic.link, v1.TOPIC_DISPOSAL_KEEP_TOPIC, seconds=seconds)
        return True
    return result.reason in ("", "MIRROR_TOPIC_NOT_FOUND")


def _not_stopped(link: str, result: v1.MirrorTopicResult) -> DiagnosticError:
    failover = f'The failover of {link}/{result.name} (on_destroy = "FAILOVER")'
    if result.reason == UNFINISHED:
        return DiagnosticError.of(
            "Mirror topic is not stopped yet",
            f"{failover} is not finished yet. Still waiting: {waits_for(result)} The engine continues, and the link is kept. "
            "Destroy again to wait longer.",
        )
    return DiagnosticError.of(
        "Mirror topic was not failed over", f"{failover} has failed, so the link is kept. {sentence(result.message)}"
    )
