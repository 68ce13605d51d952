"""Every application is exact after a promote, and skips nothing after a failover.

Seed 0 runs with one broker on each side, and all others with three and with a higher effort.
Seed 1 promotes `--together`, and its Streams purges
early and keeps its state. Seed 5 does the opposite. `CLUSTERLINK_TEST_SEEDS=1-20` runs all applications with other seeds.
`--log-cli-level=INFO` shows the numbers of each run.
"""

import logging
import os
import random
from typing import NamedTuple

import pytest

from tests.applications.connect import Connect
from tests.applications.move import EXACT
from tests.applications.streams import Streams
from tests.applications.tools import ConsumerGroup, Copier, ShareGroup

pytestmark = pytest.mark.change


log = logging.getLogger(__name__)


# Three brokers change nothing for an application, so only those with several topics or coordinators run there.
_SEEDS = {Streams: (1, 5), Connect: (), Copier: (), ConsumerGroup: (), ShareGroup: (1,)}
if _RANGE := os.environ.get("CLUSTERLINK_TEST_SEEDS"):
    _FIRST, _LAST = map(int, _RANGE.split("-"))
    _SEEDS = dict.fromkeys(_SEEDS, range(_FIRST, _LAST + 1))

# In an order that needs few starts of clusters.
_CASES = [
    pytest.param(
        kind, seed, id=f"{kind.__name__}-seed{seed}", marks=pytest.mark.nightly(effort=2) if seed and not _RANGE else ()
    )
    for kind, seeds in (*((kind, [0]) for kind in _SEEDS), *_SEEDS.items())
    for seed in seeds
]


class Plan(NamedTuple):
    """Choices of a seed.

    Attributes:
        nodes: Brokers on each side.
        lines: Backlog of the application.
        share: Part of it that is processed before the operator acts.
        sync_ms: Interval of the offset sync.
        options: Options of the promote.
        purge_ms: Interval at which Streams purges its repartition topic.
        keeps_state: Whether Streams moves with its state directory.
    """

    nodes: int = 1
    lines: int = 1200
    share: float = 0.1
    sync_ms: int = 1000
    options: tuple[str, ...] = ()
    purge_ms: int = 30_000
    keeps_state: bool = False


def _plan(seed):
    if seed == 0:
        return Plan()
    draw = random.Random(seed)
    return Plan(
        nodes=3,
        lines=draw.randrange(1500, 3000),
        share=draw.uniform(0.05, 0.5),
        sync_ms=draw.choice([1000, 2000, 5000]),
        options=draw.choice([(), ("--together",)]),
        purge_ms=draw.choice([1000, 30_000]),
        keeps_state=draw.random() < 0.5,
    )


def _working(new_move, kind, plan):
    """Return a move whose application is in the middle of its backlog at the source."""
    log.info("%s", plan)
    move = new_move(kind, nodes=plan.nodes)
    if kind is Streams:
        move.application.settings["repartition.purge.interval.ms"] = plan.purge_ms
    move.link(sync_ms=plan.sync_ms)
    if kind is Streams and not plan.keeps_state:
        move.application.settings["state.dir"] += "-at-the-destination"
    move.work(plan.lines, plan.share)
    return move


@pytest.mark.nightly
@pytest.mark.parametrize(("kind", "seed"), _CASES)
def test_an_application_that_is_stopped_before_a_promote_continues_where_it_was(new_move, kind, seed):
    plan = _plan(seed)
    move = _working(new_move, kind, plan)
    move.application.stop()
    move.run("promote", *plan.options)
    # Kafka's copier can exit in the middle of a transaction. The engine cannot know that it will be aborted.
    expected = "A transaction that has not ended contains offsets" if kind is Copier else None
    assert not [warning for warning in move.warnings() if not (expected and expected in warning.message)]
    outcome = move.finish()
    assert outcome.skipped == 0
    assert outcome.repeated <= kind.repeats_after_stop


@pytest.mark.nightly(but="Streams-seed0$|Connect-seed0$")
@pytest.mark.parametrize(("kind", "seed"), _CASES)
def test_an_application_that_runs_during_a_promote_continues_exactly(new_move, kind, seed):
    plan = _plan(seed)
    move = _working(new_move, kind, plan)
    move.assert_has_backlog()
    move.run("promote", *plan.options)
    move.application.stop()
    assert not move.warnings()
    assert move.finish() == EXACT


@pytest.mark.nightly(but="ConsumerGroup-seed0$")
@pytest.mark.parametrize(("kind", "seed"), _CASES)
def test_a_failover_skips_nothing_and_repeats_at_most_what_its_preview_says(new_move, kind, seed):
    move = _working(new_move, kind, _plan(seed))
    move.wait_for_copies()
    group = move.fail_over()
    assert not group["may_skip_records"]
    outcome = move.finish()
    assert outcome.skipped == 0
    assert outcome.repeated <= int(group["records"]) * kind.results_per_line
