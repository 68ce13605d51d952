"""Choose how many produce requests a connection may have in flight. Pure: callers pass the time, in seconds.

With a fixed window, the speed falls with the distance: five batches of 500 records in a round trip of 60 ms are 42,000
records a second. A large fixed window is no better, because the broker works through it one request after another. Live
records would wait behind it, and a slow broker would let the last requests time out.

So the window follows the bandwidth-delay product, as in TCP's BBR. It has room for what the broker has acknowledged in the
last two round trips. While the window limits the speed, it doubles with each round trip. Once the broker or the network
limits it, about one round trip of requests waits there.
"""

from collections import deque
from typing import Final

from clusterlink_engine.core.send_window import MAX_IN_FLIGHT

MIN_IN_FLIGHT: Final = 5
"""Window of a new, idle or nearby connection, as in Kafka's producer."""

_ROUND_TRIPS: Final = 2


class RequestWindow:
    """Window of one connection."""

    def __init__(self) -> None:
        # Times at which the latest acknowledgements stop to count, in the order of their arrival.
        self._expiries: deque[float] = deque(maxlen=MAX_IN_FLIGHT - MIN_IN_FLIGHT)

    def size(self, now: float) -> int:
        """Return the number of requests that may be in flight."""
        while self._expiries and self._expiries[0] < now:
            self._expiries.popleft()
        return MIN_IN_FLIGHT + len(self._expiries)

    def acknowledged(self, now: float, round_trip: float) -> None:
        """Register that the broker has appended a request. `round_trip` is that of the network, without any queue."""
        self._expiries.append(now + _ROUND_TRIPS * round_trip)

    def reset(self) -> None:
        """Start small again, because the broker has refused or throttled a request."""
        self._expiries.clear()
