"""Find the parts of a text that a config provider, a shell, a template or a person still has to fill in."""

import re
from collections.abc import Callable

_PLACEHOLDER = re.compile(
    r"""(
        [$\#]\{ (?:[^{}] | \{[^{}]*+\})*+ \}    # ${env:NAME}, ${file:/path:key}, ${NAME:-default}, #{NAME}
      | \{\{ [^{}]*+ \}\} | <% [^<>]* %>        # Helm, Ansible, ERB
      | \$\( [A-Za-z_][\w.]*+ \)                # Kubernetes
      | \$[A-Z][A-Z0-9_]++ \b                   # Only capitals, because $ConnectionString is a user of Event Hubs.
      | %[A-Z][A-Z0-9_]{2,}+%                   # Three characters, because %C3%A9 is a part of a URL.
      | (?<!\?) (?<!\?P) (?<!\\k) < [A-Za-z][\w\ .:/-]*+ >    # <your-broker>, but not a named group
    )""",
    re.VERBOSE,
)


def find(text: str) -> list[str]:
    """Return the placeholders of a text. If the text is a secret, they can be parts of it."""
    return _PLACEHOLDER.findall(text)


def is_whole(text: str) -> bool:
    """Return whether a text is nothing but one placeholder."""
    return bool(_PLACEHOLDER.fullmatch(text))


def name_of(placeholder: str) -> str:
    """Return the last word of a placeholder before its default or its filters, such as STAGE for `${env:STAGE}`."""
    words: list[str] = re.findall(r"[\w-]+", re.split(r":-|\|", placeholder)[0])
    return words[-1] if words else "value"


def split(text: str) -> list[str]:
    """Return the parts of a text. Those with an odd index are placeholders."""
    return _PLACEHOLDER.split(text)


def rewrite(text: str, plain: Callable[[str], str], placeholder: Callable[[str], str]) -> str:
    """Return a text in which one function has changed each placeholder, and another the parts between them."""
    return "".join(placeholder(part) if at % 2 else plain(part) for at, part in enumerate(split(text)))


def filled(text: str) -> str:
    """Return a text with a letter for each placeholder, so that the rest of it can be checked."""
    return _PLACEHOLDER.sub("x", text)


def split_list(text: str) -> list[str]:
    """Return the items of a list as Kafka reads it. A comma in a placeholder does not end an item."""
    marked = rewrite(text, str, lambda found: "x" * len(found))
    return [item for part in re.finditer("[^,]+", marked) if (item := text[part.start() : part.end()].strip())]
