"""Build an engine process, run it, and stop it in stages.

A `Process` has the listeners, which stay open for as long as it runs. Its work belongs to a `Session`,
which it replaces whenever it has lost its place in the engine.
"""

import asyncio
import gc
import logging
import signal
from typing import Any

from clusterlink_engine.api.calls import LeaseStatus
from clusterlink_engine.api.certificates import Certificates
from clusterlink_engine.api.listeners import is_taken
from clusterlink_engine.api.peers.service import Peers
from clusterlink_engine.api.peers.transport import PeerTransport
from clusterlink_engine.api.server import Server
from clusterlink_engine.app.session import Lasting, Session
from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import CutOffError, StateFencedError
from clusterlink_engine.checks.facts.certificates import OfProcess
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.inbound.hub import Engine, Hub
from clusterlink_engine.observability.exposition import Rendered, merge
from clusterlink_engine.security import msk_iam
from clusterlink_engine.security.proxy import use_no_hub
from clusterlink_engine.settings import Settings
from clusterlink_engine.supervisor.child import Supervised
from clusterlink_engine.web.server import listen_when_free
from clusterlink_engine.web.site import Site, web_server
from clusterlink_engine.wire import given_up

log = logging.getLogger(__name__)

# Seconds that calls in flight may take to finish when the engine stops.
_API_GRACE_SECONDS = 5.0

# Errors that end only the session.
_CURED_BY_JOINING = (StateFencedError, CutOffError)


async def serve(settings: Settings, supervised: Supervised | None = None) -> None:
    """Run the engine until SIGTERM or SIGINT.

    Args:
        settings: Settings of the engine.
        supervised: Connection to the supervisor, if this process is one of several workers. The process also ends when its
            supervisor ends.

    Raises:
        ClusterlinkError: The engine cannot start or must not continue. The text contains the reason.
    """
    process = Process(settings, supervised)
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, process.end)
    if supervised is not None:
        supervised.end_with(process.end)
    await process.run()


class Process:
    """One engine process."""

    def __init__(self, settings: Settings, supervised: Supervised | None) -> None:
        """Build the process. No cluster or process is contacted before `run`."""
        self._settings = settings
        self._supervised = supervised
        self._ended: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()
        self._is_open = False
        self._has_role = asyncio.Event()
        self._listening = asyncio.Lock()
        self._tasks = Tasks(self.end)
        msk_iam.allow_for_links(settings.limits.aws_role_arns)
        self._transport = PeerTransport(settings.api.peer_directory, settings.peers)
        journal = Journal()
        self._server = Server(
            settings.api,
            self._transport,
            Peers(self._coordinator, journal.add),
            self._leader_place,
            journal,
            LeaseStatus(self._why_no_lease, self._other_hosts),
        )
        self._lasting = Lasting(self._transport, journal, OfProcess(settings), self._server.lead)
        self._session: Session = Session(settings, self._lasting, is_first=True)
        site = Site(settings, self._server.calls.execute, self._metrics_text, self._is_ready, journal.add)
        self._web = web_server(settings, site.app)
        self._hub = self._make_hub()

    def _make_hub(self) -> Hub | None:
        api = self._settings.api
        if self._settings.remote_site.link:
            return None
        if not api.connector_listen or api.tls is None:
            use_no_hub()
            return None
        tls = Certificates(api.tls.model_copy(update={"client_ca_file": None}), "api.tls")
        engine = Engine(lambda: self._session.links, lambda: self._session.local_processes)
        return Hub(api.connector_listen, tls.server_context, engine)

    def end(self, error: BaseException | None = None) -> None:
        """Ask for the end of the process. `run` raises the error."""
        if not self._ended.done():
            self._ended.set_result(error)

    async def run(self) -> None:
        """Run one session after the other, until the process must end."""
        try:
            error = await self._run_session()
            while isinstance(error, _CURED_BY_JOINING):
                log.warning("%s This process joins the engine again, as a new member.", error)
                self._close_events()
                await self._server.calls.resign(_API_GRACE_SECONDS if self._has_lease() else 0.0)
                await self._session.stop()
                self._session = Session(self._settings, self._lasting, is_first=False)
                gc.collect()  # The old session has many cycles, and full collections are rare.
                error = await self._run_session()
        finally:
            await self._stop()
        if error is not None:
            raise error

    async def _run_session(self) -> BaseException | None:
        """Start the session, and wait until it or the process must end. Return the error that is the reason."""
        starting = asyncio.create_task(self._start_session(), name="start")
        ends: list[asyncio.Future[Any]] = [self._ended, self._session.ended]
        await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        starting.cancel()
        await asyncio.gather(starting, return_exceptions=True)
        return self._ended.result() if self._ended.done() else self._session.ended.result()

    async def _start_session(self) -> None:
        try:
            if self._is_open:
                await self._session.prepare()
                await self._session.join()
            else:
                await self._open()
            await self._session.take_role()
            self._has_role.set()
        except Exception as error:
            self._session.end(error)

    async def _open(self) -> None:
        """Let the first session join, and open each listener as soon as it can respond."""
        if self._supervised is None and self._settings.http.listen:
            # Health checks need a response while the engine waits for the local cluster.
            self._tasks.start("listen for http", listen_when_free(self._web.start))
        if self._supervised is None:
            self._tasks.start("listen while waiting", self._listen_while_waiting())
        self._tasks.start("ending lost connections", given_up.watch(self._has_lease))
        self._tasks.start("watching the lease", self._server.calls.watch_lease())
        await self._session.prepare()
        await self._server.start()
        if self._hub is not None:
            await self._hub.start()
        await self._session.join()
        self._is_open = True
        if self._supervised is not None:
            self._tasks.start("listen", self._listen_when_allowed(self._supervised))
            self._tasks.start("supervisor", self._serve_supervisor(self._supervised))
        elif self._session.membership.leads:
            await asyncio.shield(self._listen())  # No later session would do it.
        else:
            self._tasks.start("listen", self._listen_when_free())

    async def _serve_supervisor(self, supervised: Supervised) -> None:
        await self._has_role.wait()
        handlers = {"leads": self._leads, "metrics": self._metrics, "ready": self._is_ready}
        await supervised.run(handlers, self._transport.socket)

    async def _listen_when_allowed(self, supervised: Supervised) -> None:
        """Listen when the supervisor allows it. Only one worker listens at a time. When it ends, another one takes over."""
        await supervised.may_listen.wait()
        await self._listen_when_free()

    async def _listen_when_free(self) -> None:
        await listen_when_free(self._listen, lambda: not self._server.address and is_taken(self._settings.api))

    async def _listen_while_waiting(self) -> None:
        """Listen as soon as the local cluster delays the start, so that `status` can say why."""
        await self._session.retries.has_failed.wait()
        await self._listen_when_free()

    async def _listen(self) -> None:
        async with self._listening:
            if not self._server.address:
                await self._server.listen()
                log.info("the API listens on %s", self._server.address)

    # Handlers of the listeners and of the supervisor. They ask the session of the moment.

    def _coordinator(self) -> Coordinator | None:
        leader = self._session.leader
        return leader.coordinator if leader is not None else None

    def _leader_place(self) -> str:
        return self._session.follower.leader_place()

    def _other_hosts(self) -> list[str]:
        return self._session.follower.other_hosts()

    def _has_lease(self) -> bool:
        return self._session.membership.lease.is_valid()

    def _why_no_lease(self) -> str:
        return self._session.why_no_lease()

    async def _metrics_text(self) -> str:
        return merge([await self._metrics()])

    async def _metrics(self) -> Rendered:
        return await self._session.metrics(self._supervised.number if self._supervised is not None else 0)

    async def _is_ready(self) -> bool:
        return self._session.is_ready

    async def _leads(self) -> bool:
        return self._session.leader is not None

    def _close_events(self) -> None:
        """End the calls that follow the events, which would otherwise take the whole grace period."""
        if self._session.leader is not None:
            self._session.leader.events.close()

    async def _stop(self) -> None:
        """Stop in stages, so that work in flight can finish."""
        log.info("stopping")
        self._close_events()
        await self._server.refuse(_API_GRACE_SECONDS)
        await self._session.stop()
        await self._tasks.cancel()
        await self._server.stop()
        await self._web.stop()
        if self._hub is not None:
            self._hub.close()
        log.info("stopped")
