"""Convert the short form of an operation to its message."""

from collections.abc import Sequence

from clusterlink_engine.api.screens import clusters_of, screen_message
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.operations.findings import Found
from clusterlink_engine.operations.plan import OperationPlan
from clusterlink_engine.operations.words import screens
from clusterlink_proto import v1


def of_operation(leader: Leader, wanted: Operation, plan: OperationPlan, warnings: Sequence[Found]) -> v1.Digest | None:
    """Return the short form of the failover, failback, undo or replay of a link. `warnings` are those of earlier looks."""
    link = leader.state.links.get(wanted.link)
    if link is None or wanted.kind not in screens.WITH_SCREENS:
        return None
    clusters = clusters_of(leader, link)
    message = v1.Digest()
    is_preview = not wanted.name
    parts = leader.services.accounts.in_sets(link.name) if is_preview or plan.state.is_final else ()
    scene = screens.Scene(wanted, plan, clusters, now_ms(), warnings, parts)
    if is_preview and (first_step := screens.first_step(scene)):
        message.first_step.CopyFrom(screen_message(first_step, clusters))
    if screen := (screens.question(scene) if is_preview else None) or screens.outcome(scene):
        message.screen.CopyFrom(screen_message(screen, clusters))
    return message
