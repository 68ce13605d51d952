"""The environment in which releases are built."""

import subprocess
from pathlib import Path

from clusterlink_engine.devkit import cache
from release.project import ROOT


def python() -> Path:
    """Create the environment, and return its Python. Workers take turns, because they would install into one folder."""
    with cache.locked("release-environment"):
        subprocess.run(["make", ".venv-release/.ready"], cwd=ROOT, check=True, capture_output=True)
    return ROOT / ".venv-release/bin/python"
