"""The commands of the page "Install", carried out as they are written, in a clean clone."""

import os
import re
import subprocess
from pathlib import Path

import pytest

pytestmark = [pytest.mark.nightly, pytest.mark.needs("cc")]

_ROOT = Path(__file__).parents[2]


def _commands(section: str) -> str:
    """Return the commands of a section that an ordinary user runs."""
    page = (_ROOT / "docs/getting-started/install.md").read_text(encoding="utf-8")
    part = page.partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    return "\n".join(re.findall(r"^\$ (.*)", part, re.MULTILINE))


def test_pip_and_the_provider(tmp_path: Path) -> None:
    clone, home = tmp_path / "clone", tmp_path / "home"
    home.mkdir()
    subprocess.run(["git", "clone", "--quiet", _ROOT, clone], check=True)
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "VIRTUAL_ENV"))}
    environment = {"PIP_CACHE_DIR": str(Path.home() / ".cache/pip"), **environment, "HOME": str(home)}
    environment["CLUSTERLINK_BUILD"] = "compiled"  # `test_distribution.py` compiles the modules with each installer.
    script = "\n".join(["set -e", _commands("pip"), _commands("Terraform provider"), _commands("Locked versions")])
    result = subprocess.run(
        ["bash", "-c", script],
        cwd=clone,
        env=environment,
        check=False,
        capture_output=True,
        text=True,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert re.search(r"^clusterlink \d+\.\d+\.\d+ \(modules: ", result.stdout, re.MULTILINE)
    assert "no problems found" in result.stdout
    assert (home / ".local/share/bash-completion/completions/clusterlink").stat().st_size
