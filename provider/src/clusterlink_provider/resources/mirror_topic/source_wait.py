"""The creation of a mirror topic, which waits for its source topic and for an adoption."""

import time
import uuid
from typing import Final

from clusterlink_proto import v1
from clusterlink_proto.suggestions import similar
from clusterlink_provider.engine_errors import EngineError, try_read
from clusterlink_provider.framework.diagnostics import DiagnosticError, sentence
from clusterlink_provider.resources.late_arrivals import SOURCE_TOPIC_NOT_FOUND, when_arrived
from clusterlink_provider.resources.session import Session

_LOOK_SECONDS: Final = 1.0
_RESPONSE_SECONDS: Final = 15.0

# A suggestion takes a list of all topics, and up to a second. Many missing topics are rarely typing errors.
_MAX_SUGGESTIONS: Final = 3
_LIST_SECONDS: Final = 3.0


def is_compared(topic: v1.MirrorTopic) -> bool:
    """Return whether the engine still compares an existing topic with its source."""
    return topic.state == v1.MIRROR_TOPIC_STATE_CREATING and bool(topic.topic_id)


def suggestion(session: Session, link: str, topic: str) -> str:
    """Return a space and a question if the remote cluster has a topic with a similar name, or an empty text."""
    if session.missing_sources.add(link) > _MAX_SUGGESTIONS:
        return ""
    return similar(topic, try_read(lambda: session.client.list_source_topics(link, seconds=_LIST_SECONDS)) or ())


def create(session: Session, wanted: v1.MirrorTopic, seconds: float, *, adopt: bool = False) -> v1.MirrorTopic:
    """Create a mirror topic. If its source topic does not exist, wait for the topic. Also wait for an adoption.

    Args:
        session: Session with the engine.
        wanted: Mirror topic to create.
        seconds: Time limit for everything.
        adopt: Whether an existing topic may become the mirror.

    Raises:
        DiagnosticError: The source topic did not appear in time, or the user asked to stop. Nothing
            was created.
        EngineError: The engine refused the mirror topic for another reason, or did not respond.
    """
    token = str(uuid.uuid4())
    deadline = time.monotonic() + seconds

    def call(left: float) -> v1.MirrorTopic:
        return session.client.create_mirror_topic(wanted, token=token, seconds=left, adopt=adopt)

    try:
        topic = when_arrived(session, call, seconds)
    except EngineError as error:
        if error.reason == SOURCE_TOPIC_NOT_FOUND:
            raise _missing(error) from error
        raise
    # The engine responds after some seconds of a comparison. The same request waits again, or gets the refusal.
    while (
        is_compared(topic)
        and deadline - time.monotonic() >= _RESPONSE_SECONDS
        and not session.client.wait(_LOOK_SECONDS)
    ):
        topic = call(deadline - time.monotonic())
    return topic


def _missing(error: EngineError) -> DiagnosticError:
    return DiagnosticError.of(
        "Source topic does not exist",
        f"{sentence(error.message)} If a resource of this configuration creates the topic, refer to that resource in "
        "`source_topic` or `depends_on`, so that Terraform creates the topic first.",
        ("source_topic",),
    )
