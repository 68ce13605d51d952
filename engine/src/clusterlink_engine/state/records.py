"""Format of the records in the state topic: keys, versions and JSON values.

A key is `<kind>/<name>`. The value is a JSON object with the `version` of the format and the `value`
of the record, which is null for a deleted record. A newer engine can read older versions. An older
engine must stop if it finds a newer version, because it would write incomplete records.

A secret is stored as an object, encrypted by a `Keyring`. If it is a string, it is in plain text: it
was written by a version below 5, or by an engine without a key.
"""

import copy
import json
from collections.abc import Mapping
from functools import cache
from itertools import pairwise
from typing import Any

from pydantic import BaseModel, ConfigDict, ValidationError
from pydantic_core import to_jsonable_python

from clusterlink_engine.base.errors import StateError, StateTooNewError
from clusterlink_engine.model.active_side import OlderTopics
from clusterlink_engine.model.filters import patterns_of
from clusterlink_engine.model.links import Link, stored_path
from clusterlink_engine.model.mirrors import (
    DetachedMirror,
    FormerMirror,
    MirrorTopic,
    Origin,
    PartitionProgress,
    Replacement,
    Seed,
    Stopping,
)
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.properties import PROPERTIES
from clusterlink_engine.model.record_sets import RecordSet
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.schema_sync import RegistryModes
from clusterlink_engine.model.secret_fields import SECRET_FIELDS, SecretField, place_of, replace_secrets
from clusterlink_engine.model.shards import ShardAssignment
from clusterlink_engine.model.stored import Since, Stored
from clusterlink_engine.model.synced import GuardAcl, SavedOffsets, SyncedAcls, SyncedGroup
from clusterlink_engine.state.keyring import Keyring, key_id_of
from clusterlink_proto.link.table import FIELDS

VERSION = 15

# A record is written in the oldest version that has all it uses, down to this one, so that a rollback stays possible.
PLAIN_VERSION = 9

# Groups of fields of a mirror topic. They are stored next to the other fields.
_GROUPS: Mapping[str, type[Stored]] = {"origin": Origin, "seed": Seed, "stopping": Stopping, "replacement": Replacement}

# Longest topic prefix before version 10, which also added filters of the type REGEX.
_MAX_PLAIN_PREFIX = 12

# From this version on, the progress of a partition shows where gaps without a leader epoch start.
_HOLES_SINCE = 7

# From this version on, a secret is authenticated together with the fields next to it, such as the
# address.
_BOUND_VERSION = 7

# Errors of features that version 1 did not support. Partitions that failed because of them
# continue.
_LIFTED = frozenset(
    {
        "SOURCE_RETENTION_OVERTOOK",
        "LOG_START_ABOVE_ZERO",
        "OFFSET_GAP",
        "TRANSACTIONAL_RECORDS",
        "LOG_APPEND_TIME_RECORDS",
    }
)

CLAIM_KEY = "claim/control"


class Claim(Stored):
    """Process that leads the engine. The last claim in the topic is valid."""

    instance_id: str
    host: str
    pid: int
    version: str
    """Version of the engine."""
    process: str = ""
    """Result of `process_identity.identity`. On the same machine it shows whether the process has ended."""
    member_id: str = ""
    """Member id of the process in the engine's consumer group."""
    released: bool = False
    """Whether the process stopped cleanly. Only records of version 2 have this field."""


KINDS: dict[str, type[Stored]] = {
    "link": Link,
    "mirror": MirrorTopic,
    "detached": DetachedMirror,
    "partition": PartitionProgress,
    "allocation": ShardAssignment,
    "acls": SyncedAcls,
    "offsets": SavedOffsets,
    "denial": GuardAcl,
    "group": SyncedGroup,
    "former": FormerMirror,
    "older": OlderTopics,
    "route": Route,
    "operation": Operation,
    "set": RecordSet,
    "modes": RegistryModes,
    "claim": Claim,
}


class _Envelope(BaseModel):
    # Newer versions may add fields, so the version number is checked first. Errors must not reveal
    # secrets.
    model_config = ConfigDict(extra="ignore", hide_input_in_errors=True)

    version: int
    value: Any = None


def key_of(kind: str, name: str) -> str:
    """Return the key of a record. The kinds are the keys of `KINDS`."""
    return f"{kind}/{name}"


_NO_KEYS = Keyring()


def encode(key: str, value: Stored, keyring: Keyring = _NO_KEYS) -> bytes:
    """Encode a record, and encrypt its secrets if there is a key."""
    content = value.model_dump(mode="json")
    versions = _shorten(value, content)
    if isinstance(value, Link):
        versions += _shorten_link(value, content)
    version = max([PLAIN_VERSION, *versions])
    if isinstance(value, MirrorTopic):
        content = _flat(content)
    if keyring.current:
        use = _use(type(value), content)
        replace_secrets(type(value), content, lambda field, secret: keyring.encrypt(secret, _place(key, field), use))
    return json.dumps({"version": version, "value": content}, sort_keys=True).encode()


def decode(key: str, data: bytes, keyring: Keyring = _NO_KEYS) -> Stored:
    """Decode the value of a record.

    Raises:
        StateTooNewError: A newer engine wrote the record.
        SettingsError: A secret is encrypted with a key that is not in the keyring.
        StateError: The record is invalid.
    """
    kind = key.partition("/")[0]

    try:
        envelope = _Envelope.model_validate_json(data)
        if envelope.version > VERSION or kind not in KINDS:
            raise StateTooNewError(
                f'The state record "{key}" has version {envelope.version}, but this engine supports versions up to '
                f"{VERSION}. A newer engine has used this state, so start that version or a newer one."
            )
        value = _upgraded(kind, envelope.value) if envelope.version < 2 else envelope.value
        if kind == "partition" and envelope.version < _HOLES_SINCE:
            value = _with_holes(value)
        if kind == "mirror":
            value = grouped(value)
        use = _use(KINDS[kind], value) if envelope.version >= _BOUND_VERSION else ""
        replace_secrets(
            KINDS[kind],
            value,
            lambda field, secret: (
                keyring.decrypt(secret, _place(key, field), use) if isinstance(secret, dict) else secret
            ),
        )
        return KINDS[kind].model_validate_json(json.dumps(value))
    except ValidationError as error:
        raise StateError(
            f'The state record "{key}" is invalid: {error.errors(include_url=False)[0]["msg"]}.'
        ) from error


def _flat(mirror: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a mirror topic as they are stored."""
    fields = {name: value for name, value in mirror.items() if name not in _GROUPS}
    fields.update(item for group in _GROUPS for item in mirror[group].items())
    fields["before"] = fields["before"] and _flat(fields["before"])
    return fields


def grouped(stored: Any) -> Any:
    """Return the stored fields of a mirror topic as `MirrorTopic` has them."""
    if not isinstance(stored, dict):
        return stored
    fields = {**stored, "before": grouped(stored.get("before"))}
    for group, kind in _GROUPS.items():
        names = [field.alias or name for name, field in kind.model_fields.items()]
        fields[group] = {name: fields.pop(name) for name in names if name in fields}
    return fields


def _shorten(record: Stored, content: dict[str, Any]) -> list[int]:
    """Remove the later fields that have their defaults, and return the formats that added what the record uses."""
    versions = [record.oldest_format()]
    for key, since, default in _later_fields(type(record)):
        if content.get(key, default) == default:
            content.pop(key, None)
        else:
            versions.append(since)
    for name, field in type(record).model_fields.items():
        if isinstance(part := getattr(record, name), Stored) and (key := field.alias or name) in content:
            versions += _shorten(part, content[key])
    return versions


@cache
def _later_fields(kind: type[Stored]) -> list[tuple[str, int, object]]:
    """Return the stored name, format and default of each field that declares its format."""
    return [
        (field.alias or name, mark.version, to_jsonable_python(field.get_default(call_default_factory=True)))
        for name, field in kind.model_fields.items()
        for mark in field.metadata
        if isinstance(mark, Since)
    ]


def _shorten_link(link: Link, content: dict[str, Any]) -> list[int]:
    """Remove the later fields that have their defaults, and return the versions that added what the link uses.

    So older engines can read the record. Stored secrets, which are authenticated together with the fields next to
    them, can still be decrypted.
    """
    versions = [PROPERTIES[name].since for name in link.config.keys() & PROPERTIES.keys()]
    chosen = link.model_dump(exclude_defaults=True)
    for path, field in FIELDS.items():
        parent, name = place_of(chosen, stored_path(path))
        if name in parent:
            versions.append(field.since)
        elif field.since:
            place_of(content, stored_path(path))[0].pop(name, None)
    filters = (*link.auto_create_mirror_topics.filters, *link.consumer_offset_sync.group_filters)
    if len(link.topic_prefix) > _MAX_PLAIN_PREFIX or patterns_of(filters):
        versions.append(10)
    if any(entry.remote_prefix for entry in filters):
        versions.append(14)
    return versions


def key_ids(key: str, data: bytes) -> set[str]:
    """Return the ids of the keys that encrypt the secrets of a valid record.

    The id is empty for a secret in plain text, and for one that an older version encrypted without
    authenticating the fields next to it.
    """
    found: set[str] = set()
    if (kind := KINDS[key.partition("/")[0]]) not in SECRET_FIELDS:
        return found
    envelope = _Envelope.model_validate_json(data)

    def look(_: SecretField, secret: Any) -> Any:
        found.add(key_id_of(secret) if envelope.version >= _BOUND_VERSION else "")
        return secret

    replace_secrets(kind, envelope.value, look)
    return found


def _use(kind: type[Stored], content: Any) -> str:
    """Return the fields with which the secrets of a record are authenticated.

    The password of a link is sent to its bootstrap servers, with its protocol and mechanism, if its
    trusted CAs signed their certificates. So if one of these fields was changed, the
    password cannot be decrypted.
    """
    parts = {field.path.partition(".")[0] for field in SECRET_FIELDS.get(kind, ())}
    if not parts or not isinstance(content, dict):
        return ""
    # A part that a link does not use is left out, so that a new one does not lock the secrets of older records.
    others = copy.deepcopy({name: content[name] for name in parts if name in content})
    replace_secrets(kind, others, lambda _field, _secret: None)
    return json.dumps(others, sort_keys=True)


def _place(key: str, field: SecretField) -> str:
    return f'the secret {field.path} of the state record "{key}"'


def _with_holes(value: Any) -> Any:
    """Convert progress of an older version, as if each leader epoch had ended after one record.

    A fetch then compares only the newest epoch. An older epoch may have ended in a gap, which is
    not a loss of data.
    """
    epochs = value.get("source_epochs", []) if isinstance(value, dict) else []
    if len(epochs) < 2:
        return value
    found = [
        entry
        for (epoch, first), (_, end) in pairwise(epochs)
        for entry in ([epoch, first], [-1, first + 1])
        if entry[1] < end
    ]
    return {**value, "source_epochs": [*found, epochs[-1]]}


def _upgraded(kind: str, value: Any) -> Any:
    """Convert a value of version 1 to version 2. Later versions only added fields and kinds."""
    if kind == "mirror" and isinstance(value, dict):
        failures = value.get("failures", {})
        return {**value, "failures": {index: why for index, why in failures.items() if why["error"] not in _LIFTED}}
    return value
