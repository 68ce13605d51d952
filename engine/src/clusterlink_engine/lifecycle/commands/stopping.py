"""Commands promote, failover and reverse: check the state of a mirror topic, and store the new phase."""

import time

from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.errors import FailedPreconditionError
from clusterlink_engine.lifecycle.reconciler import MirrorTopicReconciler
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.lifecycle.steps.reversal import prepare_reversal
from clusterlink_engine.model.lag import total
from clusterlink_engine.model.resources import Direction, MirrorTopic, Phase, SourceAtFailover, Stop
from clusterlink_engine.state.store import StateStore


class StopCommands:
    """Commands that make a mirror topic a normal topic, or reverse it."""

    def __init__(
        self,
        state: StateStore,
        local_worker: LocalWorker,
        coordinator: Coordinator,
        reconciler: MirrorTopicReconciler,
        lags: Lags,
    ) -> None:
        self._state = state
        self._local_worker = local_worker
        self._coordinator = coordinator
        self._reconciler = reconciler
        self._lags = lags

    async def promote(self, name: str, link: str, *, validate_only: bool) -> MirrorTopic:
        """Start to promote a mirror topic. It becomes a normal topic as soon as it has all records of its source.

        This has no effect if the promote was started before.

        Raises:
            NotFoundError: The mirror topic does not exist.
            FailedPreconditionError: The state of the mirror topic does not allow this.
        """
        async with self._state.locked("mirror", name, validate_only=validate_only):
            mirror = self._state.mirror(name, link)
            return await self._wait_for_everything(mirror, Stop.PROMOTE, validate_only=validate_only)

    async def reverse(
        self, name: str, link: str, *, paused: bool, to: Direction | None = None, validate_only: bool
    ) -> MirrorTopic:
        """Start to reverse a mirror topic. It becomes the source of its source as soon as both topics are equal.

        This has no effect if the reversal was started before.

        Args:
            name: Name of the mirror topic.
            link: Name of its link. If it is empty, any link is accepted.
            paused: Whether the new mirror is paused.
            to: Direction after the reversal. This has no effect if the mirror topic already has it.
                None to reverse it in any case.
            validate_only: Only check the request.

        Raises:
            NotFoundError: The mirror topic does not exist.
            FailedPreconditionError: The state of the mirror topic or its link does not allow this, or
                a permission is missing.
            KafkaError: The remote cluster does not respond.
        """
        async with self._state.locked("mirror", name, validate_only=validate_only):
            mirror = self._state.mirror(name, link)
            if to is not None and _will_have(mirror, to):
                return mirror
            await prepare_reversal(self._state, self._local_worker, mirror, validate_only=validate_only)
            stop = Stop.REVERSE_AND_PAUSE if paused else Stop.REVERSE_AND_START
            return await self._wait_for_everything(mirror, stop, validate_only=validate_only)

    async def _wait_for_everything(self, mirror: MirrorTopic, stop: Stop, *, validate_only: bool) -> MirrorTopic:
        if mirror.phase is Phase.PROMOTING:
            if mirror.stop is stop:
                return mirror
            raise _in_progress(mirror)
        self._check_stoppable(mirror)
        if self._state.failures(mirror):
            raise FailedPreconditionError(
                f'The mirror topic "{mirror.name}" has FAILED, so it will never have all records of its source; fail over '
                "instead.",
                field="name",
                reason="MIRROR_TOPIC_FAILED",
            )
        if validate_only:
            return mirror
        changed = await self._state.change_mirror(
            mirror.name, {"phase": Phase.PROMOTING, "stop": stop, "paused": False, "was_paused": mirror.paused}
        )
        self._reconciler.wake(mirror.name)
        return changed

    async def cancel_promote(self, name: str, link: str, *, validate_only: bool = False) -> MirrorTopic:
        """Cancel a promote or a reversal. The mirror topic continues as before, or is paused again.

        With `validate_only`, only check the request.

        Raises:
            NotFoundError: The mirror topic does not exist.
            FailedPreconditionError: No such operation is in progress, or it cannot be cancelled any
                more.
        """
        async with self._state.locked("mirror", name, validate_only=validate_only):
            mirror = self._state.mirror(name, link)
            if mirror.phase in (Phase.SEALING, Phase.RELEASING):
                raise FailedPreconditionError(
                    f'The mirroring of "{name}" is already being stopped, so this cannot be cancelled any more.',
                    field="name",
                    reason="NOT_PROMOTING",
                )
            if mirror.phase is not Phase.PROMOTING:
                raise FailedPreconditionError(
                    f'The mirror topic "{name}" is not being promoted or reversed, so there is nothing to cancel.',
                    field="name",
                    reason="NOT_PROMOTING",
                )
            if validate_only:
                return mirror
            changed = await self._state.change_mirror(name, mirror.resumed())
            self._reconciler.wake(name)
            return changed

    async def failover(self, name: str, link: str, *, validate_only: bool) -> MirrorTopic:
        """Start to make a mirror topic a normal topic with the records that it has. The source need not respond.

        This has no effect if the failover was started before. It replaces a promote, a reversal that
        is not complete, and a detach that waits for partitions without a leader.

        Raises:
            NotFoundError: The mirror topic does not exist.
            FailedPreconditionError: The state of the mirror topic does not allow this.
        """
        async with self._state.locked("mirror", name, validate_only=validate_only):
            stored = self._state.mirror(name, link)
            mirror = _before_detaching(stored) or stored
            is_reverse = mirror.stop is not None and mirror.stop.is_reverse
            is_sealed = mirror.phase is Phase.RELEASING
            if (mirror.phase is Phase.SEALING or is_sealed) and not is_reverse:
                return mirror
            _check_failover(mirror)
            await self._lags.look([mirror])
            if validate_only:
                return mirror
            values = dict(mirror) if mirror is not stored else {}
            values |= {
                "phase": Phase.RELEASING if is_sealed else Phase.SEALING,
                "stop": Stop.FAILOVER,
                "source_at_failover": self._source_now(mirror),
            }
            if mirror.phase is not Phase.SEALING and not is_sealed:
                values["end_offsets"] = {}
            if mirror.phase is Phase.REVERSING:
                # The topic that blocks producers is the mirror itself, and gets its own settings anyway.
                values["producer_block"] = {}
            changed = await self._state.change_mirror(name, values)
            self._reconciler.wake(name)
            return changed

    def _source_now(self, mirror: MirrorTopic) -> SourceAtFailover:
        """Return what is known of the source, to tell afterwards how many records are missing."""
        now = time.time_ns() // 1_000_000
        lags = self._lags.of(mirror, self._coordinator.statuses(mirror.name))
        lag = total((lags.get(index) for index in range(mirror.partition_count)), now)
        return SourceAtFailover(
            ends={index: found.source_end for index, found in lags.items()},
            heard_at=lag.heard_at,
            failed_over_at=now,
            lag_ms=lag.milliseconds,
        )

    def _check_stoppable(self, mirror: MirrorTopic) -> None:
        """Raise FailedPreconditionError unless a mirror topic can be promoted or reversed."""
        _check_not_stopped(mirror)
        statuses = self._coordinator.statuses(mirror.name).values()
        if mirror.restoring or mirror.phase is not Phase.ACTIVE or any(status.is_seeding for status in statuses):
            raise FailedPreconditionError(
                f'The first copy of the mirror topic "{mirror.name}" is not complete; wait until it is ACTIVE, or fail over.',
                field="name",
                reason="MIRROR_TOPIC_NOT_READY",
            )


def _in_progress(mirror: MirrorTopic) -> FailedPreconditionError:
    return FailedPreconditionError(
        f'The operation {mirror.stop} of the mirror topic "{mirror.name}" is already in progress; cancel it first.',
        field="name",
        reason="STOPPING",
    )


def _will_have(mirror: MirrorTopic, direction: Direction) -> bool:
    """Return whether a mirror topic has a direction, or is being reversed to it.

    Raises:
        FailedPreconditionError: It has the direction, but is being reversed to the other one.
    """
    if mirror.stop is None:
        return mirror.direction is direction
    if not mirror.stop.is_reverse or mirror.phase not in (Phase.PROMOTING, Phase.SEALING, Phase.RELEASING):
        return False
    if mirror.direction is direction:
        raise _in_progress(mirror)
    return True


def _before_detaching(mirror: MirrorTopic) -> MirrorTopic | None:
    """Return the record that a mirror topic on the local cluster had before its detach. None if there is no detach."""
    before = mirror.before
    if mirror.phase is not Phase.DETACHING or mirror.direction is Direction.LOCAL_TO_REMOTE or before is None:
        return None
    return before if before.topic_id == mirror.topic_id else None  # A rebuild may have deleted the topic.


def _check_not_stopped(mirror: MirrorTopic) -> None:
    if mirror.phase is Phase.STOPPED:
        raise FailedPreconditionError(
            f'The mirroring of the topic "{mirror.name}" by the link "{mirror.link}" is already stopped.',
            field="name",
            reason="MIRROR_TOPIC_STOPPED",
        )


def _check_failover(mirror: MirrorTopic) -> None:
    """Raise FailedPreconditionError if a mirror topic cannot be failed over."""
    _check_not_stopped(mirror)
    if mirror.phase in (Phase.CLEARING, Phase.CREATING):
        raise FailedPreconditionError(
            f'No record of "{mirror.source_topic}" has been copied yet, so a failover is not possible. Delete the mirror topic '
            f'"{mirror.name}" instead.',
            field="name",
            reason="MIRROR_TOPIC_NOT_READY",
        )
    if mirror.phase in (Phase.DELETING, Phase.DETACHING):
        raise FailedPreconditionError(
            f'The mirror topic "{mirror.name}" cannot be failed over, because it is being deleted or detached.',
            field="name",
            reason="MIRROR_TOPIC_NOT_READY",
        )
