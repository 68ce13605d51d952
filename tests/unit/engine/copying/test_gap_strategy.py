"""When the engine stops filling gaps with markers."""

from unittest.mock import Mock

from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.model.shards import gap_producer_on, gap_producers_on
from clusterlink_engine.replication.gap_strategy import GapFillingMethod, GapProducers, GapStrategy
from clusterlink_engine.settings import Replication


async def test_a_permission_that_is_missing_for_a_moment_does_not_make_the_engine_slower_for_good() -> None:
    fatal: list[BaseException] = []
    tasks = Tasks(fatal.append)
    strategy = GapStrategy(Mock(), Replication(), tasks, GapProducers(lambda: None), "s")
    strategy._use(GapFillingMethod.MARKERS)

    def refuse_after(seconds: float) -> GapFillingMethod | None:
        strategy._forbidden_since -= seconds
        strategy._forbidden_at -= seconds
        strategy._forbidden()
        return strategy.method

    # The permission is missing for 8 seconds, and again on another day.
    assert [refuse_after(seconds) for seconds in (0, 8, 86_400, 8, 8)] == [GapFillingMethod.MARKERS] * 5
    assert refuse_after(8) is GapFillingMethod.TRANSACTIONS
    await tasks.cancel()
    assert not fatal


def test_the_same_producer_id_on_another_cluster_is_not_the_engines():
    every = [gap_producer_on(link, each) for link, each in [("", 7), ("a", 8), ("a", 2**63 - 1), ("b", 0)]]
    assert every[0] == 7, "earlier versions have stored the ids of the local cluster as they are"
    assert [gap_producers_on(link, every) for link in ("", "a", "b", "c")] == [[7], [8, 2**63 - 1], [0], []]
