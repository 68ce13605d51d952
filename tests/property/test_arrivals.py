"""Responses that are being received: memory is limited whatever brokers send, and no response waits forever."""

from hypothesis import given
from hypothesis import strategies as st

from clusterlink_engine.wire.arrivals import Arrival, Arrivals, Share

_LIMIT = 1000
_LARGEST = 1500
_CHUNK = 100


class Response:
    """A response whose bytes are there, and are read while its connection is not paused."""

    def __init__(self, arrivals: Arrivals, share: Share, size: int) -> None:
        self.left = size
        self.is_paused = False
        self.arrival = Arrival(arrivals, share, self._pause, self._resume)

    def _pause(self) -> None:
        assert not self.is_paused
        self.is_paused = True

    def _resume(self) -> None:
        assert self.is_paused
        self.is_paused = False

    def read(self, amount: int) -> None:
        """Read a chunk; a response that is complete is used at once."""
        amount = min(amount, self.left)
        self.left -= amount
        self.arrival.grew(amount)
        if not self.left:
            self.arrival.complete()
            self.arrival.end()


_RESPONSES = st.lists(st.tuples(st.integers(0, 3), st.integers(1, _LARGEST)), min_size=1, max_size=12)


@given(responses=_RESPONSES, data=st.data())
def test_all_responds_to_come_and_memory_is_bounded(responses: list[tuple[int, int]], data: st.DataObject) -> None:
    arrivals, shares = Arrivals(_LIMIT), [Share() for _ in range(4)]
    waiting = [Response(arrivals, shares[cluster], size) for cluster, size in responses]
    while waiting:
        ready = [response for response in waiting if not response.is_paused]
        assert ready, "all wait for each other"
        response = data.draw(st.sampled_from(ready))
        if data.draw(st.integers(0, 9)) == 0:
            response.arrival.end()  # the connection broke
            response.left = 0
        else:
            response.read(data.draw(st.integers(1, _CHUNK)))
        assert arrivals.used <= _LIMIT + _LARGEST + len(responses) * _CHUNK
        waiting = [response for response in waiting if response.left]
    assert arrivals.used == 0
    assert not any(share.bytes for share in shares)


@given(sizes=st.lists(st.integers(1, _LARGEST), min_size=1, max_size=8))
def test_a_cluster_that_never_finishes_leaves_room_for_the_others(sizes: list[int]) -> None:
    arrivals, hostile, other = Arrivals(_LIMIT), Share(), Share()
    for size in sizes:
        response = Response(arrivals, hostile, size + 1)
        while response.left > 1 and not response.is_paused:
            response.read(min(_CHUNK, response.left - 1))
    small = Response(arrivals, other, 100)
    if arrivals.used <= _LIMIT - 200:
        small.read(100)
        assert not small.is_paused
