"""The states of a client's connection, and all transitions between them. Back-pressure is not a state. No I/O."""

from collections.abc import Mapping
from enum import Enum, StrEnum, auto
from typing import Final


class ConnectionState(StrEnum):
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


class ConnectionEvent(Enum):
    """Cause of a transition."""

    SECURED = auto()
    FIRST_REQUEST = auto()
    CONNECTED = auto()
    LOGGED_IN = auto()
    CLIENT_GONE = auto()
    DRAIN = auto()
    CLOSE = auto()
    SOCKETS_CLOSED = auto()


_ENDS_AT_ONCE: Final = dict.fromkeys(
    (ConnectionEvent.CLIENT_GONE, ConnectionEvent.DRAIN, ConnectionEvent.CLOSE), ConnectionState.CLOSING
)

TRANSITIONS: Final[Mapping[ConnectionState, Mapping[ConnectionEvent, ConnectionState]]] = {
    ConnectionState.HANDSHAKING: {ConnectionEvent.SECURED: ConnectionState.NEW, **_ENDS_AT_ONCE},
    ConnectionState.NEW: {ConnectionEvent.FIRST_REQUEST: ConnectionState.CONNECTING, **_ENDS_AT_ONCE},
    ConnectionState.CONNECTING: {ConnectionEvent.CONNECTED: ConnectionState.LOGGING_IN, **_ENDS_AT_ONCE},
    ConnectionState.LOGGING_IN: {ConnectionEvent.LOGGED_IN: ConnectionState.SERVING, **_ENDS_AT_ONCE},
    ConnectionState.SERVING: {
        ConnectionEvent.CLIENT_GONE: ConnectionState.ORPHANED,
        ConnectionEvent.DRAIN: ConnectionState.DRAINING,
        ConnectionEvent.CLOSE: ConnectionState.CLOSING,
    },
    ConnectionState.ORPHANED: {ConnectionEvent.CLOSE: ConnectionState.CLOSING},
    ConnectionState.DRAINING: {
        ConnectionEvent.CLIENT_GONE: ConnectionState.CLOSING,
        ConnectionEvent.CLOSE: ConnectionState.CLOSING,
    },
    ConnectionState.CLOSING: {ConnectionEvent.SOCKETS_CLOSED: ConnectionState.CLOSED},
    ConnectionState.CLOSED: {},
}
"""Next state for each event. A state ignores the events that it does not list."""
