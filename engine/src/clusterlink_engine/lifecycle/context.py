"""Collaborators that nearly all commands and steps need."""

from typing import NamedTuple

from clusterlink_engine.coordination.engine_processes import EngineProcesses
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.state.store import StateStore


class LeaderContext(NamedTuple):
    """Parts of the engine leader with which commands and steps work.

    Attributes:
        state: Stored records, and the only way to change them.
        local_worker: Running links of this process, with their connections to both clusters.
        processes: Status of the partitions of all engine processes.
    """

    state: StateStore
    local_worker: LocalWorker
    processes: EngineProcesses
