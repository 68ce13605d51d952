"""Regular expressions of filters. RE2 matches them in linear time and bounded memory, whatever the name is."""

import re
from collections.abc import Callable, Collection

import re2

from clusterlink_engine.base.errors import InvalidArgumentError

# Limits for all patterns of one list of filters. The first two bound the time to parse them, and the number of
# instructions bounds the time for each character of a name.
_MAX_CHARACTERS = 8192
_MAX_UNICODE_CLASSES = 50
_MAX_INSTRUCTIONS = 20_000
_MAX_BYTES = 4 * 1024 * 1024

_ESCAPED = re.compile(r"\\Q.*?(\\E|$)|\\.")
_UNICODE_CLASS = re.compile(r"\\[pP]")
# Java's union and intersection of classes. RE2 accepts them, but as plain characters.
_NESTED_CLASS = re.compile(r"\[[^\]\[]*(&&|\[(?!:))")

# What Java has and RE2 lacks, by RE2's error, with what to do instead.
_ADVICE = (
    (r"invalid .*: \(\?<?[=!]", "RE2 has no look-around; put the exceptions into a filter of type EXCLUDE."),
    (r"invalid escape sequence: \\[1-9k]", "RE2 has no back references; list the names instead."),
    (r"bad repetition operator: .*\+$|invalid .*: \(\?>", "RE2 needs no possessive or atomic parts; use plain ones."),
    (r"no argument for repetition operator: \*", 'Write ".*" for any characters.'),
    (r"pattern too large", "Use fewer or smaller repetitions."),
)


def check_patterns(patterns: Collection[str], field: str) -> None:
    """Raise InvalidArgumentError if a pattern is invalid, or if all of them together are too large."""
    if (length := sum(map(len, patterns))) > _MAX_CHARACTERS:
        raise InvalidArgumentError(
            f"The REGEX filters have {length:,} characters together; use at most {_MAX_CHARACTERS:,}. LITERAL and "
            "PREFIXED filters do not count.",
            field=field,
        )
    if (classes := sum(len(_UNICODE_CLASS.findall(pattern)) for pattern in patterns)) > _MAX_UNICODE_CLASSES:
        raise InvalidArgumentError(
            f"The REGEX filters have {classes} Unicode classes together; use at most {_MAX_UNICODE_CLASSES}.",
            field=field,
        )
    instructions = 0
    for pattern in patterns:
        instructions += _instructions(pattern, field)
        if instructions > _MAX_INSTRUCTIONS:
            raise InvalidArgumentError(
                f'With "{pattern}", the REGEX filters need more than {_MAX_INSTRUCTIONS:,} instructions of RE2 together. '
                "Use fewer or smaller repetitions.",
                field=field,
            )


def _instructions(pattern: str, field: str) -> int:
    """Return the size of a compiled pattern, or raise InvalidArgumentError if RE2 cannot match it as Java does."""
    if _NESTED_CLASS.search(_ESCAPED.sub("x", pattern)):
        raise InvalidArgumentError(
            f'The filter "{pattern}" has "[" or "&&" in a class, but RE2 cannot combine classes. List the characters in '
            "one class.",
            field=field,
        )
    try:
        return int(re2.compile(pattern, _options()).programsize)
    except re2.error as error:
        reason = error.args[0].decode(errors="replace")
        advice = next((text for start, text in _ADVICE if re.match(start, reason)), "Use the syntax of RE2.")
        raise InvalidArgumentError(
            f'The filter "{pattern}" is not a valid regular expression ({reason}). {advice}', field=field
        ) from None


def matcher(patterns: Collection[str]) -> Callable[[str], bool]:
    """Return a function that says whether any of the checked patterns matches a whole name, in one pass over it."""
    if not patterns:
        return lambda _name: False
    together = re2.Set.FullMatchSet(_options())
    for pattern in patterns:
        together.Add(pattern)
    together.Compile()
    return lambda name: together.Match(name.encode(errors="replace")) is not None


def _options() -> re2.Options:
    options = re2.Options()
    options.max_mem = _MAX_BYTES
    options.never_capture = True
    options.log_errors = False  # RE2 would write to stderr, past the engine's log.
    return options
