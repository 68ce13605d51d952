"""Parts of generated pages: wrapped paragraphs, lists and tables."""

import re
import textwrap
from collections.abc import Iterable
from typing import NamedTuple

_WIDTH = 100


def paragraph(text: str | None) -> list[str]:
    """Return the lines of a wrapped paragraph, and an empty line. Code is not divided."""
    joined = " ".join((text or "").split())
    whole = re.sub(r"`[^`]+`", lambda code: code[0].replace(" ", "\0"), joined)
    lines = textwrap.wrap(whole, _WIDTH, break_long_words=False, break_on_hyphens=False)
    return [*(line.replace("\0", " ") for line in lines), ""] if lines else []


def codes(names: Iterable[str]) -> str:
    """Return these names as code, separated by commas."""
    return ", ".join(f"`{name}`" for name in names)


def name_list(names: frozenset[str]) -> list[str]:
    """Return a paragraph with these names as code, sorted."""
    return paragraph(codes(sorted(names)))


class Entry(NamedTuple):
    """Explanation of a name. `note` is a short fact such as its default, and stands in parentheses."""

    name: str
    text: str | None
    note: str = ""


def definitions(entries: Iterable[Entry]) -> list[str]:
    """Return the lines of a list, and an empty line. Names with the same explanation share an item."""
    names: dict[tuple[str, str], list[str]] = {}
    for entry in entries:
        names.setdefault((entry.note, " ".join((entry.text or "").split())), []).append(entry.name)
    items = (
        f"* {codes(group)}{f' ({note})' if note else ''}{f': {text}' if text else ''}"
        for (note, text), group in names.items()
    )
    return [*items, ""]


def table_head(*titles: str) -> list[str]:
    """Return the first two lines of a table."""
    return [table_row(*titles), "|" + "---|" * len(titles)]


def table_row(*cells: str | None) -> str:
    """Return a line of a table. White space in the cells is folded."""
    return "| " + " | ".join(" ".join((cell or "").split()) for cell in cells) + " |"
