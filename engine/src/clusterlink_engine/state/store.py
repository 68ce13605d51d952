"""State of the engine, in memory and in the state topic. Only this module writes either.

Changes that arrive during a write are collected and written together in one transaction, because a
transaction takes about as long for a hundred records as for one.

Memory contains the complete state. If another client deletes the state topic, the engine creates it
again and writes the complete state into it.
"""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from math import inf
from typing import Any, TypeVar, Unpack
from weakref import WeakValueDictionary

from clusterlink_engine.base.aio import FatalHandler
from clusterlink_engine.base.errors import (
    BrokerRefusedError,
    KafkaError,
    NotFoundError,
    StateError,
    StateFencedError,
    StateUnavailableError,
)
from clusterlink_engine.base.printable import duration, some_of
from clusterlink_engine.base.retries import STALL_SECONDS
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic, MirrorTopicChanges, PartitionProgress
from clusterlink_engine.model.names import is_topic_name
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.model.stored import Named, Stored
from clusterlink_engine.state.provisioning import StateTopicProvisioner
from clusterlink_engine.state.records import KINDS, key_of
from clusterlink_engine.state.topic import Records, StateTopic
from clusterlink_engine.state.transaction import RecordTooLargeError
from clusterlink_engine.state.view import View

log = logging.getLogger(__name__)

Object = TypeVar("Object", bound=Named)

_LOOK_SECONDS = 5.0  # Interval at which the state topic is checked while nothing is written.

# Maximum number of requests in one transaction, so that none waits for long.
_TOGETHER = 200

_KINDS = {kind: name for name, kind in KINDS.items()}


@dataclass(frozen=True, slots=True, eq=False)
class _Request:
    """Change of the state, and the future that reports its result.

    Attributes:
        decide: Returns the records to store, by key. Raises if nothing is to be stored. No other
            change can happen between this call and the write, except for earlier requests in the
            same transaction, which it sees as stored.
        done: Completed when the change is stored, or with the error.
    """

    decide: Callable[[], Mapping[str, Stored | None]]
    done: "asyncio.Future[None]"


class StateStore(View):
    """View of the leader process, which is the only one that writes.

    A change is first written to the state topic. Only then is it applied in memory, and the
    listeners are called.
    """

    def __init__(
        self, store: StateTopic, home: StateTopicProvisioner, records: Records, kept_in: str, on_fatal: FatalHandler
    ) -> None:
        """Load the records that were read from the state topic.

        Args:
            store: Open state topic.
            home: Creates the topic again if it was deleted.
            records: Records that were read from the topic.
            kept_in: Id of the topic before the records were read.
            on_fatal: Called when the state is no longer reliable.
        """
        super().__init__()
        self._store = store
        self._home = home
        self._kept_in = kept_in  # Id of the topic that contains the complete state. Empty if none does.
        self._on_fatal = on_fatal
        self._refusal: str | None = None  # Error of the last change, or None if it was stored.
        self._storing = asyncio.Lock()
        self._writing_since = inf
        self._waiting: list[_Request] = []
        self._writer: asyncio.Task[None] | None = None
        # Only locks that are in use, because callers choose the names.
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self.apply(records)

    @property
    def can_encrypt(self) -> bool:
        """Whether stored secrets are encrypted."""
        return self._store.can_encrypt

    @property
    def problem(self) -> str | None:
        """Reason why changes cannot be stored at the moment, as a sentence. None if no reason is known."""
        if (seconds := time.monotonic() - self._writing_since) > STALL_SECONDS and self._home.has_leader:
            return (
                f"Cannot write the state: the local cluster has not completed its transaction after {duration(seconds)} "
                "(Produce, AddPartitionsToTxn or EndTxn)."
            )
        if self._refusal or self._home.has_leader:
            return self._refusal
        return f'The state topic "{self._home.topic}" has no leader.'

    @asynccontextmanager
    async def locked(self, kind: str, name: str, *, validate_only: bool = False) -> AsyncIterator[None]:
        """Hold the lock of an object, so that its operations run one after another.

        With `validate_only`, no lock is held. Such a request changes nothing, and can wait for a cluster that does not
        respond. Viewers may send it, and it must not delay a failover.
        """
        if validate_only:
            yield
            return
        lock = self._locks.setdefault(key_of(kind, name), asyncio.Lock())
        async with lock:
            yield

    async def write(self, *objects: Named, gone: Iterable[str] = (), guard: Callable[[], None] | None = None) -> None:
        """Store some records and delete others, in one transaction.

        Args:
            objects: Records to store under their names.
            gone: Keys of the records to delete, as returned by `records.key_of`.
            guard: Called when no other change can happen before the write. Raises if an earlier
                check is no longer true. It may read only this state.

        Raises:
            StateError: Nothing was stored.
        """

        def decide() -> Mapping[str, Stored | None]:
            if guard is not None:
                guard()
            return {**{self._key(value): value for value in objects}, **dict.fromkeys(gone)}

        await self.transact(decide)

    async def change(
        self, table: Mapping[str, Object], name: str, how: Callable[[Object], Object | None]
    ) -> Object | None:
        """Store `how(current record)` and return it. Do nothing if the record is gone or `how` returns None.

        Several changes of one record can overlap, for example a failure and a pause. Each one sees
        the result of the previous one.

        Raises:
            StateError: Nothing was stored.
        """
        changed: Object | None = None

        def decide() -> Mapping[str, Stored | None]:
            nonlocal changed
            present = table.get(name)
            changed = how(present) if present is not None else None
            return {} if changed is None else {self._key(changed): changed}

        await self.transact(decide)
        return changed

    async def transact(self, decide: Callable[[], Mapping[str, Stored | None]]) -> None:
        """Store the records that `decide` returns, by key, in one transaction. None deletes a record.

        If the caller is cancelled, the write continues.

        Args:
            decide: Called when no other change can happen before the write. It may read only this
                state, and may raise.

        Raises:
            StateError: Nothing was stored.
        """
        loop = asyncio.get_running_loop()
        request = _Request(decide, loop.create_future())
        self._waiting.append(request)
        if self._writer is None or self._writer.done():
            self._writer = loop.create_task(self._write_all(), name="write the state")
        await request.done

    def link(self, name: str, field: str = "name") -> Link:
        """Return a link.

        Args:
            name: Name of the link.
            field: Path of the name in the request, for the error.

        Raises:
            NotFoundError: The link does not exist. The message lists those that do.
        """
        link = self.links.get(name)
        if link is None:
            known = f"The links are: {some_of(sorted(self.links), 10)}." if self.links else "There are no links yet."
            raise NotFoundError(f'There is no link "{name}". {known}', field=field, reason="LINK_NOT_FOUND")
        return link

    def route(self, name: str, field: str = "name") -> Route:
        """Return a route.

        Raises:
            NotFoundError: The route does not exist. The message lists those that do.
        """
        route = self.routes.get(name)
        if route is None:
            known = (
                f"The routes are: {some_of(sorted(self.routes), 10)}." if self.routes else "There are no routes yet."
            )
            raise NotFoundError(f'There is no route "{name}". {known}', field=field, reason="ROUTE_NOT_FOUND")
        return route

    def mirror(self, name: str, link: str = "") -> MirrorTopic:
        """Return a mirror topic, optionally only if it belongs to a link.

        Raises:
            NotFoundError: The mirror topic does not exist.
        """
        mirror = self.mirrors.get(name)
        if mirror is None or link not in ("", mirror.link):
            if link:
                self.link(link, "link")
            of = f' of the link "{link}"' if link else ""
            where = f' It belongs to the link "{mirror.link}".' if mirror is not None else ""
            raise NotFoundError(
                f'There is no mirror topic "{name}"{of}.{where}',
                field="name",
                reason="MIRROR_TOPIC_NOT_FOUND",
                metadata={"name": name, "link": link} if is_topic_name(name) else {},
            )
        return mirror

    async def change_mirror(self, name: str, **changes: Unpack[MirrorTopicChanges]) -> MirrorTopic:
        """Change some fields of a mirror topic in any phase, and return the stored record.

        Raises:
            NotFoundError: The mirror topic does not exist.
            StateError: Nothing was stored.
        """
        changed = await self.change(self.mirrors, name, lambda mirror: mirror.changed(**changes))
        return changed if changed is not None else self.mirror(name)

    async def warn(self, name: str, warning: MirrorWarning, text: str) -> None:
        """Store why a mirror topic may differ from its source, unless the same text is stored or the topic is gone.

        Args:
            name: Name of the mirror topic.
            warning: Kind of the warning. A new text replaces the previous one of the same kind.
            text: Whole sentences that say what happened, and which command helps.

        Raises:
            StateError: Nothing was stored.
        """

        def warned(mirror: MirrorTopic) -> MirrorTopic | None:
            if mirror.warnings.get(warning) == text:
                return None
            return mirror.changed(warnings={**mirror.warnings, warning: text})

        if await self.change(self.mirrors, name, warned) is not None:
            log.warning("mirror topic %s: %s: %s", name, warning, text)

    async def clear_warnings(self, name: str) -> None:
        """Remove the warnings of a mirror topic and all its partitions, in one transaction.

        Raises:
            StateError: Nothing was stored.
        """

        def decide() -> Mapping[str, Stored | None]:
            records: list[tuple[str, MirrorTopic | PartitionProgress]] = [
                (key_of("partition", key), progress)
                for key, progress in self.partitions.items()
                if key.rpartition("/")[0] == name
            ]
            if name in self.mirrors:
                records.append((key_of("mirror", name), self.mirrors[name]))
            return {key: record.model_copy(update={"warnings": {}}) for key, record in records if record.warnings}

        await self.transact(decide)

    async def _write_all(self) -> None:
        """Write until no requests are waiting."""
        alone = 0  # Number of the next requests that are written one by one.
        while self._waiting:
            count = 1 if alone else _TOGETHER
            alone = max(alone - 1, 0)
            requests, self._waiting = self._waiting[:count], self._waiting[count:]
            changes, decided = self._decide(requests)
            failure = await self._write(changes) if changes else None
            if isinstance(failure, RecordTooLargeError) and len(decided) > 1:
                # A remote cluster determines the size of some records. It must not prevent the changes of others.
                self._waiting[:0], alone = decided, len(decided)
                continue
            for request in decided:
                _tell(request.done, failure)

    def _decide(self, requests: Iterable[_Request]) -> tuple[dict[str, Stored | None], list[_Request]]:
        """Return the changes to store, and their requests. Each request sees the earlier ones as if they were stored.

        Nothing is awaited here, so other tasks never see this temporary state.
        """
        changes: dict[str, Stored | None] = {}
        before: dict[str, Stored | None] = {}
        decided: list[_Request] = []
        for request in requests:
            try:
                wanted = request.decide()
            except Exception as error:
                _tell(request.done, error)
                continue
            before.update({key: self.get(key) for key in wanted if key not in before})
            self.put(wanted)
            changes.update(wanted)
            decided.append(request)
        self.put(before)
        return changes, decided

    async def keep(self) -> None:
        """Check the state topic periodically, and create it again if it is gone, even without changes to store."""
        while True:
            await asyncio.sleep(_LOOK_SECONDS)
            await self.look()

    async def look(self) -> None:
        """Check the state topic once. If the last change was not stored, find out whether changes can be stored now."""
        try:
            if await self._is_in_place():
                if self._refusal:
                    await self.write(*self.allocations.values())
                return
            async with self._storing:
                if not await self._is_in_place():
                    await self._write_everything({})
        except StateUnavailableError as error:
            log.error("%s", error)
        except Exception as error:
            self._on_fatal(error)

    async def _store_all(self, changes: Mapping[str, Stored | None]) -> None:
        """Store changes. If the state topic disappears meanwhile, write everything to a new one."""
        async with self._storing:
            if self._kept_in:
                try:
                    await self._store.write(changes)
                except StateFencedError:
                    raise
                except StateError:
                    if await self._is_in_place():
                        raise
                else:
                    return
            await self._write_everything(changes)

    async def _is_in_place(self) -> bool:
        """Return whether the existing topic contains the complete state. Assume so if the topic cannot be described.

        If the topic is gone, a task that is writing to it does not wait for long. A missing permission does not
        show that. If such a task stopped waiting nevertheless, it would never learn what was stored.

        Raises:
            StateUnavailableError: The topic does not exist and cannot be created.
        """
        try:
            is_in_place = await self._present() == self._kept_in
        except StateUnavailableError as error:
            if self._kept_in and not self._home.is_missing:
                log.info("%s", error)
                return True
            self._store.gone(True)
            raise
        # If no topic has the complete state, another task is writing to the one that was found.
        self._store.gone(bool(self._kept_in) and not is_in_place)
        return is_in_place

    async def _present(self) -> str:
        """Return the id of the state topic, and create the topic if it is missing.

        Raises:
            StateUnavailableError: The topic cannot be created, or the cluster does not respond.
        """
        try:
            return await self._home.ensure()
        except BrokerRefusedError as error:
            raise StateUnavailableError(
                f"Cannot find or create the state topic: {error} Create the topic with cleanup.policy=compact. The "
                "engine then writes its complete state into it. Until then mirroring continues, but no changes "
                "are possible, and the engine must not be stopped."
            ) from error
        except KafkaError as error:
            raise StateUnavailableError(f"Cannot check the state topic: {error}") from error

    async def _write_everything(self, changes: Mapping[str, Stored | None]) -> None:
        """Write the complete state and some changes to a topic that is new, or whose contents are unknown."""
        present = await self._present()
        log.error("the state topic %s was deleted and re-created; writing the complete state into it", self._home.topic)
        self._store.gone(False)
        self._kept_in = ""  # Until the complete state is written, no single change may be written to the new topic.
        await self._store.recreate({**self.everything(), **changes})
        self._kept_in = present
        log.warning("the state topic %s contains the complete state again", self._home.topic)

    async def _write(self, changes: Mapping[str, Stored | None]) -> Exception | None:
        """Store changes and apply them in memory. Return the error if nothing was stored."""
        self._writing_since = time.monotonic()
        try:
            await self._store_all(changes)
        except RecordTooLargeError as error:
            return error
        except StateUnavailableError as error:
            self._refusal = str(error)
            return error
        except Exception as error:
            # The process was fenced, or the result is unknown. The state in memory may be wrong
            # from now on.
            self._on_fatal(error)
            return error
        finally:
            self._writing_since = inf
        self._refusal = None
        try:
            self.apply(changes)
        except Exception as error:
            self._on_fatal(error)  # The change is stored, but not all parts of this process know about it.
        return None

    @staticmethod
    def _key(value: Named) -> str:
        return key_of(_KINDS[type(value)], value.name)


def _tell(done: "asyncio.Future[Any]", failure: Exception | None) -> None:
    if done.done():
        return  # The caller was cancelled.
    if failure is None:
        done.set_result(None)
    else:
        done.set_exception(failure)
