"""The action `clusterlink_unblock_producers`."""

from clusterlink_proto import v1
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema
from clusterlink_provider.resources.actions.bulk_change import BulkAction
from clusterlink_provider.resources.actions.mirror_changes import Progress
from clusterlink_provider.resources.actions.running import LINK, timeout_attribute, topics_attribute


class UnblockProducersAction(BulkAction):
    """End of the producer blocks that a promote has left."""

    type_name = "clusterlink_unblock_producers"
    noun = "Unblocking"
    done = "unblocked"
    effect = "Producers can write to their former sources again. These records are not mirrored."
    default_timeout = "2m"
    shows_warnings = False
    schema = Schema(
        description="Interrupts nothing. Lets producers write to the former sources of mirror topics again, after a promote "
        "with `block_producers`. What they write there is not mirrored.",
        attributes={
            "link": LINK,
            "mirror_topics": topics_attribute(
                "Names of mirror topics of the link. Default: all stopped mirror topics of the link with blocked producers."
            ),
            "timeout": timeout_attribute(
                default_timeout, "Longest time to wait until all blocks are lifted. The engine continues afterwards."
            ),
        },
    )

    def is_for(self, topic: v1.MirrorTopic) -> bool:
        """Return whether a promote has left a block."""
        return topic.state == v1.MIRROR_TOPIC_STATE_STOPPED and topic.producers_blocked

    def progress(self, topic: v1.MirrorTopic, config: Object) -> Progress:  # noqa: ARG002
        """Return how far the unblocking is. The block of an operation that waits, which the engine keeps, is still to do."""
        is_wanted = topic.stop_options.block_producers
        if topic.state != v1.MIRROR_TOPIC_STATE_STOPPED:
            return Progress.TO_DO if topic.stop and (is_wanted or topic.producers_blocked) else Progress.DONE
        if not topic.producers_blocked:
            return Progress.DONE
        return Progress.TO_DO if is_wanted else Progress.RUNNING

    def request(self, config: Object) -> v1.ChangeMirrorTopicsRequest:  # noqa: ARG002
        """Return the request that lifts blocks."""
        return v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_UNBLOCK_PRODUCERS)
