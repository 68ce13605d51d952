"""Settings together with the places where they were written."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from clusterlink_engine.configs.errors import NOT_APPLICABLE, UNKNOWN, ConfigError
from clusterlink_proto import stray_secrets

# After a broken line, a part of a secret is taken for a key. So errors only show keys that look like settings.
_SETTING = re.compile(r"[a-z][a-z0-9_>-]{0,40}(\.[A-Za-z0-9_>-]{1,40}){1,12}")

# Java takes both for a part of the value. A value of several lines, such as a list of certificates, may have comments.
_QUOTED = re.compile(r"""(["']).*\1""", re.DOTALL)
_COMMENT = re.compile(r"[ \t]#")


def is_quoted(value: str) -> bool:
    """Return whether a value is enclosed in quotes."""
    return _QUOTED.fullmatch(value.strip()) is not None


def has_comment(value: str) -> bool:
    """Return whether a comment seems to follow a value."""
    return "\n" not in value and not value.startswith("{") and _COMMENT.search(value) is not None


def as_meant(value: str) -> str:
    """Return a value without a comment behind it and without quotes around it."""
    return _COMMENT.split(value)[0].strip().strip("\"'")


def hint_at(value: str) -> str:
    """Return advice if a value has quotes or a comment, or else an empty string. It does not repeat the value."""
    if is_quoted(value):
        return "Quotes are a part of the value in properties; remove them."
    if has_comment(value):
        return 'A "#" behind a value is a part of it in properties; put the comment on a line of its own.'
    return ""


def with_hint(problem: str, value: str) -> str:
    """Return the problem of a setting, with a hint if quotes or a comment may be the cause."""
    hint = "" if problem.startswith((UNKNOWN, NOT_APPLICABLE)) else hint_at(value)
    return f"{problem.removesuffix('.')}. {hint}" if hint else problem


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
