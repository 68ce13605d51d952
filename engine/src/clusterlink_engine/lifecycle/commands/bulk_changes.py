"""Change many mirror topics with one command. Each topic gets the command for single mirror topics."""

import asyncio
import logging
from collections.abc import Awaitable, Sequence
from dataclasses import dataclass
from enum import StrEnum

from clusterlink_engine.aio import CallerTurns, Tasks
from clusterlink_engine.errors import ClusterlinkError, InvalidArgumentError, NotFoundError, UnfinishedError
from clusterlink_engine.lifecycle.commands.mirror_topics import MirrorTopics
from clusterlink_engine.lifecycle.commands.stopping import StopCommands
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.model.resources import Direction, MirrorTopic, Phase, TopicDisposal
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


_REVERSALS = (Action.REVERSE_AND_START, Action.REVERSE_AND_PAUSE)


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
        direction: Direction after a reversal. See `StopCommands.reverse`.
    """

    action: Action
    link: str = ""
    names: Sequence[str] = ()
    is_for_all: bool = False
    disposal: TopicDisposal | None = None
    validate_only: bool = False
    direction: Direction | None = None


@dataclass(frozen=True, slots=True)
class Outcome:
    """Result of a command for one mirror topic.

    Attributes:
        name: Name of the mirror topic.
        mirror: Its current record. None if it does not exist any more.
        error: Reason why it was not changed. None if the command succeeded.
    """

    name: str
    mirror: MirrorTopic | None
    error: ClusterlinkError | None


class BulkChanges:
    """Commands for many mirror topics. A mirror topic whose command fails or hangs does not affect the others."""

    def __init__(
        self,
        state: StateStore,
        mirror_topics: MirrorTopics,
        stop_commands: StopCommands,
        lags: Lags,
        turns: CallerTurns,
        tasks: Tasks,
    ) -> None:
        """Configure the commands. `tasks` continue the commands that take longer than the caller waits."""
        self._state = state
        self._mirror_topics = mirror_topics
        self._stop_commands = stop_commands
        self._lags = lags
        self._turns = turns
        self._tasks = tasks

    async def run(self, change: Change) -> list[Outcome]:
        """Run a command for many mirror topics, and return the result of each one in the order of the names.

        Raises:
            InvalidArgumentError: The command is incomplete or contradictory. Nothing was changed.
            NotFoundError: The link does not exist. Nothing was changed.
        """
        names = self._names(change)
        if change.action is Action.FAILOVER:
            await self._lags.look([self._state.mirrors[name] for name in names if name in self._state.mirrors])
        errors: dict[str, ClusterlinkError | None] = {}
        late: set[str] = set()

        async def run_one(name: str) -> None:
            errors[name] = error = await self._run_one(change, name)
            if error is not None and name in late:
                log.warning("%s of mirror topic %s failed: %s", change.action, name, error)

        running: list[asyncio.Task[None]] = []
        # A failover must not wait for the long lists of other callers.
        async with self._turns if change.validate_only else CallerTurns() as turns:
            for name in names:
                await turns.share()
                try:
                    self._state.mirror(name, change.link)
                except NotFoundError as error:
                    errors[name] = error
                    continue
                running.append(self._tasks.start(f"{change.action} {name}", run_one(name)))
                if len(running) % _AT_ONCE == 0:
                    await asyncio.sleep(0)
        if running:
            await asyncio.wait(running, timeout=_RESPONSE_SECONDS)
        late.update(name for name in names if name not in errors)
        unfinished = UnfinishedError(
            f"This takes longer than {_RESPONSE_SECONDS:g} s. The engine continues; look at the state of the mirror topic."
        )
        return [Outcome(name, self._state.mirrors.get(name), errors.get(name, unfinished)) for name in names]

    def _names(self, change: Change) -> list[str]:
        """Return the names of the mirror topics to change."""
        if (change.disposal is None) == (change.action is Action.DELETE):
            raise InvalidArgumentError(
                "`topic_disposal` is required for DELETE, and not allowed for other actions.", field="topic_disposal"
            )
        if change.direction is not None and change.action not in _REVERSALS:
            raise InvalidArgumentError("`direction` is only allowed for reversals.", field="direction")
        if change.is_for_all:
            if change.names or not change.link:
                raise InvalidArgumentError("`all` needs `link`, and does not allow `names`.", field="all")
            self._state.link(change.link, "link")
            return [mirror.name for mirror in self._mirror_topics.list(change.link) if _applies(change.action, mirror)]
        if not change.names:
            raise InvalidArgumentError("`names` is empty; name mirror topics, or set `link` and `all`.", field="names")
        return list(dict.fromkeys(change.names))

    async def _run_one(self, change: Change, name: str) -> ClusterlinkError | None:
        """Run the command for one mirror topic, and return its error."""
        try:
            await self._command(change, name)
        except ClusterlinkError as error:
            return error
        except Exception:
            log.exception("unexpected error in %s of mirror topic %s", change.action, name)
            return ClusterlinkError("Unexpected error in the engine; see its log for details.")
        return None

    def _command(self, change: Change, name: str) -> Awaitable[object]:
        topics, stops, only = self._mirror_topics, self._stop_commands, change.validate_only
        match change.action:
            case Action.PAUSE:
                return topics.pause(name, change.link, validate_only=only)
            case Action.RESUME:
                return topics.resume(name, change.link, validate_only=only)
            case Action.PROMOTE:
                return stops.promote(name, change.link, validate_only=only)
            case Action.FAILOVER:
                return stops.failover(name, change.link, validate_only=only)
            case Action.REVERSE_AND_START | Action.REVERSE_AND_PAUSE:
                paused = change.action is Action.REVERSE_AND_PAUSE
                return stops.reverse(name, change.link, paused=paused, to=change.direction, validate_only=only)
            case Action.CANCEL:
                return stops.cancel_promote(name, change.link, validate_only=only)
            case Action.DELETE:
                disposal = change.disposal or TopicDisposal.KEEP_TOPIC
                return topics.delete(name, change.link, disposal, validate_only=only)


def _applies(action: Action, mirror: MirrorTopic) -> bool:
    """Return whether an action for all mirror topics of a link includes this one."""
    if action is Action.CANCEL:
        return mirror.phase is Phase.PROMOTING
    return mirror.phase is not Phase.STOPPED or action is Action.DELETE
