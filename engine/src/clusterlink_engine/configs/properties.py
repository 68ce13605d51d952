"""Settings together with the places where they were written."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from clusterlink_engine.configs.errors import UNKNOWN, ConfigError
from clusterlink_proto import stray_secrets

# After a broken line, a part of a secret is taken for a key. So errors only show keys that look like settings.
_SETTING = re.compile(r"[a-z][a-z0-9_>-]{0,40}(\.[A-Za-z0-9_>-]{1,40}){1,12}")

QUOTES_HINT = "Quotes are a part of the value in properties; remove them."


def is_quoted(value: str) -> bool:
    """Return whether a value is enclosed in quotes, which Java does not remove."""
    return re.fullmatch(r"""(["']).*\1""", value.strip(), re.DOTALL) is not None


def with_hint(problem: str, value: str) -> str:
    """Return the problem of a setting, with a hint if quotes around its value may be the cause."""
    return (
        f"{problem.removesuffix('.')}. {QUOTES_HINT}"
        if is_quoted(value) and not problem.startswith(UNKNOWN)
        else problem
    )


class Properties(dict[str, str]):
    """Settings that know where they were written."""

    def __init__(self) -> None:
        """Start without settings."""
        super().__init__()
        self._places: dict[str, str] = {}

    def put(self, key: str, value: str, place: str) -> None:
        """Set a value that was written at a place, such as `link.config:7`."""
        self[key], self._places[key] = value, place

    def extend(self, others: "Properties") -> None:
        """Add settings, which replace those of the same name."""
        for key, value in others.items():
            self.put(key, value, others.where(key))

    def where(self, key: str) -> str:
        """Return the file and line of a setting. Empty if it is not from a file."""
        return self._places.get(key, "")

    @contextmanager
    def located(self) -> Iterator[None]:
        """Add file and line to the errors about these settings."""
        try:
            yield
        except ConfigError as error:
            raise ConfigError.of(
                [(self._named(key, problem), with_hint(problem, self.get(key, ""))) for key, problem in error.problems]
            ) from error

    def _named(self, key: str, problem: str) -> str:
        if problem.startswith(UNKNOWN) and key in stray_secrets.doubtful_names(self):
            return self.where(key) or f"entry {list(self).index(key) + 1}"
        if not (place := self.where(key)):
            return key
        return f"{place}: {key}" if self[key] and _SETTING.fullmatch(key) else place
