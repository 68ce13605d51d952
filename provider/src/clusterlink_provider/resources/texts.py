"""Lists, numbers and errors in messages for people."""

from typing import Final

_MAX_NAMES: Final = 5


def some_of(texts: list[str]) -> str:
    """Return the first few texts, and the number of the others."""
    more = len(texts) - _MAX_NAMES
    return ", ".join(texts[:_MAX_NAMES]) + (f" and {more} more" if more > 0 else "")


def counted(count: int, noun: str) -> str:
    """Return a number with its noun."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def error_text(name: str, message: str) -> str | None:
    """Join an error code and its explanation, or return None if there is no error."""
    return ": ".join(part for part in (name, message) if part) or None
