"""Draw plays until enough pairs are played. Shrink the first one that fails, and print it so that it can be repeated."""

import random
import time

import pytest

from tests.operators.author import Author
from tests.operators.pairs import Pairs
from tests.operators.play import Play
from tests.operators.scenes import REGISTRIES, SAME_NAMES, SCENES
from tests.operators.shrinking import shrink
from tests.operators.snapshot import Violation

_STEPS = 30  # Of one play.
_SHRINKING_SECONDS = 600

# While shrinking, a wait that ends too early only makes a play look as if it still failed.
_SHORT_MAX_WAIT = 15


def draw(stage, seed, *, max_plays):
    """Play until all pairs are played, or this many plays, and return the pairs."""
    pairs = Pairs()
    for number in range(max_plays):
        chance = random.Random(f"{seed}-{number}")
        play = Play(stage, draw_scene(chance))
        try:
            play.perform(Author(play, chance, pairs).steps(_STEPS))
        except Violation as violation:
            pytest.fail(explain(stage, play, violation), pytrace=False)
        if not pairs.missing:
            break
    return pairs


def draw_scene(chance):
    """Draw a scene. Most commands need a link without a prefix, so those scenes come more often."""
    weights = [(1 + (scene.layout == SAME_NAMES)) * (1 + (scene.schemas == REGISTRIES)) for scene in SCENES]
    (scene,) = chance.choices(SCENES, weights)
    return scene


def explain(stage, play, violation):
    """Return the shortest form of a failed play that fails in the same way, with what its commands have printed."""
    end = time.monotonic() + _SHRINKING_SECONDS
    shortest = [play, violation, stage.engine.log_file]

    def fails(lines):
        if time.monotonic() > end:
            return False
        again = Play(stage, stage.scene, _SHORT_MAX_WAIT)
        try:
            again.perform(lines)
        except Violation as other:
            if other.kind == violation.kind:
                shortest[:] = again, other, stage.engine.log_file
                return True
        return False

    shrink(play.steps, fails)
    short, last, log_file = shortest
    return "\n".join(
        [
            str(last),
            f"To repeat it, save these {len(short.steps)} of {len(play.steps)} steps in tests/operators/plays:",
            "",
            *short.transcript,
            "",
            f"The engine's log is {log_file}.",
        ]
    )
