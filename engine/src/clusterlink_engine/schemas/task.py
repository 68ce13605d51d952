"""Sync task that copies schemas, and lets promotes wait for the schemas of their records."""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from functools import partial
from itertools import chain

from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.base.errors import NotLeadingError, Side
from clusterlink_engine.base.printable import shown_name, some_of
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.schema_sync import RegistryModes
from clusterlink_engine.schemas.coverage import Coverage
from clusterlink_engine.schemas.modes import Modes
from clusterlink_engine.schemas.registry import RegistryError
from clusterlink_engine.schemas.roles import LocalUse, Roles, roles_in
from clusterlink_engine.schemas.session import Session, error_of
from clusterlink_engine.schemas.versions import qualified
from clusterlink_engine.state.view import View
from clusterlink_engine.sync.task import LEFT_ALONE, REGISTRY_LOCKED, SyncTask, TaskError
from clusterlink_proto.link.table import FIELDS

log = logging.getLogger(__name__)

# A registry without a list of all versions takes requests for each subject, so its polls are spaced out.
_MAX_REQUESTS_PER_SECOND, _MAX_SPACING_MS = 50, 120_000

# Shortest time between two polls that a promote asks for, after a success and after a failure.
_MIN_SECONDS, _MIN_SECONDS_FAILING = 0.1, 1.0

_RELEASE_SECONDS = 15.0
_UNLOCK_RETRY_MS = 1000


class SchemaSyncTask(SyncTask):
    """Schema sync of one link, in both directions."""

    name = "SchemaSync"

    def __init__(
        self,
        link: Callable[[], Link],
        view: Callable[[], View],
        store: Callable[[Link, RegistryModes], Awaitable[None]],
        may_write: Callable[[], Awaitable[bool]],
        local_cluster: Callable[[], str],
    ) -> None:
        """Configure the task. `local_cluster` returns the id of that cluster."""
        super().__init__(link)
        self._view = view
        self._store = store
        self._may_write = may_write
        self._local_cluster = local_cluster
        self._session: Session | None = None
        self._turn = asyncio.Lock()  # Of polls and `released`.
        self._running: tuple[asyncio.Task[object], Roles] | None = None
        self._last_roles: Roles | None = None
        self._began_at = float("-inf")
        self._copied = asyncio.Event()  # Set and replaced when a poll has copied the schemas, or has failed.

    @property
    def is_enabled(self) -> bool:
        """See `SyncTask`."""
        return self._link().schema_sync is not None

    @property
    def interval_ms(self) -> int:
        """See `SyncTask`."""
        sync = self._link().schema_sync
        if any(error.code == REGISTRY_LOCKED for error in self.errors):
            return _UNLOCK_RETRY_MS
        requests = self._session.listing_requests if self._session is not None else 0
        wanted: int = sync.interval_ms if sync is not None else FIELDS["schema_sync.interval_ms"].default
        return max(wanted, min(1000 * requests // _MAX_REQUESTS_PER_SECOND, _MAX_SPACING_MS))

    @property
    def _is_active(self) -> bool:
        """Whether it runs. The failover of a paused link must unlock the local registry too."""
        return self.is_enabled and self._link().has_made_contact

    def coverage(self, direction: Direction) -> Coverage:
        """Return what a direction has copied."""
        session = self._session
        is_current = session is not None and session.link.schema_sync == self._link().schema_sync
        return session.coverage[direction] if session is not None and is_current else Coverage()

    async def lacking(self, direction: Direction, seen_at: Mapping[str, float], seconds: float) -> dict[str, str]:
        """Wait for a poll that covers the records of source topics, and return why some are still not covered.

        Args:
            direction: Direction of their mirror topics.
            seen_at: When the newest records of each topic were seen, on the monotonic clock.
            seconds: Longest time to wait.
        """
        newest, deadline = max(seen_at.values(), default=float("-inf")), time.monotonic() + seconds
        while self.coverage(direction).began_at < newest:
            if self._began_at < newest or self._running is None:
                self.run_now()
            if not await wait_for(self._copied, deadline - time.monotonic()) or self.coverage(direction).failure:
                break
        return self.coverage(direction).lacking(seen_at)

    def follow(self) -> None:
        """Act at once if applications have moved. A poll may hang on the registry of a site that is gone."""
        if not self.is_enabled:
            return
        roles = self._roles()
        if self._running is not None and self._running[1].local_use is not roles.local_use:
            self._running[0].cancel()
        if self._last_roles is None or _poll_triggers(self._last_roles) != _poll_triggers(roles):
            self.run_now()

    @asynccontextmanager
    async def released(self) -> AsyncIterator[str]:
        """Unlock the registries, and suspend polling while the caller removes them from the link.

        Yields:
            A warning if a registry may keep the mode IMPORT. One that is gone for good must not keep its link alive.
        """
        if self._running is not None:
            self._running[0].cancel()
        async with self._turn:
            warning = ""
            try:
                async with asyncio.timeout(_RELEASE_SECONDS):
                    await (await self._current_session()).release()
            except (RegistryError, TimeoutError) as error:
                warning = _left_locked(self._stored_modes(), str(error) or "A schema registry did not respond in time.")
                log.warning("link %s: %s", self._link().name, warning)
            yield warning
        self.run_now()

    async def run(self) -> None:
        """See `SyncTask`."""
        self.run_now()
        try:
            await super().run()
        finally:
            await self.close()

    async def close(self) -> None:
        """Close the connections to the registries."""
        if self._session is not None:
            await self._session.close()

    async def work(self) -> list[TaskError] | None:
        """See `SyncTask`."""
        pause = _MIN_SECONDS_FAILING if self.coverage(Direction.REMOTE_TO_LOCAL).failure else _MIN_SECONDS
        if self._last_roles is not None and self._last_roles.local_use is self._roles().local_use:
            await asyncio.sleep(self._began_at + pause - time.monotonic())
        async with self._turn:
            if not self._is_active:  # The link has lost its schema sync meanwhile.
                return []
            session = await self._current_session()
            roles = self._last_roles = self._roles()
            task = asyncio.current_task()
            assert task is not None  # noqa: S101 - this is a coroutine
            self._running, self._began_at = (task, roles), time.monotonic()
            try:
                return await self._poll(session, roles)
            except NotLeadingError:
                return None
            finally:
                self._running = None
                self._announce()

    async def _poll(self, session: Session, roles: Roles) -> list[TaskError]:
        try:
            await session.open_local(roles.local_use)
        except RegistryError as error:
            session.note_failure(str(error))
            if roles.local_use is LocalUse.STANDBY:
                return [error_of(error)]
            text = f"Applications may not be able to register new schemas, because the mode is still IMPORT. {error}"
            return [TaskError(REGISTRY_LOCKED, text)]
        try:
            await session.open_remote()
            if self._link().paused:
                session.note_failure(f'The link "{self._link().name}" is paused.')
                return []
            return await session.poll(roles, self._announce)
        except RegistryError as error:
            session.note_failure(str(error))
            if error.side is Side.REMOTE and roles.have_all_moved and not roles.copies_back:
                return [TaskError(LEFT_ALONE, f"No mirror topic needs the remote registry now. {error}")]
            return [error_of(error)]

    def _announce(self) -> None:
        self._copied.set()
        self._copied = asyncio.Event()

    async def _current_session(self) -> Session:
        link, old = self._link(), self._session
        # A resume starts a new one too, which tries again what a registry has refused for good.
        if old is not None and (old.link.schema_sync, old.link.paused) == (link.schema_sync, link.paused):
            return old
        modes = Modes(self._stored_modes, partial(self._store, link))
        session = self._session = Session(link, modes, self._local_cluster(), self._may_write)
        if old is not None:
            await old.close()
        return session

    def _stored_modes(self) -> RegistryModes:
        name = self._link().name
        return self._view().modes.get(name) or RegistryModes(name=name)

    def _roles(self) -> Roles:
        return roles_in(self._view(), self._link())


def _left_locked(modes: RegistryModes, why: str) -> str:
    scopes = [*(qualified(context, "") for context in modes.locked), *chain.from_iterable(modes.borrowed.values())]
    requests = some_of([f"PUT /mode/{shown_name(scope)}" if scope else "PUT /mode" for scope in scopes])
    return f'{why} It may still refuse new schemas. To open it, send {{"mode": "READWRITE"}} with {requests}.'


def _poll_triggers(roles: Roles) -> tuple[LocalUse, bool]:
    return roles.local_use, roles.copies_back
