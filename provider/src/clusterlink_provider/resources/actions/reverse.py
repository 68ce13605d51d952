"""The action `clusterlink_reverse`."""

from clusterlink_proto import v1
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema, optional
from clusterlink_provider.resources import stop_options
from clusterlink_provider.resources.actions.mirror_changes import (
    DIRECTION,
    IGNORE_TRANSACTIONS,
    TOGETHER,
    MirrorTopicAction,
    change,
)
from clusterlink_provider.resources.actions.running import LINK, timeout_attribute, topics_attribute


class ReverseAction(MirrorTopicAction):
    """Reversal of mirror topics: the source becomes the mirror."""

    type_name = "clusterlink_reverse"
    noun = "Reverse"
    done = "reversed"
    effect = (
        "The engine blocks the producers of the source topics, waits until both topics are equal, and swaps source and mirror. "
        "No records are lost if you stop the producers first."
    )
    advice = "To cancel a reverse that still waits, use `clusterlink mirror reverse-and-start --cancel`."
    default_timeout = "10m"
    schema = Schema(
        description="Interrupts the producers of the source topics, which must write to the other cluster afterwards. Swaps "
        "source and mirror as soon as both topics are equal, without copying them. No records are lost if the producers were "
        "stopped before. The link must be `BIDIRECTIONAL`.",
        attributes={
            "link": LINK,
            "direction": DIRECTION,
            "mirror_topics": topics_attribute(
                "Names of mirror topics of the link. Default: all mirror topics of the link."
            ),
            "paused": optional("Whether the new mirror topics start as paused. Default `false`.", cty.BOOL),
            "together": TOGETHER,
            "quiet_for": stop_options.QUIET_FOR,
            "ignore_groups": stop_options.IGNORE_GROUPS,
            "ignore_transactions": IGNORE_TRANSACTIONS,
            "timeout": timeout_attribute(
                default_timeout,
                "Longest time to wait until all mirror topics have the new direction. The engine continues afterwards.",
                has_quiet_time=True,
            ),
        },
    )

    def request(self, config: Object) -> v1.StartOperationRequest:
        """Return the request of a reverse."""
        request = v1.ChangeMirrorTopicsRequest(
            action=v1.MirrorTopicAction.Value(
                f"MIRROR_TOPIC_ACTION_REVERSE_AND_{'PAUSE' if config['paused'] else 'START'}"
            ),
            options=stop_options.to_message(config),
            together=config["together"],
            ignore_transactions=config["ignore_transactions"],
        )
        return change(config, request, wait_for_copy=True)
