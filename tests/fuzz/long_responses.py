"""Long responses to everything that the engine asks, up to the largest that it believes: nothing stops, memory is bounded."""

import asyncio
import itertools
import random
import time

from clusterlink_engine.admin import own_producer, transactions
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.wire.protocol.primitives import varint
from clusterlink_engine.wire.records.batch import TornBatchError
from tests.fuzz.campaign import Case
from tests.fuzz.replay import ReplayedCluster, Response, load
from tests.fuzz.scenarios import SCENARIOS, TOPIC

# CPU time that the event loop may take for one step. On a busy machine a step can take several times as long as it
# needs, so a case that is over the limit is tried again.
_MAX_SECONDS = 0.05
_ATTEMPTS = 3

_USUAL_BYTES = 1 << 20
_LARGEST_BYTES = 144 << 20
_LARGEST_SHARE = 0.002

_COUNTS = (b"", varint(2**28), varint(2**31), b"\x7f\xff\xff\xff", b"\x40\0\0\0", varint(100_000), b"\0\x01\0\0")
_FILLINGS = (b"\0", b"\x01", b"\x02", b"\x01\0", b"\x02\0", b"\xff", b"\x7f", b"\x80", b"\0\0\0\x01", b"\x02a\0")


class _Pauses:
    """Watches the CPU time of the event loop between two of its turns."""

    def __init__(self) -> None:
        self.longest = 0.0
        self._last = time.thread_time()
        self._loop = asyncio.get_running_loop()
        self._next = self._loop.call_soon(self._turn)

    def _turn(self) -> None:
        now = time.thread_time()
        self.longest, self._last = max(self.longest, now - self._last), now
        self._next = self._loop.call_later(0.0005, self._turn)

    def end(self) -> float:
        """Stop watching, and return the longest time."""
        self._next.cancel()
        return max(self.longest, time.thread_time() - self._last)


def lengthened(randomness: random.Random, body: bytes) -> bytes:
    """Return the beginning of a response, mostly a count that cannot be, and a great deal of the same after it."""
    begin = body[: randomness.randrange(len(body) + 1)]
    filling = randomness.choice((*_FILLINGS, body[randomness.randrange(len(body) + 1) :], randomness.randbytes(64)))
    usual = int(_USUAL_BYTES * 2 ** -randomness.uniform(0, 6))
    size = _LARGEST_BYTES if randomness.random() < _LARGEST_SHARE else usual
    return begin + randomness.choice(_COUNTS) + (filling or b"\0") * (size // max(len(filling), 1))


def case() -> Case:
    """Return the case: one scenario, with one of its responses long."""
    recordings = load()
    keys = sorted({response.api_key for recording in recordings for response in recording.responses})
    # What a broker may put off for a while is not waited for.
    own_producer._PRODUCER_ID_SECONDS = transactions._TIMEOUT_SECONDS = -1.0

    async def run(randomness: random.Random) -> str:
        state = randomness.getstate()
        for _ in range(_ATTEMPTS):
            randomness.setstate(state)
            outcome, longest = await once(randomness)
            if longest < _MAX_SECONDS:
                return outcome
        raise AssertionError(f"the event loop worked for {longest:.3f} s ({outcome})")

    async def once(randomness: random.Random) -> tuple[str, float]:
        key = randomness.choice(keys)
        kinds = {(number, response[:2]) for number, entry in enumerate(recordings) for response in entry.responses}
        number, kind = randomness.choice(sorted(entry for entry in kinds if entry[1][0] == key))
        recording = recordings[number]
        first = randomness.randrange(sum(response[:2] == kind for response in recording.responses))
        long = bytearray(
            lengthened(randomness, next(response.body for response in recording.responses if response[:2] == kind))
        )
        numbers = itertools.count()

        def hurt(response: Response) -> bytes | bytearray:
            return long if response[:2] == kind and next(numbers) == first else response.body

        cluster = ReplayedCluster(recording, hurt)
        pauses = _Pauses()
        outcome = "a value"
        try:
            await cluster.metadata([TOPIC])
            await SCENARIOS[recording.scenario](cluster)
        except (KafkaError, TornBatchError) as error:
            outcome = type(error).__name__
        finally:
            cluster.close()
        return f"{kind[0]} {outcome}", pauses.end()

    return run
