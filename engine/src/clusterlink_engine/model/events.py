"""Events: what happened to links and mirror topics, and which commands callers have sent.

The events topic contains one event per record, as a JSON object.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any

from pydantic import BaseModel, ConfigDict, Field, TypeAdapter, ValidationError

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.base.printable import counted
from clusterlink_engine.model import migrations
from clusterlink_engine.model.lag import MAX_RECORDS
from clusterlink_engine.model.names import MAX_TOPIC_NAME, is_topic_name
from clusterlink_proto import stray_secrets

VERSION = 1
"""Version of the format. It increases when the meaning of a field changes, but not when a field is added."""

DRY_RUN = "Dry run; nothing was changed."

MAX_NAMES = 1_000
"""Maximum number of mirror topics in one event."""

_MAX_CHARACTERS = 2_000

_JSON_OBJECT = TypeAdapter(dict[str, Any])

_REFUSAL = re.compile(r"\b(?:Refused|Failed): ")
_QUOTED = re.compile(r'"([^"]*)"?')


class EventKind(StrEnum):
    """Kind of an event."""

    COMMAND = "COMMAND"
    """A caller has changed something, or tried to."""
    STATE = "STATE"
    """A link, a mirror topic or the engine has another state."""
    FAILURE = "FAILURE"
    """A partition, a task or the engine has failed."""
    DATA_LOSS = "DATA_LOSS"
    """Records are lost, or may be."""


class Event(BaseModel):
    """Event of the history. Fields that this version does not know are ignored."""

    model_config = ConfigDict(frozen=True, extra="ignore", hide_input_in_errors=True)

    time: datetime
    kind: EventKind
    link: str = ""
    """Name of the link. Empty if the event does not concern a link."""
    mirror_topics: tuple[str, ...] = Field(default=(), max_length=MAX_NAMES)
    """Names of the mirror topics. Empty if the event concerns the link or the engine."""
    caller: str = ""
    """Caller of a command."""
    client: str = ""
    """Program that sent a command, as it has named itself."""
    method: str = ""
    """API method of a command."""
    state: str = ""
    """State after the event, or error code."""
    message: str = ""
    """What happened, as sentences."""
    records_lost: int = 0
    """Number of lost records; 0 if none are known to be lost."""
    is_dry_run: bool = False
    """Whether the command only validated."""


def limited(event: Event) -> Event:
    """Return an event without refused values, with texts of limited length, and a number that fits into the API.

    A refused request can contain names that are as long as the request, and a remote broker can report any offset.
    """
    changes: dict[str, object] = {}
    if event.records_lost > MAX_RECORDS:
        changes["records_lost"] = MAX_RECORDS
    if (message := _without_values(event)) != event.message:
        changes["message"] = message
    if len(message) > _MAX_CHARACTERS:
        changes["message"] = message[: _MAX_CHARACTERS - 3] + "..."
    if any(len(name) > MAX_TOPIC_NAME for name in (event.link, *event.mirror_topics)):
        changes["link"] = event.link[:MAX_TOPIC_NAME]
        changes["mirror_topics"] = tuple(name[:MAX_TOPIC_NAME] for name in event.mirror_topics)
    return event.model_copy(update=changes) if changes else event


def _without_values(event: Event) -> str:
    """Return the message up to its first secret or refused value."""
    text = event.message
    refusal = _REFUSAL.search(text) if event.kind is EventKind.COMMAND else None
    if refusal is None:
        return stray_secrets.hide(text)
    text = stray_secrets.hide_in_value(text)
    for quoted in _QUOTED.finditer(text, refusal.end()):
        # A part of a password can look like a name, for example if a list was split at a comma in it.
        is_group = "group" in text[refusal.end() : quoted.start()]  # Kafka allows any character in its name.
        is_name = (is_group or is_topic_name(quoted[1])) and event.state != InvalidArgumentError.reason
        if not is_name and quoted[1] not in (event.link, *event.mirror_topics):
            return text[: quoted.start()] + stray_secrets.HIDDEN
    return text


def encode(event: Event) -> bytes:
    """Return the value of the record for an event. Empty fields are left out."""
    event = limited(event)
    return f'{{"version":{VERSION},{event.model_dump_json(exclude_defaults=True)[1:]}'.encode()


def decode(value: bytes) -> Event | None:
    """Return the event in a record, or None if another client has written something else to the topic."""
    try:
        event = limited(Event.model_validate(migrations.event(_JSON_OBJECT.validate_json(value))))
        event.time.astimezone(UTC)
    except (ValidationError, OverflowError):
        return None
    return event


@dataclass(frozen=True, slots=True)
class Occurrence:
    """Event that can be combined with others of the same kind.

    Attributes:
        event: Event, as it is stored if it stays alone.
        together: Message for several mirror topics, with the placeholders `{topics}` and `{records}`
            for their number and the number of lost records. If it is empty, the event is never
            combined.
    """

    event: Event
    together: str = ""


def combine(occurrences: Iterable[Occurrence]) -> list[Event]:
    """Return one event for all occurrences that differ only in their mirror topics.

    The events of each mirror topic stay in their order. If a link fails, a thousand mirror topics
    can change their states within a second.
    """
    groups: list[list[Occurrence]] = []
    names: list[set[str]] = []
    open_groups: dict[tuple[object, ...], int] = {}
    latest: dict[str, int] = {}  # Last group of each mirror topic.
    for occurrence in occurrences:
        event, topics = occurrence.event, set(occurrence.event.mirror_topics)
        key = (event.kind, event.link, event.caller, event.method, event.state, occurrence.together)
        index = open_groups.get(key, -1) if occurrence.together else -1
        fits = index >= 0 and len(names[index] | topics) <= MAX_NAMES
        if not fits or any(latest.get(name, -1) > index for name in topics):
            index = open_groups[key] = len(groups)
            groups.append([])
            names.append(set())
        groups[index].append(occurrence)
        names[index] |= topics
        latest.update(dict.fromkeys(topics, index))
    return [_combined(group) for group in groups]


def _combined(group: list[Occurrence]) -> Event:
    first = group[0].event
    if len(group) == 1:
        return first
    topics = tuple(dict.fromkeys(name for each in group for name in each.event.mirror_topics))
    lost = sum(each.event.records_lost for each in group)
    if len(topics) > 1:
        message = group[0].together.format(topics=f"{len(topics):,}", records=f"{lost:,}")
    else:
        message = f"{first.message} {counted(len(group) - 1, 'more event')} like this one followed."
    # The next leader finds out by this time whether an event of a mirror topic is included.
    latest = max(each.event.time for each in group)
    return first.model_copy(update={"time": latest, "mirror_topics": topics, "records_lost": lost, "message": message})
