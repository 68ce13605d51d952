"""The two builds of the engine that are measured: the compiled modules, and their Python sources."""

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
