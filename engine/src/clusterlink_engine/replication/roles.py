"""Interfaces between a cursor and the loops that serve it.

This module does not import the cursor, so there is no import cycle. The type variable `C` stands for it.
"""

from collections.abc import Callable, Sequence
from typing import Generic, Protocol, TypeVar

from clusterlink_engine.core.batch_header import FailureReason
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.replication.clients_first import ClientsFirst
from clusterlink_engine.replication.memory_budget import BufferUsage
from clusterlink_engine.replication.throttle import Quota
from clusterlink_engine.wire.records.batch import Batch

C = TypeVar("C")
Served = TypeVar("Served", contravariant=True)


class FetchLoop(Protocol[Served]):
    """Loop that fetches from one broker of the source cluster, for the cursors whose partitions it leads."""

    node: int
    quota: Quota

    def changed(self, cursor: Served) -> None:
        """Re-evaluate this cursor before the next fetch, because its offset or eligibility may have changed."""

    def accepts(self, cursor: Served, batches: Sequence[Batch]) -> bool:
        """Return whether the cursor may copy these batches of a response."""

    def renew(self, cursor: Served) -> None:
        """Make the source report the log start and high watermark again. It reports them only when they change."""

    def remove(self, cursor: Served) -> None:
        """Stop fetching for the cursor."""


class Writer(Protocol[Served]):
    """Loop that writes for its cursors in turn."""

    def ready(self, cursor: Served) -> None:
        """Register that the cursor has a batch or a gap that may be written."""

    def remove(self, cursor: Served) -> None:
        """Stop writing for the cursor."""


class BatchWriter(Writer[Served], Protocol[Served]):
    """Writer of batches to one broker. See `Sink` for the attributes."""

    node: int
    usage: BufferUsage
    seed_usage: BufferUsage
    clients: ClientsFirst
    quota: Quota
    on_moved: Callable[[], None]

    @property
    def bytes_in_flight(self) -> int:
        """Size of the batches that wait for their response."""


class LogReader(Protocol[Served]):
    """Loop that reads the log ends of mirrors from one broker, and deletes old records there."""

    node: int
    is_reachable: bool
    round_trip: float

    def wake(self, cursor: Served) -> None:
        """Register that the cursor needs a probe or a deletion."""

    def remove(self, cursor: Served) -> None:
        """Stop reading for the cursor."""


class Watcher(Generic[C]):
    """Callbacks of the cursors. They must return immediately."""

    def __init__(
        self,
        *,
        failed: Callable[[C, FailureReason], None],
        memory_changed: Callable[[C], None],
        overtaken: Callable[[C, int], None],
        warned: Callable[[C, MirrorWarning, str], None] = lambda *_: None,
        marker_sent: Callable[[C], None] = lambda _: None,
        holes_wait: Callable[[C], None] = lambda _: None,
        finished: Callable[[C], None] = lambda _: None,
    ) -> None:
        """Set the callbacks.

        Args:
            failed: Called when a partition has failed, with the reason.
            memory_changed: Called when `core.memory` has to be stored. Afterwards, the receiver calls `stored` with
                the stored value.
            overtaken: Called when the source has deleted offsets before they were mirrored, with their
                number. `core.memory` has to be stored, too.
            warned: Called with a message when the partition may differ from its source. An empty message
                withdraws the warning.
            marker_sent: Called when `write.last_marker` has changed.
            holes_wait: Called after each fetch while holes wait for lost tombstones.
            finished: Called when the mirroring of a partition has ended.
        """
        self.failed = failed
        self.memory_changed = memory_changed
        self.overtaken = overtaken
        self.warned = warned
        self.marker_sent = marker_sent
        self.holes_wait = holes_wait
        self.finished = finished
