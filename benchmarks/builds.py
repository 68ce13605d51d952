"""The builds of the engine that are measured: the compiled modules, their Python sources, and earlier commits."""

import subprocess
import sys
from pathlib import Path

_ROOT = Path(__file__).parent.parent
_COMPILED = _ROOT / "build/compiled"  # Made by `make compile`.


def has_compiled() -> bool:
    """Return whether there is a compiled engine. Otherwise all rows measure the Python modules."""
    return (_COMPILED / "clusterlink_engine").exists()


def python_path(*, compiled: bool) -> str:
    """Return the value of PYTHONPATH with which Python uses one of the builds."""
    return f"{_COMPILED}:{_ROOT}" if compiled else str(_ROOT)


def command_prefix(*, compiled: bool) -> list[str]:
    """Return the words before a Python command that make it use one of the builds."""
    return ["env", f"PYTHONPATH={python_path(compiled=compiled)}"]


def python_path_of(commit: str) -> str:
    """Return the value of PYTHONPATH for another commit, which is compiled if this checkout is.

    The first call for a commit builds it in `build/`, which takes a few minutes with mypyc.
    """
    git = ["git", "-C", str(_ROOT)]
    name = subprocess.check_output([*git, "rev-parse", "--verify", f"{commit}^{{commit}}"], text=True).strip()
    root = _ROOT / "build/commits" / name
    compiled = root / "compiled"
    if not (root / ".ready").exists():
        root.mkdir(parents=True, exist_ok=True)
        archive = subprocess.check_output([*git, "archive", name])
        subprocess.run(["tar", "-x"], input=archive, cwd=root, check=True)  # noqa: S607 - any tar will do
        extension = "import hatch_build; hatch_build.compile_to(hatch_build.TARGET)"
        subprocess.run([sys.executable, "-c", extension], cwd=root / "engine", check=True)
        (root / ".ready").touch()
    if has_compiled() and not (compiled / ".ready").exists():
        subprocess.run([sys.executable, root / "engine/compile_checkout.py", compiled], check=True)
        (compiled / ".ready").touch()
    sources = f"{root / 'engine/src'}:{root / 'proto/src'}"
    return f"{compiled}:{sources}" if has_compiled() else sources


def checked_out() -> str:
    """Return the commit that is measured."""
    command = ["git", "-C", str(Path(__file__).parent), "rev-parse", "--short=8", "HEAD"]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip() or "unknown"
