"""Limits that the operator sets for requests."""

from typing import Any

from pydantic import Field, field_validator

from clusterlink_engine.security.sasl import ROLE_ARN
from clusterlink_engine.security.section import Section


class Limits(Section):
    """Limits for requests of users."""

    max_links: int = Field(default=10, ge=0)
    """Maximum number of links on this destination cluster. Default 10, as in Cluster Linking."""

    min_sync_interval_ms: int = Field(default=1000, ge=1)
    """Shortest interval of a synchronization task in milliseconds. Default 1000. Shorter intervals
    put unnecessary load on the source brokers."""

    aws_role_arns: tuple[str, ...] = ()
    """AWS roles that links may assume with the identity of the engine's machine, as a list or separated
    by spaces. Every admin of the API can use each of them. Default: none."""

    @field_validator("aws_role_arns", mode="before")
    @classmethod
    def _listed(cls, value: Any) -> Any:
        return value.split() if isinstance(value, str) else value

    @field_validator("aws_role_arns")
    @classmethod
    def _are_roles(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        if not all(map(ROLE_ARN.fullmatch, value)):
            raise ValueError("write each role as arn:aws:iam::ACCOUNT:role/NAME, without wildcards")
        return value
