"""Convert the short form of an operation to its message."""

from collections.abc import Sequence

from clusterlink_engine.api.screens import clusters_of, record_total, screen_message
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.operations.findings import Found, SetAside
from clusterlink_engine.operations.plan import OperationPlan
from clusterlink_engine.operations.words import screens, short
from clusterlink_proto import v1

_MAX_NAMES = 3


def of_operation(
    leader: Leader, wanted: Operation, plan: OperationPlan, warnings: Sequence[Found], set_aside: SetAside | None
) -> v1.Digest | None:
    """Return the short form of the failover, failback, undo or replay of a link. `warnings` are those of earlier looks."""
    link = leader.state.links.get(wanted.link)
    if link is None or wanted.kind not in screens.WITH_SCREENS:
        return None
    clusters = clusters_of(leader, link)
    digest = short.digest_of(plan, warnings, set_aside)
    message = v1.Digest(
        local_cluster_name=clusters.local_name,
        local_servers=clusters.local_servers,
        remote_servers=clusters.remote_servers,
        topic_count=digest.topic_count,
        records=record_total(digest.records),
        copied_again=digest.copied_again[:_MAX_NAMES],
        copied_again_count=len(digest.copied_again),
        returned_records=record_total(digest.returned_records),
        returned_group_count=digest.returned_group_count,
        to_replay=record_total(digest.to_replay),
        has_direct_clients=digest.has_direct_clients,
        has_routes=digest.has_routes,
        is_guarded=digest.is_guarded,
        remarks=digest.remarks,
        next_step=v1.NextStep(text=digest.next_step, code=digest.next_command),
    )
    if digest.set_aside_until:
        message.set_aside_until.FromMilliseconds(digest.set_aside_until)
    is_preview = not wanted.name
    parts = leader.services.accounts.in_sets(link.name) if is_preview or plan.state.is_final else ()
    scene = screens.Scene(wanted, plan, clusters, now_ms(), warnings, parts)
    if is_preview and (first_step := screens.first_step(scene)):
        message.first_step.CopyFrom(screen_message(first_step, clusters))
    if screen := (screens.question(scene) if is_preview else None) or screens.outcome(scene):
        message.screen.CopyFrom(screen_message(screen, clusters))
    return message
