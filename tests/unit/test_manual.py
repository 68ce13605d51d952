"""The manual describes the present product."""

import re
from pathlib import Path

_ROOT = Path(__file__).resolve().parents[2]
_MAX_CHANGELOG_LINES = 50

_MANUAL = {str(path.relative_to(_ROOT)): path.read_text(encoding="utf-8") for path in _ROOT.glob("docs/**/*.md")}
_PAGES = _MANUAL | {path.name: path.read_text(encoding="utf-8") for path in _ROOT.glob("*.md")}


def test_each_version_fits_on_a_screen_of_the_changelog() -> None:
    sections = _PAGES["CHANGELOG.md"].split("\n## ")[1:]
    assert max(len(section.splitlines()) for section in sections) <= _MAX_CHANGELOG_LINES


def test_only_releases_and_benchmarks_name_commits() -> None:
    commit = re.compile(r"\b(?=[a-f]*\d)(?=\d*[a-f])[0-9a-f]{7,12}\b")
    assert {name for name, text in _PAGES.items() if commit.search(text)} == {
        "docs/contributing/releasing.md",
        "docs/explanation/benchmark-results.md",
    }


def test_no_page_has_a_placeholder() -> None:
    assert [name for name, text in _PAGES.items() if "to be filled in" in text] == []
