"""Properties that the map `config` of a link can contain, by their Cluster Linking names.

A property that has an attribute of its own is rejected in `config`, so that each value has one
place.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from difflib import get_close_matches

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.base.printable import quoted_name
from clusterlink_engine.security import pem
from clusterlink_proto.link.table import FIELDS


@dataclass(frozen=True, slots=True)
class Property:
    """Integer property with its default, its inclusive range and its meaning.

    A property with `is_live` takes effect without restarting the link.
    """

    name: str
    default: int
    minimum: int
    maximum: int
    meaning: str
    is_live: bool = False

    @property
    def allowed(self) -> str:
        """Values that it takes, as a phrase."""
        return f"a whole number from {self.minimum} to {self.maximum}"

    def allows(self, text: str) -> bool:
        """Return whether it takes a value."""
        digits = text.removeprefix("-")
        is_number = digits.isascii() and digits.isdecimal() and len(digits) <= _MAX_DIGITS
        return is_number and self.minimum <= int(text) <= self.maximum


@dataclass(frozen=True, slots=True)
class TextProperty:
    """Property whose value is a name. See `Property`."""

    name: str
    meaning: str
    default: str = ""
    is_live: bool = False

    @property
    def allowed(self) -> str:
        """Values that it takes, as a phrase."""
        return f"up to {_MAX_TEXT} printable characters"

    def allows(self, text: str) -> bool:
        """Return whether it takes a value."""
        return len(text) <= _MAX_TEXT and text.isprintable()


# Cluster Linking does not have these properties.
MAX_BYTES_PER_SECOND = "cluster.link.io.max.bytes.per.second"
CLIENTS_FIRST = "destination.clients.first"
CLIENT_BUDGET_MS = "destination.clients.max.response.ms"
REPLICATION_FACTOR = "mirror.topic.replication.factor"
ADOPT = "mirror.topic.adopt"
AUTO_REPAIR = "mirror.topic.auto.repair"
CHAINED_WRITES = "destination.chained.writes"
CLIENT_RACK = "client.rack"
MAX_FAILOVER_MS = "failover.max.unprotected.ms"

_INT32 = 2**31 - 1
_MAX_DIGITS = 19
_MAX_TEXT = 255

PROPERTIES: Mapping[str, Property | TextProperty] = {
    entry.name: entry
    for entry in (
        Property(
            "replica.fetch.max.bytes",
            5_242_880,
            1,
            _INT32,
            "bytes per partition and fetch; reduced to as little as 1 MiB while several partitions have a backlog, "
            "and by default increased up to 48 MiB if the latency to the source is high",
        ),
        Property(
            "replica.fetch.response.max.bytes",
            10_485_760,
            1,
            _INT32,
            "bytes per fetch; by default increased up to 48 MiB if the latency to the source is high",
        ),
        Property(
            "replica.fetch.min.bytes",
            1,
            0,
            _INT32,
            "bytes that a source broker waits for before it responds to a fetch",
        ),
        Property(
            "replica.fetch.wait.max.ms",
            500,
            0,
            60_000,
            "milliseconds that a source broker waits for replica.fetch.min.bytes",
        ),
        Property(
            "request.timeout.ms", 30_000, 1_000, 600_000, "milliseconds to wait for a response of a source broker"
        ),
        Property(
            "cluster.link.retry.timeout.ms",
            300_000,
            0,
            _INT32,
            "milliseconds until a missing source topic makes its mirror topic fail",
        ),
        Property(
            "metadata.max.age.ms",
            5_000,
            100,
            3_600_000,
            "milliseconds until topic ids, leaders and partition counts are refreshed",
        ),
        TextProperty(
            CLIENT_RACK,
            "rack or zone of the engine; records are read from an in-sync replica with this broker.rack, if there is one",
        ),
        Property(
            MAX_BYTES_PER_SECOND,
            0,
            0,
            _INT32,
            "limit for the bytes of records read per second by all processes; 0 means no limit",
            is_live=True,
        ),
        Property(
            CLIENTS_FIRST,
            1,
            0,
            1,
            "1 slows a backlog down while other clients write to a destination broker and it responds too slowly; "
            "0 always copies at full speed",
            is_live=True,
        ),
        Property(
            CLIENT_BUDGET_MS,
            50,
            1,
            60_000,
            "milliseconds that a destination broker may take for a write before a backlog is slowed down for its clients",
            is_live=True,
        ),
        Property(
            CHAINED_WRITES,
            1,
            0,
            1,
            "1 sends transactions and other gaps to a distant destination without waiting for each; 0 always waits",
        ),
        Property(
            REPLICATION_FACTOR,
            0,
            0,
            32_767,
            "replicas of new mirror topics that have no number of their own, such as automatic ones; 0 means the default "
            "of the local cluster, but at least as many as the source has, up to three and the number of brokers",
            is_live=True,
        ),
        Property(
            ADOPT,
            0,
            0,
            1,
            "1 lets each new mirror topic, also an automatic one, adopt an existing topic that has the records of its source",
            is_live=True,
        ),
        Property(
            AUTO_REPAIR,
            0,
            0,
            1,
            "1 repairs each partition that has parted from its source, as `mirror repair --differences keep` does",
            is_live=True,
        ),
        Property(
            MAX_FAILOVER_MS,
            86_400_000,
            0,
            2**53,
            "milliseconds after a failover from which topics without a second copy are a problem; 0 means never",
            is_live=True,
        ),
    )
}

# Properties of Cluster Linking that are attributes of a link here, with the path of the attribute.
ATTRIBUTES: Mapping[str, str] = {
    field.kafka_name: path for path, field in FIELDS.items() if field.kafka_name and not field.in_jaas
}


def check_config(config: Mapping[str, str], field: str) -> None:
    """Raise InvalidArgumentError if an entry is not a known property, or its value is out of range.

    Args:
        config: Properties of a link.
        field: Path of the map for error messages. The key is appended to it.
    """
    for name, text in config.items():
        at = f'{field}["{name}"]'
        entry = PROPERTIES.get(name)
        if entry is None:
            raise InvalidArgumentError(f'The property "{name}" cannot be set here: {_correction(name)}', field=at)
        if not entry.allows(text):
            raise InvalidArgumentError(
                f'The property "{name}" ({entry.meaning}) is {quoted_name(text)}; use {entry.allowed}.', field=at
            )


def _correction(name: str) -> str:
    """Return what to do about a name that is not a property in `config`."""
    if name in ATTRIBUTES:
        return f"use the attribute {ATTRIBUTES[name]} instead."
    if name.startswith("ssl."):
        return f"set certificates as PEM text in remote_cluster.tls; convert a key store with: {pem.FROM_JKS}."
    close = get_close_matches(name, [*PROPERTIES, *ATTRIBUTES], 1, 0.8)
    if not close:
        return f"use one of {', '.join(PROPERTIES)}."
    attribute = f" (attribute {ATTRIBUTES[close[0]]})" if close[0] in ATTRIBUTES else ""
    return f"it does not exist; did you mean {close[0]}{attribute}?"


def without_live(config: Mapping[str, str]) -> dict[str, str]:
    """Return the properties that take effect only after a restart of the link."""
    return {name: value for name, value in config.items() if not PROPERTIES[name].is_live}


def value_of(config: Mapping[str, str], name: str) -> int:
    """Return the value of a property from `config`, which was validated, or its default."""
    return int(config.get(name, PROPERTIES[name].default))
