"""Refuse the replay of the sets of one mirror topic. Pure. Like `admission`, it serves the operation and the advice."""

import re
from collections.abc import Collection, Mapping, Sequence
from math import inf
from typing import NamedTuple

from clusterlink_engine.base.errors import FailedPreconditionError, Side
from clusterlink_engine.base.printable import command_line, duration
from clusterlink_engine.model.admission import NOT_READY
from clusterlink_engine.model.applications import is_of_streams
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.names import holds_schemas
from clusterlink_engine.model.owed import placed
from clusterlink_engine.model.record_sets import Census, RecordSet
from clusterlink_engine.model.routes import other_side, source_side
from clusterlink_engine.model.topic_settings import CLEANUP_POLICY, has_policy, is_chained

CANNOT_REPLAY = "CANNOT_REPLAY"

WITHOUT_MIRROR = "its mirror topic was deleted, so the engine does not know which topic applications use"

MAX_KEYS = 1_000_000
"""Largest number of lost records of compacted topics that a replay works on at a time. Each takes up to 250 bytes."""

BATCH_OVERHEAD = 128
"""Bytes of the header of a batch, and of the length and deltas of one more record."""

MAX_SIZE = "max.message.bytes"
_RETENTION = "retention.ms"
_MAX_AGES = ("message.timestamp.before.max.ms", "message.timestamp.difference.max.ms")
_MAX_LEADS = ("message.timestamp.after.max.ms", "message.timestamp.difference.max.ms")

# What a replay adds to a record: its old offset.
_HEADER_BYTES = 50

# Usual names of the internal topics of Kafka Connect, and of MirrorMaker 2, which runs on it.
_CONNECT_NAME = re.compile(
    r"(^|[-_.])(connect|mm2)[-_.](.*[-_.])?(offsets?|configs?|status|statuses)($|[-_.])", re.IGNORECASE
)

# Keys that Connect writes to its topics of offsets and of the status.
_CONNECT_KEY = re.compile(rb'(\{"schema":null,"payload":)?\["[^"]+", ?\{|status-(connector|task|topic)-')

# The keys of its topic of configurations could be those of any application, so the values count too.
_CONFIG_KEY = re.compile(
    rb"(connector|commit|target-state|restart-connector|tasks-fencing|logger-cluster)-|task-.+-\d+$|session-key$"
)
_CONFIG_VALUE = re.compile(rb'"(properties|tasks|state|include-tasks|task-count|level|algorithm)":')

# Consumers need some time before retention deletes the records.
_AGE_MARGIN = 1.1


class ReplayTarget(NamedTuple):
    """Topic that the applications of a mirror topic use now. It has no partitions if it does not exist."""

    name: str
    side: Side
    topic_id: str = ""
    partitions: Collection[int] = ()
    settings: Mapping[str, str] = {}
    is_mirror: bool = False

    @classmethod
    def as_stored(cls, mirror: MirrorTopic, *, is_link_paused: bool = False) -> "ReplayTarget":
        """Return what the record of a mirror topic says about that topic."""
        side = source_side(mirror.direction)
        partitions = range(mirror.partition_count)
        if mirror.phase is Phase.STOPPED:
            return cls(mirror.name, other_side(side), mirror.topic_id, partitions, mirror.desired)
        settings = _settings_of_source(mirror)
        is_paused = mirror.paused or is_link_paused
        if is_paused:  # A user may have raised a limit since the last sync.
            settings = {name: value for name, value in settings.items() if name == CLEANUP_POLICY}
        is_mirror = is_chained(mirror.desired) and not is_paused
        return cls(mirror.source_topic, side, mirror.source_topic_id, partitions, settings, is_mirror)

    @property
    def is_compacted(self) -> bool:
        """Whether only the last record of each key counts."""
        return has_policy(self.settings, "compact")

    @property
    def text(self) -> str:
        """Its name and its cluster."""
        return f'"{self.name}" on the {self.side} cluster'


def _settings_of_source(mirror: MirrorTopic) -> dict[str, str]:
    """Return the settings that a mirror topic has synchronized, with the retention of its source if that is known."""
    settings = {name: value for name, value in mirror.desired.items() if name != _RETENTION}
    if mirror.direction is Direction.REMOTE_TO_LOCAL and _RETENTION in mirror.remote_config:
        settings[_RETENTION] = mirror.remote_config[_RETENTION]  # The mirror does not get it, so it is stored apart.
    elif _RETENTION in mirror.desired and not mirror.own_retention:
        settings[_RETENTION] = mirror.desired[_RETENTION]
    return settings


def is_of_connect(key: bytes | None, value: bytes | None) -> bool:
    """Return whether Kafka Connect writes such records to its internal topics."""
    start = (key or b"")[:1000]
    if _CONFIG_KEY.match(start):
        return value is None or bool(_CONFIG_VALUE.search(value[:1000]))
    return bool(_CONNECT_KEY.match(start))


def owner_of(name: str, *, is_compacted: bool, has_keys_of_connect: bool = False) -> str:
    """Return the program whose state a topic is, or an empty text. Its records only make sense together with others."""
    if is_of_streams(name):
        return "Kafka Streams"
    if not is_compacted:
        return ""
    if has_keys_of_connect or _CONNECT_NAME.search(name):
        return "Kafka Connect"
    return "a schema registry" if holds_schemas(name) else ""


def checked_mirror(sets: Sequence[RecordSet], mirror: MirrorTopic | None) -> MirrorTopic:
    """Return the mirror topic of some sets, or raise FailedPreconditionError if it is gone or not ready."""
    if mirror is None or mirror.link != sets[0].link:
        raise refusal(sets, WITHOUT_MIRROR)
    check_settled(mirror, sets)
    return mirror


def check_settled(mirror: MirrorTopic, sets: Sequence[RecordSet] = ()) -> None:
    """Raise FailedPreconditionError while a replay has to wait. See `delay`."""
    if why := delay(mirror, sets):
        text = f'The records of "{mirror.name}" cannot be replayed yet, because {why}.'
        raise FailedPreconditionError(text, field="names", reason=NOT_READY)


def delay(mirror: MirrorTopic, sets: Sequence[RecordSet]) -> str:
    """Return why a replay has to wait, as a clause. Empty unless applications are moving."""
    if mirror.is_in_drill:  # The undo would set the records aside as test data.
        return "it is in a drill. First undo that"
    if mirror.phase not in (Phase.CREATING, Phase.SEEDING, Phase.ACTIVE, Phase.STOPPED):
        return "it is being stopped, reversed, restored or deleted. Wait for that"
    if any(placed(record_set, mirror) != record_set for record_set in sets):
        return "it has just been stopped. Wait for a moment"
    has_other_partitions = any(max(each.to_replay, default=0) >= mirror.partition_count for each in sets)
    if mirror.is_failed_over and has_other_partitions:
        return "it lacks some of their partitions. A failback adds these"
    return ""


def obstacle(sets: Sequence[RecordSet], target: ReplayTarget, now: int) -> str:
    """Return why a topic cannot take the records of some sets, as a clause. Empty if it can."""
    if not target.partitions:
        return f"the topic {target.text} does not exist"
    has_keys_of_connect = any(census.is_of_connect for census in _censuses(sets))
    if owner := owner_of(target.name, is_compacted=target.is_compacted, has_keys_of_connect=has_keys_of_connect):
        return f"{target.text} is an internal topic of {owner}"
    if target.is_mirror:
        return f"{target.text} is a mirror topic, which only its link may write"
    needed = {index for record_set in sets for index in record_set.to_replay}
    if missing := needed.difference(target.partitions):
        return f"{target.text} has no partition {min(missing)}. Add it"
    return _of_compaction(sets, target) or _of_size(sets, target) or _of_time(sets, target, now)


def former_partition_count(sets: Sequence[RecordSet], target: ReplayTarget) -> int:
    """Return how many partitions a topic had when the records of some sets were lost, if it has more now. Otherwise 0."""
    count = min((census.partition_count for census in _censuses(sets)), default=0)
    return count if count < len(target.partitions) else 0


def _of_compaction(sets: Sequence[RecordSet], target: ReplayTarget) -> str:
    if not target.is_compacted:
        return ""
    if any(record_set.tally.records > MAX_KEYS for record_set in sets):
        return f"{target.text} is compacted, and a set has more than {MAX_KEYS:,} records"
    return ""


def _of_size(sets: Sequence[RecordSet], target: ReplayTarget) -> str:
    largest = max((census.max_size for census in _censuses(sets)), default=0)
    needed = largest + _HEADER_BYTES + BATCH_OVERHEAD
    if largest and needed > _limit(target, MAX_SIZE):
        return f"one is too large for the {MAX_SIZE} of {target.text}. Raise that to {needed} for a while"
    return ""


def _of_time(sets: Sequence[RecordSet], target: ReplayTarget, now: int) -> str:
    if target.settings.get("message.timestamp.type") == "LogAppendTime":  # The records get new timestamps.
        return ""
    # Retention goes by the newest record of a segment, and a broker refuses a batch for its oldest one.
    age_ms = now - min(record_set.tally.max_timestamp for record_set in sets)
    is_deleted_by_age = not target.is_compacted or has_policy(target.settings, "delete")
    if is_deleted_by_age and age_ms * _AGE_MARGIN > _limit(target, _RETENTION):
        why = f"they are {duration(age_ms / 1000)} old, so the {_RETENTION} of {target.text} may delete them at once"
        return f"{why}. Raise it for a while"
    oldest = min((census.min_timestamp for census in _censuses(sets) if census.min_timestamp), default=now)
    newest = max(record_set.tally.max_timestamp for record_set in sets)
    for names, distance_ms, where in ((_MAX_AGES, now - oldest, "old"), (_MAX_LEADS, newest - now, "ahead")):
        for name in names:
            if distance_ms * _AGE_MARGIN > _limit(target, name):
                why = f"one is {duration(distance_ms / 1000)} {where}, so the {name} of {target.text} refuses it"
                return f"{why}. Raise that for a while"
    return ""


def _limit(target: ReplayTarget, name: str) -> float:
    value = int(target.settings.get(name, "-1"))
    return value if value >= 0 else inf


def _censuses(sets: Sequence[RecordSet]) -> list[Census]:
    return [record_set.loss.census for record_set in sets if record_set.loss.census is not None]


def refusal(sets: Sequence[RecordSet], why: str) -> FailedPreconditionError:
    """Return the error for sets that cannot be replayed."""
    name = sets[0].mirror_topic
    save = command_line("set-aside save", [sets[0].link, "saved/"], topic=name)
    text = f'The records of "{name}" cannot be replayed, because {why}. To save them: {save}'
    return FailedPreconditionError(text, field="names", reason=CANNOT_REPLAY)
