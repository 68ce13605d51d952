"""Options of operations. Each becomes a flag, an attribute of Terraform's actions, and a field of the console."""

from collections.abc import Mapping
from enum import Flag, StrEnum, auto
from typing import NamedTuple


class OptionType(StrEnum):
    """Type of an option's value."""

    FLAG = auto()
    DURATION = auto()
    """Milliseconds in the API. Users write it with a unit."""
    COUNT = auto()
    OFFSET = auto()
    CHOICE = auto()
    NAMES = auto()


class Clients(Flag):
    """Clients that offer an option. The API always has it."""

    COMMAND_LINE = auto()
    TERRAFORM = auto()
    CONSOLE = auto()
    ALL = COMMAND_LINE | TERRAFORM | CONSOLE


class Option(NamedTuple):
    """Choice of a user for an operation.

    Attributes:
        name: Its name in Terraform and the console. The flag has hyphens instead of underscores.
        text: Imperative sentences for the help and the reference.
        label: Its label in the console.
        history: Sentence of the history if it is set.
        choices: Values of a CHOICE, with their labels in the console.
        is_rare: Whether the console folds it away.
        api_name: Its field in the requests of the API, if that is not `name`.
    """

    name: str
    text: str
    label: str = ""
    history: str = ""
    type: OptionType = OptionType.FLAG
    choices: tuple[tuple[str, str], ...] = ()
    clients: Clients = Clients.ALL
    needs_admin: bool = False
    is_rare: bool = True
    api_name: str = ""

    @property
    def field(self) -> str:
        """Its field in the requests of the API."""
        return self.api_name or self.name

    @property
    def flag(self) -> str:
        """Its flag. One for names is repeated, so it is in the singular."""
        name = self.name.removesuffix("s") if self.type is OptionType.NAMES else self.name
        return f"--{name.replace('_', '-')}"

    @property
    def values(self) -> list[str]:
        """Values of a CHOICE."""
        return [value for value, _ in self.choices]


MAX_QUIET_MS = 24 * 3600 * 1000

_SCRIPTS = Clients.COMMAND_LINE | Clients.TERRAFORM

TOGETHER = Option(
    "together",
    "Change all these mirror topics at one moment, or none. They must have the same direction.",
    "Change all topics at one moment, or none",
    "All mirror topics stop together, or none.",
    is_rare=False,
)
QUIET_FOR = Option(
    "quiet_for",
    "Wait until nothing has been written to the source for this time, such as `30s` or `2m`. Choose more than the longest "
    "pause of its producers.",
    "Wait until the source is quiet for",
    "The source has to be quiet first.",
    OptionType.DURATION,
    api_name="quiet_for_ms",
)
BLOCK_PRODUCERS = Option(
    "block_producers",
    "Block the producers of the source until you unblock them, so that no record stays behind. This needs ALTER_CONFIGS "
    "and WRITE on the source topic.",
    "Block the producers of the source until you unblock them",
    "Producers at the source are blocked.",
    is_rare=False,
)
IGNORE_GROUPS = Option(
    "ignore_groups",
    "Do not wait for consumer groups that still work at the source, or whose offsets cannot be copied. They process "
    "records again when they move.",
    "Do not wait for consumer groups",
    "Consumer groups are not waited for.",
)
WAIT_FOR_COPY = Option(
    "wait_for_copy",
    "Wait for a first copy that is not complete, instead of refusing. Terraform always waits.",
    "Wait for the first copy",
    clients=Clients.COMMAND_LINE | Clients.CONSOLE,
)
FORCE = Option(
    "force",
    "Go on although gateways of a route use the topics.",
    "Go on although gateways use the topics",
    "Its gateways may still run.",
)
DIRECTION = Option(
    "direction",
    "Lead to this direction: with `LOCAL_TO_REMOTE` the local topic is the source, and with `REMOTE_TO_LOCAL` the remote "
    "one. The default of a reverse is `LOCAL_TO_REMOTE`. Mirror topics that have it already stay as they are, so the "
    "command can be repeated.",
    "New source",
    type=OptionType.CHOICE,
    choices=(("LOCAL_TO_REMOTE", "The local topic"), ("REMOTE_TO_LOCAL", "The remote topic")),
    is_rare=False,
)
IGNORE_TRANSACTIONS = Option(
    "ignore_transactions",
    "Go on although the engine may not describe all transactional ids, so that it cannot wait for open transactions. If "
    "such a transaction ends later, the new mirror fails.",
    "Go on if the engine cannot see open transactions",
    "Open transactions may be invisible.",
)
SKIP_OFFSETS = Option(
    "skip_offsets",
    "Let each partition go on this many offsets after the last one known of its source, so that applications that store "
    "offsets skip no new record. These offsets get markers, before which librdkafka can skip records by default.",
    "Offsets to skip",
    type=OptionType.COUNT,
)
DRILL = Option(
    "drill",
    "Declare a drill. Production and routes stay at the source, and a failback is refused. The undo ends it, and a failover "
    "without this option makes it real.",
    "This is only a drill",
    "It is a drill.",
    is_rare=False,
)
DEAD_GATEWAYS = Option(
    "dead_gateways",
    "Remove these silent gateways from their routes. Name only processes that you know have ended.",
    "Dead gateways",
    "Gateways that were declared dead are removed.",
    OptionType.NAMES,
)
START_OFFSET = Option(
    "start_offset",
    "Start the mirror at `earliest`, which is the default. `latest` or an RFC 3339 time re-create the topic.",
    "Start offset",
    type=OptionType.OFFSET,
    is_rare=False,
)
DIFFERENCES = Option(
    "differences",
    "Choose what happens to a topic with records that its source lacks. `refuse` changes nothing. `keep` continues behind "
    "them, and the clusters differ there until retention deletes them. `trim` deletes "
    "all records of such a partition, and needs the role admin. `recopy` deletes the topic and copies it again. A "
    "compacted topic can neither keep nor trim, so it is copied again, except by a repair.",
    "If a topic has records that its source lacks",
    type=OptionType.CHOICE,
    choices=(
        ("refuse", "Change nothing"),
        ("keep", "Keep records that the source lacks, and continue behind them"),
        ("trim", "Delete all records of partitions that differ"),
        ("recopy", "Delete the topic and copy it again"),
    ),
    is_rare=False,
)
DISCARD = Option(
    "discard",
    "Delete the records that the other cluster lacks for good, instead of setting them aside.",
    "Do not set records aside",
    "Records that the other cluster lacks are not set aside.",
    needs_admin=True,  # A caller who may not save records may not destroy them either.
)
UNATTENDED = Option(
    "unattended",
    "Let the engine move applications also while no client watches. Otherwise it goes on until they have to move, and "
    "waits for you.",
    "Also move applications when this dialog is closed",
    "It also moves applications while no client watches.",
    is_rare=False,
)
ACCEPT_RISKS = Option(
    "accept_risks",
    "Move routes although their checks find risks that no preview has shown. On the command line, `--yes` does that.",
    "Accept risks that are found later",
    "Risks that the checks find are accepted.",
    clients=Clients.TERRAFORM | Clients.CONSOLE,
)
TOPIC_DISPOSAL = Option(
    "topic_disposal",
    "Choose what happens to the topics. The command line keeps them, unless it gets `--delete-topic`.",
    "What happens to the topics on the local cluster?",
    type=OptionType.CHOICE,
    choices=(
        ("KEEP_TOPIC", "Keep them with their data"),
        ("DELETE_TOPIC", "Delete them with their data, unless they are stopped"),
        ("DELETE_TOPIC_WITH_DATA", "Delete them, also with records that other clients have written"),
    ),
    clients=Clients.CONSOLE,
    is_rare=False,
)

_ALL = (
    TOGETHER,
    QUIET_FOR,
    BLOCK_PRODUCERS,
    IGNORE_GROUPS,
    WAIT_FOR_COPY,
    FORCE,
    DIRECTION,
    IGNORE_TRANSACTIONS,
    SKIP_OFFSETS,
    DRILL,
    DEAD_GATEWAYS,
    START_OFFSET,
    DIFFERENCES,
    DISCARD,
    UNATTENDED,
    ACCEPT_RISKS,
    TOPIC_DISPOSAL,
)
STOP_OPTIONS = (QUIET_FOR, BLOCK_PRODUCERS, IGNORE_GROUPS, SKIP_OFFSETS, DRILL)
"""Options that the requests for mirror topics have in their field `options`."""

OPTIONS: Mapping[str, Option] = {each.name: each for each in _ALL}
