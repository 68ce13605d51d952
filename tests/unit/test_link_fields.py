"""The table of a link's fields agrees with the messages of the API and with the engine's models."""

import json
from collections.abc import Iterator
from typing import Any, get_args

import pytest
from google.protobuf.descriptor import FieldDescriptor
from pydantic import BaseModel

from clusterlink_engine.api import convert
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.model.limits import Limits
from clusterlink_engine.model.links import LinkSpec, stored_path
from clusterlink_engine.model.properties import PROPERTIES
from clusterlink_engine.model.specs import check_link
from clusterlink_engine.state import records
from clusterlink_proto import v1
from clusterlink_proto.link.field import Field, Kind
from clusterlink_proto.link.security import SASL_MECHANISMS, SECURITY_PROTOCOLS
from clusterlink_proto.link.table import FIELDS, GROUP_FILTER, LINK, NAME_FILTER, REMOTE_CLUSTER, SASL

# Fields of the messages that only the engine fills.
_REPORTED = {
    "Link": {
        *("link_id", "state", "state_since", "error", "error_message", "mirror_topic_count", "tasks"),
        *("gap_filling", "gap_writes", "write_guard", "validation_note", "consequences", "is_managed_by_terraform"),
    },
    "TopicConfigSync": {"include_is_default"},
}

# Type in the API, and whether it is repeated.
_TYPES = {
    Kind.TEXT: (FieldDescriptor.TYPE_STRING, False),
    Kind.FLAG: (FieldDescriptor.TYPE_BOOL, False),
    Kind.NUMBER: (FieldDescriptor.TYPE_INT64, False),
    Kind.MODE: (FieldDescriptor.TYPE_ENUM, False),
    Kind.TEXTS: (FieldDescriptor.TYPE_STRING, True),
    Kind.MAP: (FieldDescriptor.TYPE_MESSAGE, True),
    Kind.GROUP: (FieldDescriptor.TYPE_MESSAGE, False),
    Kind.FEATURE: (FieldDescriptor.TYPE_MESSAGE, False),
    Kind.FILTERS: (FieldDescriptor.TYPE_MESSAGE, True),
}


def _groups(fields: tuple[Field, ...], message: Any, model: type[BaseModel]) -> Iterator[Any]:
    yield pytest.param(fields, message, model, id=message.name)
    for field in fields:
        if field.fields:
            annotation = model.model_fields[stored_path(field.name)].annotation
            inner = (get_args(annotation) or [annotation])[0]
            yield from _groups(field.fields, message.fields_by_name[field.name].message_type, inner)


def _with_shared(fields):
    """Return the fields of a message. Filters of topics share theirs with those of groups."""
    return GROUP_FILTER if fields is NAME_FILTER else fields


_for_each_group = pytest.mark.parametrize(
    ("fields", "message", "model"), list(_groups(LINK, v1.Link.DESCRIPTOR, LinkSpec))
)


@_for_each_group
def test_the_message_has_the_fields_of_the_table(
    fields: tuple[Field, ...], message: Any, model: type[BaseModel]
) -> None:
    chosen = (field for field in message.fields if field.name not in _REPORTED.get(message.name, ()))
    found = {field.name: (field.type, field.is_repeated) for field in chosen}
    assert found == {field.name: _TYPES[field.kind] for field in _with_shared(fields)}


@_for_each_group
def test_the_model_has_the_fields_of_the_table(fields: tuple[Field, ...], message: Any, model: type[BaseModel]) -> None:
    assert model.model_fields.keys() == {stored_path(field.name) for field in _with_shared(fields)}
    for field in fields:
        declared = model.model_fields[stored_path(field.name)]
        assert declared.repr != field.secret, field.name
        if field.choices and get_args(declared.annotation):
            assert get_args(declared.annotation) == field.choices
        if field.kind is Kind.FLAG:
            assert field.default is False, "the engine and the provider replace any other default themselves"
        if not field.required and field.kind is not Kind.FEATURE:
            assert (declared.get_default(call_default_factory=True) or None) == (field.default or None), field.name


def test_fields_refer_only_to_what_exists() -> None:
    for path, field in FIELDS.items():
        group = path.rpartition(".")[0]
        choices = SASL_MECHANISMS if field in SASL else SECURITY_PROTOCOLS if field in REMOTE_CLUSTER else ()
        assert set(field.used_with) <= set(choices), path
        assert all(f"{group}.{name}" in FIELDS for name in filter(None, (*field.replaces, field.goes_with))), path
        assert field.mutable or not group, "an update replaces a group as a whole"
    names = [*PROPERTIES, *(field.kafka_name for field in FIELDS.values() if field.kafka_name)]
    assert len(names) == len(set(names))


_REGISTRIES = {"remote": {"url": "https://east"}, "local": {"url": "https://west"}}


def _spec(path: str = "name", value: object = "l") -> LinkSpec:
    values: dict[str, Any] = {"name": "l", "remote_cluster": {"bootstrap_servers": ["b:1"]}}
    *groups, name = path.split(".")
    if "schema_sync" in groups:
        values["schema_sync"] = _REGISTRIES.copy()
    holder = values
    for group in groups:
        holder = holder.setdefault(group, {})
    holder[name] = value
    return convert.link_spec(v1.Link(**values))


@pytest.mark.parametrize("path", [path for path, field in FIELDS.items() if field.minimum is not None])
def test_the_engine_has_the_minimum_of_the_table(path: str) -> None:
    minimum = FIELDS[path].minimum
    check_link(_spec(path, minimum), Limits())
    with pytest.raises(InvalidArgumentError) as refusal:
        check_link(_spec(path, minimum - 1 or -1), Limits())  # 0 stands for the default.
    assert refusal.value.field == f"link.{path}"


_PUBLIC_TEXTS = [path for path, field in FIELDS.items() if field.kind is Kind.TEXT and not field.secret]
_CERTIFICATE = "-----BEGIN CERTIFICATE-----\nY2VydA==\n-----END CERTIFICATE-----\n"


def _with_key(label):
    return f"{_CERTIFICATE}-----BEGIN {label}-----\nc2VjcmV0\n-----END {label}-----\n{_CERTIFICATE}"


@pytest.mark.parametrize("label", ["PRIVATE KEY", "RSA PRIVATE KEY", "ENCRYPTED PRIVATE KEY"])
@pytest.mark.parametrize("path", [path for path in _PUBLIC_TEXTS if path.endswith(("_pem", "username", "scope"))])
def test_no_public_field_takes_a_private_key(path, label):
    message = part = v1.Link(name="a", schema_sync=_REGISTRIES)
    *groups, name = path.split(".")
    for group in groups:
        part = getattr(part, group)
    setattr(part, name, _with_key(label))
    with pytest.raises(InvalidArgumentError, match="contains a private key") as refusal:
        convert.link_spec(message)
    assert refusal.value.field == f"link.{path}"
    assert "c2VjcmV0" not in str(refusal.value)


def test_a_stored_private_key_opens_and_is_not_shown():
    oauth = {"token_endpoint_url": "https://login.test/token", "client_id": "a", "client_secret": "b"}
    sasl = {"mechanism": "OAUTHBEARER", "oauth": {**oauth, "ca_pem": _with_key("EC PRIVATE KEY")}}
    remote = {"bootstrap_servers": ["broker:9092"], "security_protocol": "SASL_SSL", "sasl": sasl}
    stored = {"version": 13, "value": {"name": "a", "link_id": "1", "producer_id": 1, "remote": remote}}
    shown = convert.link(records.decode("link/a", json.dumps(stored).encode()), None, None, 0, None)
    assert "c2VjcmV0" not in str(shown)
    before, note, after = shown.remote_cluster.sasl.oauth.ca_pem.partition("(a private key is not shown")
    assert (before, bool(note), after.endswith(_CERTIFICATE)) == (_CERTIFICATE, True, True)
