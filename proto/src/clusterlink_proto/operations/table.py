"""One row for each operation: its names, scope, options and role, what it can destroy, and its planner."""

from collections.abc import Mapping
from enum import StrEnum, auto
from typing import NamedTuple

from clusterlink_proto.operations import options as o
from clusterlink_proto.operations.options import Clients, Option


class Verb(StrEnum):
    """What a user asks for. The values are stored, and are those of MirrorTopicAction and Operation.kind in the API."""

    LINK_FAILOVER = "LINK_FAILOVER"
    FAILBACK = "FAILBACK"
    PAUSE = "PAUSE"
    RESUME = "RESUME"
    PROMOTE = "PROMOTE"
    FAILOVER = "FAILOVER"
    REVERSE_AND_START = "REVERSE_AND_START"
    REVERSE_AND_PAUSE = "REVERSE_AND_PAUSE"
    CANCEL = "CANCEL"
    DELETE = "DELETE"
    UNBLOCK = "UNBLOCK_PRODUCERS"
    RESTORE = "TRUNCATE_AND_RESTORE"
    ACKNOWLEDGE = "ACKNOWLEDGE"
    UNDO = "UNDO_FAILOVER"
    REPAIR = "REPAIR"
    REBUILD = "REBUILD"
    ADOPT = "ADOPT"
    REPLAY = "REPLAY"

    @property
    def is_reverse(self) -> bool:
        """Whether it swaps source and mirror without a copy."""
        return self in (Verb.REVERSE_AND_START, Verb.REVERSE_AND_PAUSE)

    @property
    def is_stop(self) -> bool:
        """Whether it ends the mirroring in the present direction."""
        return self.is_reverse or self in (Verb.PROMOTE, Verb.FAILOVER)


class Planning(StrEnum):
    """Planner of an operation in the engine."""

    NONE = auto()
    """One call does all of it."""
    TOPICS = auto()
    ADOPTION = auto()
    LINK_FAILOVER = auto()
    FAILBACK = auto()
    REPLAY = auto()


class OperationSpec(NamedTuple):
    """Row of the table.

    Attributes:
        command: Its words on the command line.
        noun: Its name at the start of a sentence.
        done: What its mirror topics are afterwards, as a past participle.
        summary: Imperative sentence for the help, the reference and Terraform's documentation.
        history: Sentence of the history.
        label: Its button in the console, if that is not `noun`.
        action: Its action in Terraform, if it has one.
        details: Further sentences for the help, the reference and Terraform's documentation.
        effect: Sentences of its preview.
        of_all: Mirror topics of a link to which it applies if none is named. Empty if they must be named.
        is_for_link: Whether it is for a whole link, with its routes.
        differences: Default of that option, if it has it.
        admin_differences: Values of that option that need the role admin.
        destroys: What it can delete. Last copies are set aside first, unless the request gives them up.
        needs_preview: Whether it deletes a topic only if a confirmed preview or `differences` says so.
        is_final: Whether it is hard to undo.
        is_stored: Whether it is stored while it has topics left to start, so that the next engine leader continues it.
        timeout: Time for which Terraform's action waits by default.
    """

    verb: Verb
    command: str
    noun: str
    done: str
    summary: str
    history: str
    label: str = ""
    action: str = ""
    details: str = ""
    effect: str = ""
    of_all: str = "mirror topics"
    is_for_link: bool = False
    options: tuple[Option, ...] = ()
    differences: str = ""
    needs_admin: bool = False
    admin_differences: tuple[str, ...] = ("trim",)
    destroys: str = ""
    needs_preview: bool = False
    is_final: bool = False
    planning: Planning = Planning.TOPICS
    is_stored: bool = False
    timeout: str = "1h"

    @property
    def help(self) -> str:
        """Its summary as a part of a list."""
        return self.summary[0].lower() + self.summary[1:-1]

    @property
    def description(self) -> str:
        """Its summary with the details."""
        return f"{self.summary} {self.details}".rstrip()

    @property
    def makes_mirrors(self) -> bool:
        """Whether it compares existing topics with their sources, and makes them mirrors again."""
        return o.DIFFERENCES in self.options

    def offered(self, client: Clients) -> list[Option]:
        """Return its options in a client."""
        return [option for option in self.options if client in option.clients]

    def text_of(self, option: Option) -> str:
        """Return the description of one of its options, with the default and the role."""
        if option is o.DIFFERENCES:
            return f"{option.text} The default is `{self.differences}`."
        return f"{option.text} It needs the role admin." if option.needs_admin else option.text


_WAITS = (o.TOGETHER, o.QUIET_FOR, o.IGNORE_GROUPS, o.WAIT_FOR_COPY)
_IN_PLACE = (o.DIFFERENCES, o.DISCARD)

_REVERSE = OperationSpec(
    Verb.REVERSE_AND_START,
    "mirror reverse-and-start",
    "Reverse",
    "reversed",
    "Swap source and mirror as soon as both are equal.",
    "Started to reverse the direction.",
    action="clusterlink_reverse",
    details="It interrupts the producers of the source topics, which must write to the other cluster afterwards. Nothing is "
    "copied again. The link must be `BIDIRECTIONAL`.",
    effect="When the consumer groups have finished, the engine blocks the producers of the source topics, waits until "
    "both topics are equal, and swaps source and mirror. No records are lost if you stop the producers first.",
    options=(*_WAITS, o.DIRECTION, o.IGNORE_TRANSACTIONS, o.BLOCK_PRODUCERS._replace(clients=Clients(0))),
    is_final=True,
    timeout="10m",
)

_ROWS = (
    OperationSpec(
        Verb.LINK_FAILOVER,
        "failover",
        "Failover",
        "failed over",
        "Go on without the remote cluster: all routes and topics of a link.",
        "Started a failover.",
        action="clusterlink_failover",
        details="It fails them over to the local cluster. Records that the mirror topics lack stay behind.",
        is_for_link=True,
        options=(o.DRILL, o.DEAD_GATEWAYS, o.SKIP_OFFSETS),
        is_final=True,
        planning=Planning.LINK_FAILOVER,
        timeout="5m",
    ),
    OperationSpec(
        Verb.FAILBACK,
        "failback",
        "Failback",
        "failed back",
        "Return to the remote cluster after a failover.",
        "Started a failback.",
        action="clusterlink_failback",
        details="It makes the former sources of a link mirrors, waits until they have caught up, and moves routes and topics "
        "back. Records that only the remote cluster has are set aside. It stops while clients without a gateway run, and "
        "names them.",
        is_for_link=True,
        options=(*_IN_PLACE, o.UNATTENDED, o.ACCEPT_RISKS, o.IGNORE_TRANSACTIONS, o.IGNORE_GROUPS, o.QUIET_FOR),
        differences="recopy",
        destroys="former source topics that differ",
        is_final=True,
        planning=Planning.FAILBACK,
        is_stored=True,
    ),
    OperationSpec(
        Verb.UNDO,
        "failover --undo",
        "Undo of the failover",
        "mirrored again",
        "End a drill, or take a failover back: the topics become mirrors again.",
        "Started to undo the failover.",
        action="clusterlink_undo_failover",
        details="What was written to them is set aside. It is refused while applications or a route use them.",
        effect="The topics become mirrors again, and their sources are only read.",
        of_all="mirror topics that were failed over",
        options=_IN_PLACE,
        differences="recopy",
        destroys="topics that were failed over and differ",
        needs_preview=True,
        is_stored=True,
    ),
    OperationSpec(
        Verb.REPLAY,
        "replay",
        "Replay",
        "replayed",
        "Give applications the records that a failover has lost.",
        "Replayed the records that a failover had lost.",
        action="clusterlink_replay",
        details="It appends the records that are set aside to the topics that applications use now. Each is "
        "written once, also if you repeat it. Records of transactions are left out unless you name their topic.",
        of_all="mirror topics that have lost records",
        is_final=True,
        planning=Planning.REPLAY,
        is_stored=True,
    ),
    OperationSpec(
        Verb.PAUSE,
        "mirror pause",
        "Pause",
        "paused",
        "Pause mirror topics.",
        "Paused the mirror topic.",
        effect="Copying stops until you resume it.",
        planning=Planning.NONE,
    ),
    OperationSpec(
        Verb.RESUME,
        "mirror resume",
        "Resume",
        "resumed",
        "Resume paused mirror topics.",
        "Resumed the mirror topic.",
        effect="Copying continues where it stopped.",
        planning=Planning.NONE,
    ),
    OperationSpec(
        Verb.PROMOTE,
        "mirror promote",
        "Promote",
        "promoted",
        "End mirroring without a loss.",
        "Started a promote.",
        action="clusterlink_promote",
        details="Mirror topics become normal topics as soon as they have all records of their sources, and the consumer "
        "groups there have processed them. Later records of the sources stay behind.",
        effect="The topics become normal topics as soon as they have all records of their sources, and the consumer groups "
        "there have processed them. First stop the producers of the sources.",
        options=(*_WAITS, o.BLOCK_PRODUCERS, o.FORCE),
        is_final=True,
        timeout="10m",
    ),
    OperationSpec(
        Verb.FAILOVER,
        "mirror failover",
        "Failover",
        "failed over",
        "End mirroring now, even if records are missing.",
        "Started a failover.",
        label="Fail over",
        action="clusterlink_failover",
        details="Mirror topics become normal topics, whatever the state of their sources.",
        effect="The topics become normal topics now, with the records that they have.",
        options=(o.DRILL, o.SKIP_OFFSETS),
        is_final=True,
        timeout="5m",
    ),
    _REVERSE,
    _REVERSE._replace(
        verb=Verb.REVERSE_AND_PAUSE,
        command="mirror reverse-and-pause",
        label="Reverse and pause",
        summary="Swap source and mirror, and start the new mirrors paused.",
    ),
    OperationSpec(
        Verb.CANCEL,
        "mirror promote --cancel",
        "Cancellation",
        "mirrored as before",
        "Cancel promotes or reverses that are still waiting.",
        "Cancelled the promote or reverse.",
        of_all="mirror topics that wait",
        planning=Planning.NONE,
    ),
    OperationSpec(
        Verb.UNBLOCK,
        "mirror unblock-producers",
        "Unblocking",
        "unblocked",
        "Let producers write to the former source again.",
        "Let producers write to the former source again.",
        label="Unblock producers",
        action="clusterlink_unblock_producers",
        details="It lifts the block that a promote has left. What they write there is not mirrored.",
        effect="Producers can write to the former sources again. These records are not mirrored.",
        of_all="stopped mirror topics with blocked producers",
        timeout="2m",
    ),
    OperationSpec(
        Verb.ACKNOWLEDGE,
        "mirror acknowledge",
        "Acknowledgement",
        "acknowledged",
        "Accept that former sources have records that are not here.",
        "Acknowledged the records that only the former source has.",
        label="Acknowledge",
        effect="You accept that these records stay at the former source. No topic changes.",
        of_all="stopped mirror topics",
        planning=Planning.NONE,
    ),
    OperationSpec(
        Verb.DELETE,
        "mirror delete",
        "Deletion",
        "deleted",
        "Stop managing mirror topics.",
        "Deleted the mirror topic.",
        label="Delete",
        details="By default, the topics keep the records that have arrived, unless they are still being created or seeded.",
        effect="The engine does not copy these topics any more and forgets them.",
        options=(o.TOPIC_DISPOSAL, o.FORCE._replace(clients=Clients.COMMAND_LINE)),
        needs_admin=True,
        destroys="incomplete first copies, and the topics if the request says so",
        is_final=True,
        planning=Planning.NONE,
    ),
    OperationSpec(
        Verb.RESTORE,
        "mirror truncate-and-restore",
        "Restore",
        "restored",
        "Turn the former sources of stopped mirror topics into their mirrors.",
        "Started to restore the former source as a mirror.",
        action="clusterlink_truncate_and_restore",
        details="Records that only a former source has are set aside. No consumer group may be active on it. The link must "
        "be `BIDIRECTIONAL`.",
        effect="The former source topics become mirrors of the current topics. Stop all clients of the former source topics "
        "first.",
        of_all="stopped mirror topics",
        options=(o.START_OFFSET, *_IN_PLACE, o.IGNORE_TRANSACTIONS, o.DIRECTION._replace(clients=Clients.TERRAFORM)),
        differences="recopy",
        destroys="former source topics that differ",
        is_final=True,
        is_stored=True,
    ),
    OperationSpec(
        Verb.REPAIR,
        "mirror repair",
        "Repair",
        "repaired",
        "Continue the failed partitions of mirror topics where they end.",
        "Repaired the mirror topic.",
        action="clusterlink_repair",
        details="With the differences `recopy`, a topic that cannot continue is rebuilt. That needs the role admin.",
        effect="The failed partitions continue. Unless a topic is copied again, the others are left alone.",
        of_all="failed mirror topics",
        options=_IN_PLACE,
        differences="refuse",
        admin_differences=("trim", "recopy"),
        destroys="partitions or topics that differ, if the request says so",
        is_stored=True,
    ),
    OperationSpec(
        Verb.REBUILD,
        "mirror rebuild",
        "Rebuild",
        "rebuilt",
        "Copy a mirror topic again that is FAILED or DEGRADED, or lacks older records.",
        "Rebuilt the mirror topic.",
        details="Its topic is deleted. Records that its source lacks are set aside.",
        of_all="",
        options=(o.DISCARD,),
        needs_admin=True,
        destroys="the mirror",
        is_final=True,
        planning=Planning.NONE,
    ),
    OperationSpec(
        Verb.ADOPT,
        "mirror adopt",
        "Adoption",
        "adopted",
        "Make existing local topics mirror topics.",
        "Started to adopt the topic.",
        action="clusterlink_adopt",
        details="They must have the records of their sources at the same offsets.",
        effect="The topics become mirror topics if they have the records of their sources.",
        of_all="local topics that its filters select, and that are not mirror topics",
        needs_admin=True,
        planning=Planning.ADOPTION,
    ),
)

OPERATIONS: Mapping[Verb, OperationSpec] = {row.verb: row for row in _ROWS}
