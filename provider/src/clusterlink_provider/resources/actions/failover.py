"""The action `clusterlink_failover`."""

from clusterlink_proto import v1
from clusterlink_proto.operations.table import OPERATIONS, Verb
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.resources.actions.attributes import preview_request, schema_of
from clusterlink_provider.resources.actions.mirror_changes import MirrorTopicAction
from clusterlink_provider.resources.actions.running import topics_attribute
from clusterlink_provider.resources.session import Session


class FailoverAction(MirrorTopicAction):
    """Failover of a link, or of some of its mirror topics."""

    def __init__(self) -> None:
        text = (
            "Names of mirror topics of the link. Default: the whole link, as with `clusterlink failover`. That is all its "
            "routes, and all mirror topics on the local cluster."
        )
        dead = schema_of(OPERATIONS[Verb.LINK_FAILOVER]).attributes["dead_gateways"]
        super().__init__(OPERATIONS[Verb.FAILOVER], mirror_topics=topics_attribute(text), dead_gateways=dead)

    def validate(self, config: Object, diagnostics: Diagnostics) -> None:
        """Refuse dead gateways for single mirror topics, because only the failover of a route removes them."""
        given = [config["dead_gateways"], config["mirror_topics"]]
        if all(value is not None and cty.is_wholly_known(value) for value in given):
            text = "`dead_gateways` is for the failover of the whole link; set it or `mirror_topics` to null."
            diagnostics.error("Invalid combination of attributes", text, ("dead_gateways",))

    def request(self, config: Object) -> v1.StartOperationRequest:
        """Return the request of a failover."""
        return preview_request(self.row if config["mirror_topics"] else OPERATIONS[Verb.LINK_FAILOVER], config)

    def caution(self, session: Session, preview: v1.Operation, config: Object) -> str:
        """Return the missing records, and which mirror topics are resources."""
        drill = [said.text for said in preview.changes.consequences if said.code in ("DRILL", "DRILL_BECOMES_REAL")]
        if config.get("drill"):  # Nothing is lost, and no resource should get the status of a real failover.
            return " ".join(drill)
        return " ".join(filter(None, [preview.changes.lag_text, *drill, super().caution(session, preview, config)]))

    def outcome(self, preview: v1.Operation, found: v1.Operation) -> str:  # noqa: ARG002
        """Return the engine's sentences about the missing records."""
        return "\n".join([found.text, *found.warnings]) if found.HasField("plan") else found.changes.lag_text
