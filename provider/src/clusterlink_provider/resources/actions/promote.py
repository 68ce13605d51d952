"""The action `clusterlink_promote`."""

from clusterlink_proto import v1
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema, optional
from clusterlink_provider.resources import stop_options
from clusterlink_provider.resources.actions.mirror_changes import (
    TOGETHER,
    MirrorTopicAction,
    caution_of_stop,
    change,
    possible,
)
from clusterlink_provider.resources.actions.running import LINK, timeout_attribute, topics_attribute
from clusterlink_provider.resources.mirror_topic.schema import PROMOTE_TIMEOUT
from clusterlink_provider.resources.session import Session


class PromoteAction(MirrorTopicAction):
    """Promote of the mirror topics of a link."""

    type_name = "clusterlink_promote"
    noun = "Promote"
    done = "promoted"
    effect = (
        "They become normal topics as soon as they have all records of their sources, and the consumer groups there have "
        "processed them. First stop the producers of the sources. Terraform cannot undo this."
    )
    advice = (
        "To cancel a promote that still waits, or to take an option back, use `clusterlink mirror promote --cancel`."
    )
    default_timeout = PROMOTE_TIMEOUT
    schema = Schema(
        description="Ends mirroring, and later records of the sources stay behind. Makes mirror topics normal topics as soon "
        "as they have all records of their sources, and the consumer groups there have processed them. For mirror topics "
        "that Terraform manages, also set `status` of `clusterlink_mirror_topic` to `PROMOTED`. Otherwise their next plan "
        "wants to undo the promote.",
        attributes={
            "link": LINK,
            "mirror_topics": topics_attribute(
                "Names of mirror topics of the link. Default: all mirror topics of the link, including those that the link "
                "created automatically."
            ),
            "together": TOGETHER,
            "quiet_for": stop_options.QUIET_FOR,
            "block_producers": stop_options.block_producers_attribute(
                "`clusterlink_unblock_producers` lifts the block."
            ),
            "ignore_groups": stop_options.IGNORE_GROUPS,
            "force": optional(
                "Whether to go on although gateways of a route use the topics. Default `false`.", cty.BOOL
            ),
            "timeout": timeout_attribute(
                default_timeout,
                "Longest time to wait until all topics are normal topics. The engine continues afterwards.",
                has_quiet_time=True,
            ),
        },
    )

    def request(self, config: Object) -> v1.StartOperationRequest:
        """Return the request of a promote."""
        request = v1.ChangeMirrorTopicsRequest(
            action=v1.MIRROR_TOPIC_ACTION_PROMOTE,
            options=stop_options.to_message(config),
            together=config["together"],
            force=config["force"],
        )
        return change(config, request, wait_for_copy=True)

    def caution(self, session: Session, preview: v1.Operation, config: Object) -> str:  # noqa: ARG002
        """Return which mirror topics are resources."""
        return caution_of_stop(session, possible(preview), "PROMOTED")
