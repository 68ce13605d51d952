"""What an operator can do with a link, a mirror topic or a route: when it is possible, what it does, and how. Pure."""

from collections.abc import Mapping
from enum import StrEnum, auto
from typing import NamedTuple

from clusterlink_engine.base.printable import command_line
from clusterlink_engine.model import transition_table
from clusterlink_engine.model.links import Link, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, TopicDisposal
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.model.topic_settings import has_policy
from clusterlink_proto.operations.table import Verb


class Remedy(StrEnum):
    """Code of an action in the API."""

    @staticmethod
    def _generate_next_value_(name: str, *_: object, **__: object) -> str:
        return name

    CHECK_LINK = auto()
    PAUSE_LINK = auto()
    LIST_TASKS = auto()
    LIST_MIRROR_TOPICS = auto()
    FAILOVER_ALL = auto()
    FAILBACK = auto()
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
    UNDO_FAILOVER = auto()
    REPAIR = auto()
    TRIM = auto()
    ACKNOWLEDGE = auto()
    DELETE = auto()
    DESCRIBE_ROUTE = auto()
    CANCEL_SWITCHOVER = auto()


class Advice(NamedTuple):
    """Texts of an action. See the message of this name in the API."""

    label: str
    effect: str
    command: str
    terraform: str = ""
    is_for_operators: bool = False


_FAILED_OVER = 'status = "FAILED_OVER"'

# The tables have only the first words of each command.
_OF_LINKS: Mapping[Remedy, Advice] = {
    Remedy.CHECK_LINK: Advice("Check the link", "shows what is missing, and the commands that repair it", "link check"),
    Remedy.FAILBACK: Advice("Fail back", "shows what a failback would do", "failback --dry-run"),
    Remedy.LIST_TASKS: Advice("Show the tasks", "shows all errors of the tasks", "link task list"),
    Remedy.PAUSE_LINK: Advice("Pause the link", "ends the attempts to reach the source", "link pause", "paused = true"),
}
_OF_TOPICS: Mapping[Remedy, Advice] = {
    Remedy.DESCRIBE: Advice("Show the partitions", "shows what each partition waits for", "mirror describe"),
    Remedy.FAILOVER: Advice(
        "Fail over",
        "makes it a normal topic with the records that it has",
        "mirror failover",
        _FAILED_OVER,
        is_for_operators=True,
    ),
    Remedy.CANCEL: Advice(
        "Cancel", "lets it mirror as before", "mirror promote --cancel", 'status = "ACTIVE", after this command'
    ),
    Remedy.REBUILD: Advice(
        "Rebuild",
        "sets aside what only it has, deletes it, and copies it again",
        "mirror rebuild",
        'on_failed = "REBUILD"',
    ),
    Remedy.REPAIR: Advice(
        "Repair",
        "continues the failed partitions, and deletes nothing",
        "mirror repair --keep-diverged",
        'on_failed = "REPAIR"',
    ),
    Remedy.TRIM: Advice(
        "Trim", "deletes the records of these partitions up to the end of the range", "mirror repair --trim"
    ),
    Remedy.CLEAR_WARNINGS: Advice("Clear warnings", "removes the warnings, and nothing else", "mirror clear-warnings"),
    Remedy.ACKNOWLEDGE: Advice("Acknowledge", "accepts that these records stay behind", "mirror acknowledge"),
    Remedy.RESTORE: Advice(
        "Restore",
        "saves these records, and shows what a restore would set aside",
        "mirror truncate-and-restore --dry-run --save-to saved",
    ),
}


def advice(action: Remedy, link: str, name: str = "") -> Advice:
    """Describe an action for a link, or for its mirror topic or route with this name."""
    if action is Remedy.FAILOVER_ALL:
        command = command_line("failover", [link], dry_run=True)
        return Advice("Fail over all", "shows what a failover would lose", command, _FAILED_OVER, is_for_operators=True)
    if action is Remedy.UNDO_FAILOVER:
        command = command_line("failover", [link], undo=True, keep_diverged=True, dry_run=True)
        return Advice("Undo the failover", "shows what it takes to mirror again after a drill", command)
    if action is Remedy.LIST_MIRROR_TOPICS:
        return Advice(
            "Show the mirror topics", "shows which of them are affected", command_line("mirror list", link=link)
        )
    if action is Remedy.VERIFY:
        return Advice("Verify", "compares it with its source", command_line("verify", [link, name]))
    if action is Remedy.DESCRIBE_ROUTE:
        return Advice("Show the route", "shows its gateways and its switchover", command_line("route describe", [name]))
    if action is Remedy.CANCEL_SWITCHOVER:
        command = command_line("switchover", [name], cancel=True)
        return Advice("Cancel the switchover", "lets the clients continue on the cluster that they use", command)
    text = _OF_LINKS.get(action) or _OF_TOPICS[action]
    command = (
        command_line(text.command, [link]) if action in _OF_LINKS else command_line(text.command, [name], link=link)
    )
    return text._replace(command=command)


def command_for_all(action: Remedy, link: str) -> str:
    """Return the command of an action for all mirror topics of a link. Empty if it could reach those without the problem."""
    if action is Remedy.DESCRIBE:
        return advice(Remedy.LIST_MIRROR_TOPICS, link).command
    if action is Remedy.UNDO_FAILOVER:
        return advice(action, link).command
    is_harmless = action in (Remedy.RESTORE, Remedy.ACKNOWLEDGE)
    return command_line(_OF_TOPICS[action].command, link=link, all=True) if is_harmless else ""


def allowed(
    mirror: MirrorTopic, link: Link, state: MirrorTopicState, *, has_warnings: bool, may_clear: bool
) -> list[Remedy]:
    """Return the commands that would change a mirror topic now. They can still fail because of a cluster.

    `may_clear` says whether it has warnings or recent losses.
    """
    has_failed, may_turn = state is MirrorTopicState.FAILED, link.mode is LinkMode.BIDIRECTIONAL
    is_stopped = mirror.phase is Phase.STOPPED
    candidates = (
        (Remedy.PAUSE, Verb.PAUSE, True),
        (Remedy.RESUME, Verb.RESUME, True),
        (Remedy.PROMOTE, Verb.PROMOTE, not has_failed),
        (Remedy.FAILOVER, Verb.FAILOVER, mirror.stop is not Verb.FAILOVER),
        (Remedy.REVERSE, Verb.REVERSE_AND_START, may_turn and not has_failed and mirror.stop is None),
        (Remedy.CANCEL, Verb.CANCEL, True),
        (Remedy.REPAIR, Verb.REPAIR, has_failed and not has_policy(mirror.desired, "compact")),
        (Remedy.TRIM, Verb.REPAIR, bool(mirror.diverged and mirror.visible_ranges)),
        (Remedy.UNDO_FAILOVER, Verb.UNDO, mirror.stop is Verb.FAILOVER),
        (Remedy.REBUILD, Verb.REBUILD, has_failed or has_warnings),
        (Remedy.UNBLOCK_PRODUCERS, Verb.UNBLOCK, True),
        (Remedy.RESTORE, Verb.RESTORE, may_turn),
        (Remedy.DELETE, TopicDisposal.KEEP_TOPIC, True),
    )
    found = [action for action, command, applies in candidates if applies and transition_table.changes(mirror, command)]
    further = {
        Remedy.CLEAR_WARNINGS: may_clear,
        Remedy.ACKNOWLEDGE: is_stopped,
        Remedy.VERIFY: mirror.phase is Phase.ACTIVE,
    }
    return found + [remedy for remedy, is_allowed in further.items() if is_allowed]
