"""What to do after a failover. Pure."""

from collections.abc import Iterator, Sequence

from clusterlink_engine.lifecycle.status.overview import LinkNow
from clusterlink_engine.model.links import Direction, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.printable import command_line


def next_steps(
    now: LinkNow, failed_over: Sequence[MirrorTopic], local_servers: Sequence[str]
) -> Iterator[tuple[str, str]]:
    """Yield the text of each step, and its command, address or attribute. The latest of `failed_over` comes first."""
    link = now.link
    servers = local_servers if failed_over[0].direction is Direction.REMOTE_TO_LOCAL else link.remote.bootstrap_servers
    yield "Start the consumers, and then the producers, with these bootstrap servers.", ",".join(servers)
    yield "Keep producers away from the former source, also when it is back.", ""
    yield (
        "If Terraform manages these mirror topics, set their status, or the next apply fails.",
        'status = "FAILED_OVER"',
    )
    if not link.paused and all(topic.mirror.phase is Phase.STOPPED for topic in now.topics):
        text = "Pause the link, so that it stops trying to reach the source. In Terraform, set `paused = true`."
        yield text, command_line("link pause", [link.name])
    if link.topic_prefix or all(mirror.name != mirror.source_topic for mirror in failed_over):
        return
    if link.mode is LinkMode.BIDIRECTIONAL:
        restore = command_line("mirror truncate-and-restore", link=link.name, all=True, dry_run=True)
        yield "To fail back, make the former source a mirror when it is back.", restore
    else:
        update = command_line("link update", [link.name], mode="BIDIRECTIONAL")
        yield 'A failback needs another mode. In Terraform, set `mode = "BIDIRECTIONAL"`.', update
