"""Wheels of all distributions. Those with the engine have one for all platforms, and further ones with compiled code."""

import shutil
import sys
from pathlib import Path

from release.project import run

_WITH_ENGINE = ("engine", ".")


def build(sources: Path, output: Path) -> list[Path]:
    """Build the wheels for all platforms and return them.

    Raises:
        ReleaseError: A build failed.
    """
    built = [
        _build(sources / "proto"),
        _build(sources / "provider"),
        *(_build(sources / part, "pure") for part in _WITH_ENGINE),
    ]
    return [_moved(wheel, output) for wheel in built]


def build_compiled(sources: Path, output: Path, code: str) -> list[Path]:
    """Build the wheels with the compiled engine for this platform, and return them.

    pip chooses the wheel that fits best, so the wheels of all kinds belong to the same release.

    Args:
        sources: Sources of the release.
        output: Directory of the release.
        code: "compiled" for the C extension, which works with all versions of Python, or "mypyc" for
            all modules that records pass, which work only with the present version.

    Raises:
        ReleaseError: The code cannot be compiled.
    """
    return [_moved(_for_all_distributions(_build(sources / part, code)), output) for part in _WITH_ENGINE]


def _moved(wheel: Path, output: Path) -> Path:
    """Move a wheel out of the temporary directory, which can be on another file system."""
    return Path(shutil.move(wheel, output / wheel.name))


def _build(project: Path, code: str = "") -> Path:
    """Build a wheel in a directory of its own. See `engine/hatch_build.py` for the kinds of code."""
    if not (project / "LICENSE").exists():
        shutil.copy2(project.parent / "LICENSE", project)  # hatchling adds it to the wheel
    folder = project / f"dist-{code}"
    run(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder, cwd=project, CLUSTERLINK_BUILD=code)
    (wheel,) = folder.iterdir()
    return wheel


def _for_all_distributions(wheel: Path) -> Path:
    """Name the oldest C library that the code works with, as PyPI requires it. Other systems have no such names."""
    if not sys.platform.startswith("linux"):
        return wheel
    folder = wheel.parent / "named"
    run(sys.executable, "-m", "auditwheel", "repair", "--strip", "-w", folder, wheel)
    (named,) = folder.iterdir()
    return named
