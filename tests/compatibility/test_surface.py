"""A program that follows the user docs of the last release works, or the changelog has its upgrade step."""

import re
from ast import literal_eval

import pytest

from generator.sources import ROOT
from tests.compatibility import surface
from tests.compatibility.freeze import RELEASED


def _names_with_steps(changelog):
    """Return the names in the first column of the newest version's table of upgrade steps."""
    newest = changelog.split("\n## ")[1]
    cells = re.findall(r"^\| (.*?) \|", newest, re.MULTILINE)
    return [name for cell in cells for name in re.findall(r"`([^`]+)`", cell)]


def _broken(promised, facts, names_with_steps):
    return [
        fact
        for fact in promised
        if fact not in facts and not _is_wider(fact, facts) and not any(_has(fact, name) for name in names_with_steps)
    ]


def _has(fact, name):
    return re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", fact) is not None


def _is_wider(promised, facts):
    what, requires, names = promised.partition(" requires ")
    if requires:
        now = (fact.partition(requires)[2] for fact in facts if fact.startswith(f"{what}{requires}"))
        return any(set(literal_eval(found)) <= set(literal_eval(names)) for found in now)
    what, _, bound = promised.rpartition(" ")
    is_range = what.endswith((surface.UP_TO, surface.DOWN_TO))
    now = [float(fact.rpartition(" ")[2]) for fact in facts if fact.startswith(f"{what} ") and is_range]
    if what.endswith(surface.UP_TO):
        return any(value > float(bound) for value in now)
    return what.endswith(surface.DOWN_TO) and any(value < float(bound) for value in now)


@pytest.mark.parametrize("part", surface.PARTS)
def test_nothing_has_disappeared_or_changed_without_an_upgrade_step(part):
    promised = (RELEASED / f"{part}.txt").read_text().splitlines()
    assert promised
    steps = _names_with_steps((ROOT / "CHANGELOG.md").read_text())
    assert _broken(promised, set(surface.PARTS[part]()), steps) == []


def test_a_step_excuses_only_the_name_that_goes():
    changelog = "# Changelog\n\n## 2\n\n| `--old` | Use `--new`. |\n\n## 1\n\n| `--older` | Leave it out. |\n"
    promised = ["command --old", "command --old-style", "command --new", "command --older"]
    assert _broken(promised, set(), _names_with_steps(changelog)) == promised[1:]
