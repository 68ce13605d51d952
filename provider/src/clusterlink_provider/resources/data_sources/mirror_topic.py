"""The data sources `clusterlink_mirror_topic` and `clusterlink_mirror_topics`: states of mirror topics, with their lag."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import Context
from clusterlink_provider.framework.schema import Schema, computed, computed_objects, optional, required
from clusterlink_provider.resources.mirror_topic import convert
from clusterlink_provider.resources.session import Session, require

_PARTITION: Final = {
    "partition": computed("Number of the partition.", cty.NUMBER),
    "log_start_offset": computed("Log start offset of the mirror partition; null if it is unknown.", cty.NUMBER),
    "log_end_offset": computed("Log end offset of the mirror partition; null if it is unknown.", cty.NUMBER),
    "source_high_watermark": computed("High watermark of the source partition; null if it is unknown.", cty.NUMBER),
    "lag": computed("Offsets that the source has and the mirror does not; null if this is unknown.", cty.NUMBER),
    "lag_seconds": computed(
        "Seconds since the mirror last had all records of the source, as far as the engine knows. Also grows while the source "
        "does not respond. Null if this is unknown.",
        cty.NUMBER,
    ),
    "source_heard_at": computed(
        "Time at which the source last reported the end of its log (RFC 3339); null if this is unknown.", cty.STRING
    ),
    "source_last_stable_offset": computed(
        "Last stable offset of the source partition; null if it is unknown.", cty.NUMBER
    ),
    "held_by_open_transaction": computed(
        "Whether the mirror lags only because a transaction at the source is still open.", cty.BOOL
    ),
    "offsets_filled": computed(
        "Offsets in gaps that the engine filled since it began to copy the partition.", cty.NUMBER
    ),
    "offsets_lost": computed("Offsets that the source deleted before the engine could mirror them.", cty.NUMBER),
    "state": computed("Current activity, by the name that the engine uses; null if there is none.", cty.STRING),
    "error": computed("Error code; null if there is no error.", cty.STRING),
}
# Attributes that both data sources contain.
_SUMMARY: Final = {
    "source_topic": computed("Name of the topic on the remote cluster.", cty.STRING),
    "status": computed(
        "Desired status: `ACTIVE`, `PAUSED`, `PROMOTED` or `FAILED_OVER`; `FAILED` if the mirror topic cannot continue.",
        cty.STRING,
    ),
    "observed_status": computed("State in the engine.", cty.STRING),
    "direction": computed(
        "Direction of mirroring: `REMOTE_TO_LOCAL`, or `LOCAL_TO_REMOTE` after the mirror topic was reversed.",
        cty.STRING,
    ),
    "error": computed("Error with its explanation; null if there is none.", cty.STRING),
    "automatic": computed(
        "Whether the link created the mirror topic automatically (`auto_create_mirror_topics`).", cty.BOOL
    ),
    "lag": computed(
        "Records that the source has and the mirror does not, estimated from offsets; null if this is unknown for a partition.",
        cty.NUMBER,
    ),
    "lag_seconds": computed(
        "Seconds since the mirror last had all records of the source, as far as the engine knows. Also grows while the source "
        "does not respond. Null if this is unknown.",
        cty.NUMBER,
    ),
    "lag_as_of": computed(
        "Time of the lag (RFC 3339): when the source was last heard. Later records are unknown. Null if the lag is unknown.",
        cty.STRING,
    ),
    "last_write_at": computed(
        "Time of the last write to the source topic (RFC 3339); null if the engine has seen none since `quiet_since`.",
        cty.STRING,
    ),
    "quiet_since": computed(
        "Time since which the engine has seen no write to the source topic (RFC 3339); null if it does not read the topic.",
        cty.STRING,
    ),
    "producers_blocked": computed("Whether the engine has blocked the producers of the source topic.", cty.BOOL),
    "warnings": computed_objects(
        "Reasons why the topic or the offsets of its consumer groups may differ from the source. They are kept after a promote "
        "or failover.",
        {
            "code": computed("Warning code, such as `OFFSETS_REFUSED`.", cty.STRING),
            "message": computed("What happened, and what to do.", cty.STRING),
        },
    ),
}
_MIRROR_TOPIC: Final = {
    "id": computed("Id for an import: `<link>/<name>`.", cty.STRING),
    "name": computed("Name of the mirror topic.", cty.STRING),
    "link": computed("Name of the link.", cty.STRING),
    **_SUMMARY,
}


def _summary(topic: v1.MirrorTopic) -> dict[str, Value]:
    lag = topic.lag
    is_known = lag.HasField("as_of")
    state = {
        **convert.from_message(topic, {}),
        "automatic": topic.automatic,
        "lag": lag.records if is_known and not lag.unknown_partitions else None,
        "lag_seconds": _seconds(lag.lag_ms) if is_known else None,
        "lag_as_of": lag.as_of.ToJsonString() if is_known else None,
        "last_write_at": topic.last_write_at.ToJsonString() if topic.HasField("last_write_at") else None,
        "quiet_since": topic.quiet_since.ToJsonString() if topic.HasField("quiet_since") else None,
        "warnings": [{"code": warning.code, "message": warning.message} for warning in topic.warnings],
    }
    return {name: state[name] for name in _SUMMARY}


class MirrorTopicDataSource:
    """A mirror topic of any owner."""

    type_name = "clusterlink_mirror_topic"
    schema = Schema(
        description="The current state of a mirror topic, with the lag of each partition.",
        attributes={
            "link": required("Name of the link.", cty.STRING),
            "name": required("Name of the mirror topic.", cty.STRING),
            **_SUMMARY,
            "state_detail": computed(
                "Explanation of what the mirror topic waits for; null if it does not wait.", cty.STRING
            ),
            "replication_factor": computed("Number of replicas of each partition on the local cluster.", cty.NUMBER),
            "source_topic_id": computed("Id of the source topic on the remote cluster.", cty.STRING),
            "config": computed(
                "Settings of the mirror topic that do not follow the source topic.", cty.map_of(cty.STRING)
            ),
            "partitions": computed_objects("All partitions, sorted by number.", _PARTITION),
        },
    )

    def read(self, context: Context[Session], config: Object) -> Object:
        """Return the mirror topic."""
        link, name = config["link"], config["name"]
        topic = require(context).client.get_mirror_topic(name, link)
        if topic is None:
            raise DiagnosticError.of(
                "Mirror topic not found", f"The engine has no mirror topic {link}/{name}. Check both names.", ("name",)
            )
        state = convert.from_message(topic, {})
        partitions = [_partition(item) for item in topic.partitions]
        return {
            "link": link,
            "name": name,
            **_summary(topic),
            **{key: state[key] for key in ("replication_factor", "source_topic_id", "config")},
            "state_detail": topic.state_detail or None,
            "partitions": partitions,
        }


class MirrorTopicsDataSource:
    """The mirror topics of one link or of all links, including those that links created automatically."""

    type_name = "clusterlink_mirror_topics"
    schema = Schema(
        description="The current state of the mirror topics of one link, or of all links. It can be read even if the remote "
        "cluster is unavailable.",
        attributes={
            "link": optional("Name of the link. Default: all links.", cty.STRING),
            "mirror_topics": computed_objects("The mirror topics, sorted by link and name.", _MIRROR_TOPIC),
        },
    )

    def read(self, context: Context[Session], config: Object) -> Object:
        """Return the mirror topics."""
        topics = sorted(
            require(context).client.list_mirror_topics(config["link"] or ""), key=lambda topic: (topic.link, topic.name)
        )
        return {
            "link": config["link"],
            "mirror_topics": [
                {"id": f"{topic.link}/{topic.name}", "name": topic.name, "link": topic.link, **_summary(topic)}
                for topic in topics
            ],
        }


def _partition(item: v1.MirrorPartition) -> dict[str, Value]:
    return {
        "partition": item.partition,
        "log_start_offset": _known(item.log_start_offset),
        "log_end_offset": _known(item.log_end_offset),
        "source_high_watermark": _known(item.source_high_watermark),
        "lag": _known(item.lag),
        "lag_seconds": _seconds(item.lag_ms),
        "source_heard_at": item.source_heard_at.ToJsonString() if item.HasField("source_heard_at") else None,
        "source_last_stable_offset": _known(item.source_last_stable_offset),
        "held_by_open_transaction": item.held_by_open_transaction,
        "offsets_filled": item.offsets_filled,
        "offsets_lost": item.offsets_lost,
        "state": item.state or None,
        "error": item.error or None,
    }


def _known(number: int) -> int | None:
    return None if number < 0 else number


def _seconds(milliseconds: int) -> float | None:
    return None if milliseconds < 0 else milliseconds / 1000
