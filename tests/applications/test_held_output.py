"""A failover while the mirror of an output lags. Another client's open transaction holds it back."""

import pytest

from tests.applications.streams import Streams
from tests.applications.tools import Copier
from tests.support import cutover, topics
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly


def _hold_output(move, suffix):
    """Let the application finish most of its work while one partition of its output is not mirrored."""
    application = move.application
    move.link(suffix=suffix)
    move.work(1500, 0.1)
    move.wait_for_copies()
    before = sum(topics.log_ends(application.bootstrap, application.output).values())
    other = cutover.transactional(move.source, f"{application.name}-other")
    other.begin_transaction()
    other.produce(application.output, b"never committed", partition=0)
    assert other.flush(60) == 0
    # Readers of committed results are delayed, too. So the progress is read from the log ends.
    wait_until(
        lambda: sum(topics.log_ends(application.bootstrap, application.output).values()) > before + 1000,
        "the application to go on",
        pause=0.2,
    )


@pytest.mark.parametrize(
    ("kind", "purge_ms", "suffix"),
    [(Copier, None, ""), (Copier, None, "-v2"), (Streams, 3_600_000, ""), (Streams, 500, "")],
)
def test_the_offsets_wait_for_the_output(new_move, kind, purge_ms, suffix):
    move = new_move(kind)
    if purge_ms:
        move.application.settings["repartition.purge.interval.ms"] = purge_ms
    _hold_output(move, suffix)
    group = move.fail_over()
    assert not group["may_skip_records"]
    outcome = move.finish()
    assert outcome.skipped == 0
    assert 0 < outcome.repeated <= int(group["records"]) * kind.results_per_line
