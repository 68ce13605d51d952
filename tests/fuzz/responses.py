"""Damaged responses to everything that the engine asks: what comes of them is a value or an error of ours."""

import itertools
import random

from clusterlink_engine.admin import own_producer, transactions
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.wire.records.batch import TornBatchError
from tests.fuzz.campaign import Case
from tests.fuzz.replay import ReplayedCluster, Response, load
from tests.fuzz.scenarios import SCENARIOS, TOPIC
from tests.support.mutation import mutated


def case() -> Case:
    """Return a scenario in which one response is damaged, and sometimes all later ones of its kind."""
    recordings = load()
    # What a broker may put off for a while is not waited for.
    own_producer._PRODUCER_ID_SECONDS = transactions._TIMEOUT_SECONDS = -1.0

    async def run(randomness: random.Random) -> str:
        recording = randomness.choice(recordings)
        kind = randomness.choice(sorted({response[:2] for response in recording.responses}))
        first = randomness.randrange(sum(response[:2] == kind for response in recording.responses))
        goes_on = randomness.random() < 0.2
        numbers = itertools.count()

        def hurt(response: Response) -> bytes:
            number = next(numbers) if response[:2] == kind else -1
            return (
                mutated(randomness, response.body) if number == first or (first < number and goes_on) else response.body
            )

        cluster = ReplayedCluster(recording, hurt)
        try:
            await cluster.metadata([TOPIC])
            await SCENARIOS[recording.scenario](cluster)
        except KafkaError as error:
            return f"{kind[0]} {_checked(error)}"
        except TornBatchError:
            assert recording.scenario == "records"  # it is the caller's there
            return f"{kind[0]} TornBatchError"
        finally:
            cluster.close()
        return f"{kind[0]} a value"

    return run


def _checked(error: KafkaError) -> str:
    assert str(error).isprintable(), error
    return type(error).__name__
