"""Actions that the engine starts for many mirror topics with one call of ChangeMirrorTopics."""

from abc import abstractmethod
from collections.abc import Sequence
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import optional
from clusterlink_provider.resources import stop_options
from clusterlink_provider.resources.actions.mirror_changes import AT_ONCE, MirrorTopicAction, Preview, Start
from clusterlink_provider.resources.actions.running import Run, topics_attribute
from clusterlink_provider.resources.mirror_topic.convert import STARTING
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import some_of

# The engine responds to a change of many mirror topics within half a minute.
_CHANGE_SECONDS: Final = 60.0
# The engine has started the change, but it takes longer than the engine waits.
_UNFINISHED: Final = "UNFINISHED"

TOGETHER: Final = optional(
    "Whether all mirror topics change at one moment, or none does. They must have the same direction. Default "
    "`false`: each one changes as soon as it can.",
    cty.BOOL,
)
TOPICS_TO_STOP: Final = topics_attribute(
    "Names of mirror topics of the link. Default: all mirror topics of the link, including those that the link "
    "created automatically."
)


class BulkAction(MirrorTopicAction):
    """An action that consists of one call for many mirror topics."""

    @abstractmethod
    def request(self, config: Object) -> v1.ChangeMirrorTopicsRequest:
        """Return the request, without the link and the names."""

    def preview(self, session: Session, topics: Sequence[v1.MirrorTopic], config: Object) -> Preview:
        """Ask the engine what it would do."""
        response = self._call(session, topics, config, validate_only=True)
        return Preview(_starts(response), response)

    def start(self, run: Run, topics: Sequence[v1.MirrorTopic], config: Object) -> Sequence[Start]:
        """Start the operation."""
        return _starts(self._call(run.session, topics, config, validate_only=False))

    def _call(
        self, session: Session, topics: Sequence[v1.MirrorTopic], config: Object, *, validate_only: bool
    ) -> v1.ChangeMirrorTopicsResponse:
        request = self.request(config)
        request.link, request.validate_only = config["link"], validate_only
        request.names.extend(topic.name for topic in (topics if request.together else topics[:AT_ONCE]))
        return session.client.change_mirror_topics(request, seconds=_CHANGE_SECONDS)


class OrderlyAction(BulkAction):
    """A promote or reverse, which waits until both topics are equal."""

    def ready(self, topics: Sequence[v1.MirrorTopic], config: Object) -> Sequence[v1.MirrorTopic]:
        """Wait for the first copy, because the engine refuses the operation until then."""
        seeded = [topic for topic in topics if topic.state not in STARTING]
        return [] if config.get("together") and len(seeded) < len(topics) else seeded

    def lacks_options(self, topic: v1.MirrorTopic, config: Object) -> bool:
        """Return whether the action has options to add. The engine does not show whether topics wait together."""
        return bool(config["together"]) or not stop_options.are_included(
            stop_options.to_message(config), topic.stop_options
        )


def caution_of_stop(session: Session, names: Sequence[str], status: str) -> str:
    """Name the resources whose next plan would want to undo a promote or failover. Empty if there are none."""
    if managed := [name for name in names if session.mirror_names.contains(name)]:
        return (
            f"Terraform manages {some_of(managed)}: set `status` of these resources to {status} instead, or their next plan "
            "wants to make them mirror topics again."
        )
    return ""


def _starts(response: v1.ChangeMirrorTopicsResponse) -> list[Start]:
    return [
        Start(result.name, None if result.reason in ("", _UNFINISHED) else result.message)
        for result in response.results
    ]
