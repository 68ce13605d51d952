"""Type of the entries in the table of a link's fields."""

from collections.abc import Container, Iterable
from enum import Enum, auto
from typing import Any, NamedTuple


class Kind(Enum):
    """Type of a field's value."""

    TEXT = auto()
    FLAG = auto()
    NUMBER = auto()
    MODE = auto()
    """Enum `LinkMode` in the API, and the name of its value everywhere else."""
    TEXTS = auto()
    """Set of texts."""
    MAP = auto()
    GROUP = auto()
    """Object with `fields`. Unless it is required, it may be missing."""
    FEATURE = auto()
    """Object with `fields` that every link has, if only with their defaults."""
    FILTERS = auto()
    """Set of objects with `fields`."""


class Field(NamedTuple):
    """Field of a link. It has the same name in the API and in Terraform."""

    name: str
    meaning: str
    """Beginning of the description in Terraform, which continues with the default and the effect of a change."""
    kind: Kind = Kind.TEXT
    fields: tuple["Field", ...] = ()
    required: bool = False
    default: Any = None
    """Value that replaces an empty one. For a flag it is false, unless `if_unset` describes another default."""
    if_unset: str = "none"
    """Words that describe the default, if it is not a value."""
    if_empty: str = ""
    """Why Terraform refuses an empty value, as a sentence. Without it, an empty value of an optional field means unset."""
    choices: tuple[str, ...] = ()
    minimum: int | None = None
    max_size: int | None = None
    """Limit for characters or entries, if it differs from the general one of the API."""
    secret: bool = False
    """Whether the value is encrypted in the state topic, and never returned or printed."""
    mutable: bool = True
    on_change: str | None = None
    """Effect of a change in Terraform, if there is more to say than `mutable` does."""
    in_terraform: bool = True
    kafka_name: str | None = None
    """Name of the property for the command line, Kafka REST v3 and the converter."""
    in_jaas: bool = False
    """Whether Java clients have the value only in `sasl.jaas.config`, so that it is not listed as a property."""
    needed_by: tuple[str, ...] = ()
    """SASL mechanisms that need the field. For `sasl` and `tls` themselves, security protocols."""
    allowed_with: tuple[str, ...] = ()
    """Further mechanisms or protocols that accept the field."""
    replaces: tuple[str, ...] = ()
    """Fields of the same group that must not be set if this one is."""
    goes_with: str | None = None
    """Field of the same group that needs this secret, and without which the secret has no use."""
    may_be_left_out: bool = False
    """Whether Terraform accepts a filter without this part, which is null then."""
    label: str | None = None
    """Label in the console's form. A field without one is edited as JSON."""
    hint: str | None = None
    """Help below the field in the console's form."""

    @property
    def is_group(self) -> bool:
        """Whether the value is one object."""
        return self.kind in (Kind.GROUP, Kind.FEATURE)

    @property
    def used_with(self) -> tuple[str, ...]:
        """Mechanisms or protocols that need or accept the field. Empty if it does not depend on them."""
        return self.needed_by + self.allowed_with

    def fits(self, choice: str) -> bool:
        """Return whether the field may be set with a mechanism or protocol."""
        return not self.used_with or choice in self.used_with


def used(fields: Iterable[Field], choice: str, given: Container[str]) -> dict[str, Field]:
    """Return by name the fields of a group that fit a mechanism or protocol, and that no given field replaces."""
    fitting = [field for field in fields if field.fits(choice)]
    replaced = {name for field in fitting if field.name in given for name in field.replaces}
    return {field.name: field for field in fitting if field.name not in replaced}
