"""Versions of subjects as registries describe them, and the names of subjects. Pure."""

import re
from collections.abc import Iterator, Mapping
from typing import Annotated, Any, NamedTuple

from pydantic import BaseModel, ConfigDict, Field

MAX_ID = 2**31 - 1

RESERVATIONS = "_clusterlink_reserved_ids"
"""Subject of the placeholders that reserve ids. Each context has its own, and it is never copied."""

_QUALIFIED = re.compile(r":\.(?P<context>[^:]*):(?P<subject>.*)", re.DOTALL)
_OF_TOPIC = re.compile(r"(?P<topic>[\w.-]+)-(key|value)", re.ASCII)


class Reference(BaseModel):
    """Version of another subject that a schema uses."""

    model_config = ConfigDict(frozen=True)

    name: str
    subject: str
    version: int


class Version(BaseModel):
    """Version of a subject, with its schema. Outside `registry`, the name of the subject has no context."""

    model_config = ConfigDict(frozen=True, validate_by_name=True, hide_input_in_errors=True)

    subject: str
    number: int = Field(alias="version", ge=1, le=MAX_ID)
    id: int = Field(ge=0, le=MAX_ID)
    text: str = Field(alias="schema")
    kind: str | None = Field(default=None, alias="schemaType")
    """None for Avro."""
    references: Annotated[tuple[Reference, ...], Field(fail_fast=True)] | None = None
    metadata: dict[str, Any] | None = None
    rules: dict[str, Any] | None = Field(default=None, alias="ruleSet")
    deleted: bool | None = None
    """Whether it is soft-deleted. None if the registry has not said so."""

    @property
    def key(self) -> tuple[str, int]:
        """Subject and number."""
        return self.subject, self.number

    @property
    def size(self) -> int:
        """Rough number of bytes that it takes in memory."""
        parts = (self.references, self.metadata, self.rules)
        return (
            len(self.subject)
            + len(self.text)
            + len(self.kind or "")
            + sum(8 * len(str(part)) for part in parts if part)
        )

    def has_text_of(self, other: "Version") -> bool:
        """Return whether two schemas are written alike. Registries may also format the same schema differently."""
        return self.text == other.text


Catalog = Mapping[str, Mapping[int, Version]]
"""All versions of one context, also the soft-deleted ones, by subject and number."""


def versions_of(catalog: Catalog) -> Iterator[Version]:
    """Yield all versions of a catalog."""
    for versions in catalog.values():
        yield from versions.values()


def qualified(context: str, subject: str) -> str:
    """Return the name of a subject in the API. With an empty subject, it is the name of the context itself."""
    return f":.{context}:{subject}" if context else subject


def split(name: str) -> tuple[str | None, str]:
    """Return the context that a name in the API has, or None, and the subject."""
    match = _QUALIFIED.fullmatch(name)
    return (match["context"], match["subject"]) if match else (None, name)


def topic_of(subject: str) -> str | None:
    """Return the topic after which a subject is named, or None if any topic may use it."""
    match = _OF_TOPIC.fullmatch(subject)
    return match["topic"] if match else None


def is_addressable(subject: str) -> bool:
    """Return whether a subject can be a part of a URL without meaning something else, such as a whole context."""
    return bool(subject.strip(".")) and not subject.startswith(":") and subject != "__GLOBAL" and subject.isprintable()


class Naming(NamedTuple):
    """How the subjects of one context are named in the context to which they are copied."""

    source_context: str = ""
    target_context: str = ""
    topic_prefix: str = ""

    def subject(self, name: str) -> str:
        """Return the name of a subject at the target."""
        return self.topic_prefix + name if topic_of(name) else name

    def referenced(self, reference: Reference) -> tuple[str, int] | None:
        """Return the subject and number of a referenced version, or None if it is in another context."""
        context, subject = split(reference.subject)
        return (subject, reference.version) if context in (None, self.source_context) else None

    def reference(self, reference: Reference, number: int) -> Reference:
        """Return a reference as the target needs it, where the referenced version has this number."""
        context, subject = split(reference.subject)
        name = self.subject(subject)
        if context is not None:  # The references are a part of a schema's GUID, so they keep their form.
            name = f":.{self.target_context}:{name}"
        return Reference(name=reference.name, subject=name, version=number)

    def uses_other_schemas(self, version: Version, source: Catalog, copy: Version, target: Catalog) -> bool:
        """Return whether a reference of the same name means another schema in the copy of a version."""
        if not version.references:
            return False
        here, there = self.used(version, source), Naming(self.target_context).used(copy, target)
        return any(
            here[name].id != there[name].id and not here[name].has_text_of(there[name])
            for name in here.keys() & there.keys()
        )

    def used(self, version: Version, catalog: Catalog) -> dict[str, Version]:
        """Return the versions of the source context that a version refers to, by the name of each reference."""
        keys = {reference.name: self.referenced(reference) for reference in version.references or ()}
        return {
            name: catalog[key[0]][key[1]] for name, key in keys.items() if key and key[1] in catalog.get(key[0], ())
        }
