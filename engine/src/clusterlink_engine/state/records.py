"""Format of the records in the state topic: keys, formats and JSON values.

A key is `<kind>/<name>`. The value is a JSON object with the `version` of the format and the `value` of the record, which
has the fields of its model. The engine writes one format, and reads the others through `model.migrations`.

A secret is stored as an object, encrypted by a `Keyring`. An engine without a key stores it as a string in plain text.
"""

import copy
import json
from typing import Any

from pydantic import BaseModel, ConfigDict, ValidationError

from clusterlink_engine.base.errors import StateError, StateTooNewError
from clusterlink_engine.model import migrations
from clusterlink_engine.model.active_side import OlderTopics
from clusterlink_engine.model.contacts import LastContacts
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.migrations import STATE_FORMAT
from clusterlink_engine.model.mirrors import (
    DetachedMirror,
    FormerMirror,
    MirrorTopic,
    PartitionProgress,
)
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.record_sets import RecordSet
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.schema_sync import RegistryModes
from clusterlink_engine.model.secret_fields import SECRET_FIELDS, SecretField, replace_secrets
from clusterlink_engine.model.shards import ShardAssignment
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.synced import GuardAcl, SavedOffsets, SyncedAcls, SyncedGroup
from clusterlink_engine.state.keyring import Keyring, key_id_of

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
    "contact": LastContacts,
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
    if keyring.current:
        use = _use(type(value), content)
        replace_secrets(type(value), content, lambda field, secret: keyring.encrypt(secret, _place(key, field), use))
    return json.dumps({"version": STATE_FORMAT, "value": content}, sort_keys=True).encode()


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
        if envelope.version > STATE_FORMAT or kind not in KINDS:
            raise StateTooNewError(
                f'The state record "{key}" has version {envelope.version}, but this engine supports versions up to '
                f"{STATE_FORMAT}. A newer engine has used this state, so start that version or a newer one."
            )
        # First, because secrets are authenticated with the fields next to them as these were stored.
        _decrypt(key, envelope, keyring)
        return KINDS[kind].model_validate_json(json.dumps(_migrated(key, envelope)))
    except ValidationError as error:
        raise _invalid(key, error.errors(include_url=False)[0]["msg"]) from error


def _decrypt(key: str, envelope: _Envelope, keyring: Keyring) -> None:
    model = _model_of(key)
    use = _use(model, envelope.value) if migrations.binds_secrets(envelope.version) else ""

    def decrypted(field: SecretField, secret: Any) -> Any:
        return keyring.decrypt(secret, _place(key, field), use) if isinstance(secret, dict) else secret

    replace_secrets(model, envelope.value, decrypted)


def _migrated(key: str, envelope: _Envelope) -> Any:
    try:
        return migrations.state_record(key.partition("/")[0], envelope.version, envelope.value)
    except (AttributeError, LookupError, TypeError, ValueError):
        # Without the cause, which can quote a secret.
        raise _invalid(key, f"It does not have the fields of version {envelope.version}") from None


def _invalid(key: str, why: str) -> StateError:
    return StateError(f'The state record "{key}" is invalid: {why}.')


def format_of(data: bytes) -> int:
    """Return the format of a valid record."""
    return _Envelope.model_validate_json(data).version


def key_ids(key: str, data: bytes) -> set[str]:
    """Return the ids of the keys that encrypt the secrets of a valid record. The id is empty for one in plain text."""
    found: set[str] = set()
    if (model := _model_of(key)) not in SECRET_FIELDS:
        return found

    def look(_: SecretField, secret: Any) -> Any:
        found.add(key_id_of(secret))
        return secret

    replace_secrets(model, _Envelope.model_validate_json(data).value, look)
    return found


def _model_of(key: str) -> type[Stored]:
    return KINDS[key.partition("/")[0]]


def _use(kind: type[Stored], content: Any) -> str:
    """Return the fields with which the secrets of a record are authenticated.

    The password of a link is sent to its bootstrap servers, with its protocol and mechanism, if its
    trusted CAs signed their certificates. So if one of these fields was changed, the
    password cannot be decrypted.
    """
    parts = {field.path.partition(".")[0] for field in SECRET_FIELDS.get(kind, ())}
    if not parts or not isinstance(content, dict):
        return ""
    others = copy.deepcopy({name: content[name] for name in parts if name in content})
    replace_secrets(kind, others, lambda _field, _secret: None)
    return json.dumps(others, sort_keys=True)


def _place(key: str, field: SecretField) -> str:
    return f'the secret {field.path} of the state record "{key}"'
