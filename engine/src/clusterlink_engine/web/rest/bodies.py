"""Bodies of requests. No I/O."""

import json
from typing import Annotated, Literal, Self, TypeVar

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, ValidationError, model_validator

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.base.printable import printable
from clusterlink_engine.web.rest.errors import MALFORMED
from clusterlink_proto import stray_secrets

# Maximum length of a name from a request in an error.
_SHOWN = 100

_MAX_CONFIGS = 200

# Scripts write numbers and booleans without quotes.
_Value = Annotated[str | None, BeforeValidator(lambda value: json.dumps(value) if isinstance(value, int) else value)]


class Body(BaseModel):
    """Base of all bodies."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True, hide_input_in_errors=True)


B = TypeVar("B", bound=Body)


class Config(Body):
    """Property of a link, or setting of a topic. The value null stands for the default."""

    name: str = Field(max_length=256)
    value: _Value = Field(default=None, repr=False)


class ConfigValue(Body):
    """New value of one property."""

    value: _Value = Field(repr=False)


class Alteration(Config):
    """Change of a property."""

    operation: Literal["SET", "DELETE"] | None = None


class Alterations(Body):
    """Changes of several properties."""

    data: list[Alteration] = Field(max_length=_MAX_CONFIGS, fail_fast=True)
    validate_only: bool | None = None


class NewLink(Body):
    """Link to create. `cluster_link_id` has no effect, because the engine assigns the id."""

    source_cluster_id: str | None = None
    destination_cluster_id: str | None = None
    remote_cluster_id: str | None = None
    cluster_link_id: str | None = None
    configs: list[Config] | None = Field(default=None, max_length=_MAX_CONFIGS)


class NewMirror(Body):
    """Mirror topic to create."""

    source_topic_name: str
    mirror_topic_name: str | None = None
    replication_factor: int | None = Field(default=None, ge=-1, lt=2**31)
    configs: list[Config] | None = Field(default=None, max_length=_MAX_CONFIGS)


class Selection(Body):
    """Mirror topics to change. The only pattern is the one for all, so no expression of a caller is ever run."""

    mirror_topic_names: Annotated[list[str], Field(max_length=10_000, fail_fast=True)] | None = None
    mirror_topic_name_pattern: Literal[".*", ""] | None = None

    @model_validator(mode="after")
    def _has_one(self) -> Self:
        if bool(self.mirror_topic_names) == bool(self.mirror_topic_name_pattern):
            raise ValueError("set either mirror_topic_names or mirror_topic_name_pattern")
        return self


def parse(kind: type[B], body: bytes) -> B:
    """Parse a body.

    Raises:
        InvalidArgumentError: The body is invalid. The message has no values, because they can be secrets.
    """
    try:
        return kind.model_validate_json(body or b"{}")
    except ValidationError as error:
        first = error.errors(include_url=False, include_input=False, include_context=False)[0]
    where = printable(stray_secrets.hide_in_value(".".join(map(str, first["loc"]))), _SHOWN)
    raise InvalidArgumentError(
        f"The request is invalid{f' at `{where}`' if where else ''}: {first['msg'].removeprefix('Value error, ')}.",
        reason=MALFORMED,
    )
