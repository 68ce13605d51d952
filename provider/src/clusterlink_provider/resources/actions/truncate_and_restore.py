"""The action `clusterlink_truncate_and_restore`."""

import time
from collections.abc import Collection, Sequence
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineError
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Attribute, Schema
from clusterlink_provider.resources import validators
from clusterlink_provider.resources.actions.mirror_changes import DIRECTION, MirrorTopicAction, Progress, Start
from clusterlink_provider.resources.actions.running import LINK, counted, timeout_attribute, topics_attribute
from clusterlink_provider.resources.mirror_topic import convert
from clusterlink_provider.resources.session import Session

# Each call looks at both clusters, so a call is for one mirror topic. The engine must respond often enough to show progress,
# and a plan must be quick.
_TOPIC_SECONDS: Final = 60.0
_TOGETHER_SECONDS: Final = 10.0

_NOT_STOPPED: Final = "MIRROR_TOPIC_NOT_STOPPED"
_RESTORING: Final = (v1.MIRROR_TOPIC_STATE_PENDING_SETUP_FOR_RESTORE, v1.MIRROR_TOPIC_STATE_PENDING_RESTORE)
# A restore is complete in these states. It can pass through others, for example while a cluster does not respond.
_SETTLED: Final = (
    *(v1.MIRROR_TOPIC_STATE_ACTIVE, v1.MIRROR_TOPIC_STATE_DEGRADED, v1.MIRROR_TOPIC_STATE_PAUSED),
    *(v1.MIRROR_TOPIC_STATE_FAILED, v1.MIRROR_TOPIC_STATE_LINK_FAILED),
)


class TruncateAndRestoreAction(MirrorTopicAction):
    """Restoration of former source topics as mirrors, after a failover."""

    type_name = "clusterlink_truncate_and_restore"
    noun = "Restore"
    done = "restored"
    effect = (
        "The engine deletes the former source topics, re-creates them, and copies the current topics to them. Terraform cannot "
        "undo this. Stop all clients of the former source topics first."
    )
    default_timeout = "1h"
    schema = Schema(
        description="Deletes the former source topics of mirror topics that were failed over or promoted, and re-creates them "
        "as mirrors. Records that only the former source topics have are lost, and their clients are interrupted. No consumer "
        "group may be active on them. The link must be `BIDIRECTIONAL`.",
        attributes={
            "link": LINK,
            "direction": DIRECTION,
            "mirror_topics": topics_attribute(
                "Names of mirror topics of the link that were failed over or promoted.", required=True
            ),
            "start_offset": Attribute(
                description="Start of the copies: `earliest`, `latest` or an RFC 3339 time. Default `earliest`.",
                type=cty.STRING,
                optional=True,
                validators=(validators.start_offset,),
            ),
            "timeout": timeout_attribute(
                default_timeout, "Longest time to wait until the copies are complete. The engine continues afterwards."
            ),
        },
    )

    def progress(self, topic: v1.MirrorTopic, config: Object) -> Progress:
        """Return how far the restore is. A mirror topic of the other direction, which the engine refuses, is still to do."""
        if topic.state in _RESTORING:
            return Progress.RUNNING
        if topic.state == v1.MIRROR_TOPIC_STATE_STOPPED or convert.direction(topic) != config["direction"]:
            return Progress.TO_DO
        return Progress.DONE if topic.state in _SETTLED else Progress.RUNNING

    def start(
        self, session: Session, topics: Sequence[v1.MirrorTopic], config: Object, *, validate_only: bool
    ) -> Sequence[Start]:
        """Start to restore as many mirror topics as possible within some seconds."""
        starts: list[Start] = []
        end = time.monotonic() + _TOGETHER_SECONDS
        for topic in topics:
            starts.append(self._start_one(session, topic, config, validate_only=validate_only))
            if time.monotonic() > end:
                break
        return starts

    @staticmethod
    def _start_one(session: Session, topic: v1.MirrorTopic, config: Object, *, validate_only: bool) -> Start:
        is_stopped = topic.state == v1.MIRROR_TOPIC_STATE_STOPPED
        if is_stopped and convert.direction(topic) == config["direction"]:
            return Start(topic.name, f"its direction is {config['direction']}, and a restore would reverse it")
        try:
            response = session.client.truncate_and_restore(
                topic.name,
                topic.link,
                config.get("start_offset") or "",
                seconds=_TOPIC_SECONDS,
                validate_only=validate_only,
            )
        except EngineError as error:
            if error.is_engine_away:
                raise
            if is_stopped and error.reason == _NOT_STOPPED:
                return Start(topic.name)  # An earlier call has started it, and its response was lost.
            return Start(topic.name, error.message)
        partitions = sum(partition.messages_truncated > 0 for partition in response.partitions)
        return Start(topic.name, lost=v1.MirrorLag(records=response.messages_truncated, partitions=partitions))

    def loss(self, lost: Collection[v1.MirrorLag]) -> str:
        """Return how many records only the former source topics have."""
        records, partitions = sum(lag.records for lag in lost), sum(lag.partitions for lag in lost)
        if not records:
            return "No records are lost." if lost else ""
        return f"Lost records, which only the former source topics have: {records:,} in {counted(partitions, 'partition')}."
