"""The syntax of `sasl.jaas.config`: one login module with its options."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from clusterlink_engine.configs.errors import ConfigError

KEY = "sasl.jaas.config"

_FORM = 'write it as MODULE required NAME="VALUE" ...;'
_FLAGS = frozenset({"required", "requisite", "sufficient", "optional"})

# A caller of the API provides the text, so no part may be searched twice.
_TOKEN = re.compile(
    r"""\s++ | //[^\n]*+ | /\*(?:[^*]|\*(?!/))*+\*/
    | "(?P<double>(?:[^"\\]|\\.)*+)" | '(?P<single>(?:[^'\\]|\\.)*+)'
    | (?P<sign>[=;]) | (?!/\*)(?P<word>[^\s=;"']++)""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE = re.compile(r"\\([0-3][0-7]{2}|[0-7]{1,2}|.)", re.DOTALL)
_ESCAPED = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}


class Login(NamedTuple):
    """Name of a login module without its package, and its options."""

    module: str
    options: dict[str, str]

    def __repr__(self) -> str:
        """Leave out the options, because they have the secrets."""
        return f"Login({self.module})"


class _Token(NamedTuple):
    text: str
    is_sign: bool = False


_EQUALS, _END = _Token("=", is_sign=True), _Token(";", is_sign=True)


def parse(text: str) -> Login:
    """Return the login module of a JAAS line. The semicolon at its end may be missing.

    Raises:
        ConfigError: The syntax is wrong.
    """
    tokens = list(_tokens(text))
    while tokens[-1:] == [_END]:
        tokens.pop()
    if _END in tokens:
        raise ConfigError(KEY, "has text after a semicolon; use one login module, and put values in quotes")
    if len(tokens) < 2 or tokens[1].text.lower() not in _FLAGS:
        raise ConfigError(KEY, f"has no login module with a flag; {_FORM}")
    names, signs, values = tokens[2::3], tokens[3::3], tokens[4::3]
    if len(names) != len(values) or set(signs) - {_EQUALS} or _EQUALS in (*names, *values):
        raise ConfigError(KEY, f"has an option without a value; {_FORM}")
    options = {name.text: value.text for name, value in zip(names, values, strict=True)}
    return Login(tokens[0].text.rpartition(".")[2], options)


def _tokens(text: str) -> Iterator[_Token]:
    position = 0
    while position < len(text):
        found = _TOKEN.match(text, position)
        if found is None:
            raise ConfigError(KEY, f"has a quote or a comment that does not end; {_FORM}")
        position = found.end()
        if found.lastgroup in ("double", "single"):
            yield _Token(_ESCAPE.sub(_unescaped, found[found.lastgroup]))
        elif found.lastgroup:
            yield _Token(found[0], is_sign=found.lastgroup == "sign")


def _unescaped(escape: re.Match[str]) -> str:
    """Return the character of an escape, as `java.io.StreamTokenizer` does."""
    return chr(int(escape[1], 8)) if escape[1][0] in "01234567" else _ESCAPED.get(escape[1], escape[1])
