"""What an operator can do with a link, a mirror topic or a route: when it is possible, what it does, and how. Pure."""

from collections.abc import Callable, Mapping
from enum import StrEnum, auto
from functools import cache
from typing import NamedTuple

from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.base.printable import command_line
from clusterlink_engine.model import admission, transition_table
from clusterlink_engine.model.link_scope import LinkScope
from clusterlink_engine.model.links import LinkMode
from clusterlink_engine.model.mirrors import Phase, TopicDisposal
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_proto.operations.table import OPERATIONS, Verb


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
    terraform: str = ""
    is_for_operators: bool = False
    command: str = ""


class Suggestion(NamedTuple):
    """Request that advice can suggest. Its command comes from the table of operations.

    Attributes:
        flags: Its options on the command line, with their values.
        is_for_link: Whether it is for all mirror topics of a link, and not for one.
    """

    verb: Verb
    flags: tuple[str, ...] = ()
    is_for_link: bool = False

    @property
    def has_rules(self) -> bool:
        """Whether `admission` can refuse it. For the others, the table of transitions is enough."""
        return self.verb in (Verb.FAILBACK, Verb.RESTORE, Verb.UNDO)

    def refusal(self, scope: LinkScope) -> FailedPreconditionError | None:
        """Ask the rules of the operation about this request for the mirror topics of a scope."""
        return admission.refusal(_request_for_all(self.verb), scope)

    def is_accepted(self, scope: LinkScope) -> bool:
        """Return whether it would change some mirror topics of a scope."""
        return self.refusal(scope) is None and admission.has_effect(_request_for_all(self.verb), scope)

    def command(self, link: str, name: str = "") -> str:
        """Return its command for a link or for one of its mirror topics. Without a name, it is for all of them."""
        words = " ".join([OPERATIONS[self.verb].command, *self.flags])
        if not self.is_for_link:
            return command_line(words, [name], link=link) if name else command_line(words, link=link, all=True)
        first_word, *flags = words.split()
        if first_word == "failover":  # The manual has its link before the flags.
            return command_line(first_word, [link], **dict.fromkeys((flag.removeprefix("--") for flag in flags), True))
        return command_line(words, [link])

    def command_if_accepted(self, scope: LinkScope) -> str:
        """Return its command for all mirror topics of a scope. Empty if that would be refused, or change nothing."""
        return self.command(scope.link.name) if self.is_accepted(scope) else ""


@cache
def _request_for_all(verb: Verb) -> Operation:
    return Operation(kind=verb, is_for_all=True)


FAILBACK = Suggestion(Verb.FAILBACK, is_for_link=True)
UNDO = Suggestion(Verb.UNDO, is_for_link=True)

SUGGESTIONS: Mapping[Remedy, Suggestion] = {
    Remedy.FAILOVER_ALL: Suggestion(Verb.LINK_FAILOVER, ("--dry-run",), is_for_link=True),
    Remedy.FAILBACK: Suggestion(Verb.FAILBACK, ("--dry-run",), is_for_link=True),
    Remedy.PAUSE: Suggestion(Verb.PAUSE),
    Remedy.RESUME: Suggestion(Verb.RESUME),
    Remedy.PROMOTE: Suggestion(Verb.PROMOTE),
    Remedy.FAILOVER: Suggestion(Verb.FAILOVER),
    Remedy.REVERSE: Suggestion(Verb.REVERSE_AND_START),
    Remedy.CANCEL: Suggestion(Verb.CANCEL),
    Remedy.REPAIR: Suggestion(Verb.REPAIR, ("--differences", "recopy")),
    Remedy.TRIM: Suggestion(Verb.REPAIR, ("--differences", "trim")),
    Remedy.UNDO_FAILOVER: Suggestion(Verb.UNDO, ("--dry-run",), is_for_link=True),
    Remedy.REBUILD: Suggestion(Verb.REBUILD),
    Remedy.UNBLOCK_PRODUCERS: Suggestion(Verb.UNBLOCK),
    Remedy.RESTORE: Suggestion(Verb.RESTORE, ("--dry-run",)),
    Remedy.DELETE: Suggestion(Verb.DELETE),
    Remedy.ACKNOWLEDGE: Suggestion(Verb.ACKNOWLEDGE),
}
"""Request of each remedy that is an operation. The others only show something, or concern the settings of a link."""

# The advised repair is possible whenever a rebuild is, so also during a first copy.
_TRIGGERS: Mapping[Remedy, transition_table.Trigger] = {
    Remedy.DELETE: TopicDisposal.KEEP_TOPIC,
    Remedy.REPAIR: Verb.REBUILD,
}

_FAILED_OVER = 'status = "FAILED_OVER"'

_TEXTS: Mapping[Remedy, Advice] = {
    Remedy.CHECK_LINK: Advice("Check the link", "shows what is missing, and the commands that repair it"),
    Remedy.LIST_TASKS: Advice("Show the tasks", "shows all errors of the tasks"),
    Remedy.PAUSE_LINK: Advice("Pause the link", "ends the attempts to reach the source", "paused = true"),
    Remedy.LIST_MIRROR_TOPICS: Advice("Show the mirror topics", "shows which of them are affected"),
    Remedy.FAILOVER_ALL: Advice(
        "Fail over all", "shows what a failover would lose", _FAILED_OVER, is_for_operators=True
    ),
    Remedy.FAILBACK: Advice("Fail back", "shows what a failback would do"),
    Remedy.UNDO_FAILOVER: Advice("Undo the failover", "shows what it takes to mirror again"),
    Remedy.DESCRIBE: Advice("Show the partitions", "shows what each partition waits for"),
    Remedy.VERIFY: Advice("Verify", "compares it with its source"),
    Remedy.FAILOVER: Advice(
        "Fail over", "makes it a normal topic with the records that it has", _FAILED_OVER, is_for_operators=True
    ),
    Remedy.CANCEL: Advice("Cancel", "lets it mirror as before", 'status = "ACTIVE", after this command'),
    Remedy.REBUILD: Advice(
        "Rebuild", "sets aside what only it has, deletes it, and copies it again", 'on_failed = "REBUILD"'
    ),
    Remedy.REPAIR: Advice(
        "Repair", "continues it if that is exact, and otherwise sets aside what only it has, and copies it again"
    ),
    Remedy.TRIM: Advice("Trim", "deletes the records of these partitions up to the end of the range"),
    Remedy.CLEAR_WARNINGS: Advice("Clear warnings", "removes the warnings, and nothing else"),
    Remedy.ACKNOWLEDGE: Advice("Acknowledge", "accepts that these records stay behind"),
    Remedy.RESTORE: Advice("Restore", "shows what a restore would set aside"),
    Remedy.DESCRIBE_ROUTE: Advice("Show the route", "shows its gateways and its switchover"),
    Remedy.CANCEL_SWITCHOVER: Advice("Cancel the switchover", "lets the clients continue on the cluster that they use"),
}

# Commands of the remedies that are not operations, from the names of the link and of the object.
_OTHER_COMMANDS: Mapping[Remedy, Callable[[str, str], str]] = {
    Remedy.CHECK_LINK: lambda link, _: command_line("link check", [link]),
    Remedy.LIST_TASKS: lambda link, _: command_line("link task list", [link]),
    Remedy.PAUSE_LINK: lambda link, _: command_line("link pause", [link]),
    Remedy.LIST_MIRROR_TOPICS: lambda link, _: command_line("mirror list", link=link),
    Remedy.DESCRIBE: lambda link, name: command_line("mirror describe", [name], link=link),
    Remedy.VERIFY: lambda link, name: command_line("verify", [link, name]),
    Remedy.CLEAR_WARNINGS: lambda link, name: command_line("mirror clear-warnings", [name], link=link),
    Remedy.DESCRIBE_ROUTE: lambda _, name: command_line("route describe", [name]),
    Remedy.CANCEL_SWITCHOVER: lambda _, name: command_line("switchover", [name], cancel=True),
}


def advice(action: Remedy, link: str, name: str = "") -> Advice:
    """Describe an action for a link, or for its mirror topic or route with this name."""
    command = SUGGESTIONS[action].command if action in SUGGESTIONS else _OTHER_COMMANDS[action]
    return _TEXTS[action]._replace(command=command(link, name))


def command_for_all(action: Remedy, link: str) -> str:
    """Return the command of an action for all mirror topics of a link. Empty if it could reach those without the problem."""
    if action is Remedy.DESCRIBE:
        return advice(Remedy.LIST_MIRROR_TOPICS, link).command
    is_harmless = action in (Remedy.RESTORE, Remedy.ACKNOWLEDGE, Remedy.UNDO_FAILOVER, Remedy.REPAIR)
    return SUGGESTIONS[action].command(link) if is_harmless else ""


def allowed(
    scope: LinkScope, state: MirrorTopicState, *, has_warnings: bool, may_clear: bool, has_source: bool = True
) -> list[Remedy]:
    """Return the commands that would change the only mirror topic of a scope. They can still fail because of a cluster.

    `may_clear` says whether it has warnings or recent losses, and `has_source` whether its source topic may exist.
    """
    (mirror,) = scope.mirrors
    has_failed = state is MirrorTopicState.FAILED
    may_turn = scope.link.mode is LinkMode.BIDIRECTIONAL
    makes_sense = {
        Remedy.PAUSE: True,
        Remedy.RESUME: True,
        Remedy.PROMOTE: not has_failed,
        Remedy.FAILOVER: not mirror.is_failed_over,
        Remedy.REVERSE: may_turn and not has_failed and mirror.stop is None,
        Remedy.CANCEL: True,
        Remedy.REPAIR: has_failed and has_source,
        Remedy.TRIM: bool(mirror.diverged and mirror.visible_ranges),
        Remedy.UNDO_FAILOVER: mirror.stop is Verb.FAILOVER,
        Remedy.REBUILD: has_failed or has_warnings,
        Remedy.UNBLOCK_PRODUCERS: True,
        Remedy.RESTORE: may_turn,
        Remedy.DELETE: True,
    }
    operations = [remedy for remedy, is_useful in makes_sense.items() if is_useful and _is_accepted(remedy, scope)]
    others = {
        Remedy.CLEAR_WARNINGS: may_clear,
        Remedy.ACKNOWLEDGE: mirror.phase is Phase.STOPPED,
        Remedy.VERIFY: mirror.phase is Phase.ACTIVE,
    }
    return operations + [remedy for remedy, is_allowed in others.items() if is_allowed]


def _is_accepted(remedy: Remedy, scope: LinkScope) -> bool:
    suggestion = SUGGESTIONS[remedy]
    trigger = _TRIGGERS.get(remedy, suggestion.verb)
    makes_drill_real = suggestion.verb is Verb.FAILOVER and scope.mirrors[0].is_in_drill
    if not (makes_drill_real or transition_table.changes(scope.mirrors[0], trigger)):
        return False
    return not suggestion.has_rules or suggestion.refusal(scope) is None
