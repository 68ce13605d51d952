"""When the engine stops filling gaps with markers."""

from unittest.mock import Mock

from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.replication.gap_strategy import GapFillingMethod, LocalGapStrategy
from clusterlink_engine.settings import Replication


async def test_a_permission_that_is_missing_for_a_moment_does_not_make_the_engine_slower_for_good() -> None:
    fatal: list[BaseException] = []
    tasks = Tasks(fatal.append)
    strategy = LocalGapStrategy(Mock(), Replication(), tasks, state_topic="s", on_claimed=lambda: None)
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
