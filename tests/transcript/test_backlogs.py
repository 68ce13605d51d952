"""Backlogs that are throttled for clients, by stories; `--rewrite-transcripts` updates their outcomes."""

from pathlib import Path

import pytest

from tests.transcript.backlog_story import play

STORIES = sorted((Path(__file__).parent / "backlogs").glob("*.txt"))


@pytest.mark.parametrize("path", STORIES, ids=lambda path: path.stem)
def test_the_story_goes_as_it_is_written(path: Path, rewrite: bool) -> None:
    written = path.read_text(encoding="utf-8")
    told = play(written)
    if rewrite:
        path.write_text(told, encoding="utf-8")
    else:
        assert told.splitlines() == written.splitlines()


def test_there_are_stories() -> None:
    assert len(STORIES) >= 8
