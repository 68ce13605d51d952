"""Evidence that mirror topics do their work. Pure: callers pass the time, in milliseconds since 1970.

The absence of errors proves nothing. A mirror topic works while its log ends move, or while both clusters confirm
that there is nothing to copy.
"""

from collections.abc import Collection
from typing import NamedTuple

from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.replication.status import CopyStatus

# States in which records are expected to arrive.
_WORKING = frozenset(
    {MirrorTopicState.ACTIVE, MirrorTopicState.DEGRADED, MirrorTopicState.SEEDING, MirrorTopicState.PENDING_RESTORE}
)
_MAY_REST = frozenset({MirrorTopicState.ACTIVE, MirrorTopicState.DEGRADED})


class _Proof(NamedTuple):
    at: int
    position: int


class Evidence:
    """Time at which each mirror topic was last seen to work."""

    def __init__(self) -> None:
        self._proofs: dict[str, _Proof] = {}

    def look(
        self,
        mirror: MirrorTopic,
        state: MirrorTopicState,
        lag: TopicLag,
        copies: Collection[CopyStatus],
        now: int,
        *,
        is_throttled: bool = False,
    ) -> int:
        """Process a look at a mirror topic, and return the time at which it last worked, or did not have to.

        Under a quota or a limit of its link, or while it is throttled for clients, a mirror topic can wait long for its turn.
        It becomes late then.
        """
        position = sum(copy.position for copy in copies)
        proof = self._proofs.get(mirror.name)
        is_reachable = not any(copy.unwritable for copy in copies)
        is_complete = state in _MAY_REST and not lag.records and not lag.unknown_partitions
        # An open transaction at the source is no fault of the mirror. It makes the mirror late in the end.
        is_blocked = state in _MAY_REST and 0 < lag.partitions <= sum(copy.behind_transactions for copy in copies)
        is_throttled |= any(copy.slowed or copy.quotas for copy in copies)
        has_moved = proof is None or position != proof.position
        if (
            proof is None
            or state not in _WORKING
            or (is_reachable and (has_moved or is_complete or is_blocked or is_throttled))
        ):
            proof = self._proofs[mirror.name] = _Proof(now, position)
        return proof.at

    def keep(self, names: Collection[str]) -> None:
        """Forget all other mirror topics."""
        for name in self._proofs.keys() - names:
            del self._proofs[name]
