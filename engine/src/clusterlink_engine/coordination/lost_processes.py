"""Engine processes that are gone without a shutdown, until another process takes their place. Pure."""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import NamedTuple

from clusterlink_engine.model.shards import ShardOwner

# A process that restarts, or a new leader that the others have not found yet, is not worth a report.
_GRACE = timedelta(seconds=15)

# After this time the engine is assumed to have been made smaller on purpose.
_FORGOTTEN = timedelta(days=1)


class LostProcess(NamedTuple):
    """Process that is gone, and the time at which the leader noticed this."""

    worker: ShardOwner
    since: datetime


class LostProcesses:
    """Processes that have disconnected without saying goodbye."""

    def __init__(self) -> None:
        self._lost: dict[str, LostProcess] = {}

    def lose(self, member_id: str, worker: ShardOwner, now: datetime) -> None:
        """Register a process that does not respond."""
        self._lost[member_id] = LostProcess(worker, now)

    def join(self, member_id: str, worker: ShardOwner) -> None:
        """Register a process that has connected. It is back, or takes the place of a lost one.

        A process on the same machine is replaced first. Containers get a new host name with each start, so
        any other lost process is replaced otherwise.
        """
        same_host = [name for name, process in self._lost.items() if process.worker.host == worker.host]
        replaced = member_id if member_id in self._lost else next(iter([*same_host, *self._lost]), "")
        self._lost.pop(replaced, None)

    def gone(self, now: datetime) -> list[LostProcess]:
        """Return the processes that are gone and were not replaced."""
        return [process for process in self._lost.values() if _GRACE <= now - process.since < _FORGOTTEN]

    def start(self, workers: Mapping[str, ShardOwner], own_id: str, own: ShardOwner, now: datetime) -> None:
        """Start with the processes that an earlier leader knew. They count as lost until they connect."""
        for member_id, worker in workers.items():
            if member_id != own_id:
                self.lose(member_id, worker, now)
        if own_id not in workers:
            self.join(own_id, own)
