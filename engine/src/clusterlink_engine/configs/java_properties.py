"""The format of `java.util.Properties`, with the line of each entry."""

import re
from collections.abc import Iterator
from pathlib import Path

import javaproperties

from clusterlink_engine.configs import text
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.configs.properties import Properties

__all__ = ["Properties", "parse", "read"]

_SPACE = " \t\f"

# A stray backslash makes the next line a part of a value, which may be shown. Only options of JAAS look the same.
_SECRET_LINE = re.compile(r"[\w.>-]{1,200}\.(password|secret|jaas\.config|keystore\.key)[ \t]*[=:]")


def read(path: Path) -> Properties:
    """Read a file. See `parse`."""
    return parse(text.read_bytes(path), str(path))


def parse(data: bytes, source: str) -> Properties:
    """Return the entries of a file.

    Raises:
        ConfigError: The file is not text, has an invalid escape, or a line runs into a secret.
    """
    found = Properties()
    for number, line in _logical_lines(text.of_properties(data, source), source):
        try:
            entries = javaproperties.loads(line)
        except javaproperties.InvalidUEscapeError:
            problem = r"\u must be followed by four hexadecimal digits; write a backslash as \\, and paths with /"
            raise ConfigError(f"{source}:{number}", problem) from None  # The cause has a part of the value.
        for key, value in entries.items():
            found.put(key, value, f"{source}:{number}")
    return found


def _logical_lines(content: str, source: str) -> Iterator[tuple[int, str]]:
    """Yield continued lines as one, with the number of the first. The library would take quadratic time for a CA bundle."""
    parts: list[str] = []
    first = 0
    for number, written in enumerate([*content.split("\n"), ""], 1):
        line = written.lstrip(_SPACE)
        if not parts and line.startswith(("#", "!")):
            continue
        if parts and _SECRET_LINE.match(line) and "jaas.config" not in parts[0]:
            raise ConfigError(
                f"{source}:{number - 1}", "the line runs into a setting with a secret; remove its last backslash"
            )
        first = first if parts else number
        if (len(line) - len(line.rstrip("\\"))) % 2:
            parts += filter(None, [line[:-1]])
        elif joined := "".join([*parts, line]):
            parts = []
            yield first, joined
