"""A program that works with a released commit works with this one: facts may be added, and none may change."""

from ast import literal_eval
from pathlib import Path

import pytest

from tests.compatibility import scripts, surface

_FROZEN = sorted(Path(__file__).parent.glob("*/*.txt"))

# Defaults that gave wrong results, because they were not longer than what they wait for. The upgrade page names them.
_CORRECTED = {
    f"link property {name} defaults to {before}": f"link property {name} defaults to 90000"
    for name, before in (("promote.group.wait.ms", 45000), ("consumer.offset.sync.max.wait.ms", 60000))
}


@pytest.mark.parametrize("file", _FROZEN, ids=lambda file: f"{file.parent.name}-{file.stem}")
def test_nothing_has_disappeared_or_changed(file, monkeypatch):
    if file.stem == "json-version-1":
        monkeypatch.setenv("CLUSTERLINK_OUTPUT_VERSION", "1")
        facts = set(scripts.json_shapes(scripts.FIRST_COMMANDS))
    else:
        facts = set(surface.PARTS[file.stem]())
    promised = file.read_text().splitlines()
    assert promised
    assert [fact for fact in promised if _CORRECTED.get(fact, fact) not in facts and not _is_wider(fact, facts)] == []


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


@pytest.mark.parametrize(
    ("commit", "not_yet_released"),
    [
        ("d84a2196", {"gateway", "rest-v3", "json-later-commands", "json-recovery-commands"}),
        ("bfc934bc", {"json-recovery-commands"}),
        ("709aa223", set()),
        ("d2a9bcc9", set()),
        ("7bcb20bb", set()),
    ],
)
def test_every_part_is_frozen(commit, not_yet_released):
    assert {file.stem for file in _FROZEN if file.parent.name == commit} == surface.PARTS.keys() - not_yet_released


def test_an_unknown_version_of_the_output_is_refused(monkeypatch):
    monkeypatch.setenv("CLUSTERLINK_OUTPUT_VERSION", "old")
    assert scripts.run("link list -o json", "127.0.0.1:1") == (2, "")
