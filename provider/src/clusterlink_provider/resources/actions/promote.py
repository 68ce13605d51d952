"""The action `clusterlink_promote`."""

from collections.abc import Sequence

from clusterlink_proto import v1
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema
from clusterlink_provider.resources import stop_options
from clusterlink_provider.resources.actions.bulk_change import TOGETHER, TOPICS_TO_STOP, OrderlyAction, caution_of_stop
from clusterlink_provider.resources.actions.mirror_changes import Progress
from clusterlink_provider.resources.actions.running import LINK, timeout_attribute
from clusterlink_provider.resources.mirror_topic.schema import PROMOTE_TIMEOUT
from clusterlink_provider.resources.session import Session


class PromoteAction(OrderlyAction):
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
            "mirror_topics": TOPICS_TO_STOP,
            "together": TOGETHER,
            "quiet_for": stop_options.QUIET_FOR,
            "block_producers": stop_options.block_producers_attribute(
                "`clusterlink_unblock_producers` lifts the block."
            ),
            "ignore_groups": stop_options.IGNORE_GROUPS,
            "timeout": timeout_attribute(
                default_timeout,
                "Longest time to wait until all topics are normal topics. The engine continues afterwards.",
                has_quiet_time=True,
            ),
        },
    )

    def progress(self, topic: v1.MirrorTopic, config: Object) -> Progress:  # noqa: ARG002
        """Return how far the promote is. A topic that was failed over may lack records, so it does not count as done."""
        if topic.stop != v1.MIRROR_TOPIC_STOP_PROMOTE:
            return Progress.TO_DO
        return Progress.DONE if topic.state == v1.MIRROR_TOPIC_STATE_STOPPED else Progress.RUNNING

    def request(self, config: Object) -> v1.ChangeMirrorTopicsRequest:
        """Return the request of a promote."""
        return v1.ChangeMirrorTopicsRequest(
            action=v1.MIRROR_TOPIC_ACTION_PROMOTE, options=stop_options.to_message(config), together=config["together"]
        )

    def caution(self, session: Session, names: Sequence[str], config: Object) -> str:  # noqa: ARG002
        """Return which mirror topics are resources."""
        return caution_of_stop(session, names, "PROMOTED")
