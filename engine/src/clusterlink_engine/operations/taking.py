"""Take the steps of plans."""

from uuid import uuid4

from clusterlink_engine.base.errors import FailedPreconditionError, RequestError
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model.links import Direction, LinkMode
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.specs import MirrorTopicSpec
from clusterlink_engine.operations.launch import Launched
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import (
    CancelSwitchover,
    ChangeMode,
    FailRouteOver,
    ResumeLink,
    Step,
    SwitchOver,
    TakeAlong,
)

Taken = list[Outcome] | Launched


async def take(services: LeaderServices, step: Step) -> Taken:
    """Take a step.

    Raises:
        ClusterlinkError: The step of a link or route has failed. Errors of mirror topics are in their outcomes.
    """
    match step:
        case Operation():
            return await services.changes.run(step)
        case SwitchOver(route, options):
            return await services.launch.run(route, options, validate_only=False)
        case FailRouteOver(route, dead, skip_offsets):
            return await services.launch.fail_over(route, dead, skip_offsets, validate_only=False)
        case CancelSwitchover(route):
            return Launched(await services.launch.switchovers.cancel(route))
        case ResumeLink(link):
            await services.links.set_paused(link, paused=False)
        case ChangeMode(link):
            await change_mode(services, link, validate_only=False)
        case TakeAlong(link, topic):
            await _take_along(services, link, topic)
    return []


async def _take_along(services: LeaderServices, link: str, topic: str) -> None:
    spec = MirrorTopicSpec(link, topic, automatic=True, direction=Direction.LOCAL_TO_REMOTE)
    try:
        await services.changes.mirror_topics.create(spec, uuid4().hex, validate_only=False)
    except RequestError as error:
        # The filters of the link may have been faster, or the topic was deleted.
        if topic in services.state.mirrors or error.reason == "SOURCE_TOPIC_NOT_FOUND":
            return
        raise FailedPreconditionError(
            f'The new topic "{topic}" cannot return with the others. {error} Correct that, or give the link topic '
            "filters that do not select it. Then repeat the failback.",
            field="link",
            reason=error.reason,
        ) from error


async def change_mode(services: LeaderServices, link: str, *, validate_only: bool) -> None:
    """Make a link BIDIRECTIONAL. It raises the errors of `Links.update`."""
    spec = services.state.link(link).model_copy(update={"mode": LinkMode.BIDIRECTIONAL})
    await services.links.update(spec, ["mode"], validate_only=validate_only)
