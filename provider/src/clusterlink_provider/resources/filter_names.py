"""Detection of filters that cannot match anything, at `terraform validate`.

The engine has the same rules. Only it checks regular expressions, because RE2 has no wheels for Alpine.
"""

import re

from clusterlink_provider.framework.planning import Object

# Characters that occur in globs and regular expressions, but not in names. Names of groups can
# contain nearly every character, so `$` and brackets alone are not enough ("$Default", "billing
# [eu]").
_PATTERN = re.compile(r"\*|^\^|.\$$|\.\+|\||\\|\[[^\]]*-[^\]]*\]")
_SPECIAL = re.compile(r"[*^$+?|()\[\]\\]")
_NO_TOPIC = re.compile(r"[^a-zA-Z0-9._-]")

_CLUSTER = "kafka-cluster"  # the only resource of the type CLUSTER has this name


def mistake_in(entry: Object, *, of_topics: bool) -> str:
    """Return why a filter by name cannot match anything, or an empty string if it can or is not known yet."""
    name, pattern_type = entry["name"], entry["pattern_type"]
    if not isinstance(name, str) or not isinstance(pattern_type, str) or (name, pattern_type) == ("*", "LITERAL"):
        return ""
    if pattern_type == "REGEX":
        return ""
    if name == "*":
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
    return ""


def mistake_in_acl_filter(entry: Object) -> str:
    """Return why a filter cannot match any ACL, or an empty string if it can or is not known yet."""
    name, principal, kind = (_text(entry.get(field)) for field in ("resource_name", "principal", "resource_type"))
    if "*" in name and name != "*":
        return (
            f'The ACL filter has resource_name "{name}", but names are compared character by character. Use the name as '
            'in the ACL, for example "orders." for an ACL with PREFIXED, or "" to match every name.'
        )
    if kind == "TOPIC" and name != "*" and _NO_TOPIC.search(name):
        return (
            f'The ACL filter has resource_name "{name}", which is not a valid topic name. Use "" to match every name.'
        )
    if kind == "CLUSTER" and name not in ("", _CLUSTER):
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
    return ""


def _text(value: object) -> str:
    return value if isinstance(value, str) else ""
