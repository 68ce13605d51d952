"""What the plans of a failover and of a failback share."""

from collections.abc import Mapping, Sequence
from typing import Any

from clusterlink_engine.aio import now_ms
from clusterlink_engine.api.calls import Method
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.routes import Route
from clusterlink_engine.printable import counted, some_of
from clusterlink_proto import v1
from clusterlink_proto.rpc import method_for

Methods = Mapping[str, Mapping[str, Method]]

# Names in one step, so that it fits into a request.
_AT_ONCE = 500


class Planner:
    """One plan for a link, with the routes and mirror topics that the link has at its start."""

    def __init__(self, leader: Leader, methods: Methods, link: str) -> None:
        self._leader, self._methods = leader, methods
        self.link = leader.state.link(link, "link")
        self.mirrors = sorted(leader.state.mirrors_of(link), key=lambda mirror: mirror.name)
        self.routes = [route for _, route in sorted(leader.state.routes.items()) if route.link == link]
        self.source_responds = False
        self.plan = v1.RecoveryPlan()
        self.plan.time.FromMilliseconds(now_ms())

    async def ask(self, request: Any) -> Any:
        """Call the method that takes a request. If it could change something, it only validates."""
        method, wanted = method_for(request.DESCRIPTOR), type(request)()
        wanted.CopyFrom(request)
        if hasattr(wanted, "validate_only"):
            wanted.validate_only = True
        return await self._methods[method.containing_service.name][method.name](wanted)

    async def described(self, mirrors: Sequence[MirrorTopic]) -> list[v1.MirrorTopic]:
        """Return mirror topics as the API describes them."""
        names = {mirror.name for mirror in mirrors}
        listed = await self.ask(v1.ListMirrorTopicsRequest(link=self.link.name))
        return [mirror for mirror in listed.mirror_topics if mirror.name in names]

    def change(self, action: v1.MirrorTopicAction.ValueType, names: Sequence[str], **fields: Any) -> None:
        """Add the steps that apply an action to mirror topics."""
        for start in range(0, len(names), _AT_ONCE):
            part = names[start : start + _AT_ONCE]
            request = v1.ChangeMirrorTopicsRequest(action=action, link=self.link.name, names=part, **fields)
            self.plan.steps.add(change_mirror_topics=request)

    async def wait_for(self, mirrors: Sequence[MirrorTopic], what: str) -> None:
        """Say that the plan waits for mirror topics, with the first reason that one of them gives."""
        details = (
            f"{topic.name}: {topic.state_detail}" for topic in await self.described(mirrors) if topic.state_detail
        )
        self.plan.text = "; ".join(filter(None, [f"{what} {counted(len(mirrors), 'mirror topic')}", next(details, "")]))

    def wait_for_route(self, route: Route) -> None:
        """Say that the plan waits for the switchover or the failover of a route."""
        message = route.switchover.message if route.switchover else ""
        self.plan.text = ": ".join(filter(None, [f"the route {route.name} is {route.phase}", message]))

    def stop(self, text: str) -> None:
        """Say what the user has to do before the plan can go on."""
        self.plan.needs_user, self.plan.text = True, text


def without_route(mirrors: Sequence[MirrorTopic], routes: Sequence[Route]) -> list[MirrorTopic]:
    """Return the mirror topics that move with none of these routes."""
    return [mirror for mirror in mirrors if not any(route.covers(mirror) for route in routes)]


def listed(mirrors: Sequence[MirrorTopic] | Sequence[v1.MirrorTopic]) -> str:
    """Return the number of mirror topics, with the first names."""
    return f"{counted(len(mirrors), 'mirror topic')} ({some_of([mirror.name for mirror in mirrors])})"
