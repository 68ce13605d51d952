"""The one entry to the commands for mirror topics. Calls of the API and steps of operations all pass it."""

import asyncio
import logging
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from clusterlink_engine.base.aio import CallerTurns, Tasks
from clusterlink_engine.base.errors import (
    ClusterlinkError,
    FailedPreconditionError,
    InvalidArgumentError,
    NotFoundError,
    UnfinishedError,
)
from clusterlink_engine.lifecycle.commands.acknowledgement import acknowledge_former_source
from clusterlink_engine.lifecycle.commands.mirror_topics import MirrorTopics
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.lifecycle.commands.rebuild import Rebuilds
from clusterlink_engine.lifecycle.commands.repair import TOPIC_DIFFERS, Repairs
from clusterlink_engine.lifecycle.commands.restore import Restores
from clusterlink_engine.lifecycle.commands.stopping import StopCommands
from clusterlink_engine.lifecycle.status.former_sources import FormerSources
from clusterlink_engine.model.admission import selected
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.specs import MirrorTopicSpec
from clusterlink_engine.state.store import StateStore
from clusterlink_proto.operations.table import Verb

log = logging.getLogger(__name__)

# Time after which the results are returned, even if some are still missing. Clients wait a minute.
_RESPONSE_SECONDS = 30.0

# Commands to start before other tasks of the event loop run. They work for some milliseconds before they wait.
_AT_ONCE = 50


@dataclass(frozen=True, slots=True)
class BulkChanges:
    """Commands for many mirror topics. A mirror topic whose command fails or hangs does not affect the others.

    `tasks` continue the commands that take longer than the caller waits.
    """

    state: StateStore
    mirror_topics: MirrorTopics
    stop_commands: StopCommands
    restores: Restores
    repairs: Repairs
    rebuilds: Rebuilds
    former_sources: FormerSources
    turns: CallerTurns
    tasks: Tasks

    async def run(self, change: Operation, *, validate_only: bool = False) -> list[Outcome]:
        """Run a command for many mirror topics, and return the result of each one in the order of the names.

        Raises:
            InvalidArgumentError: It names no mirror topic. Nothing was changed.
            NotFoundError: The link does not exist. Nothing was changed.
        """
        names = self.names(change)
        outcomes: dict[str, Outcome] = {}
        late: set[str] = set()

        async def run_some(some: Sequence[str]) -> None:
            for outcome in await self._run_some(change, some, validate_only=validate_only):
                outcomes[outcome.name] = outcome
                if outcome.error is not None and outcome.name in late:
                    log.warning("%s of mirror topic %s failed: %s", change.kind, outcome.name, outcome.error)

        running: list[asyncio.Task[None]] = []
        # A failover must not wait for the long lists of other callers.
        async with self.turns if validate_only else CallerTurns() as turns:
            for some in _portions(change, names, validate_only=validate_only):
                await turns.share()
                if len(some) == 1 and change.kind is not Verb.ADOPT and (error := self._absence(some[0], change.link)):
                    outcomes[some[0]] = Outcome(some[0], None, error)
                    continue
                running.append(self.tasks.start(f"{change.kind} {some[0]}", run_some(some)))
                if len(some) > 1 or len(running) % _AT_ONCE == 0:
                    await asyncio.sleep(0)
        if running:
            # A rebuild is for one mirror topic, so no other result waits for it, and its caller must learn of a refusal.
            await asyncio.wait(running, timeout=None if change.kind is Verb.REBUILD else _RESPONSE_SECONDS)
        late.update(name for name in names if name not in outcomes)
        unfinished = UnfinishedError(
            f"This takes longer than {_RESPONSE_SECONDS:g} s. The engine continues; look at the state of the mirror topic."
        )
        found = (outcomes.get(name) or Outcome(name, None, unfinished) for name in names)
        return [outcome._replace(mirror=self.state.mirrors.get(outcome.name)) for outcome in found]

    def _absence(self, name: str, link: str) -> NotFoundError | None:
        try:
            self.state.mirror(name, link)
        except NotFoundError as error:
            return error
        return None

    def names(self, change: Operation) -> list[str]:
        """Return the names of the mirror topics to change. It raises the errors of `run`."""
        if change.kind is Verb.ADOPT and not change.link:
            raise InvalidArgumentError("ADOPT needs `link`.", field="link")
        if change.is_for_all:
            if change.names or not change.link:
                raise InvalidArgumentError("`all` needs `link`, and does not allow `names`.", field="all")
            self.state.link(change.link, "link")
            mirrors = self.mirror_topics.list(change.link)
            failed = {mirror.name for mirror in mirrors if self.state.failures(mirror)}
            return [mirror.name for mirror in selected(change, mirrors, failed)]
        if not change.names:
            raise InvalidArgumentError("`names` is empty; name mirror topics, or set `link` and `all`.", field="names")
        return list(dict.fromkeys(change.names))

    async def _run_some(self, change: Operation, names: Sequence[str], *, validate_only: bool) -> list[Outcome]:
        try:
            return await self._command(change, names, validate_only=validate_only)
        except ClusterlinkError as error:
            return [Outcome(name, None, error) for name in names]
        except Exception:
            log.exception("unexpected error in %s of mirror topic %s", change.kind, names[0])
            unexpected = ClusterlinkError("Unexpected error in the engine; see its log for details.")
            return [Outcome(name, None, unexpected) for name in names]

    async def _command(self, change: Operation, names: Sequence[str], *, validate_only: bool) -> list[Outcome]:
        """Run the command for one of `_portions`."""
        stops, link, only = self.stop_commands, change.link, validate_only
        if change.kind is Verb.FAILOVER:
            return await stops.failover(names, link, change.options, validate_only=only)
        if change.kind.is_stop:
            return await stops.stop_when_equal(change, names, validate_only=only)
        if change.kind is Verb.CANCEL:
            return await stops.cancel(names, link, validate_only=only)
        return [await self._single_command(change, name, validate_only=only) for name in names]

    async def _single_command(self, change: Operation, name: str, *, validate_only: bool) -> Outcome:
        topics, link, only = self.mirror_topics, change.link, validate_only
        match change.kind:
            case Verb.PAUSE:
                return await topics.pause(name, link, validate_only=only)
            case Verb.RESUME:
                return await topics.resume(name, link, validate_only=only)
            case Verb.UNBLOCK:
                return await self.stop_commands.unblock(name, link, validate_only=only)
            case Verb.ACKNOWLEDGE:
                return await acknowledge_former_source(self.state, self.former_sources, name, link, validate_only=only)
            case Verb.RESTORE | Verb.UNDO:
                return await self.restores.run(change, name, validate_only=only)
            case Verb.REPAIR:
                return await self._repair(change, name, validate_only=only)
            case Verb.REBUILD:
                return await self.rebuilds.run(change, name, validate_only=only)
            case Verb.ADOPT:
                return await self._adopt(change, name, validate_only=only)
            case Verb.DELETE if change.disposal:
                await topics.delete(name, link, change.disposal, is_forced=change.is_forced, validate_only=only)
                return Outcome(name, None)
        raise InvalidArgumentError(f"{change.kind} needs a preview; use StartOperation.", field="action")

    async def _repair(self, change: Operation, name: str, *, validate_only: bool) -> Outcome:
        try:
            return await self.repairs.run(change, name, validate_only=validate_only)
        except FailedPreconditionError as error:
            may_rebuild = change.recopies and change.accepted.may_delete
            if error.reason != TOPIC_DIFFERS or not may_rebuild:
                raise
        return await self.rebuilds.run(change, name, validate_only=validate_only)

    async def _adopt(self, change: Operation, name: str, *, validate_only: bool) -> Outcome:
        if name in self.state.mirrors:
            return Outcome(name, self.state.mirror(name, change.link), note="it is a mirror topic already")
        prefix = self.state.link(change.link, "link").topic_prefix
        spec = MirrorTopicSpec(change.link, name.removeprefix(prefix), name, automatic=change.is_automatic, adopts=True)
        planned = await self.mirror_topics.create(spec, "", validate_only=True)
        if planned.phase is Phase.CREATING:
            text = f'The local cluster has no topic "{name}" to adopt. `mirror create` copies it.'
            raise FailedPreconditionError(text, field="names", reason="TOPIC_NOT_FOUND")
        if validate_only:
            return Outcome(name, planned)
        return Outcome(name, await self.mirror_topics.create(spec, "", validate_only=False, waits=False))


def _portions(change: Operation, names: Sequence[str], *, validate_only: bool) -> Iterator[Sequence[str]]:
    """Yield the mirror topics that get one command."""
    size = 1
    if change.kind.is_stop or change.kind is Verb.CANCEL:  # They are stored in one transaction.
        size = _AT_ONCE if validate_only and not change.is_together else max(len(names), 1)
    return (names[start : start + size] for start in range(0, len(names), size))
