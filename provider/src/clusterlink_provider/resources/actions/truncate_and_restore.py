"""The action `clusterlink_truncate_and_restore`."""

from clusterlink_proto import v1
from clusterlink_proto.operations.table import OPERATIONS, Verb
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import Unknown
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import optional
from clusterlink_provider.resources.actions.mirror_changes import MirrorTopicAction, later_records, possible
from clusterlink_provider.resources.actions.running import topics_attribute
from clusterlink_provider.resources.mirror_topic import convert
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import counted


class TruncateAndRestoreAction(MirrorTopicAction):
    """Restoration of former source topics as mirrors, after a failover."""

    def __init__(self) -> None:
        names = "Names of mirror topics of the link that were failed over or promoted. Required unless `all` is set."
        every = "Whether to restore all mirror topics of the link that were failed over or promoted. Default `false`."
        super().__init__(OPERATIONS[Verb.RESTORE], mirror_topics=topics_attribute(names), all=optional(every, cty.BOOL))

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

    def caution(self, session: Session, preview: v1.Operation, config: Object) -> str:
        """Return what is lost, and on which cluster."""
        cluster = session.cluster(config["link"], is_remote=config["direction"] == convert.REVERSED)
        where = f"The former source topics are on {cluster}."
        return " ".join(
            filter(
                None,
                [
                    where,
                    _loss(preview),
                    later_records(preview, config),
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
