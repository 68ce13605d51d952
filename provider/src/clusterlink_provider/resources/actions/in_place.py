"""The actions `clusterlink_undo_failover`, `clusterlink_repair` and `clusterlink_adopt`."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema, optional
from clusterlink_provider.resources.actions.mirror_changes import (
    DISCARD,
    KEEP_DIVERGED,
    SAVE_TO,
    MirrorTopicAction,
    change,
    later_records,
)
from clusterlink_provider.resources.actions.running import LINK, timeout_attribute, topics_attribute
from clusterlink_provider.resources.session import Session

_TIMEOUT: Final = "1h"
_TAILS: Final = {
    "keep_diverged": KEEP_DIVERGED,
    "trim": optional(
        "Whether a partition that differs from its source loses all its records up to there, so that it is exact at once. "
        "This needs the role `admin`. Default `false`.",
        cty.BOOL,
    ),
    "discard": DISCARD,
    "save_to": SAVE_TO,
}


def _schema(description: str, default: str, *, has_tails: bool = True) -> Schema:
    topics = topics_attribute(f"Names of mirror topics of the link. Default: {default}.")
    timeout = timeout_attribute(_TIMEOUT, "Longest time to wait. The engine continues afterwards.")
    tails = _TAILS if has_tails else {}
    return Schema(
        description=description, attributes={"link": LINK, "mirror_topics": topics, **tails, "timeout": timeout}
    )


class _InPlaceAction(MirrorTopicAction):
    """Action that lets existing topics continue as mirrors. The engine's preview has its bytes, time and risk."""

    action: v1.MirrorTopicAction.ValueType
    default_timeout = _TIMEOUT

    def validate(self, config: Object, diagnostics: Diagnostics) -> None:
        """Refuse two choices for the same records."""
        if config.get("keep_diverged") is True and config.get("trim") is True:
            diagnostics.error("Invalid combination of attributes", "Set either `keep_diverged` or `trim`.", ("trim",))

    def request(self, config: Object) -> v1.StartOperationRequest:
        """Return the request for the preview."""
        options = {name: bool(config.get(name)) for name in ("keep_diverged", "trim", "discard")}
        return change(config, v1.ChangeMirrorTopicsRequest(action=self.action, **options))  # type: ignore[arg-type]


class UndoFailoverAction(_InPlaceAction):
    """End of a drill."""

    type_name = "clusterlink_undo_failover"
    action = v1.MIRROR_TOPIC_ACTION_UNDO_FAILOVER
    noun, done = "Undo", "mirrored again"
    effect = "They become mirrors again, and their sources are only read."
    schema = _schema(
        "Makes topics that were failed over mirrors again, as `clusterlink failover --undo` does after a drill. One that has "
        "got records is deleted and copied again, unless `keep_diverged` or `trim` is set. These records are set aside. It is "
        "refused while applications or a route use them.",
        "all that were failed over to the local cluster",
    )

    def caution(self, session: Session, preview: v1.Operation, config: Object) -> str:  # noqa: ARG002
        """Return what happens to records that arrive after the plan."""
        return later_records(preview, config)


class RepairAction(_InPlaceAction):
    """Continuation of failed partitions."""

    type_name = "clusterlink_repair"
    action = v1.MIRROR_TOPIC_ACTION_REPAIR
    noun, done = "Repair", "repaired"
    effect = "Their failed partitions continue, and the others are left alone."
    schema = _schema(
        "Continues the failed partitions of mirror topics, as `clusterlink mirror repair` does. A partition with records "
        "that its source lacks needs `keep_diverged` or `trim`.",
        "all that have failed",
    )


class AdoptAction(_InPlaceAction):
    """Adoption of existing topics."""

    type_name = "clusterlink_adopt"
    action = v1.MIRROR_TOPIC_ACTION_ADOPT
    noun, done = "Adoption", "adopted"
    effect = "They become mirror topics if they have the records of their sources."
    schema = _schema(
        "Makes existing local topics mirror topics, if they have the records of their sources at the same offsets. For a "
        "`clusterlink_mirror_topic`, set its `adopt` instead.",
        "all local topics that the filters of the link select",
        has_tails=False,
    )
