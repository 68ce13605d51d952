"""Commands that create, change and delete routes."""

import logging
from collections.abc import Collection, Mapping

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import AlreadyExistsError, FailedPreconditionError, InvalidArgumentError
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.model import protection, route_rules
from clusterlink_engine.model.routes import Route, RouteSpec
from clusterlink_engine.routes.clusters import RouteClusters
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)

_OF_PROTECTION = ("acknowledge", "sync_timeout_ms", "allow_release")
_CHANGEABLE = ("topics", "max_pause_ms", *_OF_PROTECTION)


class Routes:
    """Commands for routes. With `validate_only`, nothing is changed and no cluster is asked.

    Each one raises RequestError if it is refused, and StateError if nothing was stored.
    """

    def __init__(self, state: StateStore, clusters: RouteClusters) -> None:
        self._state = state
        self._clusters = clusters

    async def create(self, spec: RouteSpec, *, validate_only: bool) -> Route:
        """Create a route that leads to the cluster on which its topics are written.

        Raises:
            KafkaError: A cluster does not respond.
        """
        route_rules.check_route(spec)
        protection.check_spec(spec)
        route = self._new(spec)
        if validate_only:
            return route
        facts = await self._clusters.ask(spec.link)

        def decide() -> Mapping[str, Route]:
            nonlocal route
            route = self._clusters.informed(self._new(spec), facts)
            ids = {side: cluster.cluster_id for side, cluster in facts.items()}
            route = route.model_copy(update={"cluster_id": ids[route.active], "cluster_ids": ids})
            if any(cluster.brokers - route.broker_ports.keys() for cluster in facts.values()):
                raise InvalidArgumentError(
                    f"There are not enough ports after {spec.advertise} for all brokers; choose a lower port.",
                    field="route.advertise",
                )
            return {key_of("route", spec.name): route}

        await self._state.transact(decide)
        log.info("route %s created", spec.name)
        return route

    def _new(self, spec: RouteSpec) -> Route:
        if spec.name in self._state.routes:
            raise AlreadyExistsError(
                f'The route "{spec.name}" already exists; choose another name.',
                field="route.name",
                reason="ROUTE_EXISTS",
            )
        route_rules.check_link(self._state.link(spec.link, "route.link"))
        route_rules.check_beside(spec, self._state.routes.values())
        protection.check_can_wait(spec, self._state.links[spec.link], self._state.mirrors.values())
        active = route_rules.active_side(spec, self._state.mirrors.values())
        # What a gateway knows of an earlier route of this name must not count as a confirmation.
        revision = now_ms()
        return Route(**dict(spec), active=active, cluster_id="", revision=revision, phase_revision=revision)

    async def update(self, wanted: RouteSpec, fields: Collection[str], *, validate_only: bool) -> Route:
        """Change the listed fields of a route."""
        if not fields or not set(fields).issubset(_CHANGEABLE):
            raise InvalidArgumentError(
                f"The update lists {some_of(list(fields)) or 'no fields'}; list some of {', '.join(_CHANGEABLE)}. For "
                "another link or address, create a new route.",
                field="update_mask",
            )

        def updated(stored: Route) -> Route:
            route = stored.changed().model_copy(update={field: getattr(wanted, field) for field in fields})
            route_rules.check_route(route)
            if route.topics != stored.topics:
                _check_idle(stored, "route.topics")
                others = [other for other in self._state.routes.values() if other.name != route.name]
                route_rules.check_beside(route, others)
                route_rules.active_side(route, self._state.mirrors.values(), route.active)
            has_new_protection = any(getattr(route, field) != getattr(stored, field) for field in _OF_PROTECTION)
            if has_new_protection:
                protection.check_spec(route)
                protection.check_can_wait(route, self._state.links[route.link], self._state.mirrors.values())
                route = route.protecting(route.protected_topics if route.is_synchronous else {})
            is_repeated = "acknowledge" in fields and not has_new_protection
            if route.unmirrored_topics and (
                is_repeated or not route.is_synchronous
            ):  # The user gives up their records.
                route = route.changed(unmirrored_topics=())
            return self._clusters.informed(route, {})

        route = updated(self._state.route(wanted.name, "route.name"))
        if validate_only:
            return route
        await self._state.change(self._state.routes, wanted.name, updated)
        return self._state.route(wanted.name, "route.name")

    async def delete(self, name: str, *, force: bool) -> None:
        """Delete a route. With `force`, also if it has gateways."""

        def check() -> None:
            route = self._state.route(name)
            _check_idle(route, "name")
            if route.gateways and not force:
                raise FailedPreconditionError(
                    f'The route "{name}" has gateways ({some_of(sorted(route.gateways))}); stop them first. If they '
                    "are dead, force the deletion.",
                    field="name",
                    reason="ROUTE_HAS_GATEWAYS",
                )

        await self._state.write(gone=[key_of("route", name)], guard=check)
        log.info("route %s deleted", name)


def _check_idle(route: Route, field: str) -> None:
    if route.is_switching:
        raise FailedPreconditionError(
            f'A switchover of the route "{route.name}" is running; wait for its end, or cancel it.',
            field=field,
            reason="SWITCHOVER_RUNNING",
        )
