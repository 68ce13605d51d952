"""What a cluster can do, according to the versions of the requests that it offers. Pure.

A source needs far less than a destination, and each feature has its own list. So a cluster is refused only for what it
is really used for.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum

from clusterlink_engine.base.errors import Side, UnsupportedClusterError
from clusterlink_engine.wire.protocol import epoch_ends, fetch, list_offsets, produce
from clusterlink_engine.wire.protocol.api_names import API_NAMES

# Version 7 added leader epochs (KIP-320), and version 10 topic ids (KIP-516).
METADATA_VERSIONS = (7, 12)

_KEYS = {name: key for key, name in API_NAMES.items()}

# A message names at most this number of requests.
_MAX_NAMED = 6


@dataclass(frozen=True)
class _Needs:
    """Purpose as it is named in messages, oldest Kafka version for it, and lowest and highest version by request."""

    purpose: str
    kafka: str
    versions: Mapping[str, tuple[int, int]]


_READING = {
    "Fetch": (fetch.LOWEST, fetch.HIGHEST),
    "Metadata": METADATA_VERSIONS,
    "ListOffsets": (list_offsets.LOWEST, list_offsets.HIGHEST),
    "DescribeConfigs": (1, 4),
}
_WRITING = {
    "Produce": (produce.LOWEST, produce.HIGHEST),
    "DescribeProducers": (0, 0),
    **_READING,
    "Fetch": (fetch.FLEXIBLE, fetch.HIGHEST),
    "Metadata": (10, METADATA_VERSIONS[1]),
    "OffsetForLeaderEpoch": (epoch_ends.LOWEST, epoch_ends.HIGHEST),
    "CreateTopics": (7, 7),
    "DeleteTopics": (6, 6),
    "CreatePartitions": (1, 3),
    "DeleteRecords": (1, 2),
    "IncrementalAlterConfigs": (0, 1),
    "InitProducerId": (3, 4),
}
_COORDINATING = {
    "FindCoordinator": (3, 3),
    "JoinGroup": (7, 7),
    "SyncGroup": (5, 5),
    "Heartbeat": (4, 4),
    "LeaveGroup": (4, 4),
    "AddPartitionsToTxn": (3, 3),
    "EndTxn": (3, 4),
}
_GROUPS = {"ListGroups": (1, 5), "DescribeGroups": (3, 5), "FindCoordinator": (3, 4), "OffsetFetch": (3, 8)}
_ACLS = {"DescribeAcls": (1, 3)}


class ClusterRole(Enum):
    """Use of a cluster by the engine."""

    SOURCE = _Needs("the source of a link", "2.4", _READING)
    SOURCE_OF_OFFSETS = _Needs("the source of consumer offset sync", "2.4", _GROUPS)
    SOURCE_OF_ACLS = _Needs("the source of ACL sync", "2.4", _ACLS)
    DESTINATION = _Needs("the destination of a link", "2.8", {**_WRITING, **_COORDINATING})
    DESTINATION_OF_OFFSETS = _Needs(
        "the destination of consumer offset sync", "2.8", {**_GROUPS, "OffsetCommit": (8, 8)}
    )
    DESTINATION_OF_ACLS = _Needs(
        "the destination of ACL sync", "2.8", {**_ACLS, "CreateAcls": (1, 3), "DeleteAcls": (1, 3)}
    )
    FAILBACK = _Needs("the destination of a reverse or restore", "2.8", _WRITING)


@dataclass(frozen=True, slots=True)
class Capabilities:
    """Capabilities of one cluster.

    Attributes:
        side: Side of the link that the cluster is on.
        versions: Lowest and highest version that a broker offers, by API key.
    """

    side: Side
    versions: Mapping[int, tuple[int, int]]

    @property
    def main_use(self) -> ClusterRole:
        """Use without which no link works."""
        return ClusterRole.SOURCE if self.side is Side.REMOTE else ClusterRole.DESTINATION

    @property
    def has_delete_horizons(self) -> bool:
        """Whether its log cleaner knows delete horizons (KIP-534). Kafka 3.1 added them, and Fetch by topic id."""
        return self.versions.get(fetch.API_KEY, (0, 0))[1] >= fetch.BY_ID

    def refusal(self, use: ClusterRole) -> str | None:
        """Return why the cluster cannot be used in this way, as sentences for users. None if it can."""
        needs: _Needs = use.value
        lacking = [text for name, wanted in needs.versions.items() if (text := self._lack(name, *wanted))]
        if not lacking:
            return None
        more = f", and {len(lacking) - _MAX_NAMED} more" if len(lacking) > _MAX_NAMED else ""
        return (
            f"The {self.side} cluster cannot be {needs.purpose}, because it lacks these requests: "
            f"{', '.join(lacking[:_MAX_NAMED])}{more}. Use a cluster that is compatible with Kafka {needs.kafka} or newer."
        )

    def require(self, use: ClusterRole) -> None:
        """Raise UnsupportedClusterError if the cluster cannot be used in this way."""
        if text := self.refusal(use):
            raise UnsupportedClusterError(text, side=self.side)

    def require_metadata(self) -> None:
        """Raise UnsupportedClusterError with everything that is missing, if not even the metadata can be read."""
        if self._lack("Metadata", *METADATA_VERSIONS):
            self.require(self.main_use)

    def _lack(self, name: str, lowest: int, highest: int) -> str | None:
        """Return the needed and the offered versions of a request if they have none in common. Otherwise None."""
        offered = self.versions.get(_KEYS[name])
        if offered is None:
            return name
        if offered[1] >= lowest and offered[0] <= highest:
            return None
        return f"{name} {_span(lowest, highest)} (it offers {_span(*offered)})"


def _span(lowest: int, highest: int) -> str:
    return str(lowest) if lowest == highest else f"{lowest} to {highest}"
