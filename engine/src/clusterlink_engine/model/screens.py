"""A screen: the state, the number, and one next step, for a tired reader. Pure.

The engine writes it, so that the command line and the console show the same. Times are milliseconds since 1970.
"""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import counted, day_of, duration, shown_name
from clusterlink_engine.model.record_totals import RecordTotal

NOW = "NOW"
NEXT = "NEXT"
THEN = "THEN"

_MAX_NAMES = 2

# A deadline that is nearer than this needs its time of day.
_NEAR_MS = 2 * 86_400_000


class Row(NamedTuple):
    """See the message ScreenRow in the API."""

    label: str
    text: str = ""
    command: str = ""


class Screen(NamedTuple):
    """See the message of this name in the API."""

    headline: str
    rows: Sequence[Row] = ()
    kind: str = ""


class Clusters(NamedTuple):
    """Both clusters of a link. Each has one name on all screens, although their roles change in a disaster."""

    local_name: str
    local_servers: Sequence[str]
    remote_servers: Sequence[str]

    @property
    def local(self) -> str:
        """Name of the local cluster in its settings, or else its first address."""
        return self.local_name or next(iter(self.local_servers), "the local cluster")

    @property
    def remote(self) -> str:
        """First address of the remote cluster."""
        return next(iter(self.remote_servers), "the remote cluster")

    def name(self, side: Side | None) -> str:
        """Return the name of one of them."""
        return {Side.LOCAL: self.local, Side.REMOTE: self.remote}[side] if side else "their clusters"

    def named(self, text: str) -> str:
        """Return sentences of the long form with the names of the clusters."""
        for side in (Side.LOCAL, Side.REMOTE):
            text = text.replace(f"the {side} cluster", self.name(side)).replace(f"The {side} cluster", self.name(side))
        return text


def few(names: Sequence[str]) -> str:
    """Return the first of some names, such as "a and b", or "a and 3 more". See also `all_named`."""
    shown = list(map(shown_name, names[:_MAX_NAMES]))
    if len(names) <= _MAX_NAMES:
        return " and ".join(shown)
    return f"{shown[0]} and {len(names) - 1:,} more"


def all_named(names: Sequence[str]) -> str:
    """Return all of some names, such as "a, b and c". A list on which a user must act has to be complete."""
    *others, last = map(shown_name, names)
    return f"{', '.join(others)} and {last}" if others else last


def records_of(total: RecordTotal) -> str:
    """Return a number of records with their topics, such as "about 12 records of orders"."""
    by_size = sorted((name for name, count in total.by_topic.items() if count), key=lambda name: -total.by_topic[name])
    if not total.is_known:
        return "an unknown number of records"
    if not by_size:
        return "no records"
    records = counted(sum(total.by_topic.values()), "record")
    topics = few(by_size) if len(by_size) <= _MAX_NAMES else counted(len(by_size), "topic")
    return f"{'' if total.is_exact else 'about '}{records} of {topics}"


def missing_text(total: RecordTotal, now: int) -> str:
    """Return the same for records of a source that may have got more since it was last heard, with its caveat."""
    text = records_of(total)
    if total.as_of and total.is_known:
        time = clock(total.as_of, now, with_seconds=True)
        if any(total.by_topic.values()):
            text = f"{text}, and any written after {time}"
        elif total.caveat:  # A topic that is not counted can be empty.
            text = f"records written after {time}, and maybe older ones"
        else:
            text = f"only records written after {time}"
    return f"{text}\n{total.caveat}".rstrip()


def clock(time: int, now: int, *, with_seconds: bool = False) -> str:
    """Return a time of day, with its day unless that is today."""
    moment = datetime.fromtimestamp(time / 1000, UTC)
    text = f"{moment:%H:%M:%S} UTC" if with_seconds else f"{moment:%H:%M} UTC"
    return text if day_of(time) == day_of(now) else f"{text} on {day_of(time)}"


def deadline(time: int, now: int) -> str:
    """Return a day, or a time of day if that is near."""
    return clock(time, now) if time - now < _NEAR_MS else day_of(time)


def ago(time: int, now: int) -> str:
    """Return how long ago something was, such as "11 s ago"."""
    return f"{duration(max((now - time) / 1000, 1))} ago"
