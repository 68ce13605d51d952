"""Suggestions for mistyped names of topics, which the command line and the provider make."""

from collections.abc import Collection


def similar(name: str, known: Collection[str]) -> str:
    """Return a space and a question with the known name that is most like a wrong one, or an empty text."""
    from difflib import get_close_matches

    close = [] if name in known else get_close_matches(name, known, 1, 0.7)
    return f' Did you mean "{close[0]}"?' if close else ""
