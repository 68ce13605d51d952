"""Steps of operations. Each is a command that users can also give alone, and that changes nothing if it is repeated."""

from collections.abc import Collection, Iterable, Iterator
from itertools import groupby
from typing import NamedTuple

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model.operations import Operation
from clusterlink_proto.operations.table import Verb


class ResumeLink(NamedTuple):
    """Resume a link."""

    link: str


class ChangeMode(NamedTuple):
    """Make a link BIDIRECTIONAL."""

    link: str


class TakeAlong(NamedTuple):
    """Mirror a topic that was created on the local cluster to the remote one."""

    link: str
    topic: str


class SwitchoverOptions(NamedTuple):
    """Choices of a user for a switchover. The .proto file describes them."""

    to: Side
    max_pause_ms: int = 0
    accepts_risks: bool = False
    dead_gateways: Collection[str] = ()
    accepted_codes: Collection[str] = ()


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


Step = Operation | ResumeLink | ChangeMode | TakeAlong | SwitchOver | CancelSwitchover | FailRouteOver


def moves_applications(step: Step) -> bool:
    """Return whether a step blocks applications, or lets them write to another cluster."""
    if isinstance(step, Operation):
        return step.kind.is_stop or step.kind is Verb.UNBLOCK
    return isinstance(step, SwitchOver | FailRouteOver)


def side_by_side(steps: Iterable[Step]) -> Iterator[list[Step]]:
    """Yield the steps of a plan in their order. Neighbours that make mirrors are independent, and come together."""
    for is_independent, some in groupby(steps, _makes_mirror):
        run = list(some)
        yield from [run] if is_independent else ([step] for step in run)


def _makes_mirror(step: Step) -> bool:
    return isinstance(step, TakeAlong) or (isinstance(step, Operation) and step.row.makes_mirrors)
