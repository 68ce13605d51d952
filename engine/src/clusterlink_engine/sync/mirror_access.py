"""What the topic config sync needs from the rest of the engine."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from clusterlink_engine.model.mirrors import MirrorTopic


class Writing(NamedTuple):
    """Progress of writing one partition of a mirror topic.

    Attributes:
        log_end: Log end offset of the mirror, or -1 if unknown.
        source_end: Log end offset of the source, or -1 if unknown.
        error: Kafka's error code if the next batch was rejected, otherwise 0.
    """

    log_end: int
    source_end: int
    error: int


@dataclass(frozen=True, slots=True)
class MirrorAccess:
    """Access to the mirror topics of one direction, and to what the engine knows of them.

    Attributes:
        mirrors: Returns the mirror topics to synchronize now.
        following: Returns the current record of a mirror topic, or None if it does not follow its source any more.
        store: Stores the settings that a mirror topic gets when it becomes a normal topic, and its `remote_config`.
        warn: Stores why records may be missing on a mirror topic.
        writing: Returns the write progress of the partitions of a mirror topic, without failed
            partitions.
        replicas: Returns the current number of replicas of a mirror topic, or 0 if unknown.
        max_bytes: Returns the highest `max.message.bytes` that a mirror topic can get, or 0 if it cannot be changed.
    """

    mirrors: Callable[[], Sequence[MirrorTopic]]
    following: Callable[[str], MirrorTopic | None]
    store: Callable[[MirrorTopic, Mapping[str, str]], Awaitable[None]]
    warn: Callable[[MirrorTopic, str], Awaitable[None]]
    writing: Callable[[str], Mapping[int, Writing]]
    replicas: Callable[[str], Awaitable[int]]
    max_bytes: Callable[[str], Awaitable[int]]
