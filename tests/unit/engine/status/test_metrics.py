"""Metrics of a process with many partitions."""

from types import SimpleNamespace
from typing import Any

import pytest

from clusterlink_engine.base.aio import CallerTurns
from clusterlink_engine.model.lag import PartitionLag
from clusterlink_engine.observability import metrics
from clusterlink_engine.replication.status import Blocker
from clusterlink_engine.state.view import View
from tests.support.event_loop import longest_step
from tests.unit.engine.api.test_conversion import MIRROR


async def test_metrics_of_thousands_of_partitions_do_not_delay_the_mirroring(monkeypatch: pytest.MonkeyPatch) -> None:
    """Clients without a token may ask for them. The rule for the event loop is 50 ms, and this took 250 ms."""
    view, status = (
        View(),
        SimpleNamespace(
            log_end=5,
            blocked_by=Blocker.OPEN_TRANSACTION,
            waits_for_transaction=True,
            has_failed=False,
            offsets_filled=0,
        ),
    )
    status.lag = lambda: PartitionLag(5, 7, 1, 1)
    view.mirrors[MIRROR.name] = MIRROR
    keys = [(MIRROR.name, index) for index in range(10_000)]
    worker: Any = SimpleNamespace(
        view=view,
        statuses=lambda: dict.fromkeys(keys, status),
        failed=list,
        written=lambda: dict.fromkeys(keys, (1, 2)),
        heard_at=dict,
    )
    monkeypatch.setattr(metrics, "_process", lambda *_: ())
    unused: Any = None
    with longest_step() as longest:
        found = await metrics.describe(worker, unused, None, {}, CallerTurns())
    assert {len(family.samples) for family in found} == {0, 10_000}
    assert longest.seconds < 0.1
