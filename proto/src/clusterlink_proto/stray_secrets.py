"""Recognition of a secret that a missing line break or quote has moved into another value.

Such a secret still follows the name of its setting. Readers of files and requests refuse the value
before any code can quote, split or store it. `hide` is for text that has passed no such reader.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import pairwise

PROBLEM = "contains another setting with a secret, so it is not shown; look for a missing line break or quote"
HIDDEN = "(the rest is not shown, because it may contain a secret)"

_BEGIN, _KEY_LABEL = "-----BEGIN ", "PRIVATE KEY-----"
_KEY_HIDDEN = "(a private key is not shown here; replace that key, and remove it from this value)"

# Ends of the names of secrets in Kafka's files, in settings, in variables and in options.
_NAMES = (
    *("sasl.password", "proxy.password", "ssl.key.password", "keystore.password", "truststore.password"),
    *("jaas.config", "jaas_config", "client.secret", "api-secret", "secret.access.key", "secret_access_key"),
    *("keystore.key", "ssl.key.pem", "key_pem", "keytab.base64", "sasl__keytab", "state__key", "auth.user.info"),
    *("bearer.auth.token", "oauth.access.token", "oauth.refresh.token", "clusterlink_token"),
)
_WORDS = ("password", "secret")


def _signs(after_name: str, after_word: str) -> dict[str, str]:
    """Return a pattern for each name and word. One pattern for all would block the engine on a long request."""
    words = {word: f"{word}(?:_wo)?(?:{after_word})" for word in _WORDS}
    return words | {name: f"{re.escape(name)}(?:{after_name})" for name in _NAMES}


_EQUALS, _OF_JSON = r"\s*+=", r"""\\?["']\s*+[:=]"""
# Java also takes a colon or a space for the equals sign. After a mere word, that may be a host such as "secret:9092".
_IN_VALUE = _signs(rf"{_EQUALS}|{_OF_JSON}|:|\s++(?=[^,|])", rf"{_EQUALS}|{_OF_JSON}|:\s")
# Messages themselves put a colon or a space after the names of settings and topics.
_IN_MESSAGE = _signs(_EQUALS, _EQUALS)
_IN_NAME = _signs(".", _EQUALS)
_QUOTED = re.compile(r'"([^"]*)"?')
_SEPARATOR = re.compile(r"[=:\s]")  # Spares the search in each of 10,000 topic names.
# These are written on purpose: a reference to a secret, a name in the query of a URL, and the port after a host.
_HARMLESS = re.compile(r"""\$\{[^${}=\s]*+\}|\{\{[^{}=]*+\}\}|[?&][\w-]++=|:[0-9]{1,5}(?![^\s,/"])""")


def is_secret(name: str) -> bool:
    """Return whether a setting is meant to have a secret as its value."""
    return name.lower().removesuffix("_wo").endswith((*_NAMES, *_WORDS, "keytab", "token"))


def doubtful_names(names: Collection[str]) -> set[str]:
    """Return the names of a file's settings that may be a part of a secret, unless the reader knows them.

    A name may have lost the equals sign before its secret. Or it is the rest of a broken line: it
    follows a secret, and no other name begins like it.
    """
    starts = Counter(name.partition(".")[0] for name in names)
    rests = {name for before, name in pairwise(names) if is_secret(before) and starts[name.partition(".")[0]] == 1}
    return rests | {name for name in names if _start(name, _IN_NAME)}


def has_secret(text: str) -> bool:
    """Return whether a text assigns a secret. A reference such as `${file:client.secret:id}` does not."""
    return _SEPARATOR.search(text) is not None and _start(text, _IN_VALUE) > 0


def is_stray(name: str, value: str) -> bool:
    """Return whether a setting has a secret in a value that is not treated as one."""
    return has_secret(value) and not is_secret(name)


def find(content: object, path: str = "") -> Iterator[tuple[str, str]]:
    """Yield the path and the text of each stray secret in nested mappings and lists. The path can be shown."""
    if isinstance(content, str):
        if is_stray(path, content):
            yield path, content
    elif isinstance(content, Mapping):
        for key, value in content.items():
            if has_secret(str(key)):
                yield path or "a name", key
            else:
                yield from find(value, f"{path}.{key}" if path else key)
    elif isinstance(content, Iterable):
        for entry in content:
            yield from find(entry, path)


def has_private_key(text: str) -> bool:
    """Return whether a text has a private key in PEM format. Many files have one behind their certificate."""
    return _KEY_LABEL in text


def hide_private_keys(text: str) -> str:
    """Return a text with a note in place of each private key. Readers of PEM skip the note."""
    first, *blocks = text.split(_BEGIN)
    kept = (f"{_KEY_HIDDEN}\n" if has_private_key(block) else _BEGIN + block for block in blocks)
    return "".join([f"{_KEY_HIDDEN}\n" if has_private_key(first) else first, *kept])


def hide(message: str) -> str:
    """Return a message up to its first secret. A secret can contain any character, so its end is unknown."""
    if not has_secret(message):
        return message
    for quoted in _QUOTED.finditer(message):  # Only a value is in quotes, so a colon or a space counts there.
        if has_secret(quoted[1]):
            return _cut(message[: quoted.start(1)] + hide_in_value(quoted[1]), _IN_MESSAGE)
    return _cut(message, _IN_MESSAGE)


def hide_in_value(value: str) -> str:
    """Return the value of a setting without private keys, and up to its first other secret."""
    return _cut(hide_private_keys(value), _IN_VALUE)


def hide_in_name(name: str) -> str:
    """Return the name of a setting without a secret that follows it, because the equals sign is missing."""
    start = _start(name, _IN_NAME)
    return f"{name[: start - 1]}..." if start else name


def _cut(text: str, signs: Mapping[str, str]) -> str:
    start = _start(text, signs)
    return text[:start] + HIDDEN if start else text


def _start(text: str, signs: Mapping[str, str]) -> int:
    """Return the position of the first secret, or 0 if there is none."""
    lower = text.encode("ascii", "replace").lower().decode()  # `str.lower` can change the length.
    present = [sign for name, sign in signs.items() if name in lower]
    if present:
        lower = _HARMLESS.sub(lambda found: "$" * len(found[0]), lower)
    return min((found.end() for sign in present if (found := re.search(sign, lower))), default=0)
