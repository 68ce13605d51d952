"""Steps of operations. Each is a command that users can also give alone, and that changes nothing if it is repeated."""

from collections.abc import Collection, Iterable, Iterator
from itertools import groupby
from typing import NamedTuple

from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model.links import LinkMode
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.operations.launch import Launched, SwitchoverOptions
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_proto.operations.table import Verb


class ResumeLink(NamedTuple):
    """Resume a link."""

    link: str


class ChangeMode(NamedTuple):
    """Make a link BIDIRECTIONAL."""

    link: str


class SwitchOver(NamedTuple):
    """Start the switchover of a route."""

    route: str
    options: SwitchoverOptions


class CancelSwitchover(NamedTuple):
    """Abort the switchover of a route."""

    route: str


class FailRouteOver(NamedTuple):
    """Start the failover of a route."""

    route: str
    dead_gateways: Collection[str]
    skip_offsets: int


Step = Operation | ResumeLink | ChangeMode | SwitchOver | CancelSwitchover | FailRouteOver

Taken = list[Outcome] | Launched


def moves_applications(step: Step) -> bool:
    """Return whether a step blocks applications, or lets them write to another cluster."""
    if isinstance(step, Operation):
        return step.kind.is_stop or step.kind is Verb.UNBLOCK
    return isinstance(step, SwitchOver | FailRouteOver)


def side_by_side(steps: Iterable[Step]) -> Iterator[list[Step]]:
    """Yield the steps of a plan in their order. Neighbouring restores, undos and repairs are independent, and come together."""
    for is_restore, some in groupby(steps, lambda step: isinstance(step, Operation) and bool(step.row.differences)):
        run = list(some)
        yield from [run] if is_restore else ([step] for step in run)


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
    return []


async def change_mode(services: LeaderServices, link: str, *, validate_only: bool) -> None:
    """Make a link BIDIRECTIONAL. It raises the errors of `Links.update`."""
    spec = services.state.link(link).model_copy(update={"mode": LinkMode.BIDIRECTIONAL})
    await services.links.update(spec, ["mode"], validate_only=validate_only)
