"""Detection of filters that cannot match what their author intended.

Only the engine checks the syntax of regular expressions, because RE2 has no wheels for Alpine.
"""

import re

PATTERN_TYPES = ("LITERAL", "PREFIXED", "REGEX")
FILTER_TYPES = ("INCLUDE", "EXCLUDE")

ANY = "*"

# Parts of globs and regular expressions that do not occur in real names. Group names can contain
# nearly every character, so `$` or brackets alone prove nothing ("$Default", "billing [eu]").
_PATTERN = re.compile(r"\*|^\^|.\$$|\.\+|\||\\|\[[^\]]*-[^\]]*\]")
_SPECIAL = re.compile(r"[*^$+?|()\[\]\\]")
_NO_TOPIC = re.compile(r"[^a-zA-Z0-9._-]")
_BRACKETS = re.compile(r"\{[^}]*\}|\[[^\]]*\]")

_CLUSTER = "kafka-cluster"  # the only resource of the type CLUSTER has this name


def mistake_in(name: str, pattern_type: str, *, of_topics: bool) -> str | None:
    """Return why a filter for names cannot match. Names of topics allow fewer characters than others."""
    if pattern_type == "REGEX":
        return _mistake_in_topic_pattern(name) if of_topics else None
    if name == ANY:
        if pattern_type == "LITERAL":
            return None
        return 'The filter "*" with PREFIXED matches only names that begin with an asterisk. Use LITERAL to match every name.'
    if _PATTERN.search(name):
        beginning = _SPECIAL.split(name.removeprefix("^"), maxsplit=1)[0]
        advice = (
            f'"{beginning}" with PREFIXED'
            if beginning.strip(".")
            else 'the beginning of the names with PREFIXED, or "*"'
        )
        return (
            f'The filter "{name}" looks like a pattern, but {pattern_type} compares character by character, so it matches '
            f"nothing. Use {advice}. For a regular expression, use REGEX."
        )
    if name != name.strip():
        return f'The name "{name}" of a filter begins or ends with a space. Remove it.'
    if of_topics and _NO_TOPIC.search(name):
        return (
            f'The filter "{name}" cannot match a topic, because topic names consist of letters, digits, ".", "_" and '
            '"-". Correct the name.'
        )
    return None


def _mistake_in_topic_pattern(pattern: str) -> str | None:
    """Return why a pattern cannot match a topic. Lists of MirrorMaker 2 are valid patterns, but match nothing."""
    if " #" in _BRACKETS.sub("", pattern):
        return f'The filter "{pattern}" seems to end with a comment, which is a part of it. Remove the comment.'
    if {",", " "}.intersection(_BRACKETS.sub("", pattern)):
        return (
            f'The filter "{pattern}" has a comma or a space, which no topic name has. Use one filter for each pattern, '
            'or join them with "|".'
        )
    return None


def inclusion_of_internal_topics(name: str, pattern_type: str, filter_type: str) -> str | None:
    """Return the objection to a filter that asks for automatic mirrors of internal topics."""
    if filter_type == "INCLUDE" and pattern_type != "REGEX" and name.startswith("_"):
        return (
            f'The filter includes "{name}", but topics whose names begin with "_" are internal to their cluster and '
            "are not mirrored automatically. Remove the filter."
        )
    return None


def mistake_in_acl_filter(resource_type: str, name: str, principal: str) -> str | None:
    """Return why a filter cannot match any ACL."""
    if "*" in name and name != "*":
        return (
            f'The ACL filter has resource_name "{name}", but names are compared character by character. Use the name as '
            'in the ACL, for example "orders." for an ACL with PREFIXED, or "" to match every name.'
        )
    if resource_type == "TOPIC" and name != "*" and _NO_TOPIC.search(name):
        return (
            f'The ACL filter has resource_name "{name}", which is not a valid topic name. Use "" to match every name.'
        )
    if resource_type == "CLUSTER" and name not in ("", _CLUSTER):
        return (
            f'The ACL filter has resource_name "{name}", but a resource of type CLUSTER is always named "{_CLUSTER}". '
            "Use that name."
        )
    if principal and ":" not in principal:
        return f'The ACL filter has principal "{principal}", which has no type. Write it as "User:{principal}".'
    if "*" in principal and not principal.endswith(":*"):
        return (
            f'The ACL filter has principal "{principal}", but names are compared character by character. Add one filter '
            'for each principal, or use "" to match all.'
        )
    return None
