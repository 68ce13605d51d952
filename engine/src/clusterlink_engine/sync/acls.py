"""ACL sync: copies the ACLs of the source that the filters select to the local cluster.

The link deletes only ACLs that it created itself, and only if the source has not had them in two runs
in a row. To know them, it stores each ACL before it creates it. ACLs that existed before, or that
another client created, are never changed. The ACLs of the write guard are not copied, because they
would keep blocking writes after a mirror topic has become a normal topic.

After a failover, operators often revoke permissions on the old primary to keep producers away from
it. The local cluster needs those permissions now. So ACLs for topics that are no longer mirrored are
not changed any more (`is_left_alone`).
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from shlex import join

from clusterlink_engine.admin.acls import chunks, create_acls, delete_acls, describe_acls
from clusterlink_engine.admin.open_resources import first_acls, is_open
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.base.printable import counted
from clusterlink_engine.model.acls import Acl, AclFilter, denial
from clusterlink_engine.model.links import Link
from clusterlink_engine.sync.contested import Contested
from clusterlink_engine.sync.task import (
    CLOSES_RESOURCES,
    LEFT_ALONE,
    NO_EFFECT,
    NOTHING_SELECTED,
    SECURITY_DISABLED_ERROR,
    TOO_MANY,
    WOULD_LOCK_OUT,
    SyncTask,
    TaskError,
    task_error,
)
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error

# Maximum number of ACLs that a link creates. They are one record of the state, and the remote cluster
# determines their number.
_MAX_ACLS = 10_000

# Delay before a refused ACL is tried again. Each attempt writes the record of the link twice, which can be a megabyte.
_REFUSED_SECONDS = 30.0


@dataclass(frozen=True, slots=True)
class AclChanges:
    """Changes of one run.

    Attributes:
        create: ACLs that the filters select and the local cluster does not have.
        delete: ACLs that this link created and the source no longer has. This includes ACLs that
            the local cluster did not list: with KRaft, a broker learns of a new ACL with a delay,
            so only the response to a deletion proves that the ACL is gone.
        left: ACLs that would be created or deleted, but apply to topics that are no longer mirrored.
        selects_any: Whether the filters select an ACL of the source.
        surplus: Number of selected ACLs that are not created, because the link has too many.
    """

    create: tuple[Acl, ...]
    delete: tuple[Acl, ...]
    left: tuple[Acl, ...] = ()
    selects_any: bool = True
    surplus: int = 0


def plan(
    source: Collection[Acl],
    present: Collection[Acl],
    created: Collection[Acl],
    filters: Collection[AclFilter],
    stopped: Collection[str] = (),
) -> AclChanges:
    """Compare the ACLs of both clusters.

    Args:
        source: All ACLs of the source.
        present: All ACLs of the local cluster.
        created: ACLs that the link has created or may have created.
        filters: Filters of the link.
        stopped: Local topics that were mirror topics of the link and are normal topics now.
    """
    selected = {acl for acl in source if _selects(filters, acl)}
    create = selected - set(present)
    delete = set(created) - set(source)
    left = {acl for acl in create if is_left_alone(acl, stopped, is_new=True)}
    left |= {acl for acl in delete if is_left_alone(acl, stopped, is_new=False)}
    create -= left
    surplus = _ordered(create - set(created))[max(_MAX_ACLS - len(created), 0) :]
    create.difference_update(surplus)
    return AclChanges(_ordered(create), _ordered(delete - left), _ordered(left), bool(selected), len(surplus))


def _selects(filters: Collection[AclFilter], acl: Acl) -> bool:
    return any(entry.matches(acl) for entry in filters) and acl != denial(acl.resource_name)


def is_left_alone(acl: Acl, stopped: Collection[str], *, is_new: bool) -> bool:
    """Return whether an ACL of the local cluster no longer follows the source.

    This is the case for ACLs that apply to a stopped topic, even if they also apply to mirror
    topics by a prefix or by `*`. Groups and transactional ids do not belong to a single topic, so
    after the first topic was stopped, no permission on them is revoked any more.

    Args:
        acl: ACL to check.
        stopped: See `plan`.
        is_new: Whether the ACL would be created. Otherwise it would be deleted.
    """
    if acl.resource_type == "TOPIC":
        return any(acl.covers(topic) for topic in stopped)
    takes_away = (acl.permission_type == "DENY") == is_new
    return bool(stopped) and takes_away


class AclSyncTask(SyncTask):
    """ACL sync of one link."""

    name = "AclSync"

    def __init__(
        self,
        remote: Cluster,
        local: Cluster,
        link: Callable[[], Link],
        created: Callable[[], Collection[Acl]],
        store: Callable[[Collection[Acl]], Awaitable[None]],
        stopped: Callable[[], Collection[str]],
        may_write: Callable[[], Awaitable[bool]],
        is_above_acls: Callable[[], bool | None] = lambda: True,
    ) -> None:
        """Configure the task.

        Args:
            remote: Source cluster.
            local: Destination cluster.
            link: Returns the current link.
            created: Returns the ACLs that the link has created or may have created.
            store: Stores them.
            stopped: Returns the local topics that were mirror topics of the link and are normal
                topics now.
            may_write: Returns whether this process is still the leader. Called directly before each request that writes.
            is_above_acls: Returns whether ACLs have no effect on the engine, or None while that is unknown.
        """
        super().__init__(link)
        self._is_above_acls = is_above_acls
        self._stopped = stopped
        self._remote = remote
        self._local = local
        self._created = created
        self._store = store
        self._may_write = may_write
        # Refused ACLs, with the time of the next attempt and the error.
        self._refused: dict[Acl, tuple[float, TaskError]] = {}
        self._vanished: Collection[Acl] = ()  # ACLs to delete if the source does not have them in the next run either.
        self._contested = Contested()
        self._changed: dict[str, Acl] = {}  # ACLs by the text of the change that this process has made.

    @property
    def is_enabled(self) -> bool:
        """Whether the link has enabled ACL sync."""
        return self._link().acl_sync.enable

    @property
    def interval_ms(self) -> int:
        """Interval between two runs in milliseconds."""
        return self._link().acl_sync.interval_ms

    async def work(self) -> list[TaskError]:
        """Copy the selected ACLs and delete those that the source no longer has."""
        link = self._link()
        try:
            source, present = await describe_acls(self._remote), await describe_acls(self._local)
        except BrokerRefusedError as error:
            if error.code == Code.SECURITY_DISABLED:
                return [
                    TaskError(
                        SECURITY_DISABLED_ERROR,
                        f"{error} ACL sync requires an authorizer on both clusters; set authorizer.class.name of "
                        "the brokers.",
                    )
                ]
            raise
        created = set(self._created())
        todo = await asyncio.to_thread(plan, source, present, created, link.acl_sync.filters, self._stopped())
        errors = self._notes(todo)
        # While a tool replaces an ACL at the source, it is missing for a moment, and a broker may be out of date. Many
        # applications end when they lack a permission.
        confirmed = [acl for acl in todo.delete if acl in self._vanished]
        self._vanished = frozenset(todo.delete)
        if len(confirmed) < len(todo.delete):
            self._remote.ask_another()
        now = asyncio.get_running_loop().time()
        self._refused = {acl: self._refused[acl] for acl in todo.create if self._refused.get(acl, (0.0,))[0] > now}
        errors.extend(error for _, error in self._refused.values())
        postponed = await self._closing(todo.create, present, errors)
        for some in chunks([acl for acl in todo.create if acl not in self._refused and acl not in postponed]):
            await self._store(created | set(some))  # Stored first, so that no created ACL is forgotten.
            created |= set(some)
            if not await self._may_write():
                return errors
            results = await create_acls(self._local, some)
            refusals = {acl: result for acl, result in zip(some, results, strict=True) if result[0]}
            new = self._errors_of("Creating", refusals)
            errors.extend(new)
            self._refused |= {acl: (now + _REFUSED_SECONDS, error) for acl, error in zip(refusals, new, strict=True)}
            created -= refusals.keys()
            self._count("CreateAcls", set(some) - refusals.keys(), now)
        deleted: set[Acl] = set()
        for planned in chunks(confirmed):
            if not await self._may_write():
                return errors
            stopped = self._stopped()  # A failover may have started since the ACLs were read.
            some = [acl for acl in planned if not is_left_alone(acl, stopped, is_new=False)]
            results = await delete_acls(self._local, some) if some else []
            refusals = {acl: result for acl, result in zip(some, results, strict=True) if result[0]}
            errors.extend(self._errors_of("Deleting", refusals))
            deleted |= set(some) - refusals.keys()
        if deleted and (remaining := deleted.intersection(await describe_acls(self._local))):
            deleted -= remaining  # The link remembers an ACL until it is gone, so that the deletion is repeated.
            self._count("DeleteAcls", remaining, now)
        if created - deleted != set(self._created()):
            await self._store(created - deleted)
        return [*errors, *self._undone(set(source), created - deleted, now)]

    async def _closing(self, wanted: Collection[Acl], present: Collection[Acl], errors: list[TaskError]) -> set[Acl]:
        """Return the ACLs that must wait because they could lock the engine out, and add the reason to the errors."""
        first = await asyncio.to_thread(first_acls, wanted, present)
        if not first or not await is_open(self._local, present):
            return set()
        what = f"{counted(len(first), 'ACL')}, for example {first[0]}"
        why = "The local cluster seems to allow everything on resources without ACLs, so a first ACL locks others out."
        if self._is_above_acls():
            errors.append(TaskError(CLOSES_RESOURCES, f"{why} This applies to {what}.", is_retriable=False))
            return set()
        if self._is_above_acls() is not None:
            text = f"{why} That could be the engine, so it has not copied {what}. Give the engine's user an ACL there: "
            errors.append(TaskError(WOULD_LOCK_OUT, text + _grant(first[0], self._local.bootstrap_servers)))
        return set(first)

    def _count(self, request: str, acls: Collection[Acl], now: float) -> None:
        for acl in acls:
            self._changed[f"{request} of {acl}"] = acl
            self._contested.changed(f"{request} of {acl}", now)

    def _undone(self, source: Collection[Acl], created: Collection[Acl], now: float) -> list[TaskError]:
        """Return an error if the same change was necessary again and again, although the source has not changed."""
        self._changed = {
            change: acl
            for change, acl in self._changed.items()
            if acl in created and (acl in source) == change.startswith("Create")
        }
        self._contested.keep(self._changed)
        # A broker can miss a change for a moment.
        undone = [change for change, times in self._contested.now(now).items() if times > 2]
        if not undone:
            return []
        text = (
            f"{counted(len(undone), 'change')} of ACLs had to be made again and again, for example {undone[0]}. The cluster "
            "ignores them, or another client undoes them, such as Strimzi's User Operator. Make it ignore these principals "
            "(STRIMZI_IGNORED_USERS_PATTERN)."
        )
        return [TaskError(NO_EFFECT, text)]

    def _notes(self, todo: AclChanges) -> list[TaskError]:
        notes = []
        if todo.surplus:
            text = (
                f"{todo.surplus:,} selected ACLs are not copied, because a link copies at most {_MAX_ACLS:,}. Select "
                "fewer with the filters."
            )
            notes.append(TaskError(TOO_MANY, text, is_retriable=False))
        if not todo.selects_any:
            text = f"No ACL of the {self._remote.side} cluster matches the filters."
            notes.append(TaskError(NOTHING_SELECTED, text, is_retriable=False))
        if todo.left:
            text = (
                f"{len(todo.left)} ACLs differ from the source but are not changed, because they apply to topics "
                f"that are no longer mirrored. The first one is: {todo.left[0]}. If you want them to be equal, "
                "change them yourself."
            )
            notes.append(TaskError(LEFT_ALONE, text, is_retriable=False))
        return notes

    def _errors_of(self, what: str, refusals: dict[Acl, tuple[int, str]]) -> list[TaskError]:
        return [
            task_error(broker_error(code, f"{what} the ACL {acl}", self._local.side, text))
            for acl, (code, text) in refusals.items()
        ]


def _grant(acl: Acl, servers: Collection[str]) -> str:
    """Return the command that allows a user everything on the resources of an ACL."""
    resource = ["--cluster"]
    if acl.resource_type != "CLUSTER":
        option = f"--{acl.resource_type.lower().replace('_', '-')}"
        resource = [option, acl.resource_name, "--resource-pattern-type", acl.pattern_type.lower()]
    user = ["--allow-principal", "User:ENGINE", "--operation", "All"]
    return join(["kafka-acls.sh", "--bootstrap-server", ",".join(servers), "--add", *user, *resource])


def _ordered(acls: Collection[Acl]) -> tuple[Acl, ...]:
    return tuple(sorted(acls, key=Acl.key))
