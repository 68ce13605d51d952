"""Write Terraform's language in the layout of `terraform fmt`. The result is ASCII, so it survives every redirection."""

import re
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import groupby
from typing import Any

from clusterlink_engine.base.printable import printable

_INDENT = "  "
_COMMENT_WIDTH = 100
_BARE_KEY = re.compile(r"(?!for$)[a-z_]+")
_TEMPLATE = re.compile(r"[$%]+\{")
_ESCAPES = {'"': '\\"', "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t"}


@dataclass(frozen=True)
class Expression:
    """Code that is written without quotes, such as `var.password`."""

    code: str


def block(head: str, attributes: Mapping[str, Any]) -> str:
    """Return a block. Values are texts, numbers, booleans, expressions, and lists and dictionaries of those."""
    return "\n".join([f"{head} {{", *_body(attributes), "}"]) if attributes else f"{head} {{}}"


def comment(text: str, *, is_item: bool = False) -> str:
    """Return a text of any origin as a comment, or as an item of a list in a comment."""
    plain = printable(text, len(text) * 10 + 1).encode("ascii", "backslashreplace").decode()
    first, later = ("# * ", "#   ") if is_item else ("# ", "# ")
    return textwrap.fill(
        plain,
        _COMMENT_WIDTH,
        initial_indent=first,
        subsequent_indent=later,
        break_long_words=False,
        break_on_hyphens=False,
    )


def quote(text: str) -> str:
    """Return a string literal in which Terraform finds no template."""
    return '"' + _TEMPLATE.sub(_literal_template, "".join(map(_escaped, text))) + '"'


def template(parts: Iterable[str | Expression]) -> Expression:
    """Return the expression that joins texts and expressions."""
    pieces = [part for part in parts if part]
    if len(pieces) == 1 and isinstance(pieces[0], Expression):
        return pieces[0]
    # A dollar sign before `${` would escape it.
    texts = (
        f"${{{part.code}}}" if isinstance(part, Expression) else re.sub(r"\$$", r"\\u0024", quote(part)[1:-1])
        for part in pieces
    )
    return Expression(f'"{"".join(texts)}"')


def _literal_template(found: re.Match[str]) -> str:
    # Terraform reads longer runs, such as `$$${`, in other ways, so only the last sign is doubled.
    before, last = found[0][:-2], found[0][-2]
    return "".join(f"\\u{ord(sign):04x}" for sign in before) + last * 2 + "{"


def _escaped(char: str) -> str:
    if char in _ESCAPES or " " <= char <= "~":
        return _ESCAPES.get(char, char)
    if "\ud800" <= char <= "\udfff":  # Half of a character, which Terraform rejects.
        return "\\ufffd"
    return f"\\u{ord(char):04x}" if char <= "\uffff" else f"\\U{ord(char):08x}"


def _body(attributes: Mapping[str, Any]) -> Iterator[str]:
    """Yield indented attributes. The equals signs of consecutive attributes of one line are aligned."""
    entries = [(_key(name), _lines(value)) for name, value in attributes.items()]
    for is_short, group in groupby(entries, lambda entry: len(entry[1]) == 1):
        run = list(group)
        width = max(len(key) for key, _ in run) if is_short else 0
        for key, (first, *rest) in run:
            yield from (_INDENT + line for line in (f"{key:{width}} = {first}", *rest))


def _lines(value: Any) -> list[str]:
    if isinstance(value, dict) and value:
        return ["{", *_body(value), "}"]
    if isinstance(value, list) and len(value) > 1:
        return ["[", *(f"{_INDENT}{_inline(item)}," for item in value), "]"]
    return [_inline(value)]


def _inline(value: Any) -> str:
    match value:
        case Expression():
            return value.code
        case str():
            return quote(value)
        case list():
            return f"[{', '.join(map(_inline, value))}]"
        case dict() if value:
            return "{ " + ", ".join(f"{_key(name)} = {_inline(item)}" for name, item in value.items()) + " }"
    return str(value).lower()


def _key(name: str) -> str:
    return name if _BARE_KEY.fullmatch(name) else quote(name)
