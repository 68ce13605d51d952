"""Rules for the names of links, routes, topics and prefixes."""

import re

from clusterlink_engine.base.errors import InvalidArgumentError

# Kafka's rule for topic names (Topic.validate): 1 to 249 of these characters, but not "." or "..".
_LEGAL = re.compile(r"[a-zA-Z0-9._-]+")
MAX_TOPIC_NAME = 249
MAX_PREFIX = MAX_TOPIC_NAME - 1

NOTES_PREFIX = "clusterlink-notes-"
"""Beginning of the groups in which an engine tells that of another active site about offsets."""

SCHEMAS_TOPIC = "_schemas"
OFFSETS_TOPIC = "__consumer_offsets"


def unused_name_like(topic: str) -> str:
    """Return a name for requests that only validate. Prefixed ACLs that cover the topic cover it, too."""
    return f"{topic[:200]}-clusterlink-check"


def _check(what: str, value: str, longest: int, field: str) -> None:
    if not value:
        raise InvalidArgumentError(f"The {what} is empty; it must have 1 to {longest} characters.", field=field)
    if len(value) > longest:
        raise InvalidArgumentError(
            f'The {what} "{value[:40]}..." has {len(value)} characters; use at most {longest}.', field=field
        )
    if not _LEGAL.fullmatch(value) or value in (".", ".."):
        raise InvalidArgumentError(
            f'The {what} "{value}" is invalid; use only letters, digits, ".", "_" and "-".', field=field
        )


def check_name(what: str, value: str, field: str) -> None:
    """Raise InvalidArgumentError if `value` is not a valid name of a link or a route."""
    _check(what, value, MAX_TOPIC_NAME, field)
    if value.startswith("-"):
        raise InvalidArgumentError(
            f'The {what} "{value}" begins with "-", so commands would read it as an option; choose another name.',
            field=field,
        )


def check_topic_name(value: str, field: str) -> None:
    """Raise InvalidArgumentError if `value` is not a valid topic name (Kafka: 1 to 249 characters)."""
    _check("topic name", value, MAX_TOPIC_NAME, field)


def is_topic_name(value: str) -> bool:
    """Return whether a topic, or a link, can have this name."""
    return len(value) <= MAX_TOPIC_NAME and _LEGAL.fullmatch(value) is not None


def check_prefix(value: str, field: str) -> None:
    """Raise InvalidArgumentError if `value` is not a valid topic prefix. It must leave room for a name."""
    _check("topic prefix", value, MAX_PREFIX, field)


def mirror_topic_name(prefix: str, source_topic: str, field: str) -> str:
    """Return the name of a mirror topic: the link's prefix followed by the name of the source topic.

    Raises:
        InvalidArgumentError: The name exceeds Kafka's limit.
    """
    name = prefix + source_topic
    if len(name) > MAX_TOPIC_NAME:
        raise InvalidArgumentError(
            f'The mirror topic of "{source_topic[:40]}..." would have a name of {len(name)} characters with the prefix '
            f'"{prefix}"; Kafka allows {MAX_TOPIC_NAME}. Use a shorter prefix.',
            field=field,
        )
    return name


def is_internal(topic: str) -> bool:
    """Return whether a topic is internal to its cluster. By convention, the names of such topics begin with "_"."""
    return topic.startswith("_")


def holds_schemas(topic: str) -> bool:
    """Return whether a topic has the usual name of a schema registry's log, also with a prefix or a suffix."""
    return "_schemas" in topic and (topic.startswith("_") or topic.endswith("._schemas"))
