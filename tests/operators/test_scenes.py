"""One short play in each scene."""

from pathlib import Path

import pytest

from tests.operators.play import perform_written
from tests.operators.scenes import SCENES


@pytest.mark.parametrize("scene", SCENES, ids="/".join)
def test_a_short_play(stage, scene):
    text = (Path(__file__).with_name("short-plays") / f"{scene.layout}.txt").read_text()
    perform_written(stage, scene, text.replace(f" with {scene.permissions}", "").splitlines())
