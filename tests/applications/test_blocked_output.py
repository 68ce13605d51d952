"""A producer block must not make an at-least-once application lose output.

The Java producer of Kafka 3.9 splits a batch that is too large, and its `flush()` returns without waiting for the parts
(KAFKA-19479). Kafka Streams then commits input whose output was never written.
"""

import time

import pytest

from tests.applications.streams import AtLeastOnceStreams
from tests.support import cutover

pytestmark = pytest.mark.nightly

_LINES = 300


def _feed_while_accepted(application, seconds):
    """Write lines for some seconds, or until the source rejects them."""
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        known = len(application.lines)
        try:
            application.feed(60)
        except AssertionError:
            del application.lines[known:]
            return


def _promote(move, *arguments):
    move.engine.run("mirror", "promote", *arguments, "--block-producers", "--yes", "--no-wait")


def _assert_skips_nothing(move):
    cutover.wait_for_state(move.engine, move.application.topics, "STOPPED")
    move.application.kill()
    assert move.finish().skipped == 0


@pytest.fixture
def move(new_move):
    move = new_move(AtLeastOnceStreams)
    move.link()
    move.work(_LINES, 1)
    return move


def test_input_keeps_arriving(move):
    _feed_while_accepted(move.application, 2)
    _promote(move, *move.application.topics, "--together")
    _feed_while_accepted(move.application, 8)
    _assert_skips_nothing(move)


def test_the_output_is_promoted_before_the_input(move):
    application = move.application
    application.assert_has_committed()
    _promote(move, application.output)
    time.sleep(4)  # Not a wait for a condition: the output gets the chance to be blocked alone.
    _feed_while_accepted(application, 5)
    _promote(move, *application.topics)
    _assert_skips_nothing(move)


def test_groups_are_ignored(move):
    _feed_while_accepted(move.application, 2)
    _promote(move, *move.application.topics, "--together", "--ignore-groups")
    _feed_while_accepted(move.application, 8)
    _assert_skips_nothing(move)
