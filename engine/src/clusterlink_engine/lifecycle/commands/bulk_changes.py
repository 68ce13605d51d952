"""Change many mirror topics with one command."""

import asyncio
import logging
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum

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
from clusterlink_engine.lifecycle.commands.repair import Repairs
from clusterlink_engine.lifecycle.commands.restore import Restore, Restores
from clusterlink_engine.lifecycle.commands.stopping import OrderlyStop, StopCommands
from clusterlink_engine.lifecycle.last_copies import Consent
from clusterlink_engine.lifecycle.status.former_sources import FormerSources
from clusterlink_engine.model.continuation import Tails, Use
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, Stop, StopOptions, TopicDisposal
from clusterlink_engine.model.specs import MirrorTopicSpec
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)

# Time after which the results are returned, even if some are still missing. Clients wait a minute.
_RESPONSE_SECONDS = 30.0

# Commands to start before other tasks of the event loop run. They work for some milliseconds before they wait.
_AT_ONCE = 50


class Action(StrEnum):
    """Commands that can change many mirror topics."""

    PAUSE = "PAUSE"
    RESUME = "RESUME"
    PROMOTE = "PROMOTE"
    FAILOVER = "FAILOVER"
    REVERSE_AND_START = "REVERSE_AND_START"
    REVERSE_AND_PAUSE = "REVERSE_AND_PAUSE"
    CANCEL = "CANCEL"
    DELETE = "DELETE"
    UNBLOCK_PRODUCERS = "UNBLOCK_PRODUCERS"
    TRUNCATE_AND_RESTORE = "TRUNCATE_AND_RESTORE"
    ACKNOWLEDGE = "ACKNOWLEDGE"
    UNDO_FAILOVER = "UNDO_FAILOVER"
    REPAIR = "REPAIR"
    ADOPT = "ADOPT"


_REVERSALS = (Action.REVERSE_AND_START, Action.REVERSE_AND_PAUSE)
_ORDERLY = (Action.PROMOTE, *_REVERSALS)
_IN_PLACE = (Action.TRUNCATE_AND_RESTORE, Action.UNDO_FAILOVER, Action.REPAIR)
_IN_ONE_TRANSACTION = (*_ORDERLY, Action.FAILOVER, Action.CANCEL)


@dataclass(frozen=True, slots=True)
class Change:
    """Command for many mirror topics.

    Attributes:
        action: Command for each of them.
        link: Link to which all of them belong. If it is empty, any link is accepted.
        names: Names of the mirror topics. Empty if `is_for_all`.
        is_for_all: Whether to change all mirror topics of the link to which the action applies.
        disposal: What happens to the topics of deleted mirror topics. None for other actions.
        validate_only: Whether to only check the command.
        direction: Direction after a reversal. See `OrderlyStop`.
        options: Options of a promote, reverse or failover.
        is_together: Whether all mirror topics are promoted or reversed, or none.
        ignores_transactions: Whether a reverse or restore goes on although open transactions may be invisible.
        start: Where restored topics start. See `Restore`.
        tails: See `Restore`.
        discards: See `Consent`.
        is_automatic: Whether adopted topics count as automatic mirror topics, because the link selects them.
        is_forced: Whether a promote or deletion goes on although gateways use the topic.
    """

    action: Action
    link: str = ""
    names: Sequence[str] = ()
    is_for_all: bool = False
    disposal: TopicDisposal | None = None
    validate_only: bool = False
    direction: Direction | None = None
    options: StopOptions = StopOptions()  # noqa: RUF009 - it is immutable
    is_together: bool = False
    ignores_transactions: bool = False
    start: str = ""
    tails: Tails = Tails.DELETE
    discards: bool = False
    is_automatic: bool = False
    is_forced: bool = False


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
    former_sources: FormerSources
    turns: CallerTurns
    tasks: Tasks

    async def run(self, change: Change) -> list[Outcome]:
        """Run a command for many mirror topics, and return the result of each one in the order of the names.

        Raises:
            InvalidArgumentError: The command is incomplete or contradictory. Nothing was changed.
            NotFoundError: The link does not exist. Nothing was changed.
        """
        names = self.names(change)
        outcomes: dict[str, Outcome] = {}
        late: set[str] = set()

        async def run_some(some: Sequence[str]) -> None:
            for outcome in await self._run_some(change, some):
                outcomes[outcome.name] = outcome
                if outcome.error is not None and outcome.name in late:
                    log.warning("%s of mirror topic %s failed: %s", change.action, outcome.name, outcome.error)

        running: list[asyncio.Task[None]] = []
        # A failover must not wait for the long lists of other callers.
        async with self.turns if change.validate_only else CallerTurns() as turns:
            for some in _portions(change, names):
                await turns.share()
                if (
                    len(some) == 1
                    and change.action is not Action.ADOPT
                    and (error := self._absence(some[0], change.link))
                ):
                    outcomes[some[0]] = Outcome(some[0], None, error)
                    continue
                running.append(self.tasks.start(f"{change.action} {some[0]}", run_some(some)))
                if len(some) > 1 or len(running) % _AT_ONCE == 0:
                    await asyncio.sleep(0)
        if running:
            await asyncio.wait(running, timeout=_RESPONSE_SECONDS)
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

    def names(self, change: Change) -> list[str]:
        """Return the names of the mirror topics to change. It raises the errors of `run`."""
        if (change.disposal is None) == (change.action is Action.DELETE):
            raise InvalidArgumentError(
                "`topic_disposal` is required for DELETE, and not allowed for other actions.", field="topic_disposal"
            )
        for field, is_set, actions in (
            ("direction", change.direction, _REVERSALS),
            ("options", change.options != StopOptions(), (*_ORDERLY, Action.FAILOVER)),
            ("together", change.is_together, _ORDERLY),
            ("ignore_transactions", change.ignores_transactions, (*_REVERSALS, Action.TRUNCATE_AND_RESTORE)),
            ("start_offset", change.start, (Action.TRUNCATE_AND_RESTORE,)),
            ("keep_diverged", change.tails is Tails.KEEP, _IN_PLACE),
            ("trim", change.tails is Tails.TRIM, (Action.UNDO_FAILOVER, Action.REPAIR)),
            ("discard", change.discards, _IN_PLACE),
            ("force", change.is_forced, (Action.PROMOTE, Action.DELETE)),
        ):
            if is_set and change.action not in actions:
                raise InvalidArgumentError(f"`{field}` is only allowed for {', '.join(actions)}.", field=field)
        if change.action is Action.ADOPT and not change.link:
            raise InvalidArgumentError("ADOPT needs `link`.", field="link")
        if change.is_for_all:
            if change.names or not change.link:
                raise InvalidArgumentError("`all` needs `link`, and does not allow `names`.", field="all")
            self.state.link(change.link, "link")
            return [mirror.name for mirror in self.mirror_topics.list(change.link) if self._applies(change, mirror)]
        if not change.names:
            raise InvalidArgumentError("`names` is empty; name mirror topics, or set `link` and `all`.", field="names")
        return list(dict.fromkeys(change.names))

    async def _run_some(self, change: Change, names: Sequence[str]) -> list[Outcome]:
        try:
            return await self._command(change, names)
        except ClusterlinkError as error:
            return [Outcome(name, None, error) for name in names]
        except Exception:
            log.exception("unexpected error in %s of mirror topic %s", change.action, names[0])
            unexpected = ClusterlinkError("Unexpected error in the engine; see its log for details.")
            return [Outcome(name, None, unexpected) for name in names]

    async def _command(self, change: Change, names: Sequence[str]) -> list[Outcome]:
        """Run the command for one of `_portions`."""
        stops, only = self.stop_commands, change.validate_only
        match change.action:
            case Action.PROMOTE | Action.REVERSE_AND_START | Action.REVERSE_AND_PAUSE:
                wanted = OrderlyStop(
                    Stop[change.action],
                    change.options,
                    change.is_together,
                    change.direction,
                    change.ignores_transactions,
                    change.is_forced,
                )
                return await stops.stop_when_equal(names, change.link, wanted, validate_only=only)
            case Action.FAILOVER:
                return await stops.failover(names, change.link, change.options.skip_offsets, validate_only=only)
            case Action.CANCEL:
                return await stops.cancel(names, change.link, validate_only=only)
        return [await self._single_command(change, name) for name in names]

    async def _single_command(self, change: Change, name: str) -> Outcome:
        topics, link, only = self.mirror_topics, change.link, change.validate_only
        match change.action:
            case Action.PAUSE:
                return await topics.pause(name, link, validate_only=only)
            case Action.RESUME:
                return await topics.resume(name, link, validate_only=only)
            case Action.UNBLOCK_PRODUCERS:
                return await self.stop_commands.unblock(name, link, validate_only=only)
            case Action.ACKNOWLEDGE:
                return await acknowledge_former_source(self.state, self.former_sources, name, link, validate_only=only)
            case Action.TRUNCATE_AND_RESTORE | Action.UNDO_FAILOVER | Action.REPAIR:
                wanted = Restore(
                    name, link, Use(change.action), change.tails, change.start, change.ignores_transactions
                )
                # An undo deletes the topic that applications may have used, so only a confirmed operation may do that.
                wanted = wanted._replace(
                    consent=Consent(change.discards), may_delete=only or wanted.use is not Use.UNDO
                )
                return await self.continue_in_place(wanted, validate_only=only)
            case Action.ADOPT:
                return await self._adopt(change, name)
        disposal = change.disposal or TopicDisposal.KEEP_TOPIC
        await topics.delete(name, link, disposal, is_forced=change.is_forced, validate_only=only)
        return Outcome(name, None)

    async def continue_in_place(self, wanted: Restore, *, validate_only: bool) -> Outcome:
        """Start or check a restore, an undo or a repair. It raises the errors of `Restores.run`."""
        command = self.repairs if wanted.use is Use.REPAIR else self.restores
        return await command.run(wanted, validate_only=validate_only)

    async def _adopt(self, change: Change, name: str) -> Outcome:
        if name in self.state.mirrors:
            return Outcome(name, self.state.mirror(name, change.link), note="it is a mirror topic already")
        prefix = self.state.link(change.link, "link").topic_prefix
        spec = MirrorTopicSpec(change.link, name.removeprefix(prefix), name, automatic=change.is_automatic, adopts=True)
        planned = await self.mirror_topics.create(spec, "", validate_only=True)
        if planned.phase is Phase.CREATING:
            text = f'The local cluster has no topic "{name}" to adopt. `mirror create` copies it.'
            raise FailedPreconditionError(text, field="names", reason="TOPIC_NOT_FOUND")
        return Outcome(
            name,
            planned
            if change.validate_only
            else await self.mirror_topics.create(spec, "", validate_only=False, waits=False),
        )

    def _applies(self, change: Change, mirror: MirrorTopic) -> bool:
        if change.action is Action.REPAIR:
            is_trimmed = change.tails is Tails.TRIM and mirror.visible_ranges
            return mirror.phase is Phase.ACTIVE and bool(self.state.failures(mirror) or is_trimmed)
        return _applies(change.action, mirror)


def _portions(change: Change, names: Sequence[str]) -> Iterator[Sequence[str]]:
    """Yield the mirror topics that get one command."""
    size = 1
    if change.action in _IN_ONE_TRANSACTION:
        size = _AT_ONCE if change.validate_only and not change.is_together else max(len(names), 1)
    return (names[start : start + size] for start in range(0, len(names), size))


def _applies(action: Action, mirror: MirrorTopic) -> bool:
    """Return whether an action for all mirror topics of a link includes this one."""
    match action:
        case Action.CANCEL:
            return mirror.phase is Phase.PROMOTING
        case Action.UNBLOCK_PRODUCERS:
            return mirror.phase is Phase.STOPPED and bool(mirror.producer_block)
        case Action.ACKNOWLEDGE:
            return mirror.phase is Phase.STOPPED
        case Action.TRUNCATE_AND_RESTORE:
            return mirror.phase is Phase.STOPPED or mirror.is_restoring
        case Action.UNDO_FAILOVER:
            return mirror.direction is Direction.REMOTE_TO_LOCAL and (
                mirror.stop is Stop.FAILOVER or mirror.is_restoring
            )
        case Action.ADOPT:
            return mirror.phase is Phase.COMPARING
    return mirror.phase is not Phase.STOPPED or action is Action.DELETE
