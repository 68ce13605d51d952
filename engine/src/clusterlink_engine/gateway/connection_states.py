"""The states of a client's connection, and all transitions between them. Back-pressure is not a state. No I/O."""

from collections.abc import Mapping
from enum import Enum, StrEnum, auto
from typing import Final


class State(StrEnum):
    """State of a connection."""

    HANDSHAKING = auto()
    """The TLS handshake of the client runs."""
    NEW = auto()
    """The client has not sent a request yet, so there is no connection to a broker."""
    CONNECTING = auto()
    """The gateway connects to a broker."""
    LOGGING_IN = auto()
    """The broker has not yet responded to a request that needs a login."""
    SERVING = auto()
    """Requests are passed on, or held."""
    ORPHANED = auto()
    """The client has gone. The requests that it has sent are carried out, as by a broker."""
    DRAINING = auto()
    """No request is started. The client gets the responses to those in flight."""
    CLOSING = auto()
    """The client gets nothing more. The broker still responds to writes in flight, because a hold must wait for them."""
    CLOSED = auto()
    """Both sockets are closed."""


class Event(Enum):
    """Cause of a transition."""

    SECURED = auto()
    FIRST_REQUEST = auto()
    CONNECTED = auto()
    LOGGED_IN = auto()
    CLIENT_GONE = auto()
    DRAIN = auto()
    CLOSE = auto()
    SOCKETS_CLOSED = auto()


_ENDS_AT_ONCE: Final = dict.fromkeys((Event.CLIENT_GONE, Event.DRAIN, Event.CLOSE), State.CLOSING)

TRANSITIONS: Final[Mapping[State, Mapping[Event, State]]] = {
    State.HANDSHAKING: {Event.SECURED: State.NEW, **_ENDS_AT_ONCE},
    State.NEW: {Event.FIRST_REQUEST: State.CONNECTING, **_ENDS_AT_ONCE},
    State.CONNECTING: {Event.CONNECTED: State.LOGGING_IN, **_ENDS_AT_ONCE},
    State.LOGGING_IN: {Event.LOGGED_IN: State.SERVING, **_ENDS_AT_ONCE},
    State.SERVING: {Event.CLIENT_GONE: State.ORPHANED, Event.DRAIN: State.DRAINING, Event.CLOSE: State.CLOSING},
    State.ORPHANED: {Event.CLOSE: State.CLOSING},
    State.DRAINING: {Event.CLIENT_GONE: State.CLOSING, Event.CLOSE: State.CLOSING},
    State.CLOSING: {Event.SOCKETS_CLOSED: State.CLOSED},
    State.CLOSED: {},
}
"""Next state for each event. A state ignores the events that it does not list."""
