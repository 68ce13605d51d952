"""The action `clusterlink_unblock_producers`."""

from clusterlink_proto import v1
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema
from clusterlink_provider.resources.actions.mirror_changes import MirrorTopicAction, change
from clusterlink_provider.resources.actions.running import LINK, timeout_attribute, topics_attribute


class UnblockProducersAction(MirrorTopicAction):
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

    def request(self, config: Object) -> v1.StartOperationRequest:
        """Return the request that lifts blocks."""
        return change(config, v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_UNBLOCK_PRODUCERS))
