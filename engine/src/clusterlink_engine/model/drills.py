"""Refusals around a drill: a failover during which production stays at the source. Pure.

A drill changes nothing at the source and on routes. It ends with the undo, or with a real failover.
"""

from collections.abc import Collection, Iterable

from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.base.printable import command_line
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import STARTING, MirrorTopic, Phase
from clusterlink_engine.model.protection import check_not_awaited
from clusterlink_engine.model.route_rules import check_not_switching
from clusterlink_engine.model.routes import Route

NO_DRILL = "DRILL_NOT_POSSIBLE"
NOT_COPYING = "DRILL_NEEDS_COPY"


def check_link(mirrors: Iterable[MirrorTopic]) -> None:
    """Raise FailedPreconditionError if a link is in a real failover. The undo of a drill must not be taken for its end."""
    for mirror in mirrors:
        if mirror.is_failed_over and mirror.direction is Direction.REMOTE_TO_LOCAL:
            raise FailedPreconditionError(
                f'A drill cannot begin, because "{mirror.name}" of the link "{mirror.link}" is really failed over. First fail '
                "back, undo that failover, or delete that mirror topic.",
                field="drill",
                reason=NO_DRILL,
            )


def check_source(link: str, error: object | None) -> None:
    """Raise FailedPreconditionError if a link cannot use its source. The undo would take real records for test data."""
    if error is not None:
        raise FailedPreconditionError(
            f'A drill cannot begin, because the source of the link "{link}" cannot be used. If production is down, fail over '
            f"without a drill: `{command_line('failover', [link])}`.",
            field="drill",
            reason=NO_DRILL,
        )


def check_topic(mirror: MirrorTopic, routes: Collection[Route]) -> None:
    """Raise FailedPreconditionError if the drill of a mirror topic would disturb production."""
    if mirror.is_in_drill:
        return
    check_not_switching(mirror, routes)
    check_not_awaited(mirror, routes, "A drill")
    if mirror.direction is Direction.LOCAL_TO_REMOTE:
        why = "production uses the local cluster"
    elif mirror.stop is not None and mirror.phase is not Phase.STOPPED:
        why = "it is being promoted or reversed"
    else:
        return
    text = f'The mirror topic "{mirror.name}" cannot have a drill now, because {why}.'
    raise FailedPreconditionError(text, field="drill", reason=NO_DRILL)


def check_copying(mirror: MirrorTopic, link: Link, *, has_failed: bool, is_current: bool) -> None:
    """Raise FailedPreconditionError unless a mirror topic is being copied. Otherwise the undo may not get it back.

    `is_current` says that each partition has caught up once, and has no write in doubt.
    """
    if mirror.phase not in (*STARTING, Phase.SEEDING, Phase.ACTIVE):
        return  # It is in a drill already, or another rule refuses it.
    if link.paused:
        why = f"its link is paused. First run `{command_line('link resume', [link.name])}`"
    elif mirror.paused:
        why = f"it is paused. First run `{command_line('mirror resume', [mirror.name])}`"
    elif has_failed:
        why = "it has failed. `clusterlink status` shows what helps"
    elif mirror.phase is not Phase.ACTIVE or mirror.is_restoring:
        why = "its copy is not complete. Wait until it is ACTIVE"
    elif not is_current:
        why = "it has not caught up with its source, or a write has no response yet. Try again in a moment"
    else:
        return
    text = f'The mirror topic "{mirror.name}" cannot have a drill now, because {why}.'
    raise FailedPreconditionError(text, field="drill", reason=NOT_COPYING)


def check_no_drill(mirror: MirrorTopic) -> None:
    """Raise FailedPreconditionError if a failback or restore would make production's topic a mirror of test records."""
    if mirror.is_in_drill:
        raise FailedPreconditionError(
            f'"{mirror.name}" is in a drill, so production still uses its source, and nothing was changed. End the drill '
            f"with `{command_line('failover', [mirror.link], undo=True)}`.",
            field="link",
            reason="DRILL",
        )
