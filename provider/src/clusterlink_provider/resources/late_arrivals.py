"""Wait for what the same apply has just created: a topic, a user or a permission.

Terraform keeps the order only if one resource refers to the other. And even then, brokers can learn of a user or an ACL
long after its resource is complete.
"""

import time
from collections.abc import Callable
from typing import Final, NamedTuple, TypeVar

from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.resources.session import Session

T = TypeVar("T")

# The engine's error code for a source topic that does not exist, or that the link may not describe.
SOURCE_TOPIC_NOT_FOUND: Final = "SOURCE_TOPIC_NOT_FOUND"

_LOOK_SECONDS: Final = 1.0

# Terraform works on ten resources at a time, and a waiting one takes the place of the resource that would create the
# object. So after one has not arrived, the others get less time. That also makes a run short in which all are missing.
_LATER_SECONDS: Final = 3.0


class Awaited(NamedTuple):
    """Kind of object that can be late, the time that it gets, and the factor by which the pauses grow."""

    noun: str
    seconds: float
    backoff: float = 1.0


TOPIC: Final = Awaited("topic", 30.0)
LOGIN: Final = Awaited("login", 60.0, backoff=2.5)  # A directory locks an account after a few failed logins.
PERMISSION: Final = Awaited("permission", 60.0)


def awaited(error: EngineError) -> Awaited | None:
    """Return the object whose absence would explain an error, or None."""
    if error.reason == SOURCE_TOPIC_NOT_FOUND:
        return TOPIC
    if error.reason == "AUTHENTICATION_ERROR":
        return LOGIN
    return PERMISSION if "AUTHORIZATION_" in f"{error.reason} {error.kafka_error}" else None


def when_arrived(session: Session, call: Callable[[float], T], seconds: float) -> T:
    """Repeat a call while it is refused for an object that may be late. The call gets the seconds that are left.

    Raises:
        EngineError: The last refusal, which says how long apply has waited, or another error of the call.
    """
    started, missed = time.monotonic(), set(session.missed_arrivals)
    waiting_for, since, pause = None, started, _LOOK_SECONDS
    while True:
        called = time.monotonic()
        try:
            return call(max(started + seconds - called, _LOOK_SECONDS))
        except EngineError as error:
            if (kind := awaited(error)) is None:
                raise
            if kind != waiting_for:
                waiting_for, since, pause = kind, called, _LOOK_SECONDS
            limit = _LATER_SECONDS if kind.noun in missed else kind.seconds
            end = min(since + limit, started + seconds)
            left = end - time.monotonic()
            if left <= 0:
                session.missed_arrivals.add(kind.noun)
                raise error.with_note(f"Apply waited {end - since:.0f} s for the {kind.noun}.") from error
            if session.client.wait(min(left, pause)):
                raise error.with_note(f"Apply was interrupted while it waited for the {kind.noun}.") from error
            pause *= kind.backoff
