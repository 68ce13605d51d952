"""The action `clusterlink_truncate_and_restore`."""

import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import Unknown
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema, optional
from clusterlink_provider.resources import validators
from clusterlink_provider.resources.actions.mirror_changes import (
    DIRECTION,
    IGNORE_TRANSACTIONS,
    MirrorTopicAction,
    Preview,
    Progress,
    Start,
)
from clusterlink_provider.resources.actions.running import LINK, Run, timeout_attribute, topics_attribute
from clusterlink_provider.resources.actions.saving import NotSavedError, save
from clusterlink_provider.resources.mirror_topic import convert
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import counted

# Each call looks at both clusters, so a call is for one mirror topic. The engine must respond often enough to show progress,
# and a plan must be quick.
_TOPIC_SECONDS: Final = 60.0
_TOGETHER_SECONDS: Final = 10.0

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
    shows_warnings = False
    schema = Schema(
        description="Deletes the former source topics of mirror topics that were failed over or promoted, and re-creates them "
        "as mirrors. Records that only the former source topics have are lost unless `save_to` keeps them, and their clients "
        "are interrupted. No consumer group may be active on them. The link must be `BIDIRECTIONAL`.",
        attributes={
            "link": LINK,
            "direction": DIRECTION,
            "mirror_topics": topics_attribute(
                "Names of mirror topics of the link that were failed over or promoted. Required unless `all` is set."
            ),
            "all": optional(
                "Whether to restore all mirror topics of the link that were failed over or promoted. Default `false`.",
                cty.BOOL,
            ),
            "save_to": optional(
                "Folder on the machine that runs Terraform, in which the records that would be lost are saved "
                "first: one file of JSON lines for each topic, as `clusterlink mirror truncate-and-restore --save-to` writes "
                "it. This needs the role `admin`. Default: they are not saved.",
                cty.STRING,
                validators.not_blank,
            ),
            "ignore_transactions": IGNORE_TRANSACTIONS,
            "start_offset": optional(
                "Start of the copies: `earliest`, `latest` or an RFC 3339 time. Default `earliest`.",
                cty.STRING,
                validators.start_offset,
            ),
            "timeout": timeout_attribute(
                default_timeout, "Longest time to wait until the copies are complete. The engine continues afterwards."
            ),
        },
    )

    def validate(self, config: Object, diagnostics: Diagnostics) -> None:
        """Require names or `all`, so that a variable that is null by mistake does not delete every topic."""
        names, is_for_all = config["mirror_topics"], config["all"]
        if (
            not isinstance(names, Unknown)
            and not isinstance(is_for_all, Unknown)
            and (names is None) != bool(is_for_all)
        ):
            diagnostics.error(
                "Invalid selection of mirror topics", "Set either `mirror_topics` or all = true.", ("mirror_topics",)
            )

    def is_for(self, topic: v1.MirrorTopic) -> bool:
        """Return whether a mirror topic is stopped, or is being restored."""
        return topic.state == v1.MIRROR_TOPIC_STATE_STOPPED or topic.state in _RESTORING

    def progress(self, topic: v1.MirrorTopic, config: Object) -> Progress:
        """Return how far the restore is. A mirror topic of the other direction, which the engine refuses, is still to do."""
        if topic.state in _RESTORING:
            return Progress.RUNNING
        if topic.state == v1.MIRROR_TOPIC_STATE_STOPPED or convert.direction(topic) != config["direction"]:
            return Progress.TO_DO
        return Progress.DONE if topic.state in _SETTLED else Progress.RUNNING

    def preview(self, session: Session, topics: Sequence[v1.MirrorTopic], config: Object) -> Preview:
        """Check as many mirror topics as possible within some seconds."""
        return Preview(_for_a_while(topics, config, lambda topic: _described(topic, _ask(session, topic, config))))

    def start(self, run: Run, topics: Sequence[v1.MirrorTopic], config: Object) -> Sequence[Start]:
        """Start to restore as many mirror topics as possible within some seconds."""
        return _for_a_while(topics, config, lambda topic: _restore(run, topic, config))

    def loss(self, lost: Collection[v1.MirrorLag]) -> str:
        """Return how many records only the former source topics have."""
        records, partitions = sum(lag.records for lag in lost), sum(lag.partitions for lag in lost)
        texts = []
        if records:
            texts.append(
                f"Lost records, which only the former source topics have: {records:,} in {counted(partitions, 'partition')}."
            )
        if unknown := sum(lag.unknown_partitions for lag in lost):
            texts.append(f"The number of lost records is unknown for {counted(unknown, 'partition')}.")
        return " ".join(texts) or ("No records are lost." if lost else "")

    def caution(self, session: Session, names: Sequence[str], config: Object) -> str:
        """Return where the records are saved, which topics are deleted, and what their copy costs."""
        saved = f"Such records are first saved in {config['save_to']}. " if config["save_to"] else ""
        cluster = session.cluster(config["link"], is_remote=config["direction"] == convert.REVERSED)
        request = v1.EstimateCopyRequest(link=config["link"], source_topics=names, start_offset=config["start_offset"])
        request.direction = v1.MirrorDirection.Value(f"MIRROR_DIRECTION_{config['direction']}")
        cost = session.client.estimate(request) if names else None
        return f"{saved}Deleted on {cluster}: {', '.join(names)}. {cost.text if cost else ''}".rstrip()


def _for_a_while(
    topics: Sequence[v1.MirrorTopic], config: Object, call: Callable[[v1.MirrorTopic], Start]
) -> list[Start]:
    """Make a call for one mirror topic after the other, until some seconds have passed."""
    starts: list[Start] = []
    end = time.monotonic() + _TOGETHER_SECONDS
    for topic in topics:
        starts.append(_unless_refused(topic, config, call))
        if time.monotonic() > end:
            break
    return starts


def _unless_refused(topic: v1.MirrorTopic, config: Object, call: Callable[[v1.MirrorTopic], Start]) -> Start:
    is_stopped = topic.state == v1.MIRROR_TOPIC_STATE_STOPPED
    if is_stopped and convert.direction(topic) == config["direction"]:
        return Start(topic.name, f"its direction is {config['direction']}, and a restore would reverse it")
    if not is_stopped:  # The engine would accept this as the repetition of an earlier restore.
        return Start(topic.name, f"it is {convert.state_of(topic)}; promote it or fail over first")
    try:
        return call(topic)
    except EngineError as error:
        if error.is_engine_away:
            raise
        return Start(topic.name, error.message)
    except NotSavedError as error:
        return Start(topic.name, str(error))


def _restore(run: Run, topic: v1.MirrorTopic, config: Object) -> Start:
    """Start a restore, after its records are saved if the user wants that."""
    saved: Sequence[v1.PartitionTruncation] = ()
    report = ""
    if config["save_to"]:
        preview = _ask(run.session, topic, config)
        saved, report = preview.partitions, save(run, preview, Path(config["save_to"]))
    return replace(_described(topic, _ask(run.session, topic, config, saved)), report=report)


def _ask(
    session: Session, topic: v1.MirrorTopic, config: Object, saved: Sequence[v1.PartitionTruncation] | None = None
) -> v1.TruncateAndRestoreMirrorTopicResponse:
    """Ask the engine for a preview, or with `saved` for the restore. If that is empty, any records may be discarded."""
    request = v1.TruncateAndRestoreMirrorTopicRequest(
        name=topic.name,
        link=topic.link,
        start_offset=config["start_offset"],
        ignore_transactions=config["ignore_transactions"],
        validate_only=saved is None,
        saved=saved,
    )
    return session.client.truncate_and_restore(request, seconds=_TOPIC_SECONDS)


def _described(topic: v1.MirrorTopic, response: v1.TruncateAndRestoreMirrorTopicResponse) -> Start:
    if response.mirror_topic.note:  # An earlier call has started it, and its response was lost.
        return Start(topic.name, lost=v1.MirrorLag(unknown_partitions=topic.partition_count))
    partitions = len({part.partition for part in response.partitions if part.messages_truncated})
    return Start(topic.name, lost=v1.MirrorLag(records=response.messages_truncated, partitions=partitions))
