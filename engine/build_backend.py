"""Build backend: hatchling, which also asks for mypyc if a wheel will get compiled modules.

A build hook can ask for packages too, but hatchling would then install them for editable installations as well.
"""

from typing import Any

from hatch_build import module_build_requirements
from hatchling import build as _hatchling
from hatchling.build import *  # noqa: F403 - which hooks there are depends on the installer


def get_requires_for_build_wheel(config_settings: dict[str, Any] | None = None) -> list[str]:
    """Return the packages that the installer must provide in addition to hatchling."""
    return [*_hatchling.get_requires_for_build_wheel(config_settings), *module_build_requirements()]
