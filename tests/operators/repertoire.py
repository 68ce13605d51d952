"""Commands and options that plays are drawn from. They come from the product's tables, and `test_repertoire` keeps it so."""

import argparse
import functools
import json
from collections.abc import Callable
from typing import NamedTuple

from clusterlink_engine.cli.main import make_parser
from clusterlink_engine.cli.shared.parser import GLOBAL
from clusterlink_engine.model.properties import PROPERTIES, Property
from tests.operators.events import DAY_MS
from tests.operators.scenes import REQUIRED, SAME_NAMES, TWO_SITES
from tests.operators.snapshot import GROUP_FILTERS, LINK, TOPIC_FILTERS

PREFIX, START = "cluster.link.prefix", "mirror.start.offset.spec"
TERRAFORM = "terraform apply"
UNDO = "failover"
"""It is played only with --undo. Without that, it takes the steps of other commands."""

_READS = "changes nothing"
_NO_ENGINE = "does not ask an engine"
_LOGIN = "only changes how the remote cluster is reached; see the tests of authentication, TLS and proxies"
_SPELLING = "is another way to write --config"

COMMANDS_LEFT_OUT = {
    **dict.fromkeys(("status", "events", "verify", "health", "route list", "route describe", "route clients"), _READS),
    **dict.fromkeys(("mirror list", "mirror describe", "mirror state-transition-error list"), _READS),
    **dict.fromkeys(("link list", "link describe", "link check", "link readiness", "link task list"), _READS),
    **dict.fromkeys(("link group list", "link configuration list", "set-aside list", "set-aside save"), _READS),
    **dict.fromkeys(("token new", "state-key new", "connect", "convert", "demo", "completion", "help"), _NO_ENGINE),
    "cancel": "only takes the steps of commands that are played",
    **dict.fromkeys(("failback", "replay"), "is pasted from a screen at the end; see `next_steps`"),
    "set-aside drop": "changes no topic of a user; see `test_last_copies`",
    **dict.fromkeys(("serve", "gateway serve"), "is started by the stage"),
}
FLAGS_LEFT_OUT = {
    **dict.fromkeys(("--username", "--password-file", "--keytab-file", "--proxy", "--proxy-username"), _LOGIN),
    **dict.fromkeys(("--proxy-password-file", "--tls-ca-file", "--tls-certificate-file", "--tls-key-file"), _LOGIN),
    **dict.fromkeys(("--config-file", "--consumer-group-filters-json-file", "--topic-filters-json-file"), _SPELLING),
    "--acl-filters-json-file": _SPELLING,
    "--verbose": "changes only what is printed",
    "--dry-run": "precedes every command that has it",
    "--yes": "is given to every command that has it",
    **dict.fromkeys(
        ("--acknowledge", "--sync-timeout", "--allow-release"), "needs running clients; see `test_synchronous`"
    ),
    "--dead-gateway": "needs a gateway that has been silent for long; see the tests of switchovers",
}
ATTRIBUTES_LEFT_OUT = {
    "deletion.protection": "only refuses commands; see `test_saved_plans`",
    "mirror.topic.retention.ms": "is the default of --retention, which is played",
    "bootstrap.servers": "is --remote-bootstrap-server",
    **dict.fromkeys(("security.protocol", "sasl.", "ssl.", "https.", "aws.", "proxy."), _LOGIN),
    "connect": "belongs to the scene",
    "schema.sync.": "belongs to the scene",
}
"""Attributes of a link by the beginning of their names."""

FLAG_VALUES = {
    "--link": (LINK,),
    "--remote-bootstrap-server": ("$REMOTE",),
    "--remote-cluster": ("$REMOTE_ID",),
    "--advertise": ("$GATEWAY",),
    "--include-topics": ("'shop-*'", "'shop-*,mine-z'"),
    "--exclude-topics": ("shop-tmp", "shop-tmp,shop-z"),
    "--include-groups": ("'app-*'", "'*'"),
    "--exclude-groups": ("app-2",),
    "--retention": ("1d", "10d", "forever", "source"),
    "--replication-factor": ("1",),
    "--quiet-for": ("1s",),
    "--timeout": ("1", "100"),
    "--start-offset": ("earliest", "latest"),
    "--max-pause": ("20s",),
    "--skip-offsets": ("5",),
}
"""Values of flags. A flag that has no value, or a list of choices, needs no entry."""

STEERED_FLAGS = (
    "--config",
    "--source-topic",
    "--topic",
    "--to",
    "--all",
    "--direction",
    "--delete-topic",
    "--cancel",
    "--undo",
)
"""Flags that the author of a play sets according to the snapshot."""


def all_commands(parser=None, words=()):
    """Return the parser of each command of the command line."""
    parser = parser or make_parser()
    found = {" ".join(words): parser} if not parser.commands else {}
    for word, below in parser.commands.items():
        found |= all_commands(below, (*words, word))
    return found


@functools.cache
def commands():
    """Return the flags of each command that is played. Hidden flags are Confluent's names for other things."""
    return {
        name: {
            action.option_strings[0]: action
            for action in parser._actions
            if action.option_strings and action.dest not in (*GLOBAL, "help") and action.help != argparse.SUPPRESS
            if (name, action.dest) not in ((UNDO, "skip_offsets"), (UNDO, "drill"))
        }
        for name, parser in all_commands().items()
        if name not in COMMANDS_LEFT_OUT
    }


def values_of(flag, action):
    """Return the values that are drawn for a flag: one empty text if it takes none, and nothing if they are unknown."""
    return ("",) if action.nargs == 0 else FLAG_VALUES.get(flag) or tuple(action.choices or ())


NEEDS = {
    "link resume": "paused link",
    "link delete": "all stopped",
    "mirror resume": "paused",
    "mirror rebuild": "failed",
    "mirror repair": "failed",
    UNDO: "stopped",
    "mirror clear-warnings": "degraded",
    "mirror promote --cancel": "waiting",
    "mirror reverse-and-start": "reversible",
    "mirror reverse-and-pause": "reversible",
    "mirror unblock-producers": "blocked",
    "mirror acknowledge": "left behind",
    "mirror truncate-and-restore": "restorable",
    "route create": "no route",
    "route update": "route",
    "route delete": "route",
    "switchover": "gateway",
    "route failover": "gateway",
    TERRAFORM: "imported",
    **dict.fromkeys(("link update", "link configuration update", "link pause", "mirror delete"), "nothing"),
}
"""State in which a move has an effect. All other moves need a mirror topic that copies."""


def moves():
    """Return the commands, and those forms of them that do something else."""
    return [*commands(), "mirror promote --cancel", "mirror delete --delete-topic", TERRAFORM]


class Option(NamedTuple):
    """Something that can be true when a move is made.

    Attributes:
        level: What brings it about: "link" for arguments of `link create` or `link update`, "topic" for words of
            `create`, "mirror" for arguments of `mirror create`, and "steps" for a method of the author.
        words: These arguments or words, or the name of the method.
        holds: Whether it is true in a snapshot, for a mirror topic.
        is_obstacle: Whether it is a reason to refuse moves. Then a refusal counts as playing the pair.
        is_fixed: Whether only `link create` can set it.
    """

    level: str
    words: str
    holds: Callable
    is_obstacle: bool = False
    is_fixed: bool = False


def _property(name, value, *more, **traits):
    words = " ".join(
        [f"--config '{name}={value}'" if " " in value or "{" in value else f"--config {name}={value}", *more]
    )
    return Option(
        "link", words, lambda snapshot, _: set(snapshot.properties[name].split(",")) == set(value.split(",")), **traits
    )


def _enabled(name, words):
    return Option("link", words, lambda snapshot, _: snapshot.properties[name] not in ("", "false"))


def _setting(name, value, *more):
    def holds(snapshot, mirror):
        return mirror.source in snapshot.logs and snapshot.logs[mirror.source].settings[name] == value

    return Option("topic", " ".join([f"{name}={value}", *more]), holds)


def _of_log(words, holds, level="topic"):
    return Option(
        level, words, lambda snapshot, mirror: mirror.source in snapshot.logs and holds(snapshot.logs[mirror.source])
    )


def _has_filter(name, pattern_type):
    return lambda snapshot, _: f'"{pattern_type}"' in snapshot.properties[name]


def _filters(name, pattern_type, pattern):
    """Return the option of a link that selects the usual topics or groups with another type of pattern."""
    entry = {"name": pattern, "patternType": pattern_type, "filterType": "INCLUDE"}
    key, enable = ("topicFilters", _MIRRORS_TOPICS) if name == TOPIC_FILTERS else ("groupFilters", _SYNCS_GROUPS)
    words = f"--config {enable}=true --config '{name}={json.dumps({key: [entry]}, separators=(',', ':'))}'"
    return Option("link", words, _has_filter(name, pattern_type))


def _is_recreated(snapshot, mirror):
    return mirror.source in snapshot.logs and not snapshot.has_source(mirror) and not snapshot.is_built_again


_MIRRORS_TOPICS, _SYNCS_GROUPS = "auto.create.mirror.topics.enable", "consumer.offset.sync.enable"
_TOPICS = "--include-topics 'shop-*' --exclude-topics shop-tmp"
_GROUPS = "--include-groups 'app-*' --exclude-groups app-2"
FILTER_FLAGS = {TOPIC_FILTERS: _TOPICS, GROUP_FILTERS: _GROUPS}
_ACLS = """--config acl.sync.enable=true --config 'acl.filters={"aclFilters":[{"resourceFilter":{"resourceType":"TOPIC"}}]}'"""

ALWAYS = ("topic.config.sync.ms", "metadata.max.age.ms", "consumer.offset.sync.ms")
"""Options of every link, because they make steps shorter."""

# Each other property is played with twice its default.
_PROPERTY_VALUES = {"metadata.max.age.ms": 300, "cluster.link.retry.timeout.ms": 2000}
_PROPERTY_VALUES |= {"cluster.link.io.max.bytes.per.second": 10_000_000, "destination.clients.first": 0}

OPTIONS = {
    **{
        name: _property(name, str(_PROPERTY_VALUES.get(name, min(max(2 * entry.default, 1), entry.maximum))))
        for name, entry in PROPERTIES.items()
        if isinstance(entry, Property)
    },
    "client.rack": _property("client.rack", "zone-a"),
    "topic.config.sync.ms": _property("topic.config.sync.ms", "1000"),
    "topic.config.sync.include": _property("topic.config.sync.include", "segment.ms,compression.type"),
    f"{START}=latest": _property(START, "latest", is_fixed=True),
    f"{START}=time": _property(START, "2020-01-01T00:00:00Z", is_fixed=True),
    PREFIX: _property(PREFIX, "eu.", is_fixed=True, is_obstacle=True),
    "consumer.group.prefix.enable": _property(
        "consumer.group.prefix.enable", "true", f"--config {PREFIX}=eu.", _GROUPS, is_fixed=True, is_obstacle=True
    ),
    "link.mode": _property("link.mode", "BIDIRECTIONAL"),
    "auto.create.mirror.topics.enable": _enabled("auto.create.mirror.topics.enable", _TOPICS),
    TOPIC_FILTERS: _enabled(TOPIC_FILTERS, _TOPICS),
    "consumer.offset.sync.enable": _enabled("consumer.offset.sync.enable", _GROUPS),
    GROUP_FILTERS: _enabled(GROUP_FILTERS, _GROUPS),
    f"{TOPIC_FILTERS}=REGEX": _filters(TOPIC_FILTERS, "REGEX", "shop-[0-9]+"),
    f"{GROUP_FILTERS}=REGEX": _filters(GROUP_FILTERS, "REGEX", "app-[0-9]+"),
    "consumer.offset.sync.ms": _property("consumer.offset.sync.ms", "1000"),
    "acl.sync.enable": _enabled("acl.sync.enable", _ACLS),
    "acl.filters": _enabled("acl.filters", _ACLS),
    "acl.sync.ms": _property("acl.sync.ms", "2000"),
    "compacted topic": _setting("cleanup.policy", "compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.01"),
    "topic with append times": _setting("message.timestamp.type", "LogAppendTime"),
    "topic with 30 days": _setting("retention.ms", str(30 * DAY_MS)),
    "topic with partitions": _of_log("partitions=2", lambda log: len(log.ends) > 1),
    "topic that starts at 0": _of_log("empty", lambda log: not any(log.starts.values())),
    "topic with a past": _of_log("", lambda log: any(record.key.startswith(b"old") for record in log.records)),
    "untimed records": _of_log("write_untimed", lambda log: any(one.timestamp < 0 for one in log.records), "steps"),
    "--retention 1d": Option("mirror", "--retention 1d", lambda _, mirror: mirror.message.retention_ms == DAY_MS),
    "--retention forever": Option("mirror", "--retention forever", lambda _, mirror: mirror.message.retention_ms < 0),
    "--config": Option("mirror", "--config local.retention.bytes=-2", lambda _, mirror: bool(mirror.message.config)),
    "--source-topic": Option("mirror", "", lambda _, mirror: mirror.name.startswith("copy-"), is_obstacle=True),
    "automatic mirror topic": Option("mirror", "", lambda _, mirror: mirror.message.automatic),
    "reversed": Option("steps", "reverse", lambda _, mirror: mirror.is_reversed),
    "route": Option(
        "steps", "serve_route", lambda snapshot, _: bool(snapshot.route and snapshot.route.gateways), is_obstacle=True
    ),
    "cluster.link.paused": Option("steps", "pause_link", lambda snapshot, _: snapshot.link.paused, is_obstacle=True),
    "network is cut": Option("steps", "cut_network", lambda snapshot, _: snapshot.is_cut, is_obstacle=True),
    "remote is built again": Option(
        "steps", "build_remote", lambda snapshot, _: snapshot.is_built_again, is_obstacle=True
    ),
    "source is re-created": Option("steps", "recreate_source", _is_recreated, is_obstacle=True),
}
"""Options of links and mirror topics, kinds of topics, and circumstances. A link's are named as its properties."""


def fits(scene, words):
    """Return whether a scene allows an option or a move, given as its words."""
    not_with_prefix = ["link.mode", "--mode", "acl."]
    excluded = [PREFIX] if scene.layout == SAME_NAMES else not_with_prefix
    if scene.layout == TWO_SITES:
        excluded += ["-groups", GROUP_FILTERS, "consumer.group.prefix"]  # The scene has the group filters.
    if scene.has_login:
        excluded.append("--include-groups '*'")  # The link has no permission on the other team's group.
    if scene.permissions == REQUIRED:
        excluded += ["acl.", "route", "switchover"]  # They need permissions that are optional for the other features.
    return not any(word in words for word in excluded)
