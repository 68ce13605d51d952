"""The action `clusterlink_failover`."""

from collections.abc import Collection, Sequence

from clusterlink_proto import v1
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema
from clusterlink_provider.resources import cutover_texts
from clusterlink_provider.resources.actions.bulk_change import BulkAction, caution_of_stop
from clusterlink_provider.resources.actions.mirror_changes import Progress
from clusterlink_provider.resources.actions.running import LINK, timeout_attribute, topics_attribute
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import counted


class FailoverAction(BulkAction):
    """Failover of the mirror topics of a link."""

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
                "Names of mirror topics of the link. Default: all mirror topics of the link, including those that the link "
                "created automatically."
            ),
            "timeout": timeout_attribute(
                default_timeout,
                "Longest time to wait until all topics are normal topics. The engine continues afterwards.",
            ),
        },
    )

    def progress(self, topic: v1.MirrorTopic, config: Object) -> Progress:  # noqa: ARG002
        """Return how far the failover is. A topic that was promoted is a normal topic, too."""
        if topic.state == v1.MIRROR_TOPIC_STATE_STOPPED:
            return Progress.DONE
        return Progress.RUNNING if topic.stop == v1.MIRROR_TOPIC_STOP_FAILOVER else Progress.TO_DO

    def request(self, config: Object) -> v1.ChangeMirrorTopicsRequest:  # noqa: ARG002
        """Return the request of a failover."""
        return v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_FAILOVER)

    def applications(self, preview: v1.ChangeMirrorTopicsResponse, config: Object) -> str:  # noqa: ARG002
        """Return what the consumer groups repeat or may skip."""
        return cutover_texts.repeating_groups(preview)

    def loss(self, lost: Collection[v1.MirrorLag]) -> str:
        """Return how many records are missing, and what is not known about this."""
        known = [lag for lag in lost if lag.HasField("as_of")]
        if not known:
            return "It is unknown how many records are missing, because the source has not responded." if lost else ""
        oldest = min(known, key=lambda lag: lag.as_of.ToNanoseconds())
        unknown = sum(lag.unknown_partitions for lag in lost)
        text = f"Missing records: {sum(lag.records for lag in lost):,}, as of {oldest.as_of.ToJsonString()}. "
        text += f"The number is unknown for {counted(unknown, 'further partition')}. " if unknown else ""
        return f"{text}This is an estimate from offsets; records that the source received later are unknown."

    def caution(self, session: Session, names: Sequence[str], config: Object) -> str:
        """Return what a failback needs, and which mirror topics are resources."""
        return caution_of_stop(session, config["link"], names, "FAILED_OVER")
