"""Size limits for the fields of requests, checked before any other processing. No I/O.

Every field has a limit. The tables contain the exceptions, and all other fields, including new
ones, have the default limit. So the work for one request is bounded.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from clusterlink_engine.errors import InvalidArgumentError

_TEXT = 1024
_ENTRIES = 100

# Maximum number of characters, by message and field of the .proto file.
_TEXTS: Mapping[str, int] = {
    "Tls.ca_pem": 64 * 1024,
    "Tls.certificate_pem": 64 * 1024,
    "Tls.key_pem": 16 * 1024,
    "OAuth.ca_pem": 64 * 1024,
    "OAuth.client_secret": 16 * 1024,
    "OAuth.scope": 4 * 1024,
    "Sasl.password": 16 * 1024,
}

# Maximum number of entries of lists and maps.
_LISTS: Mapping[str, int] = {
    "AutoCreateMirrorTopics.filters": 500,
    "ConsumerOffsetSync.group_filters": 500,
    "AclSync.filters": 500,
    "CheckLinkRequest.source_topics": 1000,
    "CheckNewLinkRequest.source_topics": 1000,
    "ChangeMirrorTopicsRequest.names": 10_000,
    "ListMirrorTopicsRequest.names": 10_000,
    "VerifyMirrorTopicsRequest.names": 10_000,
}

# Only the engine fills these fields. A caller may send back a message that it received, so they are
# dropped instead of rejected.
_FILLED_BY_ENGINE = frozenset(
    {
        *("Link.tasks", "Link.error", "Link.error_message"),
        *("MirrorTopic.partitions", "MirrorTopic.error", "MirrorTopic.error_message", "MirrorTopic.state_detail"),
    }
)

_HINTS: Mapping[str, str] = {
    "ca_pem": " Include only the CAs of the servers, or leave the field empty to trust those of the engine's machine.",
    "filters": " Use the pattern type PREFIXED, or the name *, to replace several filters by one.",
    "group_filters": " Use the pattern type PREFIXED, or the name *, to replace several filters by one.",
}


def check_sizes(request: Message) -> None:
    """Check the size of every field of a request, and drop the fields that only the engine fills.

    Raises:
        InvalidArgumentError: A field exceeds its limit.
    """
    _check(request, "")


def limit_of(field: FieldDescriptor) -> int:
    """Return the maximum size of a field: characters of a text, or entries of a list or map."""
    name = _name(field)
    return _LISTS.get(name, _ENTRIES) if field.is_repeated else _TEXTS.get(name, _TEXT)


def _check(message: Message, above: str) -> None:
    for field, value in message.ListFields():
        at = f"{above}{field.name}"
        if _name(field) in _FILLED_BY_ENGINE:
            message.ClearField(field.name)
        elif field.is_repeated:
            _check_size(field, at, len(value), "entries")
            _check_entries(field, value, at)
        elif field.message_type is not None:
            _check(value, f"{at}.")
        else:
            _check_text(field, value, at)


def _check_entries(field: FieldDescriptor, value: Any, at: str) -> None:
    if field.message_type is None:
        entries: Iterable[Any] = value
    elif field.message_type.GetOptions().map_entry:
        entries = [text for entry in value.items() for text in entry]
    else:
        for entry in value:
            _check(entry, f"{at}.")
        return
    for entry in entries:
        if isinstance(entry, str) and len(entry) > _TEXT:
            raise _too_large(field, at, f"an entry of {len(entry):,} characters", _TEXT)


def _check_text(field: FieldDescriptor, value: Any, at: str) -> None:
    if isinstance(value, str):
        _check_size(field, at, len(value), "characters")


def _check_size(field: FieldDescriptor, at: str, size: int, unit: str) -> None:
    if size > limit_of(field):
        raise _too_large(field, at, f"{size:,} {unit}", limit_of(field))


def _too_large(field: FieldDescriptor, at: str, found: str, most: int) -> InvalidArgumentError:
    hint = _HINTS.get(field.name, "")
    return InvalidArgumentError(
        f"`{at}` has {found}; at most {most:,} are allowed.{hint}", field=at, reason="TOO_LARGE"
    )


def _name(field: FieldDescriptor) -> str:
    return ".".join(field.full_name.split(".")[-2:])
