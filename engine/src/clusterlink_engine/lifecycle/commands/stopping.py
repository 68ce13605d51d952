"""Commands that stop the mirroring: promote, reverse, their cancellation, and failover.

Each one stores the new phase of all its mirror topics in one transaction, so the steps see them at the same moment.
"""

import asyncio
from collections.abc import Mapping, Sequence
from functools import partial
from uuid import uuid4

from clusterlink_engine.admin.registries import require_no_registry
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import ClusterlinkError, FailedPreconditionError, InvalidArgumentError
from clusterlink_engine.lifecycle.commands.failback import prepare_failback
from clusterlink_engine.lifecycle.commands.outcomes import Decision, Outcome, apply, apply_one, carry_out, decide
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.reconciler import MirrorTopicReconciler
from clusterlink_engine.lifecycle.status.current_copies import require_copying, wait_until_current
from clusterlink_engine.lifecycle.status.former_sources import FormerSources
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.model import drills, failovers, transitions
from clusterlink_engine.model.group_waits import IGNORE_GROUPS
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import JointStop, MirrorTopic, Phase, SourceAtFailover, StopOptions
from clusterlink_engine.model.names import holds_schemas
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.route_rules import check_not_in_use, check_not_switching, check_not_turned_away
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.transition_table import Unchanged
from clusterlink_engine.state.records import key_of
from clusterlink_engine.sync.task import TOO_MANY
from clusterlink_proto.operations.table import Verb


class StopCommands:
    """Commands that make mirror topics normal topics, or reverse them.

    `link` is the name of the link of the mirror topics, or empty for any. With `validate_only`, nothing is changed. An
    error of a mirror topic is part of its outcome. Only a StateError is raised, after which nothing was stored.
    """

    def __init__(
        self, context: LeaderContext, reconciler: MirrorTopicReconciler, lags: Lags, former_sources: FormerSources
    ) -> None:
        self._context, self._state, self._processes = context, context.state, context.processes
        self._reconciler = reconciler
        self._lags = lags
        self._former_sources = former_sources

    async def stop_when_equal(self, wanted: Operation, names: Sequence[str], *, validate_only: bool) -> list[Outcome]:
        """Start to promote or reverse mirror topics, which happens as soon as they have all records of their sources."""
        link = wanted.link
        refusals = await self._check_failback(names, link, wanted, validate_only=validate_only)

        def decide_all(joint_stop: JointStop | None = None) -> dict[str, Decision]:
            transition = partial(self._begin, wanted=wanted, joint_stop=joint_stop)
            return {name: refusals.get(name) or decide(self._state, name, link, transition) for name in names}

        def decide_together() -> Mapping[str, Decision]:
            decisions = decide_all()
            records = [
                decision if isinstance(decision, MirrorTopic) else self._state.mirrors.get(name)
                for name, decision in decisions.items()
            ]
            waiting = [mirror for mirror in records if mirror is not None and mirror.phase is Phase.PROMOTING]
            if error := _obstacle_to_joint_stop(decisions, waiting):
                return {
                    name: decision if isinstance(decision, ClusterlinkError) else error
                    for name, decision in decisions.items()
                }
            return decide_all(JointStop(id=uuid4().hex, size=len(waiting))) if len(waiting) > 1 else decisions

        return await carry_out(
            self._state, decide_together if wanted.is_together else decide_all, validate_only=validate_only
        )

    def _begin(
        self, mirror: MirrorTopic, wanted: Operation, joint_stop: JointStop | None = None
    ) -> MirrorTopic | Unchanged:
        check_not_switching(mirror, self._state.routes.values())
        found = transitions.stop_when_equal(
            mirror, wanted.kind, wanted.options, joint_stop=joint_stop, to=wanted.direction
        )
        if isinstance(found, MirrorTopic) and wanted.kind.is_reverse:
            check_not_turned_away(mirror, self._state.routes.values())
        if isinstance(found, MirrorTopic) and mirror.phase is Phase.ACTIVE:
            if wanted.kind is Verb.PROMOTE and not wanted.is_forced:
                check_not_in_use(mirror, self._state.routes.values())
            is_seeding = any(status.is_seeding for status in self._processes.statuses(mirror.name).values())
            has_failed, warnings = bool(self._state.failures(mirror)), self._state.warnings(mirror)
            transitions.require_complete(mirror, warnings, is_seeding=is_seeding, has_failed=has_failed)
            if not wanted.options.ignores_groups:
                self._require_all_groups(mirror)
        return found

    def _require_all_groups(self, mirror: MirrorTopic) -> None:
        runtime = self._context.local_worker.find(mirror.link)
        sync = runtime.flow(mirror.direction).offset_sync if runtime is not None else None
        for error in sync.errors if sync is not None and sync.is_enabled else ():
            if error.code == TOO_MANY:
                text = f'The offsets of some groups would not be copied to "{mirror.name}". {error.message} {IGNORE_GROUPS}'
                raise FailedPreconditionError(text, field="ignore_groups", reason="TOO_MANY")

    async def _check_failback(
        self, names: Sequence[str], link: str, wanted: Operation, *, validate_only: bool
    ) -> dict[str, ClusterlinkError]:
        """Return why mirror topics cannot be reversed, as far as that depends on their links and clusters."""
        flows: dict[tuple[str, Direction], list[MirrorTopic]] = {}
        for name in names if wanted.kind.is_reverse else ():
            found = decide(self._state, name, link, partial(self._begin, wanted=wanted))
            if isinstance(found, MirrorTopic) and self._state.mirrors[name].phase is Phase.ACTIVE:
                flows.setdefault((found.link, found.direction), []).append(found)

        async def check(mirrors: Sequence[MirrorTopic]) -> dict[str, ClusterlinkError]:
            options = {"ignores_transactions": wanted.ignores_transactions, "validate_only": validate_only}
            try:
                await prepare_failback(self._context, mirrors[0], **options)
                for mirror in (mirror for mirror in mirrors if holds_schemas(mirror.source_topic)):
                    await require_no_registry(
                        self._context.local_worker.flow(mirror).source.cluster, mirror.source_topic
                    )
            except ClusterlinkError as error:
                return {mirror.name: error for mirror in mirrors}
            return {}

        return {
            name: error for found in await asyncio.gather(*map(check, flows.values())) for name, error in found.items()
        }

    async def cancel(self, names: Sequence[str], link: str, *, validate_only: bool) -> list[Outcome]:
        """Cancel promotes or reverses that are still waiting. The next round cancels the rest of their joint stops."""

        def cancel(mirror: MirrorTopic) -> MirrorTopic | Unchanged:
            check_not_switching(mirror, self._state.routes.values())
            return transitions.cancel(mirror)

        return await apply(self._state, names, link, cancel, validate_only=validate_only)

    async def failover(
        self, names: Sequence[str], link: str, options: StopOptions, *, validate_only: bool
    ) -> list[Outcome]:
        """Start to make mirror topics normal topics with the records that they have. The source need not respond."""
        state = self._state
        checked_links: set[str] = set()
        await self._lags.ask_sources([state.mirrors[name] for name in names if name in state.mirrors])
        if options.is_drill:
            await wait_until_current(self._context, names)

        def check_drill(mirror: MirrorTopic) -> None:
            if mirror.link not in checked_links:
                drills.check_link(state.mirrors_of(mirror.link))
                checked_links.add(mirror.link)
            if not mirror.is_in_drill:
                drills.check_source(mirror.link, self._context.local_worker[mirror.link].error)
            drills.check_topic(mirror, state.routes.values())
            require_copying(self._context, mirror)

        def fail_over(mirror: MirrorTopic) -> MirrorTopic | Unchanged:
            source = SourceAtFailover() if validate_only else self.source_now(mirror)
            wanted = options
            if options.is_drill:
                check_drill(mirror)
            elif any(failovers.is_abandoning(route, mirror, state.mirrors) for route in state.routes.values()):
                wanted = options.plus(failovers.BLOCKING)
            return transitions.fail_over(mirror, source, wanted, self._lags.foreign_from(mirror))

        def fence_routes(mirrors: Sequence[MirrorTopic]) -> dict[str, Route]:
            """Let gateways stop the writes to these topics. A route follows by itself when that are all of its topics."""
            return {
                key_of("route", route.name): route.changed(
                    abandoned_topics=tuple(sorted({*route.abandoned_topics, *lost}))
                )
                for route in state.routes.values()
                if (
                    lost := [mirror.name for mirror in mirrors if failovers.is_abandoning(route, mirror, state.mirrors)]
                )
            }

        def decide_all() -> dict[str, Decision]:
            checked_links.clear()
            return {name: decide(state, name, link, fail_over) for name in names}

        if options.is_drill:
            return await carry_out(state, decide_all, validate_only=validate_only)
        return await carry_out(state, decide_all, validate_only=validate_only, beside=fence_routes)

    def source_now(self, mirror: MirrorTopic) -> SourceAtFailover:
        """Return what is known of the source, to tell afterwards how many records are missing."""
        now = now_ms()
        if mirror.is_in_drill:
            return self._former_sources.during_drill(mirror, now)
        lags = self._lags.of(mirror, self._processes.statuses(mirror.name))
        lag = self._lags.total(mirror, lags, now)
        asked = self._lags.asked(mirror)
        return SourceAtFailover(
            ends={**asked.ends, **{index: found.source_end for index, found in lags.items()}},
            heard_at=lag.heard_at or asked.at,
            failed_over_at=now,
            lag_ms=lag.milliseconds,
        )

    async def unblock(self, name: str, link: str, *, validate_only: bool) -> Outcome:
        """Let producers write to the former source of a mirror topic again, and wait until they can.

        Raises:
            RequestError: The mirror topic does not exist, or is still being stopped.
            KafkaError: The source does not respond. The engine continues to retry.
        """
        outcome = await apply_one(self._state, name, link, transitions.unblock, validate_only=validate_only)
        if not validate_only and outcome.record().phase is Phase.STOPPED:
            await self._reconciler.wait_while(name, lambda mirror: bool(mirror.producer_block))
        return outcome._replace(mirror=self._state.mirror(name))


def _obstacle_to_joint_stop(
    decisions: Mapping[str, Decision], waiting: Sequence[MirrorTopic]
) -> ClusterlinkError | None:
    """Return why mirror topics cannot stop together. `waiting` are those that would be in the phase PROMOTING."""
    if refused := [name for name, decision in decisions.items() if isinstance(decision, ClusterlinkError)]:
        return FailedPreconditionError(
            f'Nothing was changed, because the mirror topics were to stop together, and "{refused[0]}" cannot.',
            field="together",
            reason="NOT_TOGETHER",
        )
    if len({(mirror.link, mirror.direction) for mirror in waiting}) > 1:
        return InvalidArgumentError(
            "Only mirror topics with the same link and direction can stop together; send one command for each.",
            field="together",
        )
    if len({mirror.joint_stop for mirror in waiting}) > 1:
        name = next(mirror.name for mirror in waiting if mirror.joint_stop is not None)
        return FailedPreconditionError(
            f'The mirror topic "{name}" already waits to stop together with other topics; cancel that first.',
            field="together",
            reason="STOPPING",
        )
    return None
