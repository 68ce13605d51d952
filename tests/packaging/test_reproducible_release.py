"""The same sources give the same release, wherever they are."""

import io
import os
import subprocess
import zipfile
from pathlib import Path

import pytest

from release.project import copy_sources
from tests.packaging import releases

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(3600)]


def _release(place: Path, parts: str) -> dict[str, bytes]:
    """Build parts of a release from a new checkout, and return the files by name."""
    copy_sources(place)
    for command in (["git", "init", "--quiet"], ["git", "add", "--all"]):
        subprocess.run(command, cwd=place, check=True)
    python = releases.python()
    environment = {**os.environ, "PYTHONPATH": ""}
    subprocess.run([python, "-m", "release", "--complete", *parts.split()], cwd=place, check=True, env=environment)
    return {path.name: path.read_bytes() for path in (place / "dist").iterdir()}


@pytest.mark.needs("cc", "helm")
def test_wheels_and_chart_are_the_same_bytes_in_another_folder(tmp_path: Path) -> None:
    """The bundle of the provider is compared in `test_provider_bundle.py`."""
    parts = "wheels compiled notes checksums chart"
    first = _release(tmp_path / "first", parts)
    second = _release(tmp_path / "a/longer/path", parts)
    assert first.keys() == second.keys()
    assert [name for name in first if first[name] != second[name]] == []
    wheels = [zipfile.ZipFile(io.BytesIO(content)) for name, content in first.items() if name.endswith(".whl")]
    assert len(wheels) == 6
    assert all(any(name.endswith("licenses/LICENSE") for name in wheel.namelist()) for wheel in wheels)
