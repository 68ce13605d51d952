"""Schemas of the provider, its resources and its data sources, with their validation."""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Final, TypeAlias

from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import UNKNOWN, Type, Unknown, Value
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.paths import Key, Path, show

# Converts a stored object (a decoded JSON object) from one schema version to the next.
Upgrader: TypeAlias = Callable[[dict[str, Any]], dict[str, Any]]

# Checks one value that is neither null nor unknown, and reports problems.
Validator: TypeAlias = Callable[[Value, Path, Diagnostics], None]

_NAME = re.compile(r"^[a-z][a-z0-9_]*$")
# Sentences of descriptions that matter only to the author of a configuration.
_CONFIGURATION_SENTENCES = re.compile(r" (?:Default|Required|A change)\b.*?\.(?= [A-Z`]|$)")
# Names that Terraform reserves in every resource.
_RESERVED = frozenset({"connection", "count", "depends_on", "for_each", "lifecycle", "provider", "provisioner"})


class _NoDefault:
    """The type of `NO_DEFAULT`. Null cannot mean "no default", because it can be a default itself."""

    def __repr__(self) -> str:
        return "NO_DEFAULT"


NO_DEFAULT: Final = _NoDefault()


class Nesting(Enum):
    """Number of objects in a nested attribute."""

    SINGLE = "single"
    LIST = "list"
    SET = "set"


@dataclass(frozen=True, slots=True, kw_only=True)
class Attribute:
    """An attribute, either with a plain type or with nested attributes.

    Attributes:
        type: Type of the value. For nested attributes, it is derived from them.
        description: Meaning, unit, default, and effect of a change. Editors and the documentation
            show it.
        nested: Attributes of the object, or of each object.
        nesting: Number of objects. Objects in a list or a set have no defaults and no write-only
            values.
        default: Value that replaces null in the configuration. The default of an object consists of
            the defaults of its attributes. With the default null, Terraform omits the attribute in
            generated configuration, where it otherwise writes `name = null`.
        replace: Whether a change replaces the resource.
        create_only: Whether only a create uses the value, so that a change of it is not planned. It needs a default.
        keep_prior: Whether a computed value stays the same in an update.
        write_only: Whether the value is never part of a plan or a state (protocol 6.8).
        if_empty: Why an empty value is refused, as a sentence. Without it, an empty value of an optional attribute means
            the same as null (see `empty_values`).
        validators: Checks of a known value.
    """

    description: str
    type: Type | None = None
    nested: Mapping[str, "Attribute"] | None = None
    nesting: Nesting = Nesting.SINGLE
    required: bool = False
    optional: bool = False
    computed: bool = False
    sensitive: bool = False
    default: Any = NO_DEFAULT
    replace: bool = False
    create_only: bool = False
    keep_prior: bool = False
    write_only: bool = False
    if_empty: str = ""
    validators: tuple[Validator, ...] = ()

    def cty_type(self) -> Type:
        """Return the type of the attribute's values."""
        if self.nested is not None:
            element = cty.object_of({name: part.cty_type() for name, part in self.nested.items()})
            return element if self.nesting is Nesting.SINGLE else Type(self.nesting.value, element=element)
        if self.type is None:
            raise ValueError("an attribute has a type or nested attributes")
        return self.type

    @property
    def has_default(self) -> bool:
        """Whether the attribute has a default."""
        return self.default is not NO_DEFAULT


@dataclass(frozen=True, slots=True, kw_only=True)
class Schema:
    """The schema of a provider, resource or data source. The constructor checks it.

    Attributes:
        description: Purpose, for the documentation.
        attributes: Attributes by name.
        upgraders: Upgrade steps, one for each earlier version, beginning with version 0. A step
            sets attributes that are new in its version to the behavior that older objects have,
            which may differ from today's default.
    """

    description: str
    attributes: Mapping[str, Attribute]
    upgraders: tuple[Upgrader, ...] = ()
    type: Type = field(init=False)

    def __post_init__(self) -> None:
        for name, attribute in self.attributes.items():
            _check(name, attribute)
            if name in _RESERVED:
                raise ValueError(f"{name} is reserved by Terraform")
        kinds = {name: attribute.cty_type() for name, attribute in self.attributes.items()}
        object.__setattr__(self, "type", cty.object_of(kinds))

    @property
    def version(self) -> int:
        """Schema version of the states that this provider writes."""
        return len(self.upgraders)

    def validate(self, config: Value, diagnostics: Diagnostics) -> None:
        """Check each known attribute on its own. During validate, all variables are unknown."""
        _validate_object(self.attributes, config, (), diagnostics)

    def refuse_write_only(self, config: Value, diagnostics: Diagnostics) -> None:
        """Report write-only attributes that are set, because this version of Terraform would store them."""
        for path in _write_only_set(self.attributes, config, ()):
            diagnostics.error(
                "Write-only attribute not supported",
                f"This version of Terraform would store the write-only attribute `{show(path)}` in its state. Use Terraform or "
                "OpenTofu 1.11 or newer, or set the sensitive attribute instead, which is stored in the state.",
                path,
            )

    def without_write_only(self, values: dict[str, Value]) -> dict[str, Value]:
        """Return the values without write-only ones."""
        return _without_write_only(self.attributes, values)

    def secrets(self, values: Value) -> Iterator[str]:
        """Yield all secrets in a configuration or a state."""
        yield from _secrets(self.attributes, values)

    def locate(self, path: Path, config: Value = UNKNOWN) -> Path:
        """Return the path at which Terraform can show a message: an attribute, and one step into its value.

        That step is an element key, even for attributes of an object. Terraform before 1.15
        searches for a second attribute name among blocks only. It would find none, and point to the
        first line of the resource. Elements of sets cannot be addressed.

        Terraform prints the source code at the path: whole lines, and since 1.15 the whole
        expression, which may contain a secret. So the path is empty if the attribute contains a
        secret anywhere, and Terraform prints only the first line of the resource.

        Args:
            path: Path of the attribute at fault.
            config: Configuration. An unknown value may be a secret.
        """
        if not path or not isinstance(path[0], str) or path[0] not in self.attributes:
            return ()
        attribute = self.attributes[path[0]]
        if _has_secret(attribute, config.get(path[0]) if isinstance(config, dict) else UNKNOWN):
            return ()
        if len(path) == 1 or attribute.cty_type().name not in {"object", "map", "list"}:
            return path[:1]
        step = path[1]
        return (path[0], Key(step) if isinstance(step, str) else step)


def required(description: str, kind: Type, *validators: Validator, replace: bool = False) -> Attribute:
    """Return an attribute that a configuration must set."""
    return Attribute(description=description, type=kind, required=True, replace=replace, validators=validators)


def optional(
    description: str, kind: Type, *validators: Validator, default: Any = NO_DEFAULT, if_empty: str = ""
) -> Attribute:
    """Return an attribute that a configuration may set. Terraform accepts a default only for a computed attribute."""
    has_default = default is not NO_DEFAULT
    return Attribute(
        description=description,
        type=kind,
        optional=True,
        computed=has_default,
        default=default,
        if_empty=if_empty,
        validators=validators,
    )


def computed(description: str, kind: Type, *, keep_prior: bool = False) -> Attribute:
    """Return an attribute that only the provider sets."""
    return Attribute(description=description, type=kind, computed=True, keep_prior=keep_prior)


def computed_objects(description: str, nested: Mapping[str, Attribute]) -> Attribute:
    """Return an attribute with a list of nested objects that only the provider sets."""
    return Attribute(description=description, nested=nested, nesting=Nesting.LIST, computed=True)


def as_computed(attributes: Mapping[str, Attribute]) -> dict[str, Attribute]:
    """Return a resource's attributes as attributes of a data source.

    Secrets are removed, and so are the parts of descriptions that only matter in a configuration.
    """
    return {
        name: Attribute(
            description=_CONFIGURATION_SENTENCES.sub("", attribute.description),
            type=attribute.type,
            nested=None if attribute.nested is None else as_computed(attribute.nested),
            nesting=attribute.nesting,
            computed=True,
        )
        for name, attribute in attributes.items()
        if not attribute.sensitive and not _is_of_write_only(name, attributes)
    }


def _is_of_write_only(name: str, attributes: Mapping[str, Attribute]) -> bool:
    owner = attributes.get(name.removesuffix("_version"))
    return owner is not None and owner.write_only


def _check(name: str, attribute: Attribute) -> None:
    if not _NAME.match(name):
        raise ValueError(f"{name!r} is not a name for an attribute")
    if not attribute.description:
        raise ValueError(f"{name} needs a description")
    if (attribute.type is None) == (attribute.nested is None):
        raise ValueError(f"{name} needs either a type or nested attributes")
    if not (attribute.required or attribute.optional or attribute.computed):
        raise ValueError(f"{name} must be required, optional or computed")
    if attribute.required and (attribute.optional or attribute.computed):
        raise ValueError(f"{name} cannot be required and optional or computed")
    if attribute.has_default and not (attribute.optional and attribute.computed):
        raise ValueError(f"{name} has a default, so it must be optional and computed")
    if attribute.keep_prior and not attribute.computed:
        raise ValueError(f"{name} keeps its prior value, so it must be computed")
    if attribute.write_only and (attribute.computed or attribute.nested is not None or attribute.replace):
        raise ValueError(f"{name} is write-only, so it cannot be computed, nested or cause a replacement")
    for inner, part in (attribute.nested or {}).items():
        _check(inner, part)
        if attribute.nesting is not Nesting.SINGLE and (
            attribute.has_default or part.has_default or part.write_only or part.replace
        ):
            raise ValueError(
                f"{inner} belongs to a collection, so neither it nor {name} can have a default, be write-only "
                "or cause a replacement"
            )


def _write_only_set(attributes: Mapping[str, Attribute], values: Mapping[str, Value], path: Path) -> Iterator[Path]:
    for name, attribute in attributes.items():
        value, here = values.get(name), (*path, name)
        if attribute.write_only and value is not None:
            yield here
        elif attribute.nested is not None and isinstance(value, dict):
            yield from _write_only_set(attribute.nested, value, here)


def _secrets(attributes: Mapping[str, Attribute], values: Value) -> Iterator[str]:
    for name, attribute in attributes.items() if isinstance(values, dict) else ():
        value = values.get(name)
        if attribute.nested is not None and value is not None and not isinstance(value, Unknown):
            for element in [value] if attribute.nesting is Nesting.SINGLE else value:
                yield from _secrets(attribute.nested, element)
        elif (attribute.sensitive or attribute.write_only) and isinstance(value, str) and value:
            yield value


def _has_secret(attribute: Attribute, value: Value) -> bool:
    """Return whether a value contains a secret, or may contain one because it is unknown."""
    if value is None:
        return False
    if attribute.nested is None:
        return attribute.sensitive or attribute.write_only
    objects = [value] if attribute.nesting is Nesting.SINGLE or isinstance(value, Unknown) else value
    return any(
        _has_secret(part, element.get(name) if isinstance(element, dict) else UNKNOWN)
        for element in objects
        for name, part in attribute.nested.items()
    )


def _without_write_only(attributes: Mapping[str, Attribute], values: dict[str, Value]) -> dict[str, Value]:
    result = dict(values)
    for name, attribute in attributes.items():
        value = result.get(name)
        if attribute.write_only:
            result[name] = None
        elif attribute.nested is not None and isinstance(value, dict):
            result[name] = _without_write_only(attribute.nested, value)
    return result


def _validate_object(
    attributes: Mapping[str, Attribute], values: Mapping[str, Value], path: Path, diagnostics: Diagnostics
) -> None:
    for name, attribute in attributes.items():
        value = values.get(name)
        if value is None or isinstance(value, Unknown):
            continue
        here = (*path, name)
        if attribute.if_empty and not len(value):
            diagnostics.error("Empty value", f"{attribute.if_empty} To use the default, set it to null.", here)
            continue
        for validator in attribute.validators:
            validator(value, here, diagnostics)
        if attribute.nested is not None:
            for element in [value] if attribute.nesting is Nesting.SINGLE else value:
                if isinstance(element, dict):
                    _validate_object(attribute.nested, element, here, diagnostics)
