"""Attributes of `clusterlink_link`, derived from the table of a link's fields."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final

from clusterlink_proto.link.field import Field, Kind
from clusterlink_proto.link.table import ACL_FILTER, FIELDS, LINK
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.schema import NO_DEFAULT, Attribute, Nesting, Validator
from clusterlink_provider.resources import validators
from clusterlink_provider.resources.mirror_topic import retention

_IN_PLACE: Final = "A change is made in place."
_TYPES: Final = {
    Kind.TEXT: cty.STRING,
    Kind.MODE: cty.STRING,
    Kind.FLAG: cty.BOOL,
    Kind.NUMBER: cty.NUMBER,
    Kind.TEXTS: cty.set_of(cty.STRING),
    Kind.MAP: cty.map_of(cty.STRING),
}
# Checks that replace those which follow from the table.
_VALIDATORS: Final[Mapping[Field, tuple[Validator, ...]]] = {
    FIELDS["name"]: (validators.legal_name,),
    FIELDS["mode"]: (validators.one_of(*FIELDS["mode"].choices, later=("SOURCE",)),),
    FIELDS["topic_prefix"]: (validators.legal_name,),
    FIELDS["mirror_start_offset"]: (validators.start_offset,),
    FIELDS["retention_ms"]: (retention.valid,),
    FIELDS["remote_cluster.bootstrap_servers"]: (validators.not_empty, validators.broker_addresses),
    FIELDS["schema_sync.remote.url"]: (validators.registry_url,),
    FIELDS["schema_sync.local.url"]: (validators.registry_url,),
}


def names_of(field: Field) -> tuple[str, ...]:
    """Return the names of a field's attributes. A secret has three: in the state, write-only, and its version.

    Terraform cannot see changes of a write-only value, so it compares the version instead.
    """
    return (field.name, f"{field.name}_wo", f"{field.name}_wo_version") if field.secret else (field.name,)


def attributes_of(fields: Iterable[Field]) -> dict[str, Attribute]:
    """Return the attributes for the fields of a link, or of one of its groups."""
    found: dict[str, Attribute] = {}
    for field in fields:
        if field.in_terraform:
            found |= _of_secret(field) if field.secret else {field.name: _attribute(field)}
    return found


def _attribute(field: Field) -> Attribute:
    default = _default(field)
    is_reported = field.name == "cluster_id"
    nested = attributes_of(field.fields) if field.is_group else {part.name: _of_filter(part) for part in field.fields}
    return Attribute(
        description=_description(field),
        type=_TYPES.get(field.kind),
        nested=nested or None,
        nesting=Nesting.SET if field.kind is Kind.FILTERS else Nesting.SINGLE,
        required=field.required,
        optional=not field.required,
        computed=default is not NO_DEFAULT or is_reported,
        default=default,
        keep_prior=is_reported,
        replace=not field.mutable,
        if_empty=field.if_empty,
        validators=_VALIDATORS.get(field, _validators(field)),
    )


def _default(field: Field) -> object:
    if field.kind is Kind.FEATURE:
        return {}
    if field.kind is Kind.GROUP:  # The mocks of `terraform test` would invent a computed one, with write-only values.
        return NO_DEFAULT
    # The default null keeps `name = null` out of generated configuration. Nested attributes do without it, because a
    # default makes an attribute computed. The mocks of `terraform test` invent values for computed attributes, and
    # would hide a missing `tls`.
    return field.default if field.default is not None or (field in LINK and not field.required) else NO_DEFAULT


def _description(field: Field) -> str:
    if field.kind is Kind.GROUP:
        return field.meaning
    change = field.on_change or (_IN_PLACE if field.mutable else "A change replaces the link.")
    if field.required or field.kind is Kind.FEATURE:
        return f"{field.meaning} {change}"
    if field.default is None or (field.kind is Kind.FLAG and field.if_unset != "none"):
        return f"{field.meaning} Default: {field.if_unset}. {change}"
    shown = f"`{field.default}`" if isinstance(field.default, str) else str(field.default).lower()
    return f"{field.meaning} Default {shown}. {change}"


def _validators(field: Field) -> tuple[Validator, ...]:
    if field.choices:
        return (validators.one_of(*field.choices),)
    if field.minimum is not None:
        return (validators.at_least(field.minimum, " ms" if field.name.endswith("_ms") else ""),)
    return (validators.not_blank,) if field.kind is Kind.TEXT and field.required else ()


def _of_filter(part: Field) -> Attribute:
    """Return a part of a filter. Those with a default are required, because objects in a set cannot have one."""
    if part.may_be_left_out:
        return Attribute(
            description=f"{part.meaning} Default: {part.if_unset}. {_IN_PLACE}",
            type=cty.STRING,
            optional=True,
            validators=_validators(part),
        )
    of_acl = (validators.kafka_name,) if part.default else ()
    checks = of_acl if part in ACL_FILTER else _validators(part)
    return Attribute(description=f"{part.meaning} {_IN_PLACE}", type=cty.STRING, required=True, validators=checks)


def _of_secret(field: Field) -> dict[str, Attribute]:
    name, only, number = names_of(field)
    what, kept = field.meaning.removesuffix("."), "Default: an existing link keeps the one that the engine has."
    owner, trigger = ("certificate", f"`{field.goes_with}` or ") if name == "key_pem" else ("link", "")
    stored = Attribute(
        description=f"{what}, stored in Terraform's state. A new {owner} needs it or `{only}`. {kept} {_IN_PLACE}",
        type=cty.STRING,
        optional=True,
        sensitive=True,
    )
    return {
        name: stored,
        only: replace(
            stored,
            description=f"{what}, not stored by Terraform (write-only: Terraform or OpenTofu 1.11 or newer). A new {owner} "
            f"needs it or `{name}`. {kept} A change takes effect only if {trigger}`{number}` changes too.",
            write_only=True,
        ),
        number: Attribute(
            description=f"Version of `{only}`, for example 1. Required with `{only}`. Default: none. A change sends `{only}` "
            "again, in place.",
            type=cty.NUMBER,
            optional=True,
            validators=(validators.at_least(0),),
        ),
    }
