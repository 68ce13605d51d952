"""The Compose file of the examples, and the commands in its comments."""

import re
import shlex
from pathlib import Path
from typing import Any

import yaml

FILE = Path(__file__).parents[2] / "examples/compose/compose.yaml"
SWITCHOVER_FILE = FILE.with_name("switchover.yaml")


def services(file: Path = FILE) -> dict[str, dict[str, Any]]:
    """Return the services by name."""
    found: dict[str, dict[str, Any]] = yaml.safe_load(file.read_text(encoding="utf-8"))["services"]
    return found


def commands(file: Path = FILE) -> list[list[str]]:
    """Return what follows `docker compose` in each command of the tutorial."""
    text = "\n".join(
        line.removeprefix("#") for line in file.read_text(encoding="utf-8").splitlines() if line[:1] == "#"
    )
    lines = re.sub(r" \\\n\s*", " ", text).splitlines()
    return [shlex.split(line)[2:] for line in lines if line.startswith("      docker compose ")]
