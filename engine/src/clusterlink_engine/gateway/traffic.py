"""Counters of a gateway's traffic, for its metrics. They are plain numbers, because every request changes them."""

from bisect import bisect_left
from enum import StrEnum, auto
from typing import Final

LATENCY_BOUNDS: Final = (0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0)
"""Upper bounds of the buckets of the added latency, in seconds."""


class Fault(StrEnum):
    """Reason for which the gateway has closed a connection."""

    CONNECTION_LIMIT = auto()
    MEMORY_LIMIT = auto()
    LOGIN_TIMEOUT = auto()
    TLS_HANDSHAKE = auto()
    BAD_REQUEST = auto()
    BROKER_UNREACHABLE = auto()
    BAD_RESPONSE = auto()


class Traffic:
    """Totals since the start of the process.

    Attributes:
        connections: Number of accepted connections.
        requests: Number of requests of clients, by API key.
        received_bytes: Bytes from clients, without TLS.
        sent_bytes: Bytes to clients, without TLS.
        faults: Number of connections that the gateway has closed, by reason.
        latencies: Number of requests in each bucket of `LATENCY_BOUNDS`, and last of those beyond them. The latency is
            the time that a request and its response spend in the gateway, without holds and without the broker's time.
        latency_seconds: Sum of these latencies.
        loop_delay: Latest sample of the time for which an event waits for the event loop.
    """

    def __init__(self) -> None:
        self.connections = self.received_bytes = self.sent_bytes = 0
        self.requests: dict[int, int] = {}
        self.faults = dict.fromkeys(Fault, 0)
        self.latencies = [0] * (len(LATENCY_BOUNDS) + 1)
        self.latency_seconds = self.loop_delay = 0.0

    def add_latency(self, seconds: float) -> None:
        """Count a request on which the gateway has worked for this time."""
        seconds += 2 * self.loop_delay  # The request has waited for the event loop, and so has its response.
        self.latencies[bisect_left(LATENCY_BOUNDS, seconds)] += 1
        self.latency_seconds += seconds
