"""Make text from other systems safe to display: one line, limited length, no control characters.

Brokers, consumers and callers choose names and word error messages. Their text ends up in logs,
terminals, API responses and web pages, where an escape sequence, a line break or a change of the
writing direction could impersonate other output.
"""

from base64 import b64encode
from collections.abc import Sequence
from datetime import UTC, datetime
from shlex import join
from urllib.parse import quote_plus

# Longer than every message of the engine. Messages of brokers can be longer.
LONGEST = 1000


def printable(text: str, longest: int = LONGEST) -> str:
    """Return the text with all unprintable characters escaped, cut to a maximum length.

    Args:
        text: Text of any origin.
        longest: Maximum number of characters, at least 1. A text that was cut ends in an ellipsis.
    """
    kept = text[: longest + 1]
    if not kept.isprintable():
        kept = "".join(char if char.isprintable() else _escaped(char) for char in kept)
    return kept if len(kept) <= longest else kept[: longest - 1] + "…"


def quoted_name(name: str) -> str:
    """Return a name that a client has chosen, in quotes. It can neither end them, nor pass for a command in backticks."""
    return '"' + printable(name, 250).replace('"', r"\x22").replace("`", r"\x60") + '"'


def shown_name(name: str) -> str:
    """Return a name that a client has chosen, in quotes unless it is one plain word."""
    return (
        name
        if name.replace("-", "").replace("_", "").replace(".", "").isalnum() and len(name) <= 250
        else quoted_name(name)
    )


def some_of(texts: Sequence[object], most: int = 5) -> str:
    """Return the first few texts of a list, with the number of the others, such as "a, b and 3 more"."""
    more = len(texts) - most
    return ", ".join(map(str, texts[:most])) + (f" and {more} more" if more > 0 else "")


def command_line(words: str, names: Sequence[str] = (), **options: str | bool | list[str]) -> str:
    """Return a command of the command line that a user can paste into a shell, also if a name begins with a dash.

    Args:
        words: Name of the command, such as "mirror failover".
        names: Positional arguments.
        options: Options, with underscores for dashes. True stands for one without a value, and a list for a repeated one.
    """
    flags = []
    for name, given in options.items():
        flag = f"--{name.replace('_', '-')}"
        for value in given if isinstance(given, list) else [given]:
            if value is True:
                flags.append(flag)
            else:
                flags += [f"{flag}={value}"] if str(value).startswith("-") else [flag, str(value)]
    arguments = [*flags, "--", *names] if any(name.startswith("-") for name in names) else [*names, *flags]
    return join(["clusterlink", *words.split(), *arguments])


def without_secrets(text: str, *secrets: str | None) -> str:
    """Return the text of a server with secrets replaced by `***`, because servers may repeat a request.

    Args:
        text: Text as the server sent it.
        secrets: Secrets that the request contained. Their URL-encoded and base64 forms are replaced
            too.
    """
    for secret in filter(None, secrets):
        for form in (secret, quote_plus(secret), b64encode(secret.encode()).decode()):
            text = text.replace(form, "***")
    return text


def _escaped(char: str) -> str:
    return char.encode("unicode_escape", "surrogatepass").decode("ascii")


def duration(seconds: float) -> str:
    """Return a duration in the largest unit of which it has at least two, such as "90 s" or "3 min"."""
    for unit, size in (("days", 86400.0), ("h", 3600.0), ("min", 60.0)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds:.0f} s"


def byte_size(size: float) -> str:
    """Return a number of bytes in the largest decimal unit of which it has at least one, such as "1.5 GB"."""
    for unit, factor in (("TB", 1e12), ("GB", 1e9), ("MB", 1e6), ("kB", 1e3)):
        if size >= factor:
            return f"{size / factor:,.1f} {unit}"
    return counted(round(size), "byte")


def counted(count: int, noun: str) -> str:
    """Return a number with its noun, such as "1 record" or "21,502 records"."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def listed(names: Sequence[str], noun: str = "mirror topic", most: int = 5) -> str:
    """Return the number of some things with the first names, such as "2 mirror topics (a, b)"."""
    return f"{counted(len(names), noun)} ({some_of(names, most)})"


def time_text(time: datetime) -> str:
    """Return a time in UTC, to the second."""
    return f"{time:%Y-%m-%d %H:%M:%S} UTC"


def day_of(time_ms: int) -> str:
    """Return the day of a time in UTC, such as "3 February 2027"."""
    day = datetime.fromtimestamp(time_ms / 1000, UTC)
    return f"{day.day} {day:%B %Y}"


def describe_build(kind: str) -> str:
    """Return the words for a value of `build_info`."""
    return "compiled" if kind == "compiled" else "not compiled"
