"""The locks: everything with hashes, in step with what the distributions ask for, and used wherever something is installed."""

import re
import runpy
import tomllib
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).resolve().parents[2]
_LOCK = runpy.run_path(str(ROOT / "requirements/lock.py"))
_PINNED = re.compile(r"^([A-Za-z0-9._-]+)(?:\[[^]]*\])?==(\S+)")


def _entries(lock: str) -> list[str]:
    """Return the requirements of a lock, each with its hashes in one line."""
    text = (ROOT / "requirements" / lock).read_text().replace("\\\n", " ")
    return [line for line in text.splitlines() if line.strip() and not line.lstrip().startswith("#")]


def _asked(inputs: list[str]) -> Iterator[Requirement]:
    """Return the requirements in the inputs of a lock, as `requirements/lock.py` passes them to the resolver."""
    groups: dict[str, Any] = tomllib.loads((ROOT / "pyproject.toml").read_text())["dependency-groups"]
    for before, given in zip(["", *inputs], inputs, strict=False):
        if before == "--group":
            yield from map(Requirement, groups[given])
        elif given.endswith("pyproject.toml"):
            project = tomllib.loads((ROOT / given).read_text())["project"]
            chosen = {extra for option, extra in pairwise(inputs) if option == "--extra"}
            extras = project.get("optional-dependencies", {}).items()
            more = [needed for extra, all_needed in extras if extra in chosen for needed in all_needed]
            yield from map(Requirement, [*project["dependencies"], *more])


@pytest.mark.parametrize("lock", _LOCK["LOCKS"])
def test_everything_is_pinned_and_has_hashes(lock: str) -> None:
    entries = _entries(lock)
    assert entries
    for entry in entries:
        assert _PINNED.match(entry), f"{lock}: not pinned: {entry[:80]}"
        assert re.search(r"--hash=sha256:[0-9a-f]{64}", entry), f"{lock}: no hash: {entry[:80]}"
        assert "://" not in entry, f"{lock}: an address: {entry[:80]}"


@pytest.mark.parametrize("lock", _LOCK["LOCKS"])
def test_a_lock_is_in_step_with_what_it_is_made_from(lock: str) -> None:
    """After a change of a dependency, run `make lock`."""
    pinned = {
        canonicalize_name(match[1]): match[2].rstrip(";")
        for match in map(_PINNED.match, _entries(lock))
        if match is not None
    }
    asked = [one for one in _asked(_LOCK["LOCKS"][lock]) if one.name not in _LOCK["OWN"]]
    assert asked
    for one in asked:
        version = pinned.get(canonicalize_name(one.name))
        assert version is not None, f"{lock} lacks {one.name}; run make lock"
        assert one.specifier.contains(version, prereleases=True), (
            f"{lock} has {one.name} {version}, not {one.specifier}"
        )


def test_every_lock_is_made_by_the_script() -> None:
    assert {path.name for path in (ROOT / "requirements").glob("*.txt")} == set(_LOCK["LOCKS"])


@pytest.mark.parametrize("lock", ["dev.txt", "proto.txt", "build.txt", "release.txt"])
def test_an_environment_gets_the_pip_of_its_lock(lock: str) -> None:
    """That of the interpreter is as old as the interpreter."""
    assert any(entry.startswith("pip==") for entry in _entries(lock))


def test_nothing_is_installed_without_hashes_or_from_source() -> None:
    """A source package runs code when it is built, with requirements that are in no lock.

    Our own distributions are installed from the checkout. Nothing is resolved again: a lock is complete, and older pips
    refuse it as soon as a newer version of a package that is named with an extra is published.
    """
    places = [ROOT / "Makefile", ROOT / ".ci/run", ROOT / "engine/deploy/Containerfile"]
    places += [
        *(ROOT / "examples").rglob("*.yml"),
        ROOT / "docs/operations/deploy.md",
        ROOT / "docs/contributing/operations-in-detail.md",
        ROOT / "docs/getting-started/install.md",
    ]
    found = [(path, line.strip()) for path in places for line in path.read_text().splitlines() if "pip install" in line]
    locked = [(path, line) for path, line in found if "requirements" in line]
    assert len(locked) >= 6
    for path, line in locked:
        where = f"{path.relative_to(ROOT)}: {line}"
        assert "--require-hashes" in line, where
        assert "--only-binary :all:" in line, where
    for path, line in found:
        # The one-line installation for users resolves versions, as every Python package does.
        assert "--no-deps" in line or path.name == "install.md", f"{path.relative_to(ROOT)}: {line}"


def test_actions_are_pinned_by_commit() -> None:
    """A tag can be moved to other code, which would get the token of the job."""
    used = [
        line.strip()
        for path in [*(ROOT / "examples").rglob("*.yml"), *(ROOT / ".github").rglob("*.yml")]
        for line in path.read_text().splitlines()
        if "uses:" in line and "uses: ./" not in line  # Our own files are those of the same commit.
    ]
    assert len(used) >= 10
    assert [line for line in used if not re.search(r"@[0-9a-f]{40} # v", line)] == []


def test_the_root_distribution_needs_what_its_parts_need():
    root, *parts = (
        tomllib.loads((ROOT / folder / "pyproject.toml").read_text())["project"]
        for folder in ("", "proto", "provider", "engine")
    )
    # The engine comes last, because it has the narrower range where two parts need the same package.
    needed = {Requirement(text).name: text for part in parts for text in part["dependencies"]}
    assert set(root["dependencies"]) == {text for name, text in needed.items() if name not in _LOCK["OWN"]}
    for key in ("optional-dependencies", "scripts"):
        assert root[key] == {name: value for part in parts for name, value in part.get(key, {}).items()}
