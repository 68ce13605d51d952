"""What the readers of files produce: settings with their origin, and drafts of links."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from clusterlink_engine.convert import placeholders
from clusterlink_proto import v1


class ConvertError(Exception):
    """A file or a link cannot be converted. The message says where and what to do, and contains no secret."""


class Setting(NamedTuple):
    """Text of a setting, with the name that it has in the user's file, and the file or its line."""

    text: str
    name: str
    place: str

    @property
    def has_placeholder(self) -> bool:
        """Whether the file does not have the whole value."""
        return bool(placeholders.find(self.text))

    @property
    def value(self) -> str:
        """Text for code that decides something by it. A placeholder raises ConvertError."""
        if self.has_placeholder:
            raise self.unresolved()
        return self.text

    def error(self, text: str) -> ConvertError:
        """Return an error about this setting."""
        return ConvertError(f"{self.place}: {self.name}: {text}")

    def unresolved(self) -> ConvertError:
        """Return the error for a placeholder that cannot become a variable. It is not shown, because it may be a secret."""
        return self.error(
            "this placeholder cannot become a variable, because other parts of the result depend on it; write its value "
            "in a copy of the file"
        )

    def is_true(self) -> bool:
        """Return the value as Kafka reads a boolean."""
        # A comment is a part of the value, so Kafka rejects it. After `false`, the feature is off either way.
        if not re.fullmatch(r"true|false(\s*#.*)?", self.value.lower()):
            raise self.error("the value is invalid; write true or false, with nothing after it")
        return self.value.lower() == "true"

    def items(self) -> list[str]:
        """Return the value as Kafka reads a list."""
        return placeholders.split_list(self.value)


Settings = dict[str, Setting]


def below(settings: Settings, prefix: str) -> Settings:
    """Return the settings whose keys begin with a prefix, without that prefix."""
    return {key.removeprefix(prefix): setting for key, setting in settings.items() if key.startswith(prefix)}


def prefixed(prefix: str, settings: Settings) -> Settings:
    """Return settings with a prefix before each key."""
    return {prefix + key: setting for key, setting in settings.items()}


class MirrorTopicDraft(NamedTuple):
    """Mirror topic that gets a resource. An empty name means the link's prefix followed by the source topic."""

    source_topic: str
    name: str = ""
    is_paused: bool = False
    is_outgoing: bool = False
    replication_factor: int | str = 0
    config: Mapping[str, str] = {}
    retention_ms: int = 0


class Input(NamedTuple):
    """Variable for a whole attribute: where the user finds the value, its type, and what it is multiplied by."""

    description: str
    kind: str = "string"
    factor: int = 1


@dataclass
class Draft:
    """Link that is to be printed."""

    link: v1.Link
    target: str = ""
    """Name of the destination cluster in the user's file. Each destination has its own engine."""
    topics: list[MirrorTopicDraft] = field(default_factory=list)
    inputs: dict[str, Input] = field(default_factory=dict)
    """Attributes that become variables, by path."""
    joins_patterns: bool = False
    """Whether a placeholder in a REGEX filter stands for a list of expressions with commas, as in MirrorMaker 2."""
    has_own_retention: bool = False
    """Whether the other tool copied no later changes of topic settings, so that users could give copies a retention."""
    notes: list[str] = field(default_factory=list)
    """What was not carried over, or works in another way."""

    def note_unused(self, names: Iterable[str]) -> None:
        """List settings that the link does not use."""
        if listed := ", ".join(sorted(set(names))):
            self.notes.append(f"These settings are not carried over: {listed}.")

    def note_not_needed(self, settings: Settings) -> None:
        """List the placeholders among settings that no link needs, because users would look for their variables."""
        if listed := ", ".join(sorted({setting.name for setting in settings.values() if setting.has_placeholder})):
            self.notes.append(f"The link does not need these settings, so they get no variables: {listed}.")


def link_name(text: str) -> str:
    """Return a valid name for a link that resembles a text, with its placeholders."""
    name = placeholders.rewrite(text, lambda part: re.sub(r"[^A-Za-z0-9._-]+", "-", part), str).strip(".-")
    return name if placeholders.find(name) else name[:200] or "link"
