"""Write guard: ACLs that let only super users write to mirror topics, if the engine is a super user itself.

Kafka has no setting that makes a topic read-only. An ACL that denies WRITE to all users stops all
clients except super users. It would also stop an engine that is not a super user.

A canary shows whether the engine is a super user on all brokers. The canary is an ACL that denies
DESCRIBE to all users, on a topic that does not exist. Only a super user can describe that topic
nevertheless. The canary remains while there are links, so that the engine notices when it is not a super
user any more. It must not be on a real topic: where topics without ACLs are open to all users, that ACL
could lock the engine out permanently.

The guard periodically compares the ACLs of the cluster with those that should exist. It stores each ACL
before creating it, and deletes only stored ones.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass

from clusterlink_engine.admin.acls import chunks, create_acls, delete_acls, describe_acls, may_be_open, may_describe
from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.base.errors import (
    BrokerRefusedError,
    ClusterlinkError,
    ClusterTimeoutError,
    KafkaError,
    is_retriable,
)
from clusterlink_engine.base.retries import Backoff, Trouble
from clusterlink_engine.model.acls import Acl, AclFilter
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic, Phase
from clusterlink_engine.model.states import WriteGuardMethod
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.synced import GuardAcl
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.sync.contested import Contested
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error

log = logging.getLogger(__name__)

# Longest time between two checks.
_INTERVAL_SECONDS = 5.0

# Time limit for the response of a broker.
_BROKER_SECONDS = 5.0

_TOPICS = AclFilter(resource_type="TOPIC")
_DENIALS = AclFilter(resource_type="TOPIC", principal="User:*", host="*", permission_type="DENY")

# Longest part of the state topic's name in the canary's name. Topic names have at most 249 characters.
_LONGEST_PREFIX = 240


@dataclass(frozen=True, slots=True)
class BrokerView:
    """ACLs that one broker currently applies.

    Attributes:
        denials: ACLs for topics that deny an operation to all users.
        is_allowed: Whether the broker allows the engine what the canary denies. Checked after
            `denials` were read.
        is_open: Whether the broker may allow all users to use topics without ACLs.
    """

    denials: frozenset[Acl]
    is_allowed: bool
    is_open: bool


def possible_method(canary: Acl, views: Collection[BrokerView | None]) -> WriteGuardMethod | None:
    """Return the method that the brokers allow, or None while that is unknown.

    Args:
        canary: ACL of the canary.
        views: One entry for each broker, or None if the broker did not respond.
    """
    known = [view for view in views if view is not None]
    if not all(view.is_allowed for view in known):
        return WriteGuardMethod.DETECTION_ONLY
    if len(known) == len(views) and all(canary in view.denials for view in known):
        return WriteGuardMethod.ACL
    return None


def topics_with_acls(topics: Collection[str], acls: Collection[Acl]) -> set[str]:
    """Return the topics to which at least one of the ACLs applies."""
    names = {acl.resource_name for acl in acls if acl.pattern_type == "LITERAL"}
    prefixes = tuple(acl.resource_name for acl in acls if acl.pattern_type == "PREFIXED")
    return {topic for topic in topics if "*" in names or topic in names or topic.startswith(prefixes)}


class WriteGuard:
    """Write guard of all mirror topics. It exists only in the process that leads.

    Attributes:
        method: Whether foreign writes are prevented or only detected. None until that is known.
    """

    def __init__(
        self,
        state: StateStore,
        cluster: Cluster,
        state_topic: str,
        *,
        is_on: bool,
        may_write: Callable[[], Awaitable[bool]],
    ) -> None:
        """Configure the guard.

        Args:
            state: State store.
            cluster: Local cluster.
            state_topic: Name of the state topic. It is part of the canary's name, so that each engine
                has its own canary.
            is_on: Whether the settings allow the guard.
            may_write: Returns whether this process is still the leader. Called directly before each request that writes.
        """
        self.method: WriteGuardMethod | None = None if is_on else WriteGuardMethod.DETECTION_ONLY
        self._state = state
        self._cluster = cluster
        self._canary = GuardAcl(name=f"{state_topic[:_LONGEST_PREFIX]}-guard", operation="DESCRIBE")
        self._may_write = may_write
        self._wake = asyncio.Event()
        # RELEASING mirror topics to which no process writes any more.
        self._released: set[str] = set()
        # Topics whose ACLs were deleted. Some brokers may still apply them.
        self._deleted: set[str] = set()
        # Errors that prevent the deletion of ACLs, by topic.
        self._refusals: dict[str, str] = {}
        self._seen: frozenset[Acl] = frozenset()
        # Whether a broker may apply ACLs. The cluster keeps them while it has no authorizer, so their records remain.
        self._has_authorizer = True
        self._contested = Contested()
        self._logged = ""
        state.listeners.append(self._changed)

    # Functions for the steps of mirror topics.

    def lifting(self, name: str, *, give_up: bool) -> str | None:
        """Remove the guard of a RELEASING mirror topic. Call this again until the result is None.

        Args:
            name: Name of the mirror topic. No process may have its partitions any more.
            give_up: Whether to continue without waiting if the cluster refuses to delete the ACL.

        Returns:
            Sentence about what the removal waits for. None if it is complete.
        """
        if name not in self._state.denials or not self._has_authorizer or (give_up and self.is_stuck(name)):
            self._released.discard(name)
            return None
        if name not in self._released:
            self._released.add(name)
            self._wake.set()
        return self._refusals.get(name, "the ACL that denies foreign writes is being deleted")

    def is_stuck(self, name: str) -> bool:
        """Return whether the cluster refuses to delete the ACL of a topic.

        Only an engine that is not a super user any more is refused that. So the ACL also rejects its writes.
        """
        return name in self._refusals

    def obstacle(self, mirror: MirrorTopic) -> str | None:
        """Return why clients cannot write to a stopped topic. None if they can."""
        guard = GuardAcl(name=mirror.name).acl
        refusal = self._refusals.get(mirror.name, "")
        if _is_local(mirror) and mirror.phase is Phase.STOPPED and (refusal or guard in self._seen):
            return f"only super users can write to the topic until this ACL is deleted: {guard}. {refusal}".strip()
        return refusal or None

    # Maintenance of the ACLs.

    async def run(self) -> None:
        """Keep the ACLs up to date until cancelled. An error is logged once, until it changes, and the next check retries."""
        backoff = Backoff(0.1, _INTERVAL_SECONDS)
        troubles: dict[str, Trouble] = {}
        while True:
            self._wake.clear()
            is_done = False
            try:
                is_done = await self._update()
            except ClusterlinkError as error:
                self._log(str(error))
                backoff.failed(error)
            else:
                refusals = "; ".join(sorted(set(self._refusals.values())))
                self._log(refusals)
                backoff.failed(
                    refusals or "Changes of ACLs (CreateAcls, DeleteAcls) do not take effect on all brokers."
                )
            if is_done:
                backoff.reset()
            for name in self._refusals.keys() & self._state.mirrors.keys():
                trouble = Trouble(_INTERVAL_SECONDS, topic=name, activity="letting producers write")
                troubles.setdefault(name, trouble).failed(self._refusals[name])
            troubles = {name: trouble for name, trouble in troubles.items() if name in self._refusals}
            await wait_for(self._wake, _INTERVAL_SECONDS if is_done else backoff.next())

    async def _update(self) -> bool:
        """Create missing ACLs and delete obsolete ones. Return whether no more can be done now."""
        if not self._state.denials and not self._is_wanted:
            self._seen = frozenset()
            return True
        views = await self._read_brokers()
        known = [view for view in views.values() if view is not None]
        before, self._seen = self._seen, frozenset().union(*(view.denials for view in known))
        self._note_vanished(before - self._seen if len(known) == len(views) else ())
        if self._is_wanted:
            self._set_method(possible_method(self._canary.acl, views.values()), "the engine's user is not a super user")
        guardable = await self._guardable(is_open=any(view.is_open for view in known))
        is_removed = await self._remove(guardable)
        if self._is_wanted and self._canary.acl not in self._seen:
            await self._create([self._canary])
            return False
        if self.method is WriteGuardMethod.ACL:
            await self._create([GuardAcl(name=name) for name in sorted(guardable) if self._is_mirrored(name)])
        return is_removed and self.method is not None

    def _note_vanished(self, gone: Collection[Acl]) -> None:
        if any(denial.acl in gone and denial.name not in self._deleted for denial in self._state.denials.values()):
            self._contested.changed("", asyncio.get_running_loop().time())

    @property
    def problem(self) -> str | None:
        """Sentence about another client that keeps deleting the ACLs of the guard. None if none does."""
        if not (times := self._contested.now(asyncio.get_running_loop().time()).get("")):
            return None
        return (
            f"Another client has deleted the ACLs that protect mirror topics {times} times. Make it ignore the principal "
            "User:*; for Strimzi's User Operator, set STRIMZI_IGNORED_USERS_PATTERN."
        )

    @property
    def _is_wanted(self) -> bool:
        return self.method is not WriteGuardMethod.DETECTION_ONLY and bool(self._state.links)

    def _is_mirrored(self, name: str) -> bool:
        mirror = self._state.mirrors.get(name)
        return mirror is not None and _is_local(mirror) and mirror.phase in MIRRORED

    def _is_kept(self, name: str) -> bool:
        """Return whether an existing ACL must remain. It must until no batch of the engine can be in flight any more."""
        if not self._is_wanted:
            return False
        mirror = self._state.mirrors.get(name)
        if mirror is None:
            return name == self._canary.name
        is_released = mirror.phase is Phase.RELEASING and name in self._released
        return _is_local(mirror) and mirror.phase is not Phase.STOPPED and not is_released

    async def _read_brokers(self) -> dict[int, BrokerView | None]:
        """Return the view of each broker, or None for a broker that did not respond.

        Raises:
            KafkaError: No broker responded.
        """
        nodes = list((await self._cluster.metadata([])).brokers)
        results = await asyncio.gather(*(self._read_broker(node) for node in nodes), return_exceptions=True)
        found: dict[int, BrokerView | None] = {}
        errors: list[KafkaError] = []
        for node, result in zip(nodes, results, strict=True):
            if isinstance(result, KafkaError):
                errors.append(result)
            elif isinstance(result, BaseException):
                raise result
            found[node] = result if isinstance(result, BrokerView) else None
        self._has_authorizer = len(errors) < len(nodes) or not any(map(_is_without_authorizer, errors))
        refusal = next((error for error in errors if isinstance(error, BrokerRefusedError) and _is_final(error)), None)
        if refusal is not None:
            self._set_method(WriteGuardMethod.DETECTION_ONLY, str(refusal))
        if len(errors) == len(nodes):
            if not self._has_authorizer:
                self._seen, self._refusals = frozenset(), {}
            elif refusal is not None:
                self._refusals = {name: str(refusal) for name in self._state.denials if not self._is_kept(name)}
            raise errors[0]
        return found

    async def _read_broker(self, node: int) -> BrokerView:
        try:
            async with asyncio.timeout(_BROKER_SECONDS):
                denials = await describe_acls(self._cluster, _DENIALS, node)
                is_allowed = await may_describe(self._cluster, node, self._canary.name)
                is_open = is_allowed and await may_be_open(self._cluster, node)
        except TimeoutError as error:
            raise ClusterTimeoutError(
                f"Broker {node} did not respond within {_BROKER_SECONDS:g} s.", side=self._cluster.side
            ) from error
        return BrokerView(denials, is_allowed, is_open)

    async def _guardable(self, *, is_open: bool) -> set[str]:
        """Return the mirror topics for which the ACL would not take away other permissions than WRITE.

        Some clusters let all users access topics without ACLs. The first ACL of a topic ends that, so
        such a topic is not guarded.
        """
        names = set(self._state.mirrors)
        if not is_open or self.method is not WriteGuardMethod.ACL:
            return names
        ours = {stored.acl for stored in self._state.denials.values()}
        return topics_with_acls(names, await describe_acls(self._cluster, _TOPICS) - ours)

    async def _create(self, wanted: Collection[GuardAcl]) -> None:
        missing = [denial for denial in wanted if denial.acl not in self._seen]
        for some in chunks(missing):

            def check(some: Collection[GuardAcl] = some) -> None:
                if not all(denial == self._canary or self._is_mirrored(denial.name) for denial in some):
                    raise _OutdatedError("A mirror topic does not need the write guard any more.")

            new = [denial for denial in some if denial.name not in self._state.denials]
            try:
                await self._state.write(*some, guard=check)
            except _OutdatedError:
                self._wake.set()
                return
            if not await self._may_write():
                return
            self._deleted.difference_update(denial.name for denial in some)
            results = await create_acls(self._cluster, [denial.acl for denial in some])
            refusals = {
                denial.name: broker_error(code, f"Creating the ACL {denial.acl}", self._cluster.side, text)
                for denial, (code, text) in zip(some, results, strict=True)
                if code
            }
            final = {name: error for name, error in refusals.items() if _is_final(error)}
            for error in final.values():
                self._set_method(WriteGuardMethod.DETECTION_ONLY, str(error))
            await self._delete_records([denial for denial in new if denial.name in final])
            if refusals:
                raise next(iter(refusals.values()))

    async def _remove(self, guardable: Collection[str]) -> bool:
        """Delete obsolete ACLs. Return whether no broker applies them any more."""
        gone = [
            denial
            for denial in self._state.denials.values()
            if not self._is_kept(denial.name) or (denial.name not in guardable and denial.name != self._canary.name)
        ]
        # Some brokers may still apply a deleted ACL, or not yet show a created one, because with KRaft each
        # broker learns of a change after the response. So the record stays until no broker applies the ACL.
        # Otherwise producers would be refused on a topic that is STOPPED.
        present = [denial for denial in gone if denial.acl in self._seen or denial.name not in self._deleted]
        await self._delete_records([denial for denial in gone if denial not in present])
        refusals: dict[str, str] = {}
        for some in chunks(present):
            if not await self._may_write():
                return False
            results = await delete_acls(self._cluster, [denial.acl for denial in some])
            for denial, (code, text) in zip(some, results, strict=True):
                if code:
                    error = broker_error(code, f"Deleting the ACL {denial.acl}", self._cluster.side, text)
                    if not is_retriable(error) and not _is_without_authorizer(error):
                        refusals[denial.name] = str(error)
                else:
                    self._deleted.add(denial.name)
        self._refusals = refusals
        return len(refusals) == len(present)

    async def _delete_records(self, denials: Collection[GuardAcl]) -> None:
        if denials:
            names = {denial.name for denial in denials}
            await self._state.write(gone=[key_of("denial", name) for name in names])
            self._deleted -= names

    def _set_method(self, method: WriteGuardMethod | None, why: str) -> None:
        if method is None or method is self.method:
            return
        self.method = method
        if method is WriteGuardMethod.ACL:
            log.info("ACLs prevent foreign writes to mirror topics")
        else:
            log.info("foreign writes to mirror topics are detected, but not prevented: %s", why)

    def _log(self, problem: str) -> None:
        if problem and problem != self._logged:
            log.warning("the write guard cannot be updated: %s", problem)
        self._logged = problem

    def _changed(self, changes: Mapping[str, Stored | None]) -> None:
        if any(key.startswith(("mirror/", "link/")) for key in changes):
            self._wake.set()


def _is_local(mirror: MirrorTopic) -> bool:
    """Return whether the mirror is the topic on the local cluster."""
    return mirror.direction is Direction.REMOTE_TO_LOCAL


def _is_final(error: BrokerRefusedError) -> bool:
    """Return whether a retry cannot help until an operator changes the cluster. UNKNOWN_SERVER_ERROR (-1) may be temporary."""
    return error.code > 0 and not is_retriable(error)


def _is_without_authorizer(error: KafkaError) -> bool:
    """Return whether a broker has no authorizer, so it applies no ACLs."""
    return isinstance(error, BrokerRefusedError) and error.code == Code.SECURITY_DISABLED


class _OutdatedError(ClusterlinkError):
    """A mirror topic has changed while its ACL was being created."""
