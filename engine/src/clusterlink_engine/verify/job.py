"""Verification of one mirror topic against its source topic, as the command line and the engine run it."""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial

from pydantic import BaseModel, ConfigDict

from clusterlink_engine.model import repartition
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.security import msk_iam
from clusterlink_engine.security.librdkafka import connection_problem, librdkafka_settings
from clusterlink_engine.settings import LocalCluster
from clusterlink_engine.verify.comparing import Options, PartitionReport, Progress, compare, compare_absent
from clusterlink_engine.verify.read_ahead import KnownTopic, read_ahead
from clusterlink_engine.verify.reading import Clients, Topic, UnreadableError

_TOGETHER = 250
_RENEW_SECONDS = 600.0

PROMOTED = "is a normal topic since its promotion or failover, so it may have records of other clients"
NOT_YET = "is being created, promoted or reversed; try again later"
CHANGED = "was promoted, reversed or deleted during the verification"


class Job(BaseModel):
    """Mirror topic to compare, with the access to both clusters. It contains secrets, so never print it."""

    model_config = ConfigDict(extra="forbid", frozen=True, hide_input_in_errors=True)

    local: LocalCluster
    link: Link
    mirror: MirrorTopic
    options: Options = Options()
    partitions: frozenset[int] = frozenset()
    """Partitions to compare. Empty for all."""
    bytes_per_second: int = 0
    """Limit for reading from the remote cluster. 0 for no limit."""
    aws_role_arns: tuple[str, ...] = ()
    """AWS roles that links may assume."""
    ahead: tuple[MirrorTopic, ...] = ()
    """Mirror topics of this job and the next ones, which are read together. See `ahead_of`."""


def ahead_of(number: int, mirrors: Callable[[slice], Iterable[MirrorTopic]]) -> tuple[MirrorTopic, ...]:
    """Return the value of `Job.ahead` for a job, by its place. `mirrors` returns those of some places."""
    return () if number % _TOGETHER else tuple(mirrors(slice(number, number + _TOGETHER)))


def obstacle(mirror: MirrorTopic) -> str | None:
    """Return why a mirror topic cannot be compared at the moment. None if it can."""
    if mirror.phase in (Phase.ACTIVE, Phase.PROMOTING, Phase.COMPARING):
        return None
    return PROMOTED if mirror.phase is Phase.STOPPED else NOT_YET


def has_changed(before: MirrorTopic, now: object) -> bool:
    """Return whether differences mean nothing, because other clients may have written to a topic in the meantime."""
    if not isinstance(now, MirrorTopic) or obstacle(now):
        return True
    return (now.topic_id, now.direction, now.origin.start_offsets) != (
        before.topic_id,
        before.direction,
        before.origin.start_offsets,
    )


class Verifier:
    """Runs the jobs of one verification, which share their clients. Close it afterwards."""

    def __init__(self) -> None:
        self._access: object = None
        self._renew_at = 0.0
        self._clients: tuple[Clients, ...] = ()
        self._unread: dict[str, MirrorTopic] = {}
        self._known: dict[str, tuple[MirrorTopic, tuple[Topic, Topic]]] = {}

    def run(self, job: Job, progress: Progress) -> Iterator[PartitionReport]:
        """Compare a mirror topic, and yield the report of each partition as soon as it is complete.

        Raises:
            UnreadableError: One of the topics is unreadable.
        """
        msk_iam.allow_for_links(job.aws_role_arns)
        self._connect(job)
        self._unread = {mirror.name: mirror for mirror in job.ahead if not obstacle(mirror)} or self._unread
        if job.mirror.name in self._unread and len(self._unread) > 1:
            some = [mirror for mirror in self._unread.values() if mirror.direction is job.mirror.direction]
            pairs = [self._topics(job, mirror) for mirror in some]
            for mirror, both in zip(some[: read_ahead(pairs)], pairs, strict=False):
                self._known[mirror.name] = self._unread.pop(mirror.name), both
        read_as, pair = self._known.pop(job.mirror.name, (None, None))
        source, copy = pair if pair and read_as == job.mirror else self._topics(job, job.mirror)
        try:
            yield from _reports(job, source, copy, progress)
        except UnreadableError as error:
            causes = filter(None, map(connection_problem, (job.link.remote.security, job.local)))
            raise UnreadableError(" ".join([str(error), *causes])) from error

    def close(self) -> None:
        """Close the clients."""
        for clients in self._clients:
            clients.close()

    def _connect(self, job: Job) -> None:
        local, remote = job.local, job.link.remote
        # Files with certificates can be renewed during a long verification.
        if self._access != (local, remote) or time.monotonic() > self._renew_at:
            self.close()
            here = Clients(librdkafka_settings(local.bootstrap_servers, local))
            self._clients = here, Clients(librdkafka_settings(remote.bootstrap_servers, remote.security))
            self._unread = {name: mirror for name, (mirror, _) in self._known.items()} | self._unread
            self._access, self._known, self._renew_at = (local, remote), {}, time.monotonic() + _RENEW_SECONDS

    def _topics(self, job: Job, mirror: MirrorTopic) -> tuple[KnownTopic, KnownTopic]:
        """Return the source and the mirror."""
        here, there = self._clients
        if mirror.direction is Direction.REMOTE_TO_LOCAL:
            return KnownTopic("source", mirror.source_topic, there, job.bytes_per_second), KnownTopic(
                "mirror", mirror.name, here
            )
        return KnownTopic("source", mirror.source_topic, here), KnownTopic(
            "mirror", mirror.name, there, job.bytes_per_second
        )


def _reports(job: Job, source: Topic, copy: Topic, progress: Progress) -> Iterator[PartitionReport]:
    mirror = job.mirror
    # The mirror is asked first, because it gets a new partition after its source.
    mirrored, partitions = copy.partitions(), source.partitions()
    if missing := (job.partitions or set(mirrored)) - set(partitions):
        raise UnreadableError(f'"{mirror.source_topic}" has no partition {min(missing)}.')
    compacted = copy.is_compacted()
    for partition in sorted(job.partitions or partitions):
        if partition not in mirrored:
            yield compare_absent(source, partition, job.options)
            continue
        compared = partial(
            compare,
            source,
            copy,
            partition,
            mirror.origin.first_offsets.get(partition, 0),
            own_until=mirror.origin.own_until.get(partition, 0),
            keeps_purged=bool(repartition.owners(job.link, mirror)),
            has_own_retention=bool(mirror.own_retention),
            diverged=[(each.first, each.end) for each in mirror.diverged.get(partition, ())],
            options=job.options,
        )
        report = compared(compacted=compacted, progress=progress)
        if report.count and not compacted and _is_compacted_now(source, copy):
            compacted = True
            report = compared(compacted=True, progress=lambda *_: None)  # These records are counted already.
        yield report


def _is_compacted_now(source: Topic, copy: Topic) -> bool:
    """Return whether one of the topics is compacted. The mirror gets a new cleanup policy later than its source."""
    with suppress(UnreadableError):  # The differences stand if the link may not read the settings.
        return copy.is_compacted() or source.is_compacted()
    return False
