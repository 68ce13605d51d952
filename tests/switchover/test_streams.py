"""Kafka Streams with `exactly_once_v2` moves while it counts."""

import pytest

from tests.switchover.word_count import WordCount

pytestmark = pytest.mark.nightly


def test_the_counts_are_exact_after_a_move_there_and_back(drill):
    with WordCount(drill).running() as words:
        for side in ("local", "remote"):
            drill.switch(side)
            words.wait_for_progress()
    drill.finish("remote")
