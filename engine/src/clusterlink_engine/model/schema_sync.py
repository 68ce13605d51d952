"""Settings of a link's schema sync, what it has changed in the registries, and the rules for both. Pure."""

import re
from typing import Self

from pydantic import Field, field_validator, model_validator

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model.filters import Filter
from clusterlink_engine.model.stored import Named, Stored
from clusterlink_engine.security.connection import Tls
from clusterlink_proto.link.addresses import check_registry_url
from clusterlink_proto.link.table import FIELDS

_CONTEXT_NAME = re.compile(r"[A-Za-z0-9][\w.-]{0,199}", re.ASCII)
"""Name of a context, without the dot that registries put before it. That of the default context is empty."""


class Registry(Stored):
    """Address of a schema registry, and the engine's login there."""

    url: str
    username: str = ""
    password: str = Field(default="", repr=False)
    ca_pem: str = ""
    certificate_pem: str = ""
    key_pem: str = Field(default="", repr=False)
    context: str = ""

    @field_validator("url")
    @classmethod
    def _is_url(cls, value: str) -> str:
        check_registry_url(value)
        return value

    @field_validator("username")
    @classmethod
    def _can_be_sent(cls, value: str) -> str:
        if ":" in value:
            raise ValueError("the user name must not contain a colon; set the part after it as the password")
        return value

    @field_validator("context")
    @classmethod
    def _is_context(cls, value: str) -> str:
        if value and not _CONTEXT_NAME.fullmatch(value):
            raise ValueError('write the name of the context without the leading dot and colons, such as "east"')
        return value

    @model_validator(mode="after")
    def _uses_its_certificates(self) -> Self:
        if (self.ca_pem or self.certificate_pem) and not self.uses_tls:
            raise ValueError("certificates have no effect without TLS; use a URL with https")
        return self

    @property
    def uses_tls(self) -> bool:
        """Whether connections are encrypted."""
        return self.url.lower().startswith("https:")

    @property
    def tls(self) -> Tls:
        """Its certificates, which `model.specs` checks."""
        return Tls.model_construct(ca_pem=self.ca_pem, certificate_pem=self.certificate_pem, key_pem=self.key_pem)

    @property
    def place(self) -> tuple[str, str]:
        """What tells its schemas from those of another registry or context."""
        return self.url.lower().rstrip("/"), self.context

    def with_secrets_of(self, stored: "Registry") -> "Registry":
        """Return it with the stored secrets that it lacks, unless another server would receive them."""
        if (self.url, self.ca_pem) != (stored.url, stored.ca_pem):
            return self
        kept = {}
        if not self.password and self.username == stored.username:
            kept["password"] = stored.password
        if not self.key_pem and self.certificate_pem == stored.certificate_pem:
            kept["key_pem"] = stored.key_pem
        return self.model_copy(update=kept)


class SchemaSync(Stored):
    """Synchronization of schemas between the registries of both clusters."""

    remote: Registry
    local: Registry
    interval_ms: int = FIELDS["schema_sync.interval_ms"].default
    subject_filters: tuple[Filter, ...] = ()
    """Sorted filters, with at least one INCLUDE. None selects all subjects."""

    def registry(self, side: Side) -> Registry:
        """Return the registry of a cluster."""
        return self.local if side is Side.LOCAL else self.remote


def places_of(sync: SchemaSync | None) -> tuple[tuple[str, str], ...]:
    """Return the registries and contexts that a link uses."""
    return () if sync is None else (sync.remote.place, sync.local.place)


class RegistryModes(Named):
    """Temporary changes that the schema sync of a link has made to the registries, or may have made. Named like the link.

    Each entry is stored before the mode is changed, and removed after it is restored.
    """

    locked: tuple[str, ...] = ()
    """Contexts of the local registry that are in the mode IMPORT, because it is the standby."""
    borrowed: dict[Side, dict[str, str]] = Field(default_factory=dict)
    """Subjects that are in the mode IMPORT for one import, with their own modes before. Empty for an inherited one.
    Also subjects and contexts for which a request for that mode may still be under way."""
    hiding: tuple[tuple[Side, str, int, int], ...] = ()
    """Lost schemas that are soft-deleted after their import, so that they do not stay the latest version. Each has its
    registry, subject, number and id."""
    drill_above: dict[str, int] = Field(default_factory=dict)
    """Contexts that a drill has unlocked, with their highest ids at that time."""
