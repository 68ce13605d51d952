"""The points at which an engine is made to die: all of them every night, and some earlier."""

from collections.abc import Sequence

import pytest
from _pytest.mark.structures import ParameterSet


def in_part(points: Sequence[str], *default: str) -> list[ParameterSet]:
    """Return all points as parameters. Points that are not in `default` run every night."""
    assert set(default) <= set(points), f"no such points: {set(default) - set(points)}"
    return [pytest.param(point, marks=[] if point in default else [pytest.mark.nightly]) for point in points]


def around(*steps: str) -> list[str]:
    """Return the points before and after the first time of each step. `write:2` means the second time."""
    numbered = [step if ":" in step else f"{step}:1" for step in steps]
    return [f"{step}:{when}" for step in numbered for when in ("before", "after")]
