"""Conversion between the state of a mirror topic and the engine's message."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.framework.planning import Object, is_known
from clusterlink_provider.resources.enums import name_of
from clusterlink_provider.resources.texts import error_text

# Directions of mirroring. By default, a new mirror topic is on the local cluster; a reversed one is on the
# remote cluster.
FORWARD: Final = "REMOTE_TO_LOCAL"
REVERSED: Final = "LOCAL_TO_REMOTE"

# Status of a mirror topic that has become a normal topic, or is about to.
STOPS: Final = {
    v1.MIRROR_TOPIC_STOP_PROMOTE: "PROMOTED",
    v1.MIRROR_TOPIC_STOP_FAILOVER: "FAILED_OVER",
}

# Status of a mirror topic that cannot continue without help.
FAILED: Final = "FAILED"

# Value of `on_failed` that the engine stores too.
REPAIR: Final = "REPAIR"

# Statuses that Terraform cannot change.
FINAL: Final = tuple(STOPS.values())

# States that lead to ACTIVE by themselves.
STARTING: Final = frozenset({v1.MIRROR_TOPIC_STATE_CREATING, v1.MIRROR_TOPIC_STATE_SEEDING})

# States during a reverse or a restore. The result is a mirror topic again.
_REVERSING: Final = frozenset(
    {
        v1.MIRROR_TOPIC_STATE_PENDING_SYNCHRONIZE,
        v1.MIRROR_TOPIC_STATE_PENDING_MIRROR,
        v1.MIRROR_TOPIC_STATE_PENDING_SETUP_FOR_RESTORE,
        v1.MIRROR_TOPIC_STATE_PENDING_RESTORE,
    }
)

_STATE_PREFIX: Final = "MIRROR_TOPIC_STATE_"
_DIRECTION_PREFIX: Final = "MIRROR_DIRECTION_"


def state_of(topic: v1.MirrorTopic) -> str:
    """Return the name of the engine's state of a mirror topic."""
    return name_of(v1.MirrorTopicState, topic.state, _STATE_PREFIX)


def to_message(state: Object) -> v1.MirrorTopic:
    """Return the message for the engine. The engine decides about values that are null or unknown."""
    name, factor = state.get("name"), state.get("replication_factor")
    is_reversed = state.get("initial_direction") == REVERSED
    return v1.MirrorTopic(
        link=state["link"],
        source_topic=state["source_topic"],
        name=name if isinstance(name, str) else "",
        replication_factor=factor if isinstance(factor, int) else 0,
        config=state.get("config") or {},
        retention_ms=retention if isinstance(retention := state.get("retention_ms"), int) else 0,
        paused=state["status"] == "PAUSED",
        auto_repair=state.get("on_failed") == REPAIR,
        deletion_protection=state.get("deletion_protection") is True,
        direction=v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE if is_reversed else v1.MIRROR_DIRECTION_UNSPECIFIED,
    )


def from_message(topic: v1.MirrorTopic, base: Object) -> Object:
    """Return the state of a mirror topic. Values that only Terraform knows come from `base`."""
    found = direction(topic)
    # The factor belongs to the topic on the local cluster. The engine does not follow it if that
    # topic is not a mirror.
    is_followed = found == FORWARD and status(topic) not in FINAL
    own_factor = None if is_followed or not is_known(base.get("replication_factor")) else base["replication_factor"]
    config = dict(topic.config) or None
    if status(topic) in FINAL:
        # The engine no longer follows the settings of a normal topic.
        config = base.get("config", config)
    is_deleted = base.get("on_destroy", "KEEP_TOPIC") != "KEEP_TOPIC" or (topic.incomplete and not topic.stop)
    mirror = f"the topic {topic.name} on the {'local' if found == FORWARD else 'remote'} cluster"
    on_failed = base.get("on_failed")
    if status(topic) not in FINAL and topic.auto_repair != (on_failed == REPAIR):
        on_failed = REPAIR if topic.auto_repair else "REFUSE"
    return {
        **base,
        "on_failed": on_failed,
        "id": f"{topic.link}/{topic.name}",
        "link": topic.link,
        "source_topic": topic.source_topic,
        "name": topic.name,
        "status": status(topic),
        "replication_factor": own_factor or topic.replication_factor or None,
        "config": config,
        "retention_ms": base.get("retention_ms") if status(topic) in FINAL else topic.retention_ms or None,
        "deletion_protection": topic.deletion_protection,
        "partitions": topic.partition_count,
        "source_topic_id": topic.source_topic_id or None,
        "observed_status": state_of(topic),
        "direction": found,
        "producers_blocked": topic.producers_blocked,
        "error": error_text(topic.error, topic.error_message),
        "deleted_on_destroy": mirror if is_deleted else None,
    }


def direction(topic: v1.MirrorTopic) -> str:
    """Return the direction of mirroring."""
    value = topic.direction or v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL
    return name_of(v1.MirrorDirection, value, _DIRECTION_PREFIX)


def status(topic: v1.MirrorTopic) -> str:
    """Return the desired status of a mirror topic, or `FAILED`.

    Temporary states, such as an unavailable source, are not visible here. Otherwise they would
    appear as drift.
    """
    if topic.state in _REVERSING:
        return "ACTIVE"
    if topic.stop in STOPS:
        return STOPS[topic.stop]
    if topic.state == v1.MIRROR_TOPIC_STATE_FAILED:
        return FAILED
    return "PAUSED" if topic.paused or topic.state == v1.MIRROR_TOPIC_STATE_PAUSED else "ACTIVE"


def has_moved(topic: v1.MirrorTopic) -> bool:
    """Return whether a mirror topic was stopped, restored or reversed, or is about to be. A failback needs its record."""
    return bool(topic.stop) or topic.state in _REVERSING or direction(topic) == REVERSED
