"""The action `clusterlink_truncate_and_restore`."""

from clusterlink_proto import v1
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import Unknown
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema, optional
from clusterlink_provider.resources import validators
from clusterlink_provider.resources.actions.mirror_changes import (
    DIRECTION,
    DISCARD,
    IGNORE_TRANSACTIONS,
    KEEP_DIVERGED,
    SAVE_TO,
    MirrorTopicAction,
    change,
    later_records,
    possible,
)
from clusterlink_provider.resources.actions.running import LINK, timeout_attribute, topics_attribute
from clusterlink_provider.resources.mirror_topic import convert
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import counted


class TruncateAndRestoreAction(MirrorTopicAction):
    """Restoration of former source topics as mirrors, after a failover."""

    type_name = "clusterlink_truncate_and_restore"
    noun = "Restore"
    done = "restored"
    effect = (
        "The former source topics become mirrors of the current topics. Terraform cannot undo this. Stop all clients "
        "of the former source topics first."
    )
    default_timeout = "1h"
    shows_warnings = False
    schema = Schema(
        description="Makes the former source topics of mirror topics that were failed over or promoted their mirrors. "
        "One that has records which the other topic lacks is deleted and copied again, unless `keep_diverged` is set. "
        "These records are set aside. No consumer group may be active on them. The link must be `BIDIRECTIONAL`.",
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
            "save_to": SAVE_TO,
            "keep_diverged": KEEP_DIVERGED,
            "discard": DISCARD,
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

    def request(self, config: Object) -> v1.StartOperationRequest:
        """Return the request of a restore."""
        request = v1.ChangeMirrorTopicsRequest(
            action=v1.MIRROR_TOPIC_ACTION_TRUNCATE_AND_RESTORE,
            start_offset=config["start_offset"],
            ignore_transactions=config["ignore_transactions"],
            keep_diverged=config["keep_diverged"],
            discard=config["discard"],
        )
        return change(config, request)

    def caution(self, session: Session, preview: v1.Operation, config: Object) -> str:
        """Return what is lost or saved, and on which cluster."""
        saved = f"The records that the topics lose are saved in {config['save_to']}." if config["save_to"] else ""
        cluster = session.cluster(config["link"], is_remote=config["direction"] == convert.REVERSED)
        where = f"The former source topics are on {cluster}."
        return " ".join(
            filter(
                None,
                [
                    where,
                    _loss(preview),
                    later_records(preview, config),
                    saved,
                    preview.copy_estimate.text,
                    *preview.warnings,
                ],
            )
        )

    def outcome(self, preview: v1.Operation, found: v1.Operation) -> str:  # noqa: ARG002
        """Return what was lost. The engine has discarded no more than the preview said."""
        return _loss(preview)


def _loss(preview: v1.Operation) -> str:
    """Return how many records only the former source topics have. That is unknown for a restore in progress."""
    results, texts = preview.changes.results, []
    lost = [(result.name, cut) for result in results for cut in result.truncations if cut.messages_truncated]
    if lost and preview.loses_records:
        records, partitions = (
            sum(cut.messages_truncated for _, cut in lost),
            len({(name, cut.partition) for name, cut in lost}),
        )
        texts.append(
            f"Lost records, which only the former source topics have: {records:,} in {counted(partitions, 'partition')}."
        )
    if unknown := sum(result.mirror_topic.partition_count for result in results if result.reason == "UNFINISHED"):
        texts.append(f"The number of lost records is unknown for {counted(unknown, 'partition')}.")
    return " ".join(texts) or ("No records are lost." if possible(preview) else "")
