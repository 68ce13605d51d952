"""Failovers, failbacks, undos and replays without a broker, by stories; `--rewrite-transcripts` updates their outputs."""

import asyncio
import re
from pathlib import Path

import pytest

from clusterlink_engine.checks.descriptions import Descriptions
from tests.transcript.recovery_story import play

STORIES = sorted((Path(__file__).parent / "recoveries").glob("*.txt"))

# The numbered stories are recorded in the other forms too.
_FORMS = [(path, "short") for path in STORIES]
_FORMS += [(path, form) for path in STORIES if path.stem[0].isdigit() for form in ("verbose", "json")]


@pytest.mark.parametrize(("path", "form"), _FORMS, ids=lambda value: getattr(value, "stem", value))
def test_the_story_goes_as_it_is_written(path, form, rewrite):
    recorded = path if form == "short" else path.parent / form / path.name
    told, _ = play(path.read_text(encoding="utf-8"), form)
    if rewrite:
        recorded.write_text(told, encoding="utf-8")
    else:
        assert told.splitlines() == recorded.read_text(encoding="utf-8").splitlines()


def _outcomes(story):
    """Return the exit codes, and where the topics and routes are. Running producers write more if it takes longer."""
    lines = [line for line in story.splitlines() if line.startswith("    = ")]
    has_producers = "\nproduce " in story
    return [re.sub(r"(source|mirror|:) \d+", r"\1", line) for line in lines] if has_producers else lines


@pytest.mark.parametrize("path", STORIES, ids=lambda path: path.stem)
def test_the_story_ends_the_same_if_the_leader_dies_after_each_write(path):
    story = path.read_text(encoding="utf-8")
    told, world = play(story, is_restarting=True)
    assert world.restarts >= 3
    assert _outcomes(told) == _outcomes(story)


@pytest.mark.parametrize("form", ["short", "verbose"])
@pytest.mark.parametrize("path", STORIES, ids=lambda path: path.stem)
def test_no_output_suggests_an_operation_that_is_refused(path, form):
    _, world = play(path.read_text(encoding="utf-8"), form, follows_advice=True)
    assert world.followed


def test_a_failover_is_done_if_its_topics_stop_during_a_look(monkeypatch):
    describe = Descriptions.of

    async def slowly(self, names):
        await asyncio.sleep(0.5)  # As with thousands of topics.
        return await describe(self, names)

    monkeypatch.setattr(Descriptions, "of", slowly)
    told, _ = play("topics orders payments\n$ clusterlink failover shop --yes")
    assert told.endswith("= exit code 0\n"), told
