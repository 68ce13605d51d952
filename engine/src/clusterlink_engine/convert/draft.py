"""What the readers of files produce: settings with their origin, and drafts of links."""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from clusterlink_proto import v1

# A value that one of Kafka's config providers supplies, such as `${env:PASSWORD}`.
REFERENCE = re.compile(r"\$\{[\w.-]+:[^{}]*\}")


class ConvertError(Exception):
    """A file or a link cannot be converted. The message says where and what to do, and contains no secret."""


class Setting(NamedTuple):
    """Value of a setting, with the name that it has in the user's file, and the file or its line."""

    value: str
    name: str
    place: str

    def error(self, text: str) -> ConvertError:
        """Return an error about this setting."""
        return ConvertError(f"{self.place}: {self.name}: {text}")

    def is_true(self) -> bool:
        """Return the value as Kafka reads a boolean."""
        # A comment is a part of the value, so Kafka rejects it. After `false`, the feature is off either way.
        if not re.fullmatch(r"true|false(\s*#.*)?", self.value.lower()):
            raise self.error("the value is invalid; write true or false, with nothing after it")
        return self.value.lower() == "true"

    def items(self) -> list[str]:
        """Return the value as Kafka reads a list."""
        return [item for item in map(str.strip, self.value.split(",")) if item]


Settings = dict[str, Setting]


def below(settings: Settings, prefix: str) -> Settings:
    """Return the settings whose keys begin with a prefix, without that prefix."""
    return {key.removeprefix(prefix): setting for key, setting in settings.items() if key.startswith(prefix)}


def prefixed(prefix: str, settings: Settings) -> Settings:
    """Return settings with a prefix before each key."""
    return {prefix + key: setting for key, setting in settings.items()}


class MirrorTopic(NamedTuple):
    """Mirror topic that gets a resource. An empty name means the link's prefix followed by the source topic."""

    source_topic: str
    name: str = ""
    is_paused: bool = False


@dataclass
class Draft:
    """Link that is to be printed."""

    link: v1.Link
    target: str = ""
    """Name of the destination cluster in the user's file. Each destination has its own engine."""
    topics: list[MirrorTopic] = field(default_factory=list)
    inputs: dict[str, str] = field(default_factory=dict)
    """Attributes that become variables, by path, with where the user finds the value."""
    notes: list[str] = field(default_factory=list)
    """What was not carried over, or works in another way."""

    def note_unused(self, names: Iterable[str]) -> None:
        """List settings that the link does not use."""
        if listed := ", ".join(sorted(set(names))):
            self.notes.append(f"These settings are not carried over: {listed}.")


def link_name(text: str) -> str:
    """Return a valid name for a link that resembles a text."""
    return re.sub(r"[^A-Za-z0-9._-]+", "-", text).strip(".-")[:200] or "link"
