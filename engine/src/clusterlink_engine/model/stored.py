"""Base classes of stored records.

Records are immutable. A changed copy is written to the state topic first, and replaces the old
record afterwards. Only `operations`, `lifecycle`, `routes`, `coordination` and `sync` write records. The docstring of a
field states its invariant.
"""

from pydantic import BaseModel, ConfigDict


class Stored(BaseModel):
    """Base of all stored records.

    Unknown fields are rejected, so a new field requires a new version of the record format.
    """

    model_config = ConfigDict(
        extra="forbid", frozen=True, hide_input_in_errors=True, validate_by_name=True, serialize_by_alias=True
    )


class Named(Stored):
    """Stored record with an immutable name, which is its key."""

    name: str
