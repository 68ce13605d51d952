"""Base classes of stored records.

Records are immutable. A changed copy is written to the state topic first, and replaces the old
record afterwards. Only `operations`, `lifecycle`, `routes`, `coordination` and `sync` write records. The docstring of a
field states its invariant.
"""

from pydantic import BaseModel, ConfigDict


class Stored(BaseModel):
    """Base of all stored records. Each change of their fields needs a new format, as `migrations` says."""

    model_config = ConfigDict(extra="forbid", frozen=True, hide_input_in_errors=True)


class Named(Stored):
    """Stored record with an immutable name, which is its key."""

    name: str
