"""The creation of a mirror topic whose source topic may not exist yet.

The same run can create the source topic, with another provider or by a script. Terraform only keeps
the order if the configuration refers from one resource to the other, so apply waits for the topic.
"""

import time
import uuid
from typing import Final

from clusterlink_proto import v1
from clusterlink_proto.suggestions import similar
from clusterlink_provider.engine_errors import EngineError, try_read
from clusterlink_provider.framework.diagnostics import DiagnosticError, sentence
from clusterlink_provider.resources.session import Session

# The engine's error code for a source topic that does not exist, or that the link may not describe.
SOURCE_TOPIC_NOT_FOUND: Final = "SOURCE_TOPIC_NOT_FOUND"

# Terraform works on ten resources at a time, and a waiting one takes the place of the resource that
# would create the topic. So after one topic has not appeared, the others get less time. That also
# makes a run short whose source topics are all missing.
WAIT_SECONDS: Final = 30.0
_LATER_WAIT_SECONDS: Final = 3.0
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
    started = time.monotonic()
    timeout = min(_LATER_WAIT_SECONDS if session.source_was_missing else WAIT_SECONDS, seconds)
    while True:
        left = started + seconds - time.monotonic()
        try:
            topic = session.client.create_mirror_topic(
                wanted, token=token, seconds=max(left, _LOOK_SECONDS), adopt=adopt
            )
            # The engine responds after some seconds of a comparison. The same request waits again, or gets the refusal.
            if (
                not is_compared(topic)
                or started + seconds - time.monotonic() < _RESPONSE_SECONDS
                or session.client.wait(_LOOK_SECONDS)
            ):
                return topic
        except EngineError as error:
            if error.reason != SOURCE_TOPIC_NOT_FOUND:
                raise
            left = started + timeout - time.monotonic()
            if left <= 0:
                session.source_was_missing = True
                raise _missing(error, f"Apply waited {timeout:g} s for it.") from error
            if session.client.wait(min(left, _LOOK_SECONDS)):
                raise _missing(error, "Apply was interrupted while it waited for the topic.") from error


def _missing(error: EngineError, end: str) -> DiagnosticError:
    return DiagnosticError.of(
        "Source topic does not exist",
        f"{sentence(error.message)} {end} If a resource of this configuration creates the topic, refer to that resource in "
        "`source_topic` or `depends_on`, so that Terraform creates the topic first.",
        ("source_topic",),
    )
