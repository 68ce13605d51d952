"""What operations work with."""

from collections.abc import Sequence
from dataclasses import dataclass

from clusterlink_engine.checks.accounts import Accounts
from clusterlink_engine.checks.copy_estimates import CopyEstimates
from clusterlink_engine.checks.descriptions import Descriptions
from clusterlink_engine.checks.drills import Drills
from clusterlink_engine.checks.suggestions import Suggestions
from clusterlink_engine.lifecycle.commands.bulk_changes import BulkChanges
from clusterlink_engine.lifecycle.commands.links import Links
from clusterlink_engine.lifecycle.landings import Landings
from clusterlink_engine.lifecycle.last_copies import LastCopies
from clusterlink_engine.lifecycle.lost_tails import LostTails
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.lifecycle.status.overview import Overview
from clusterlink_engine.lifecycle.status.source_owners import SourceOwners
from clusterlink_engine.operations.launch import Launch
from clusterlink_engine.operations.previews import Previews
from clusterlink_engine.state.store import StateStore


@dataclass(frozen=True, slots=True)
class LeaderServices:
    """Commands and observers of the engine leader. `local_servers` are the addresses of the local cluster for clients."""

    state: StateStore
    links: Links
    changes: BulkChanges
    launch: Launch
    descriptions: Descriptions
    previews: Previews
    estimates: CopyEstimates
    lags: Lags
    last_copies: LastCopies
    overview: Overview
    suggestions: Suggestions
    accounts: Accounts
    drills: Drills
    landings: Landings
    lost_tails: LostTails
    owners: SourceOwners
    local_servers: Sequence[str]
