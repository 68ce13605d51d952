"""Checks of the fields of requests before any other processing: sizes and stray secrets. No I/O.

Every field has a limit. The tables contain the exceptions, and all other fields, including new
ones, have the default limit. So the work for one request is bounded.
"""

from collections.abc import Iterable, Iterator, Mapping, MutableSequence
from typing import Any, NamedTuple

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.core.topic_rules import MAX_PARTITIONS
from clusterlink_engine.model.doubts import MAX_DOUBTS
from clusterlink_engine.model.gateway_reports import (
    MAX_ASKED_PARTITIONS,
    MAX_SEEN_GROUPS,
    MAX_SEEN_PARTITIONS,
    MAX_UNMIRRORED_TOPICS,
)
from clusterlink_engine.model.route_rules import MAX_TOPICS
from clusterlink_proto import stray_secrets, v1
from clusterlink_proto.link.field import Field
from clusterlink_proto.link.table import LINK

_TEXT = 1024
_ENTRIES = 100
_MAX_STORED_ENTRIES = 5000

# Clients of a gateway choose these names. One with a long name must not make the reports of its gateway invalid.
_KAFKA_TEXT = 32_767
_CLIENT_LISTS = (
    *("RouteClient.written_topics", "RouteClient.read_topics", "RouteClient.groups", "RouteClient.member_ids"),
    *("RouteClient.transactional_ids", "GatewayReport.arrived_guests"),
    *("GatewayWitness.groups", "GroupHandover.guests", "GroupHandover.instances"),  # words: stored name
)


def _of_link(fields: Iterable[Field], message: Any) -> Iterator[tuple[str, int]]:
    for field in fields:
        if field.max_size is not None:
            yield f"{message.name}.{field.name}", field.max_size
        yield from _of_link(field.fields, message.fields_by_name[field.name].message_type)


_OF_LINK: Mapping[str, int] = dict(_of_link(LINK, v1.Link.DESCRIPTOR))

# Maximum number of characters, by message and field of the .proto file.
_TEXTS: Mapping[str, int] = dict.fromkeys(("RouteClient.client_id", "RouteClient.software"), _KAFKA_TEXT)

# Maximum number of entries of lists and maps.
_LISTS: Mapping[str, int] = {
    "CheckLinkRequest.source_topics": 1000,
    "CheckNewLinkRequest.source_topics": 1000,
    "EstimateCopyRequest.source_topics": 10_000,
    "EstimateNewLinkRequest.source_topics": 10_000,
    "ChangeMirrorTopicsRequest.names": 10_000,
    "ChangeMirrorTopicsRequest.accepted_log_ends": MAX_PARTITIONS,
    "DropRecordSetsRequest.ids": 1000,
    "Confirmation.mirror_topics": 50_000,
    "Confirmation.losses": 150_000,
    "SavedRecords.partitions": 2 * MAX_PARTITIONS,
    "ListMirrorTopicsRequest.names": 10_000,
    "VerifyMirrorTopicsRequest.names": 10_000,
    "Route.topics": MAX_TOPICS,
    "GatewayReport.clients": 2_000,
    "RouteClient.request_versions": 1000,
    "GatewayReport.doubts": MAX_DOUBTS,
    "GatewayReport.unmirrored_topics": MAX_UNMIRRORED_TOPICS,
    "GatewayWitness.topics": MAX_TOPICS,
    "SeenEnds.ends": MAX_SEEN_PARTITIONS,
    "ReadRouteEndsRequest.topics": MAX_TOPICS,
    "ReadRouteEndsRequest.partitions": max(MAX_ASKED_PARTITIONS, MAX_TOPICS),
    **dict.fromkeys(_CLIENT_LISTS, 10_000),
    "GatewayWitness.groups": MAX_SEEN_GROUPS,
}

# Maximum number of characters of all entries of a list or map, instead of a limit for each of them.
_TOTALS: Mapping[str, int] = {"Link.property_texts": 192 * 1024, **dict.fromkeys(_CLIENT_LISTS, 512 * 1024)}

# Only the engine fills these fields. A caller may send back a message that it received, so they are
# dropped instead of rejected.
_FILLED_BY_ENGINE = frozenset(
    {
        *("Link.tasks", "Link.error", "Link.error_message", "Link.validation_note", "Link.consequences"),
        "MirrorTopic.idle_log_ends",
        *("MirrorTopic.partitions", "MirrorTopic.error", "MirrorTopic.error_message", "MirrorTopic.state_detail"),
        *("MirrorTopic.cut_offsets", "MirrorTopic.copy_estimate"),
        *("Route.broker_ports", "Route.gateways", "Route.switchover", "Route.protection", "RouteClient.producer_ids"),
    }
)

_HINTS: Mapping[str, str] = {
    "ca_pem": " Include only the CAs of the servers, or leave the field empty to trust those of the engine's machine.",
    "filters": " Use the pattern type PREFIXED, or the name *, to replace several filters by one.",
    "group_filters": " Use the pattern type PREFIXED, or the name *, to replace several filters by one.",
}


class _Size(NamedTuple):
    """Size of a value in a request. `text` describes it, with a placeholder for the number."""

    field: FieldDescriptor
    at: str
    text: str
    size: int
    limit: int


def check_sizes(request: Message) -> None:
    """Check the size of every field of a request, and drop the fields that only the engine fills.

    The link of an update is left to `check_link_update`, because only the engine leader knows what is stored.

    Raises:
        InvalidArgumentError: A field exceeds its limit.
    """
    is_update = isinstance(request, v1.UpdateLinkRequest)
    _check(_sizes(request.update_mask, "update_mask.") if is_update else _sizes(request, ""), {})  # type: ignore[attr-defined]


def admit_list(request: type[Message], field: FieldDescriptor, at: str, length: int) -> bool:
    """Return whether a list or map of a JSON request is needed. It is counted first, because converting it takes long.

    Raises:
        InvalidArgumentError: It has too many entries.
    """
    if _name(field) in _FILLED_BY_ENGINE:
        return False
    # `check_link_update` decides about a link that is already larger than the limit.
    is_stored = request is v1.UpdateLinkRequest and at.startswith("link.")
    if not is_stored or length > _MAX_STORED_ENTRIES:
        _check(iter([_Size(field, at, "{:,} entries", length, limit_of(field))]), {})
    return True


def check_link_update(wanted: v1.Link, stored: v1.Link) -> None:
    """Check the sizes of a changed link. A field may stay as large as it is, because limits can be newer than a link.

    Raises:
        InvalidArgumentError: A field exceeds its limit, and is larger than the stored one.
    """
    allowed: dict[tuple[str, str], int] = {}
    for found in _sizes(stored, "link."):
        allowed[found.at, found.text] = max(found.size, allowed.get((found.at, found.text), 0))
    _check(_sizes(wanted, "link."), allowed)


def check_secrets(request: Message, stored: v1.Link | None = None) -> None:
    """Check that no secret has run into another field. A link may keep the texts that are stored.

    Args:
        request: Request of any method.
        stored: For an update, the link as callers see it.

    Raises:
        InvalidArgumentError: A field that is not secret contains a secret, or would get the hidden form of its text.
    """
    kept = set(stray_secrets.find(_content(stored), "link"))
    paths = request.update_mask.paths if isinstance(request, v1.UpdateLinkRequest) else ()
    logins = tuple(f"link.{path}." for path in paths if path.startswith("remote_cluster."))
    for at, text in stray_secrets.find(_content(request)):
        if (at, stray_secrets.hide_in_value(text)) not in kept:
            raise InvalidArgumentError(f"`{at}` {stray_secrets.PROBLEM}.", field=at)
        if text.endswith(stray_secrets.HIDDEN) and at.startswith(logins):
            raise InvalidArgumentError(
                f"The stored `{at}` is hidden, because it may contain a secret; set it again in this change.", field=at
            )


def _content(value: object) -> object:
    """Return what a caller has set in a message, as mappings and lists."""
    if isinstance(value, Message):
        given = ((field, part) for field, part in value.ListFields() if not _has_only_numbers(field))
        return {field.name: _content(part) for field, part in given if _name(field) not in _FILLED_BY_ENGINE}
    if isinstance(value, MutableSequence):
        return [entry if isinstance(entry, str) else _content(entry) for entry in value]
    return value


def _has_only_numbers(field: FieldDescriptor) -> bool:
    """Return whether no value of a field has a text or a list. Then its thousands of entries need no look."""
    if field.message_type is None:
        return bool(field.cpp_type != field.CPPTYPE_STRING)
    return all(not part.is_repeated and _has_only_numbers(part) for part in field.message_type.fields)


def limit_of(field: FieldDescriptor) -> int:
    """Return the maximum size of a field: characters of a text, or entries of a list or map."""
    name = _name(field)
    return _OF_LINK.get(name) or (_LISTS.get(name, _ENTRIES) if field.is_repeated else _TEXTS.get(name, _TEXT))


def _check(sizes: Iterator[_Size], allowed: Mapping[tuple[str, str], int]) -> None:
    for field, at, text, size, limit in sizes:
        if size > limit and size > allowed.get((at, text), 0):
            raise InvalidArgumentError(
                f"`{at}` has {text.format(size)}; at most {limit:,} are allowed.{_HINTS.get(field.name, '')}",
                field=at,
                reason="TOO_LARGE",
            )


def _sizes(message: Message, above: str) -> Iterator[_Size]:
    """Yield the sizes of all values. The length of a list comes before its entries, so a long one is not read."""
    for field, value in message.ListFields():
        at = f"{above}{field.name}"
        if _name(field) in _FILLED_BY_ENGINE:
            message.ClearField(field.name)
        elif field.is_repeated:
            yield _Size(field, at, "{:,} entries", len(value), limit_of(field))
            if not _has_only_numbers(field):
                yield from _sizes_of_entries(field, value, at)
        elif field.message_type is not None:
            yield from _sizes(value, f"{at}.")
        elif isinstance(value, str):
            yield _Size(field, at, "{:,} characters", len(value), limit_of(field))


def _sizes_of_entries(field: FieldDescriptor, entries: Any, at: str) -> Iterator[_Size]:
    if field.message_type is not None:
        if not field.message_type.GetOptions().map_entry:
            for entry in entries:
                yield from _sizes(entry, f"{at}.")
            return
        entries = [text for entry in entries.items() for text in entry]
    if _name(field) in _TOTALS:
        yield _Size(field, at, "{:,} characters", sum(map(len, entries)), _TOTALS[_name(field)])
        return
    longest = max((len(entry) for entry in entries if isinstance(entry, str)), default=0)
    yield _Size(field, at, "an entry of {:,} characters", longest, _TEXT)


def _name(field: FieldDescriptor) -> str:
    return ".".join(field.full_name.split(".")[-2:])
