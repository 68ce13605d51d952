"""The action `clusterlink_reverse`."""

from clusterlink_proto import v1
from clusterlink_proto.operations.table import OPERATIONS, Verb
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import optional
from clusterlink_provider.resources.actions.attributes import preview_request
from clusterlink_provider.resources.actions.mirror_changes import MirrorTopicAction


class ReverseAction(MirrorTopicAction):
    """Action for both kinds of reverse."""

    def __init__(self) -> None:
        paused = optional("Whether the new mirror topics start as paused. Default `false`.", cty.BOOL)
        super().__init__(OPERATIONS[Verb.REVERSE_AND_START], paused=paused)

    def request(self, config: Object) -> v1.StartOperationRequest:
        """Return the request of a reverse."""
        return preview_request(OPERATIONS[Verb.REVERSE_AND_PAUSE] if config["paused"] else self.row, config)
