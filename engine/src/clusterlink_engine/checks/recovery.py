"""Where a link stands between a failover and the end of its failback, and what comes next. Pure."""

from collections.abc import Sequence
from typing import NamedTuple

from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import command_line, counted, some_of
from clusterlink_engine.checks.actions import FAILBACK, UNDO, Suggestion
from clusterlink_engine.model.admission import NOT_READY, PAUSED
from clusterlink_engine.model.link_scope import LinkScope, Owner
from clusterlink_engine.model.links import Direction, Link, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.routes import Route
from clusterlink_proto.operations.table import Verb

_RESTORE_ALL = Suggestion(Verb.RESTORE, ("--dry-run",))


class Recovery(NamedTuple):
    """See the message of this name in the API. `next_step` and `command` belong together."""

    stage: str
    text: str
    next_step: str
    command: str
    terraform: list[str]

    def lines(self) -> list[str]:
        """Return all of it as text."""
        return [
            self.text,
            f"Next: {self.next_step}",
            *([f"  {self.command}"] if self.command else []),
            *(["In Terraform:"] if self.terraform else []),
            *(f"  {line}" for line in self.terraform),
        ]


def recovery(scope: LinkScope, local_servers: Sequence[str]) -> Recovery | None:
    """Describe a link with its mirror topics and routes. None unless it is between a failover and a failback."""
    link, mirrors, routes, *_ = scope
    failed_over = [mirror for mirror in mirrors if mirror.is_failed_over and mirror.phase is Phase.STOPPED]
    restored = [
        mirror for mirror in mirrors if mirror.has_left_remote and (mirror.origin.is_restored or mirror.origin.left_at)
    ]
    terraform = _terraform(link, failed_over, restored, routes)
    if failed_over:
        # If both directions were failed over, those on the local cluster come first.
        inbound = [mirror for mirror in failed_over if mirror.direction is Direction.REMOTE_TO_LOCAL]
        side, servers = (Side.LOCAL, local_servers) if inbound else (Side.REMOTE, link.remote.bootstrap_servers)
        topics = inbound or failed_over
        text = f"The failover has made {counted(len(topics), 'topic')} writable on the {side} cluster, and nothing copies them."
        if not all(any(route.covers(mirror) for route in routes) for mirror in topics):
            text += (
                f" Without a gateway, start consumers and then producers at {','.join(servers)}, and keep them away from "
                "the former source."
            )
        return Recovery("FAILED_OVER", text, *_after_failover(scope, topics, side), terraform)
    if drilled := [mirror for mirror in mirrors if mirror.is_in_drill and mirror.phase is Phase.STOPPED]:
        text = (
            f"A drill has made {counted(len(drilled), 'topic')} writable for test applications at {','.join(local_servers)}. "
            "Production runs on the remote cluster, and has no current copy."
        )
        return Recovery("DRILL", text, *_end_of_drill(scope, drilled), [])
    if not restored:
        return None
    text = (
        f"The local cluster is the source of {counted(len(restored), 'topic')}. Their mirrors are on the remote cluster"
    )
    if any(mirror.is_restoring for mirror in restored):
        step = _step(FAILBACK, scope, "Go on with the failback. It waits for the copies.")
        return Recovery("RESTORING", f"{text}, and the copies are not complete yet.", *step, terraform)
    step = _step(FAILBACK, scope, "Move the applications back to the remote cluster.")
    return Recovery("REVERSED", f"{text}.", *step, terraform)


def _after_failover(scope: LinkScope, topics: Sequence[MirrorTopic], side: Side) -> tuple[str, str]:
    if scope.link.topic_prefix or all(mirror.renamed for mirror in topics):
        text = (
            "Topics with a prefix or a name of their own cannot fail back. Delete their mirror topics; the topics stay."
        )
        return text, command_line("mirror delete", [mirror.name for mirror in topics[:5]])
    if any(mirror.is_in_drill for mirror in scope.mirrors):
        # If the undo of the whole link were repeated, it would also take the real failover back.
        text, command = _step(UNDO, scope, "First end the drill of the other topics:")
        return text, command and command_line("failover", [scope.link.name], undo=True, drill=True)
    if taken := [mirror.name for mirror in topics if mirror.name in scope.taken_sources]:
        return _of_taken_sources(scope, taken)
    if side is Side.REMOTE:
        return _step(_RESTORE_ALL, scope, "Make the topics of the local cluster mirrors again.")
    text = "Fail back when the remote cluster has returned. Its topics become mirrors, and what only they have is set aside."
    return _step(FAILBACK, scope, text)


def _of_taken_sources(scope: LinkScope, names: Sequence[str]) -> tuple[str, str]:
    if mirrors := [name for name in names if scope.taken_sources[name] is Owner.LINK]:
        text = (
            f"No failback is possible while another link mirrors into the former sources of {', '.join(mirrors)}. "
            "First fail that link over, with its own engine."
        )
        return text, ""
    text = f"Another recovery has brought {some_of(names)} back. Move the applications there, and mirror them again:"
    return _step(UNDO, scope, text)


def _end_of_drill(scope: LinkScope, drilled: Sequence[MirrorTopic]) -> tuple[str, str]:
    if orphans := [mirror.name for mirror in drilled if mirror.name in scope.replaced_sources][:5]:
        text = f"Production has deleted {some_of(orphans)}. First remove that from the link, which deletes no topic:"
        return text, command_line("mirror delete", orphans)
    return _step(UNDO, scope, "Stop the test applications, and end the drill.")


def _step(suggestion: Suggestion, scope: LinkScope, text: str) -> tuple[str, str]:
    """Return a text and a command. If the command would be refused, the refusal says what to do first."""
    refusal = suggestion.refusal(scope)
    if refusal is None:
        return text, suggestion.command(scope.link.name)
    if refusal.reason == NOT_READY:
        return "Wait until all topics and routes have completed their move.", ""
    if refusal.reason == PAUSED:
        return "First resume the link:", command_line("link resume", [scope.link.name])
    return str(refusal), ""


def _terraform(
    link: Link, failed_over: Sequence[MirrorTopic], restored: Sequence[MirrorTopic], routes: Sequence[Route]
) -> list[str]:
    lines = []
    for mirrors, settings in (
        (failed_over, 'status = "FAILED_OVER"'),
        (restored, 'status = "ACTIVE"'),
    ):
        if names := sorted(mirror.name for mirror in mirrors if mirror.is_managed_by_terraform):
            lines.append(f"{settings} in the clusterlink_mirror_topic of {some_of(names)}")
    if link.is_managed_by_terraform:
        if restored and link.mode is LinkMode.BIDIRECTIONAL:
            lines.append(f'mode = "BIDIRECTIONAL" in the clusterlink_link {link.name}')
        moved = [route.name for route in routes if route.active is Side.LOCAL]
        lines += [f'active = "LOCAL" in the clusterlink_route {name}, if it sets `active`' for name in moved]
    return ['nothing, if the provider has failover_managed_by = "OPERATORS"; otherwise', *lines] if lines else []


def idle_reason(link: Link, mirrors: Sequence[MirrorTopic]) -> str:
    """Return why a link copies no topic at all, or an empty text."""
    live = [mirror for mirror in mirrors if mirror.phase is not Phase.STOPPED]
    if not live:
        return "its mirror topics are stopped" if mirrors else "it has no mirror topics"
    if link.paused:
        return "it is paused"
    return "its mirror topics are paused" if all(mirror.paused for mirror in live) else ""
