"""With default settings, a user who follows the advice gets each acknowledged record to each group, and none twice."""

from pathlib import Path

import pytest

from tests.operators.disasters import author
from tests.operators.disasters.play import Play
from tests.operators.disasters.sites import Sites
from tests.support import seed

pytestmark = pytest.mark.change

_PLAYS = sorted(Path(__file__).with_name("plays").glob("*.txt"))
_DRAWN = 4


@pytest.fixture(scope="module")
def sites(log_directory):
    with Sites(log_directory) as found:
        yield found


def _perform(sites, lines, **options):
    play = Play(sites)
    try:
        play.perform(lines, **options)
    except AssertionError as error:
        error.add_note("\n".join(play.transcript))
        raise


@pytest.mark.nightly(but="^(plain-disaster|write-to-a-mirror|two-standbys)$")
@pytest.mark.parametrize("file", _PLAYS, ids=lambda file: file.stem)
def test_a_written_disaster(sites, file):
    _perform(sites, file.read_text().splitlines(), is_written=True)


@pytest.mark.nightly
@pytest.mark.parametrize("number", range(_DRAWN * seed.EFFORT))
def test_a_drawn_disaster(sites, number):
    _perform(sites, author.draw(seed.SEED + number))
