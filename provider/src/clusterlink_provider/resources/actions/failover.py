"""The action `clusterlink_failover`."""

from clusterlink_proto import v1
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema, optional
from clusterlink_provider.resources import validators
from clusterlink_provider.resources.actions.mirror_changes import MirrorTopicAction, caution_of_stop, change, possible
from clusterlink_provider.resources.actions.running import LINK, names_in, timeout_attribute, topics_attribute
from clusterlink_provider.resources.session import Session


class FailoverAction(MirrorTopicAction):
    """Failover of a link, or of some of its mirror topics."""

    type_name = "clusterlink_failover"
    noun = "Failover"
    done = "failed over"
    effect = "They become normal topics now, with the records that they have. Terraform cannot undo this."
    default_timeout = "5m"
    schema = Schema(
        description="Ends mirroring, and records that have not arrived yet are missing afterwards. Makes mirror topics normal "
        "topics immediately, whatever the state of their sources. For mirror topics that Terraform manages, set `status` of "
        "`clusterlink_mirror_topic` to `FAILED_OVER` instead. Otherwise their next plan wants to undo the failover.",
        attributes={
            "link": LINK,
            "mirror_topics": topics_attribute(
                "Names of mirror topics of the link. Default: the whole link, as with `clusterlink failover`. That is all its "
                "routes, and all mirror topics on the local cluster."
            ),
            "dead_gateways": optional(
                "Names of silent gateways whose processes have ended. They are removed from their routes. Not allowed with "
                "`mirror_topics`.",
                cty.set_of(cty.STRING),
            ),
            "skip_offsets": optional(
                "Number of offsets that each partition skips after the last one known of its source, so that applications "
                "that store offsets skip no new record. Default: none are skipped.",
                cty.NUMBER,
                validators.at_least(0),
            ),
            "timeout": timeout_attribute(
                default_timeout,
                "Longest time to wait until all topics are normal topics. The engine continues afterwards.",
            ),
        },
    )

    def validate(self, config: Object, diagnostics: Diagnostics) -> None:
        """Refuse dead gateways for single mirror topics, because only the failover of a route removes them."""
        given = [config["dead_gateways"], config["mirror_topics"]]
        if all(value is not None and cty.is_wholly_known(value) for value in given):
            text = "`dead_gateways` is for the failover of the whole link; remove it, or `mirror_topics`."
            diagnostics.error("Invalid combination of attributes", text, ("dead_gateways",))

    def request(self, config: Object) -> v1.StartOperationRequest:
        """Return the request of a failover."""
        skip = int(config["skip_offsets"] or 0)
        if config["mirror_topics"]:
            options = v1.StopOptions(skip_offsets=skip) if skip else None
            return change(config, v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_FAILOVER, options=options))
        dead = names_in(config, "dead_gateways")
        wanted = v1.PlanFailoverRequest(link=config["link"], dead_gateways=dead, skip_offsets=skip)
        return v1.StartOperationRequest(failover=wanted, validate_only=True)

    def caution(self, session: Session, preview: v1.Operation, config: Object) -> str:  # noqa: ARG002
        """Return the missing records, and which mirror topics are resources."""
        return f"{preview.changes.lag_text} {caution_of_stop(session, possible(preview), 'FAILED_OVER')}".strip()

    def outcome(self, preview: v1.Operation, found: v1.Operation) -> str:  # noqa: ARG002
        """Return the engine's sentences about the missing records."""
        return "\n".join([found.text, *found.warnings]) if found.HasField("plan") else found.changes.lag_text
