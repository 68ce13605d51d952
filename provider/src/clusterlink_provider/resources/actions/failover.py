"""The action `clusterlink_failover`."""

from collections.abc import Sequence
from functools import partial

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import try_read
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema, optional
from clusterlink_provider.resources import validators
from clusterlink_provider.resources.actions.bulk_change import TOPICS_TO_STOP, BulkAction, caution_of_stop
from clusterlink_provider.resources.actions.mirror_changes import AT_ONCE, Progress
from clusterlink_provider.resources.actions.running import LINK, timeout_attribute
from clusterlink_provider.resources.session import Session


class FailoverAction(BulkAction):
    """Failover of the mirror topics of a link."""

    type_name = "clusterlink_failover"
    noun = "Failover"
    done = "failed over"
    effect = "They become normal topics now, with the records that they have. Terraform cannot undo this."
    default_timeout = "5m"
    shows_lag = True
    schema = Schema(
        description="Ends mirroring, and records that have not arrived yet are missing afterwards. Makes mirror topics normal "
        "topics immediately, whatever the state of their sources. For mirror topics that Terraform manages, set `status` of "
        "`clusterlink_mirror_topic` to `FAILED_OVER` instead. Otherwise their next plan wants to undo the failover.",
        attributes={
            "link": LINK,
            "mirror_topics": TOPICS_TO_STOP,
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

    def progress(self, topic: v1.MirrorTopic, config: Object) -> Progress:  # noqa: ARG002
        """Return how far the failover is. A topic that was promoted is a normal topic, too."""
        if topic.state == v1.MIRROR_TOPIC_STATE_STOPPED:
            return Progress.DONE
        return Progress.RUNNING if topic.stop == v1.MIRROR_TOPIC_STOP_FAILOVER else Progress.TO_DO

    def request(self, config: Object) -> v1.ChangeMirrorTopicsRequest:
        """Return the request of a failover."""
        skip = config.get("skip_offsets")
        options = v1.StopOptions(skip_offsets=int(skip)) if skip else None
        return v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_FAILOVER, options=options)

    def outcome(self, session: Session, link: str, names: Sequence[str]) -> str:
        """Return the engine's sentences about the missing records, for as many mirror topics as fit into a request."""
        parts = [names[start : start + AT_ONCE] for start in range(0, len(names), AT_ONCE)]
        texts = [try_read(partial(session.client.failover_text, link, part)) or "" for part in parts]
        if len(parts) > 1:
            texts = [f"{part[0]} to {part[-1]}: {text}" for part, text in zip(parts, texts, strict=True) if text]
        return " ".join(texts)

    def caution(self, session: Session, names: Sequence[str], config: Object) -> str:  # noqa: ARG002
        """Return which mirror topics are resources."""
        return caution_of_stop(session, names, "FAILED_OVER")
