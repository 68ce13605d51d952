"""Switchovers: drive each route from its stored phase back to READY."""

from clusterlink_engine.aio import Tasks
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.lifecycle.routes.gateways import Gateways
from clusterlink_engine.model.routes import Route, Side
from clusterlink_engine.state.store import StateStore


class Switchovers:
    """Starts, continues and cancels the switchovers of all routes. It exists only in the process that leads."""

    def __init__(
        self, state: StateStore, local_worker: LocalWorker, coordinator: Coordinator, gateways: Gateways, tasks: Tasks
    ) -> None:
        """Build the steps. None runs before `run`."""

    async def run(self) -> None:
        """Continue the switchovers of an earlier leader, and carry out new ones, until cancelled."""

    async def start(self, name: str, to: Side, max_pause_ms: int = 0, *, validate_only: bool = False) -> Route:
        """Begin a switchover after the checks of its clients, and return the stored route.

        A route that is at this side, or on its way there, is not changed. 0 stands for the pause of the route.

        Raises:
            RequestError: The route is on its way to the other side, its active cluster does not respond, or its
                mirror topics cannot be reversed.
            StateError: Nothing was stored.
        """
        raise NotImplementedError

    async def cancel(self, name: str) -> Route:
        """Begin to roll a switchover back, and return the stored route.

        Raises:
            RequestError: The point of no return has passed.
            StateError: Nothing was stored.
        """
        raise NotImplementedError
