"""Select and encode the records of the state that the leader sends to another process. This module is pure.

Every process gets all links and mirror topics, and the topics of each route. Only the owner of a partition gets its
progress, together with the grant of its shard. Otherwise each process would keep a record for every partition of the engine.
A process at the remote site of a link gets nothing of the other links, because they have secrets.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping

from clusterlink_engine.coordination.assignment import SHARDS, shard_of
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import PartitionProgress
from clusterlink_engine.model.routes import Route, RouteSpec
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.state.records import decode, encode

_PROGRESS = "partition/"
_OF_ROUTE = (*RouteSpec.model_fields, "active", "cluster_id", "protected_topics")

Encoded = dict[str, str | None]
"""Records by key, as a command contains them. None stands for a deleted record."""


class SharedRecords:
    """Records that other processes need, ready for any of them.

    After a takeover, all processes join the new leader at the same moment. If it looked at the whole state for each one,
    it could miss its heartbeats.
    """

    def __init__(self, records: Mapping[str, Stored]) -> None:
        """Start with all records of the state, by key."""
        self._common: dict[str, Stored] = {}
        self._encoded_common: Encoded | None = None
        self._progress: defaultdict[int, dict[str, Stored]] = defaultdict(dict)  # By shard.
        self.put(records)

    def put(self, changes: Mapping[str, Stored | None]) -> None:
        """Apply changed records by key. None stands for a deleted record."""
        self._encoded_common = None
        for key, value in changes.items():
            self._common.pop(key, None)
            if value is not None and is_for_all(key, value):
                self._common[key] = value
            if key.startswith(_PROGRESS):
                of_shard = self._progress[shard_of_progress(key.removeprefix(_PROGRESS))]
                of_shard.pop(key, None)
                if value is not None:
                    of_shard[key] = value

    def progress_in(self, shards: Iterable[int]) -> Encoded:
        """Return the progress of all partitions in some shards."""
        return encoded({key: value for shard in shards for key, value in self._progress[shard % SHARDS].items()})

    def snapshot(self, shards: Iterable[int], site: str = "") -> Encoded:
        """Return all that a process with these shards needs. `site` is the link at whose remote site it runs."""
        if site:
            return encoded(of_link(self._common, site)) | self.progress_in(shards)
        if self._encoded_common is None:
            self._encoded_common = encoded(self._common)
        return self._encoded_common | self.progress_in(shards)


def is_for_all(key: str, value: Stored | None) -> bool:
    """Return whether every process needs a record, or has to know that it was deleted (None)."""
    if isinstance(value, PartitionProgress):
        return value.failure is not None  # A failed partition does not count when the read limits are shared.
    return key.startswith(("link/", "mirror/", "route/", _PROGRESS))


def of_link(records: Mapping[str, Stored | None], link: str) -> dict[str, Stored | None]:
    """Return some records without those of other links."""

    def owner(value: Stored | None) -> str:
        return value.name if isinstance(value, Link) else getattr(value, "link", link)

    return {key: value for key, value in records.items() if owner(value) == link}


def shard_of_progress(name: str) -> int:
    """Return the shard of a partition, given the name of its progress record."""
    topic, _, index = name.rpartition("/")
    return shard_of(topic, int(index))


def encoded(records: Mapping[str, Stored | None]) -> Encoded:
    """Encode records for a command."""
    return {key: _encode(key, value) if value is not None else None for key, value in records.items()}


def decoded(records: Mapping[str, str | None]) -> dict[str, Stored | None]:
    """Decode the result of `encoded`."""
    return {key: _decode(key, text) if text is not None else None for key, text in records.items()}


def _encode(key: str, value: Stored) -> str:
    if isinstance(value, Route):  # Its tables are large, and change while writes are held.
        value = Route(**{name: getattr(value, name) for name in _OF_ROUTE})
    # Progress has no secrets, and both processes have the same version. The stored format takes five times as long.
    return value.model_dump_json() if key.startswith(_PROGRESS) else encode(key, value).decode()


def _decode(key: str, text: str) -> Stored:
    return PartitionProgress.model_validate_json(text) if key.startswith(_PROGRESS) else decode(key, text.encode())
