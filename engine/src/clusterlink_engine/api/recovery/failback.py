"""Plan the way of a link back to its remote cluster: restore, catch up, switch routes over, and reverse the rest."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from itertools import chain

from clusterlink_engine.aio import all_of
from clusterlink_engine.api import convert_mirrors
from clusterlink_engine.api.copies import add_estimate
from clusterlink_engine.api.recovery.planner import Methods, Planner, listed, without_route
from clusterlink_engine.checks.copy_estimates import PlannedCopy
from clusterlink_engine.errors import FailedPreconditionError, KafkaError, Side
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model import failovers
from clusterlink_engine.model.links import Direction, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, Stop
from clusterlink_engine.model.routes import Route, SwitchoverResult
from clusterlink_engine.printable import command_line, counted, some_of
from clusterlink_proto import v1

# Each restore is checked on both clusters, and a plan should be quick.
_RESTORES_AT_ONCE = 20

# Producers without a gateway count as stopped after this time without a write.
_QUIET_MS = 5000

# Obstacles that end by themselves on a cluster that has just returned.
_PASSING_REASONS = ("CONSUMER_GROUP_IN_USE_ERROR", "MIRROR_TOPIC_NOT_READY")
_PASSING_FINDINGS = ("TOPIC_NOT_ACTIVE", "TOPIC_LAGS", "TARGET_UNAVAILABLE", "GROUP_ON_TARGET", "TRANSACTION_ON_TARGET")


async def plan_failback(leader: Leader, methods: Methods, request: v1.PlanFailbackRequest) -> v1.RecoveryPlan:
    """Return what is left of the failback of a link."""
    return await _Failback(leader, methods, request).run()


class _Failback(Planner):
    def __init__(self, leader: Leader, methods: Methods, request: v1.PlanFailbackRequest) -> None:
        super().__init__(leader, methods, request.link)
        self._request = request
        self._is_confirmed = request.HasField("confirmed_at")
        began = request.confirmed_at if self._is_confirmed else self.plan.time
        self._began_at = began.seconds * 1000 + began.nanos // 1_000_000  # `ToMilliseconds` raises for an absurd time.
        self._inbound = inbound = [
            mirror
            for mirror in self.mirrors
            if mirror.direction is Direction.REMOTE_TO_LOCAL and mirror.phase not in (Phase.DETACHING, Phase.DELETING)
        ]
        failed_over = [mirror for mirror in inbound if mirror.stop is Stop.FAILOVER and not mirror.renamed]
        self._away = [mirror for mirror in self.mirrors if mirror.has_left_remote]
        self._moving = [
            route
            for route in self.routes
            if route.active is Side.LOCAL and any(map(route.covers, chain(failed_over, self._away)))
        ]
        # A promote was meant to last, but a route cannot move without all its topics.
        promoted = [mirror for mirror in inbound if mirror.stop is Stop.PROMOTE and mirror.phase is Phase.STOPPED]
        self._stopped = failed_over + [mirror for mirror in promoted if not without_route([mirror], self._moving)]
        included = {mirror.name for mirror in chain(self._stopped, self._away)}
        self._left = [
            mirror
            for mirror in self.mirrors
            if mirror.name not in included
            and (mirror.phase is Phase.STOPPED or mirror.direction is Direction.LOCAL_TO_REMOTE)
        ]

    async def run(self) -> v1.RecoveryPlan:
        """Let the first stage that is not complete fill the plan."""
        if self.link.topic_prefix:
            raise FailedPreconditionError(
                f'The link "{self.link.name}" has a topic prefix, so it cannot fail back. Create a link in the other '
                "direction, with an engine at the remote cluster.",
                field="link",
                reason="LINK_NOT_BIDIRECTIONAL",
            )
        self._check_preview_is_complete()
        if not self._is_confirmed:
            await self._preview()
        for stage in (self._prepare, self._settle, self._restore, self._catch_up, self._switch_over, self._reverse):
            await stage()
            if self.plan.text:
                break
        else:
            self._finish()
        if not self._is_confirmed:
            self.plan.warnings.extend([self.plan.text] * self.plan.needs_user)
            self.plan.needs_user = False
            del self.plan.steps[:]
        return self.plan

    def _check_preview_is_complete(self) -> None:
        """Raise FailedPreconditionError rather than undo a move to the local cluster that the preview cannot have shown."""
        leaving = [
            f'the route "{route.name}"'
            for route in self.routes
            if route.is_switching and route.switchover and route.switchover.to is Side.LOCAL
        ] + [
            f'the mirror topic "{mirror.name}"'
            for mirror in self._inbound
            if mirror.is_being_reversed or (mirror.stop is Stop.FAILOVER and mirror.phase is not Phase.STOPPED)
        ]
        later = [
            mirror
            for mirror in self._stopped
            if (source := mirror.stopping.source_at_failover) and source.failed_over_at > self._began_at
        ]
        if leaving:
            why = f"{leaving[0]} is moving to the local cluster. Repeat it when that is complete"
        elif later and self._is_confirmed:
            why = f"a failover of {listed(later)} came after it was confirmed. Repeat it to see what it discards now"
        else:
            return
        raise FailedPreconditionError(
            f'The failback of the link "{self.link.name}" cannot go on, because {why}.',
            field="link",
            reason="MIRROR_TOPIC_NOT_READY",
        )

    async def _preview(self) -> None:
        link, lines = self.link, self.plan.preview
        if not (self._stopped or self._away):
            return
        if link.paused:
            lines.append("The link is resumed.")
        if link.mode is not LinkMode.BIDIRECTIONAL:
            lines.append("The link becomes BIDIRECTIONAL.")
        if paused := [mirror for mirror in self._away if mirror.paused]:
            lines.append(f"Mirroring is resumed for {listed(paused)}.")
        if self._stopped:
            await self._preview_restores()
        lines.extend(
            f'The route "{route.name}" moves its running clients to the remote cluster.' for route in self._moving
        )
        if direct := without_route([*self._stopped, *self._away], self._moving):
            lines.append(
                f"The applications of {listed(direct)} have no gateway. As soon as they are stopped, the remote cluster "
                "becomes the source, and the local one refuses their writes."
            )

    async def _preview_restores(self) -> None:
        stopped = self._stopped
        described = {topic.name: topic for topic in await self.described(stopped)}
        for mirror in stopped:
            failovers.check_not_active(mirror, self.routes)
        for start in range(0, len(stopped), _RESTORES_AT_ONCE):
            part = stopped[start : start + _RESTORES_AT_ONCE]
            try:
                found = await asyncio.gather(*map(self._leader.commands.restores.compare, part))
            except KafkaError as error:
                raise FailedPreconditionError(
                    f'The failback of the link "{self.link.name}" needs both clusters, so nothing was changed. Try again '
                    f"when they respond. {error}",
                    field="link",
                    reason="CLUSTER_UNAVAILABLE",
                ) from error
            for mirror, (_, _, cuts) in zip(part, found, strict=True):
                self.plan.discards.append(convert_mirrors.truncations(described[mirror.name], cuts))
        count = sum(discards.messages_truncated for discards in self.plan.discards)
        self.plan.preview.append(
            f"The former sources of {listed(self._stopped)} are deleted on the remote cluster, and re-created as mirrors. "
            f"This discards {counted(count, 'offset')} that only they have."
        )
        copy = PlannedCopy(self.link, [mirror.name for mirror in stopped], Direction.LOCAL_TO_REMOTE)
        await add_estimate(self._leader, self.plan, copy)
        estimate = self.plan.copy_estimate
        (self.plan.warnings if estimate.is_long else self.plan.preview).append(estimate.text)
        if growing := [topic.name for topic in described.values() if topic.former_source.growing]:
            self.plan.warnings.append(
                f"Written to on the remote cluster in the last minute: {some_of(growing)}. Stop the producers there "
                "first, because the failback deletes these topics. It cannot notice a producer that pauses for long."
            )

    async def _prepare(self) -> None:
        if not (self._stopped or self._away):
            return
        name, steps = self.link.name, self.plan.steps
        if self.link.paused:
            steps.add(resume_link=v1.ResumeLinkRequest(name=name))
        if self.link.mode is not LinkMode.BIDIRECTIONAL:
            update = v1.UpdateLinkRequest(link=v1.Link(name=name, mode=v1.LINK_MODE_BIDIRECTIONAL))
            update.update_mask.paths.append("mode")
            await self.ask(update)
            steps.add(update_link=update)
        self.change(v1.MIRROR_TOPIC_ACTION_RESUME, [mirror.name for mirror in self._away if mirror.paused])
        self.plan.text = "preparing the link" if steps else ""

    async def _settle(self) -> None:
        """Wait for what is in progress, also if another command has started it."""
        reversing = [mirror for mirror in self.mirrors if mirror.is_being_reversed or mirror.phase is Phase.REVERSING]
        if switching := [route for route in self.routes if route.is_switching]:
            self.wait_for_route(switching[0])
        elif reversing:
            await self.wait_for(reversing, "reversing")
        elif self._stopped and any(map(failovers.has_open_old_cluster, self._moving)):
            self.plan.text = "blocking the former sources, and ending their group members and transactions"

    async def _restore(self) -> None:
        obstacles = await asyncio.gather(*map(self._add_restore, self._stopped[:_RESTORES_AT_ONCE]))
        if not self._is_confirmed:
            self.plan.warnings.extend(dict.fromkeys(filter(None, obstacles)))
        elif self.plan.steps and not any(mirror.origin.is_restored for mirror in self._away):
            # If applications have never left the remote cluster, their quiet topics must stay, too.
            with suppress(KafkaError):  # Each restore checks its own topic again.
                await all_of(map(self._leader.commands.restores.require_stopped, self._stopped))
        if self.plan.steps:
            self.plan.text = f"restoring {counted(len(self._stopped), 'mirror topic')}"
        elif obstacles:
            self.plan.text = f"waiting: {obstacles[0]}"

    async def _add_restore(self, mirror: MirrorTopic) -> str:
        """Add the restore of a mirror topic, or return what it has to wait for."""
        wanted = v1.TruncateAndRestoreMirrorTopicRequest(
            name=mirror.name, link=mirror.link, ignore_transactions=self._request.ignore_transactions
        )
        try:
            self.plan.steps.append(v1.RecoveryStep(truncate_and_restore=wanted, discards=await self.ask(wanted)))
        except (KafkaError, FailedPreconditionError) as error:
            if isinstance(error, FailedPreconditionError) and error.reason not in _PASSING_REASONS:
                raise
            return str(error)
        return ""

    async def _catch_up(self) -> None:
        topics = await self.described(self._away) if self._away else []
        if failed := [topic for topic in topics if topic.state == v1.MIRROR_TOPIC_STATE_FAILED]:
            command = command_line("mirror describe", [failed[0].name])
            self.stop(f"Failed: {listed(failed)}. {failed[0].error_message} `{command}` shows what helps.")
        elif behind := [mirror for mirror in self._away if mirror.is_restoring or mirror.phase is not Phase.ACTIVE]:
            records = sum(topic.lag.records for topic in topics)
            await self.wait_for(behind, f"copying {counted(records, 'record')} to the remote cluster for")

    async def _switch_over(self) -> None:
        for route in self._moving[:1]:
            last = route.switchover
            if last and last.result is SwitchoverResult.ROLLED_BACK and last.started_at >= self._began_at:
                self.stop(f'The switchover of the route "{route.name}" was aborted: {last.message}')
            else:
                await self._add_switchover(route)

    async def _add_switchover(self, route: Route) -> None:
        request = self._request
        wanted = v1.SwitchoverRequest(
            name=route.name,
            to=v1.ROUTE_SIDE_REMOTE,
            accept_risks=request.accept_risks,
            accepted_codes=request.accepted_codes,
        )
        findings = (await self.ask(wanted)).findings
        refusals, risks = (
            [found for found in findings if found.refuses],
            [found for found in findings if not found.refuses],
        )
        if not self._is_confirmed:
            self.plan.preview.extend(f"Risk: {found.message}" for found in risks)
            self.plan.risk_codes.extend(sorted({found.code for found in risks}))
        accepted = {*request.accepted_codes, *self.plan.risk_codes}
        if lasting := [found.message for found in refusals if found.code not in _PASSING_FINDINGS]:
            self.stop(_with_list(f'The route "{route.name}" cannot move:', lasting))
        elif refusals:
            self.plan.text = f"waiting: {refusals[0].message}"
        elif new := [found.message for found in risks if not (request.accept_risks or found.code in accepted)]:
            self.stop(_with_list(f'The switchover of the route "{route.name}" has risks that you have to accept:', new))
        else:
            self.plan.steps.add(switchover=wanted)
            self.plan.warnings.extend(found.message for found in risks if found.code not in accepted)
            self.plan.text = f"switching the route {route.name} over"

    async def _reverse(self) -> None:
        if not self._away:
            return
        wanted = v1.ChangeMirrorTopicsRequest(
            action=v1.MIRROR_TOPIC_ACTION_REVERSE_AND_START,
            link=self.link.name,
            names=[mirror.name for mirror in self._away],
            direction=v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL,
            together=True,
            ignore_transactions=self._request.ignore_transactions,
        )
        response = await self.ask(wanted)
        topics = [result.mirror_topic for result in response.results]
        running = [f'the consumers of the group "{group.name}"' for group in response.groups] + [
            f'the producers of the topic "{topic.name}"'
            for topic in topics
            if topic.last_write_at.ToMilliseconds() > self._began_at
        ]
        quiet_since = max(topic.quiet_since.ToMilliseconds() or self.plan.time.ToMilliseconds() for topic in topics)
        if refusals := [result.message for result in response.results if result.reason not in ("", "NOT_TOGETHER")]:
            self.stop(_with_list("The mirror topics cannot be reversed:", refusals))
        elif running:
            self.stop(
                _with_list(
                    "The remote cluster has its mirrors again. Stop these clients of the local cluster:", running
                )
            )
        elif self.plan.time.ToMilliseconds() - quiet_since < _QUIET_MS:
            self.plan.text = "checking that no producer writes"
        else:
            self.plan.steps.add(change_mirror_topics=wanted)
            self.plan.warnings.extend(
                found.text for found in response.readiness if found.status != v1.READINESS_STATUS_READY
            )
            self.plan.text = f"reversing {counted(len(topics), 'mirror topic')}"

    def _finish(self) -> None:
        link, mirrors = self.link, self.mirrors
        lines = [f'The link "{link.name}" has nothing to fail back.']
        if self._is_confirmed:
            lines = [f'The link "{link.name}" has failed back: it copies from the remote cluster to the local one.']
            lines += [f'The route "{route.name}" leads to the {route.active} cluster.' for route in self.routes]
            for last in (route.switchover for route in self.routes):
                self.plan.warnings.extend(last.warnings if last and last.started_at >= self._began_at else ())
            if without_route(mirrors, self.routes):
                lines.append(f"Start applications without a gateway at {','.join(link.remote.bootstrap_servers)}.")
            if link.is_managed_by_terraform or any(mirror.is_managed_by_terraform for mirror in mirrors):
                lines.append(
                    'In Terraform, keep mode = "BIDIRECTIONAL", and undo what you have changed in `status`, `direction`, '
                    "`active` and `paused`."
                )
        if self._left:
            lines.append(
                f"Left as they are: {listed(self._left)}. They were promoted or renamed, or began on the local cluster."
            )
        self.plan.is_done, self.plan.text = True, "\n".join(lines)


def _with_list(headline: str, entries: Sequence[str], most: int = 20) -> str:
    more = [f"and {len(entries) - most:,} more"] * (len(entries) > most)
    return "\n  ".join([headline, *entries[:most], *more])
