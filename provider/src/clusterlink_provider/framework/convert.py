"""Conversion of values, schemas and diagnostics to protocol messages, and back."""

import json
from collections.abc import Mapping
from typing import Any

from clusterlink_proto import stray_secrets
from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import cty, empty_values
from clusterlink_provider.framework.cty import InvalidValueError, Type, Value
from clusterlink_provider.framework.diagnostics import Diagnostic, DiagnosticError, Diagnostics, Severity
from clusterlink_provider.framework.identity import Identity
from clusterlink_provider.framework.paths import Path, show
from clusterlink_provider.framework.schema import Attribute, Nesting, Schema

_NESTINGS = {
    Nesting.SINGLE: pb.Schema.Object.SINGLE,
    Nesting.LIST: pb.Schema.Object.LIST,
    Nesting.SET: pb.Schema.Object.SET,
}
# Name in the private data of every plan.
_PLANNED = "planned"
_SEVERITIES = {Severity.ERROR: pb.Diagnostic.ERROR, Severity.WARNING: pb.Diagnostic.WARNING}


def value_from_pb(kind: Type, message: pb.DynamicValue) -> Value:
    """Decode a value. An empty message is null.

    Raises:
        DiagnosticError: The message does not contain a value of this type.
    """
    try:
        if message.msgpack:
            return cty.decode(kind, message.msgpack)
        return cty.decode_json(kind, message.json) if message.json else None
    except InvalidValueError as error:
        raise DiagnosticError.of(
            "Value does not match the schema",
            f"Terraform sent a value that does not match this provider's schema: {error}. If you applied a plan file of "
            "another provider version, plan again. Otherwise report this as a bug.",
        ) from error


def value_to_pb(kind: Type, value: Value) -> pb.DynamicValue:
    """Encode a value."""
    return pb.DynamicValue(msgpack=cty.encode(kind, value))


def state_to_pb(schema: Schema, state: dict[str, Value] | None) -> pb.DynamicValue:
    """Encode a state without its write-only values."""
    return value_to_pb(schema.type, None if state is None else schema.without_write_only(state))


def refreshed_to_pb(schema: Schema, state: dict[str, Value] | None) -> pb.DynamicValue:
    """Encode a state that a refresh has read, so that Terraform decodes the same as from its state file.

    Terraform 1.11 also compares the precision of numbers, which differs between text and msgpack's integers. Its
    `plan -refresh-only -detailed-exitcode` would exit with 2 for every resource that has a number.
    """
    plain = None if state is None else schema.without_write_only(state)
    return pb.DynamicValue(msgpack=cty.encode(schema.type, plain, numbers_as_text=True))


def path_to_pb(path: Path) -> pb.AttributePath:
    """Encode a path."""
    steps = []
    for step in path:
        if isinstance(step, str):
            steps.append(pb.AttributePath.Step(attribute_name=step))
        elif isinstance(step.value, int):
            steps.append(pb.AttributePath.Step(element_key_int=step.value))
        else:
            steps.append(pb.AttributePath.Step(element_key_string=step.value))
    return pb.AttributePath(steps=steps)


def diagnostics_to_pb(
    diagnostics: Diagnostics, schema: Schema | None = None, config: Value = cty.UNKNOWN
) -> list[pb.Diagnostic]:
    """Encode diagnostics, with paths that Terraform can find in a configuration (see `Schema.locate`)."""
    return [_diagnostic_to_pb(item, schema, config) for item in diagnostics]


def _diagnostic_to_pb(item: Diagnostic, schema: Schema | None, config: Value) -> pb.Diagnostic:
    message = pb.Diagnostic(
        severity=_SEVERITIES[item.severity], summary=item.summary, detail=stray_secrets.hide(item.detail)
    )
    path = item.path if schema is None else schema.locate(item.path, config)
    if path:
        message.attribute.CopyFrom(path_to_pb(path))
    elif item.path and show(item.path) not in item.detail:
        message.detail += f"\n\nAttribute: `{show(item.path)}`."
    return message


def schema_to_pb(schema: Schema) -> pb.Schema:
    """Encode a schema."""
    block = pb.Schema.Block(
        version=schema.version,
        attributes=_attributes_to_pb(schema.attributes),
        description=schema.description,
        description_kind=pb.MARKDOWN,
    )
    return pb.Schema(version=schema.version, block=block)


def _attributes_to_pb(attributes: Mapping[str, Attribute]) -> list[pb.Schema.Attribute]:
    return [_attribute_to_pb(name, attribute) for name, attribute in attributes.items()]


def _attribute_to_pb(name: str, attribute: Attribute) -> pb.Schema.Attribute:
    message = pb.Schema.Attribute(
        name=name,
        description=attribute.description,
        description_kind=pb.MARKDOWN,
        required=attribute.required,
        optional=attribute.optional,
        computed=attribute.computed,
        sensitive=attribute.sensitive,
        write_only=attribute.write_only,
    )
    if attribute.nested is None:
        message.type = json.dumps(attribute.cty_type().to_json()).encode()
    else:
        message.nested_type.CopyFrom(
            pb.Schema.Object(nesting=_NESTINGS[attribute.nesting], attributes=_attributes_to_pb(attribute.nested))
        )
    return message


def identity_schema_to_pb(identity: Identity) -> pb.ResourceIdentitySchema:
    """Encode the schema of an identity."""
    attributes = [
        pb.ResourceIdentitySchema.IdentityAttribute(
            name=name,
            type=json.dumps(cty.STRING.to_json()).encode(),
            required_for_import=part.required,
            optional_for_import=not part.required,
            description=part.description,
        )
        for name, part in identity.attributes.items()
    ]
    return pb.ResourceIdentitySchema(version=identity.version, identity_attributes=attributes)


def identity_from_pb(identity: Identity, message: pb.ResourceIdentityData) -> dict[str, Value] | None:
    """Decode an identity, or return None if there is none. Terraform before 1.12 sends none."""
    found = value_from_pb(identity.type, message.identity_data)
    return found if isinstance(found, dict) and any(value is not None for value in found.values()) else None


def identity_to_pb(identity: Identity, value: dict[str, Value]) -> pb.ResourceIdentityData:
    """Encode an identity."""
    return pb.ResourceIdentityData(identity_data=value_to_pb(identity.type, value))


def config_from_pb(schema: Schema, message: pb.DynamicValue) -> dict[str, Value]:
    """Decode a configuration, with null for its empty values. A missing one has no attributes."""
    return empty_values.in_config(schema.attributes, value_from_pb(schema.type, message) or {})


def private_from_pb(data: bytes) -> dict[str, Any]:
    """Decode the provider's private data. Data that is missing or unreadable gives an empty dict."""
    try:
        loaded = json.loads(data) if data else {}
    except (ValueError, RecursionError):
        return {}
    return {name: value for name, value in loaded.items() if name != _PLANNED} if isinstance(loaded, dict) else {}


def private_to_pb(private: dict[str, Any]) -> bytes:
    """Encode the provider's private data, which Terraform stores with the state."""
    return json.dumps(private, sort_keys=True).encode() if private else b""


def planned_private_to_pb(private: dict[str, Any]) -> bytes:
    """Encode the provider's private data for a plan. It is never empty, so an apply can be told from a plan."""
    return private_to_pb({**private, _PLANNED: True})
