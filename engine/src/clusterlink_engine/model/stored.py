"""Base classes of stored records.

Records are immutable. A changed copy is written to the state topic first, and replaces the old
record afterwards. Only `operations`, `lifecycle`, `routes`, `coordination` and `sync` write records. The docstring of a
field states its invariant.
"""

from dataclasses import dataclass

from pydantic import BaseModel, ConfigDict


@dataclass(frozen=True, slots=True)
class Since:
    """Format of the state that added a field. The field is stored only if it differs from its default."""

    version: int


class Stored(BaseModel):
    """Base of all stored records.

    Unknown fields are rejected, so a new field needs a new format, and says so with `Annotated[..., Since(...)]`.
    """

    model_config = ConfigDict(
        extra="forbid", frozen=True, hide_input_in_errors=True, validate_by_name=True, serialize_by_alias=True
    )

    def oldest_format(self) -> int:
        """Return the format that added this kind of record, or a value that it has. Its fields name their own."""
        return 0


class Named(Stored):
    """Stored record with an immutable name, which is its key."""

    name: str
