"""What an operator can do with a link, a mirror topic or a route: when it is possible, what it does, and how. Pure."""

from collections.abc import Mapping
from enum import StrEnum, auto
from typing import NamedTuple

from clusterlink_engine.model import transitions
from clusterlink_engine.model.links import Link, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, Stop
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.model.transitions import Command
from clusterlink_engine.printable import command_line
from clusterlink_proto import v1


class Action(StrEnum):
    """Code of an action in the API."""

    @staticmethod
    def _generate_next_value_(name: str, *_: object, **__: object) -> str:
        return name

    CHECK_LINK = auto()
    PAUSE_LINK = auto()
    LIST_TASKS = auto()
    LIST_MIRROR_TOPICS = auto()
    FAILOVER_ALL = auto()
    DESCRIBE = auto()
    VERIFY = auto()
    PAUSE = auto()
    RESUME = auto()
    PROMOTE = auto()
    FAILOVER = auto()
    REVERSE = auto()
    CANCEL = auto()
    REBUILD = auto()
    CLEAR_WARNINGS = auto()
    UNBLOCK_PRODUCERS = auto()
    RESTORE = auto()
    ACKNOWLEDGE = auto()
    DELETE = auto()
    DESCRIBE_ROUTE = auto()
    CANCEL_SWITCHOVER = auto()


class _Text(NamedTuple):
    label: str
    effect: str
    words: str
    terraform: str = ""


_OF_LINKS: Mapping[Action, _Text] = {
    Action.CHECK_LINK: _Text("Check the link", "shows what is missing, and the commands that repair it", "link check"),
    Action.LIST_TASKS: _Text("Show the tasks", "shows all errors of the tasks", "link task list"),
    Action.PAUSE_LINK: _Text("Pause the link", "ends the attempts to reach the source", "link pause", "paused = true"),
}
_OF_TOPICS: Mapping[Action, _Text] = {
    Action.DESCRIBE: _Text("Show the partitions", "shows what each partition waits for", "mirror describe"),
    Action.FAILOVER: _Text(
        "Fail over", "makes it a normal topic with the records that it has", "mirror failover", 'status = "FAILED_OVER"'
    ),
    Action.CANCEL: _Text("Cancel", "lets it mirror as before", "mirror promote --cancel", 'status = "ACTIVE"'),
    Action.REBUILD: _Text(
        "Rebuild", "deletes the topic with its data, and copies it again", "mirror rebuild", 'on_failed = "REBUILD"'
    ),
    Action.CLEAR_WARNINGS: _Text("Clear warnings", "removes the warnings, and nothing else", "mirror clear-warnings"),
    Action.ACKNOWLEDGE: _Text("Acknowledge", "accepts that these records stay behind", "mirror acknowledge"),
    Action.RESTORE: _Text(
        "Restore",
        "saves these records, and makes the former source a mirror",
        "mirror truncate-and-restore --save-to discarded",
    ),
}


def advice(action: Action, link: str, name: str = "") -> v1.Advice:
    """Describe an action for a link, or for its mirror topic or route with this name."""
    if action is Action.FAILOVER_ALL:
        text = _Text("Fail over all", "shows what a failover would lose", "", 'status = "FAILED_OVER"')
        command = command_line("mirror failover", link=link, all=True, dry_run=True)
    elif action is Action.LIST_MIRROR_TOPICS:
        text = _Text("Show the mirror topics", "shows which of them are affected", "")
        command = command_line("mirror list", link=link)
    elif action is Action.VERIFY:
        text = _Text("Verify", "compares it with its source", "")
        command = command_line("verify", [link, name])
    elif action is Action.DESCRIBE_ROUTE:
        text = _Text("Show the route", "shows its gateways and its switchover", "")
        command = command_line("route describe", [name])
    elif action is Action.CANCEL_SWITCHOVER:
        text = _Text("Cancel the switchover", "lets the clients continue on the cluster that they use", "")
        command = command_line("switchover", [name], cancel=True)
    elif text_of_link := _OF_LINKS.get(action):
        text, command = text_of_link, command_line(text_of_link.words, [link])
    else:
        text = _OF_TOPICS[action]
        command = command_line(text.words, [name], link=link)
    return v1.Advice(code=action, label=text.label, effect=text.effect, command=command, terraform=text.terraform)


def allowed(
    mirror: MirrorTopic, link: Link, state: MirrorTopicState, *, has_warnings: bool, may_clear: bool
) -> list[Action]:
    """Return the commands that would change a mirror topic now. They can still fail because of a cluster.

    `may_clear` says whether it has warnings or recent losses.
    """
    has_failed, may_turn = state is MirrorTopicState.FAILED, link.mode is LinkMode.BIDIRECTIONAL
    is_stopped = mirror.phase is Phase.STOPPED
    candidates = (
        (Action.PAUSE, Command.PAUSE, True),
        (Action.RESUME, Command.RESUME, True),
        (Action.PROMOTE, Command.PROMOTE, not has_failed),
        (Action.FAILOVER, Command.FAILOVER, mirror.stop is not Stop.FAILOVER),
        (Action.REVERSE, Command.REVERSE_AND_START, may_turn and not has_failed and mirror.stop is None),
        (Action.CANCEL, Command.CANCEL, True),
        (Action.REBUILD, Command.REBUILD, has_failed or has_warnings),
        (Action.UNBLOCK_PRODUCERS, Command.UNBLOCK, True),
        (Action.RESTORE, Command.RESTORE, may_turn),
        (Action.DELETE, Command.KEEP_TOPIC, True),
    )
    found = [action for action, command, applies in candidates if applies and transitions.changes(mirror, command)]
    found += [Action.CLEAR_WARNINGS] * may_clear + [Action.ACKNOWLEDGE] * is_stopped
    return found + [Action.VERIFY] * (mirror.phase is Phase.ACTIVE)
