"""The window of a connection, on a path that is described by its round trip and the speed of its broker."""

from collections import deque

import pytest

from clusterlink_engine.core.request_window import MIN_IN_FLIGHT, RequestWindow
from clusterlink_engine.core.send_window import MAX_IN_FLIGHT


def _run(window: RequestWindow, round_trip: float, service: float, requests: int = 5000) -> tuple[float, float]:
    """Keep the window full. Return the time at the end, and the longest time that a request has taken."""
    now = broker_free_at = longest = 0.0
    responses: deque[float] = deque()
    for _ in range(requests):
        while len(responses) < window.size(now):
            broker_free_at = max(broker_free_at, now + round_trip / 2) + service
            responses.append(broker_free_at + round_trip / 2)
            longest = max(longest, responses[-1] - now)
        now = responses.popleft()
        window.acknowledged(now, round_trip)
    return now, longest


@pytest.mark.parametrize("round_trip", [0.0, 0.002, 0.06, 0.2])
@pytest.mark.parametrize("service", [0.001, 0.02, 1.0])
def test_the_broker_is_kept_busy_and_its_queue_stays_short(round_trip: float, service: float) -> None:
    seconds, longest = _run(RequestWindow(), round_trip, service)
    assert seconds < 5000 * service + 7 * round_trip + 0.001
    assert longest < 2 * round_trip + (MIN_IN_FLIGHT + 2) * service


def test_the_window_has_a_limit_and_shrinks_when_it_is_not_used() -> None:
    window = RequestWindow()
    now, _ = _run(window, 0.06, 0.00001)
    assert window.size(now) == MAX_IN_FLIGHT
    assert window.size(now + 0.2) == MIN_IN_FLIGHT


def test_a_refusal_closes_the_window() -> None:
    window = RequestWindow()
    now, _ = _run(window, 0.06, 0.001)
    window.reset()
    assert window.size(now) == MIN_IN_FLIGHT
