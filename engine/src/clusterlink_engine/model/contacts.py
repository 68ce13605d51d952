"""Stored knowledge of the sources of a link, so that an engine that starts during an outage can say what is missing. Pure."""

from collections.abc import Mapping
from typing import NamedTuple

from pydantic import Field

from clusterlink_engine.model.lag import PartitionLag
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.stored import Named

# Topic ids are random, so their first digits tell them apart. The names of 10,000 topics would not fit into a record.
_ID_DIGITS = 12


class Contact(NamedTuple):
    """Last contact with one source.

    Attributes:
        at: Its time in milliseconds since 1970.
        ends: Log ends of the partitions whose mirrors were behind. The others had all records.
    """

    at: int
    ends: dict[int, int]

    @classmethod
    def of(cls, lags: Mapping[int, PartitionLag]) -> "Contact":
        """Return what the lags of all partitions of a mirror topic say."""
        ends = {index: lag.source_end for index, lag in lags.items() if lag.records}
        return cls(min(lag.heard_at for lag in lags.values()), ends)

    def lag(self, index: int, mirror_end: int) -> PartitionLag:
        """Return the lag of a partition whose mirror ends at an offset now."""
        source_end = max(self.ends.get(index, 0), mirror_end)
        return PartitionLag(mirror_end, source_end, self.at if source_end > mirror_end else 0, self.at)


class LastContacts(Named):
    """Last contacts of a link, which has the same name, by `contact_key`."""

    topics: dict[str, Contact] = Field(default_factory=dict)


def contact_key(mirror: MirrorTopic) -> str:
    """Return what stands for a mirror topic in `LastContacts`."""
    return mirror.topic_id[:_ID_DIGITS]
