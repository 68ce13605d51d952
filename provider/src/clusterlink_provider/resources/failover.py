"""Waiting for a promote or failover, and the failover of all mirror topics of a link."""

import time
from typing import Final

import grpc

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework.diagnostics import DiagnosticError, sentence
from clusterlink_provider.resources.session import Session

_LOOK_SECONDS: Final = 0.5
# The mirror topic is being created or deleted. After that, it can be failed over or no longer exists.
_NOT_READY: Final = "MIRROR_TOPIC_NOT_READY"
# States in which nothing was copied yet.
EMPTY: Final = (v1.MIRROR_TOPIC_STATE_CREATING, v1.MIRROR_TOPIC_STATE_PENDING_SETUP_FOR_RESTORE)


def wait_until_stopped(session: Session, topic: v1.MirrorTopic, deadline: float) -> v1.MirrorTopic:
    """Poll a mirror topic until it is STOPPED or no longer being stopped, the deadline has passed, or the user asks to stop.

    Args:
        session: Session with the engine.
        topic: Last known mirror topic.
        deadline: End of the wait, in the time of `time.monotonic`.

    Returns:
        The mirror topic as it was last read.
    """
    while not _is_stopped(topic) and topic.stop and time.monotonic() < deadline:
        is_interrupted = session.client.wait(_LOOK_SECONDS)
        topic = session.client.get_mirror_topic(topic.name, topic.link) or topic
        if is_interrupted:
            break
    return topic


def fail_over_link(session: Session, link: str, deadline: float) -> None:
    """Fail over all mirror topics of a link, including new ones, and wait until each is STOPPED.

    It can be called again after any error, because it continues what an earlier call began.

    Raises:
        DiagnosticError: The engine refused, or a mirror topic was not STOPPED in time. Mirror
            topics that are STOPPED already stay so.
    """
    is_again = False
    while live := [topic for topic in session.client.list_mirror_topics(link) if not _is_stopped(topic)]:
        # Stop at the deadline even if the link keeps creating mirror topics.
        if is_again and (time.monotonic() >= deadline or session.client.wait(_LOOK_SECONDS)):
            _require_stopped(live[0])
        is_again = True
        for topic in live:
            _begin(session, topic, deadline)
        for topic in live:
            found = session.client.get_mirror_topic(topic.name, link)
            if found is not None:
                _require_stopped(wait_until_stopped(session, found, deadline))


def _begin(session: Session, topic: v1.MirrorTopic, deadline: float) -> None:
    """Begin to fail a mirror topic over.

    If nothing was copied yet and the engine says what it waits for, the source may be gone for good. Such a mirror topic is
    deleted instead, because there is nothing to fail over to.
    """
    stop = v1.MIRROR_TOPIC_STOP_FAILOVER
    while topic.stop != stop:
        seconds = max(deadline - time.monotonic(), _LOOK_SECONDS)
        try:
            session.client.stop_mirror_topic(topic.name, topic.link, stop, seconds=seconds)
        except EngineError as error:
            if error.code is grpc.StatusCode.NOT_FOUND:
                return
            is_over = time.monotonic() >= deadline or session.client.wait(_LOOK_SECONDS)
            if error.reason != _NOT_READY or is_over:
                raise
            found = session.client.get_mirror_topic(topic.name, topic.link)
            if found is not None and found.state in EMPTY and found.state_detail:
                # If it has become ACTIVE just now, KEEP_TOPIC leaves the topic as it is.
                session.client.delete_mirror_topic(
                    topic.name, topic.link, v1.TOPIC_DISPOSAL_KEEP_TOPIC, seconds=seconds
                )
                return
        else:
            return


def _require_stopped(topic: v1.MirrorTopic) -> None:
    if not _is_stopped(topic):
        raise DiagnosticError.of(
            "Mirror topic is not stopped yet",
            f'The failover of {topic.link}/{topic.name} (on_destroy = "FAILOVER") is not finished yet. Still waiting: '
            f"{waits_for(topic)} The engine continues, and the link is kept. Destroy again to wait longer.",
        )


def waits_for(topic: v1.MirrorTopic) -> str:
    """Return what the engine waits for, as a sentence that follows "Still waiting:"."""
    return sentence(topic.state_detail or "the engine does not say for what")


def _is_stopped(topic: v1.MirrorTopic) -> bool:
    return topic.state == v1.MIRROR_TOPIC_STATE_STOPPED
