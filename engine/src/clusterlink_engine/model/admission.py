"""Refuse a failback, restore or undo for what the engine leader knows without asking a cluster. Pure.

The operation calls these functions before it does anything. Advice calls them with the request that it wants to suggest.
So a rule that is added here ends the advice too. What only a cluster knows, such as a running consumer, is checked later.
"""

from collections.abc import Collection, Container, Sequence

from clusterlink_engine.base.errors import FailedPreconditionError, Side
from clusterlink_engine.base.printable import command_line
from clusterlink_engine.model import drills, failovers
from clusterlink_engine.model.link_scope import FailbackScope, LinkScope, Owner
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.protection import check_not_awaited
from clusterlink_engine.model.routes import Route, source_side
from clusterlink_engine.model.states import describe_leaderless
from clusterlink_proto.operations.table import Verb

NOT_READY = "MIRROR_TOPIC_NOT_READY"
PAUSED = "PAUSED"


def refusal(request: Operation, scope: LinkScope) -> FailedPreconditionError | None:
    """Return the error of `check`, or None."""
    try:
        check(request, scope)
    except FailedPreconditionError as error:
        return error
    return None


def has_effect(request: Operation, scope: LinkScope) -> bool:
    """Return whether a failback, restore or undo has a mirror topic to change."""
    if request.kind is Verb.FAILBACK:
        return bool(FailbackScope.of(scope).mirrors)
    return bool(selected(request, scope.mirrors))


def check(request: Operation, scope: LinkScope) -> None:
    """Raise FailedPreconditionError if a request for all mirror topics of a scope is refused."""
    if request.kind is Verb.FAILBACK:
        failback = FailbackScope.of(scope)
        check_failback(failback)
        for mirror in failback.stopped:
            failovers.check_not_active(mirror, scope.routes)
            _check_own(mirror, scope)
    elif request.kind in (Verb.RESTORE, Verb.UNDO):
        # Topics are failed over together, so they return together: the refusal of one stops the command.
        for mirror in selected(request, scope.mirrors):
            if mirror.phase is Phase.STOPPED:
                check_restore(request, mirror, scope.routes, is_source_replaced=_has_lost_source(mirror, scope))
                if request.kind is Verb.RESTORE:
                    _check_own(mirror, scope)
                check_not_paused(scope.link, mirror)


def _has_lost_source(mirror: MirrorTopic, scope: LinkScope) -> bool:
    return mirror.name in scope.replaced_sources and scope.taken_sources.get(mirror.name) is not Owner.RECOVERY


def _check_own(mirror: MirrorTopic, scope: LinkScope) -> None:
    if owner := scope.taken_sources.get(mirror.name):
        raise owned_by_other(mirror, owner)


def owned_by_other(mirror: MirrorTopic, owner: Owner) -> FailedPreconditionError:
    """Return the refusal to make a topic a mirror that belongs to another link or recovery."""
    side = source_side(mirror.direction) if mirror.phase is Phase.STOPPED else source_side(mirror.direction.reversed)
    topic = f'The topic "{mirror.name}" of the {side} cluster'
    undo = command_line("failover", [mirror.link], undo=True)
    if owner is Owner.LINK:
        text = (
            f"{topic} is the mirror of another link, so it was not changed. To fail back to it, first fail that link "
            f"over, with its own engine. To follow that topic again instead, run `{undo}`."
        )
    else:
        text = (
            f"{topic} was brought back by another recovery, so it was not changed. Move the applications there, and "
            f"run `{undo}`, which sets aside what only this side has."
        )
    return FailedPreconditionError(text, field="name", reason="TOPIC_HAS_OTHER_OWNER")


def check_not_paused(link: Link, mirror: MirrorTopic) -> None:
    """Raise FailedPreconditionError if nothing would copy a topic again after its deletion."""
    if what := paused_part(link, mirror):
        text = f'The topic "{mirror.name}" was not changed, because nothing would copy it: {what}'
        raise FailedPreconditionError(f"{text}. Then repeat this command.", field="name", reason=PAUSED)


def paused_part(link: Link, mirror: MirrorTopic) -> str:
    """Say which pause keeps a mirror topic from being copied, and what ends it. Empty if none does."""
    if link.paused:
        return f"its link is paused. Run `{command_line('link resume', [link.name])}`"
    if mirror.paused and mirror.phase is not Phase.STOPPED:  # A restore or undo resumes the mirror topic itself.
        return f"it is paused. Run `{command_line('mirror resume', [mirror.name])}`"
    return ""


def check_failback(scope: FailbackScope) -> None:
    """Raise FailedPreconditionError if a link has no failback, or if one would undo a move that is still in progress."""
    link = scope.link
    for mirror in scope.whole.mirrors:
        drills.check_no_drill(mirror)
    if link.topic_prefix:
        raise FailedPreconditionError(
            f'The link "{link.name}" has a topic prefix, so it cannot fail back. Create a link in the other '
            "direction, with an engine at the remote cluster.",
            field="link",
            reason="LINK_NOT_BIDIRECTIONAL",
        )
    leaving = [f'the route "{route.name}"' for route in scope.whole.routes if route.is_moving_to(Side.LOCAL)]
    leaving += [f'the mirror topic "{mirror.name}"' for mirror in scope.whole.inbound() if _is_leaving_remote(mirror)]
    if leaving:
        raise failback_refusal(
            link.name, f"{leaving[0]} is moving to the local cluster. Repeat it when that is complete"
        )


def _is_leaving_remote(mirror: MirrorTopic) -> bool:
    if mirror.phase in (Phase.DETACHING, Phase.DELETING):
        return False
    is_failing_over = mirror.stop is Verb.FAILOVER and mirror.phase is not Phase.STOPPED
    return is_failing_over or mirror.is_being_reversed


def failback_refusal(link: str, why: str, reason: str = NOT_READY) -> FailedPreconditionError:
    """Return the error that ends the failback of a link."""
    text = f'The failback of the link "{link}" cannot go on, because {why}.'
    return FailedPreconditionError(text, field="link", reason=reason)


def check_restore(
    request: Operation, mirror: MirrorTopic, routes: Collection[Route], *, is_source_replaced: bool = False
) -> None:
    """Raise FailedPreconditionError if the restore or undo of a stopped mirror topic is refused.

    The command itself does not set `is_source_replaced`. It asks the cluster, and raises the same error.
    """
    if request.kind is not Verb.UNDO:
        drills.check_no_drill(mirror)
    failovers.check_not_active(mirror, routes, request.kind)
    if mirror.stopping.leaderless:
        # Their end offsets are unknown or may still change, and limit the offsets that groups get back.
        raise FailedPreconditionError(
            f'It is not known yet which records both topics "{mirror.name}" have: '
            f"{describe_leaderless(mirror.stopping.leaderless)}. Try again when all partitions accept writes.",
            field="name",
            reason=NOT_READY,
        )
    if request.kind is Verb.UNDO:
        check_not_awaited(mirror, routes, "An undo")
        if is_source_replaced:
            raise replaced_topic(mirror, mirror.source_topic, source_side(mirror.direction), Verb.UNDO)


def replaced_topic(mirror: MirrorTopic, topic: str, side: Side, verb: Verb) -> FailedPreconditionError:
    """Return the refusal of a restore, undo or repair that needs a topic which is gone."""
    command = command_line("mirror delete", [mirror.name])
    removal = f"Remove it from the link with `{command}`, which deletes no topic, and repeat this command."
    advice = {
        Verb.RESTORE: removal,
        Verb.UNDO: "The failed-over topic may be the only copy of its records, so fail back instead.",
        Verb.REPAIR: "Repeat the command.",
    }
    if mirror.is_in_drill:  # It has no failback.
        advice[Verb.UNDO] = removal
    return FailedPreconditionError(
        f'The topic "{topic}" of the {side} cluster was deleted or re-created after it was mirrored, so it was '
        f"not changed. {advice[verb]}",
        field="name",
        reason="TOPIC_REPLACED",
    )


def selected(change: Operation, mirrors: Sequence[MirrorTopic], failed: Container[str] = ()) -> list[MirrorTopic]:
    """Return those mirror topics of a link that a request for all of them means. `failed` has the names of failed ones."""
    meant = [mirror for mirror in mirrors if _applies(change, mirror, has_failed=mirror.name in failed)]
    if change.kind is Verb.UNDO and any((mirror.before or mirror).is_in_drill for mirror in meant):
        return [mirror for mirror in meant if not mirror.is_failed_over]  # Applications use the others for real.
    return meant


def _applies(change: Operation, mirror: MirrorTopic, *, has_failed: bool) -> bool:
    is_stopped = mirror.phase is Phase.STOPPED
    match change.kind:
        case Verb.CANCEL:
            return mirror.phase is Phase.PROMOTING
        case Verb.UNBLOCK:
            return is_stopped and bool(mirror.producer_block)
        case Verb.ACKNOWLEDGE:
            return is_stopped
        case Verb.RESTORE:
            return is_stopped or mirror.is_restoring
        case Verb.UNDO:
            is_local = mirror.direction is Direction.REMOTE_TO_LOCAL
            return is_local and (mirror.stop is Verb.FAILOVER or mirror.is_restoring)
        case Verb.REPAIR:
            is_trimmed = change.trims and bool(mirror.visible_ranges)
            return mirror.phase is Phase.ACTIVE and (has_failed or is_trimmed)
        case Verb.FAILOVER:
            return not is_stopped or (mirror.is_in_drill and not change.options.is_drill)
        case Verb.ADOPT:
            return mirror.phase is Phase.COMPARING
    return not is_stopped or change.kind is Verb.DELETE
