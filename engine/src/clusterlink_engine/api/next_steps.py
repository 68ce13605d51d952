"""What to do after a failover. Pure."""

from collections.abc import Sequence

from clusterlink_engine.lifecycle.status.overview import LinkNow
from clusterlink_engine.model.lag import MAX_RECORDS, missing
from clusterlink_engine.model.links import Direction, Link, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.printable import command_line
from clusterlink_proto import v1


def after_failover(link: LinkNow, local_servers: Sequence[str]) -> v1.FailoverSummary | None:
    """Describe the topics of a link that were failed over. None if there are none."""
    stopped = [topic.mirror for topic in link.topics if topic.mirror.phase is Phase.STOPPED]
    sources = [(one, source) for one in stopped if (source := one.stopping.source_at_failover) is not None]
    if not sources:
        return None
    lost = sum(
        missing(source.ends, one.end_offsets, one.partition_count, source.heard_at, source.failed_over_at).records
        for one, source in sources
    )
    last, source = max(sources, key=lambda found: found[1].failed_over_at)
    steps = _steps(link.link, last, local_servers, is_complete=len(stopped) == len(link.topics))
    if any(one.name == one.source_topic for one, _ in sources):
        steps += _failback(link.link)
    summary = v1.FailoverSummary(
        mirror_topic_count=len(sources), missing_records=min(lost, MAX_RECORDS), next_steps=steps
    )
    summary.source_is_mirror = any(
        topic.lag.source_is_mirror for topic in link.topics if topic.mirror.stopping.source_at_failover
    )
    summary.time.FromMilliseconds(source.failed_over_at)
    return summary


def _steps(link: Link, last: MirrorTopic, local_servers: Sequence[str], *, is_complete: bool) -> list[v1.NextStep]:
    servers = local_servers if last.direction is Direction.REMOTE_TO_LOCAL else link.remote.bootstrap_servers
    steps = [
        ("Start the consumers, and then the producers, with these bootstrap servers.", ",".join(servers)),
        ("Keep producers away from the former source, also when it is back.", ""),
        (
            "If Terraform manages these mirror topics, set their status, or the next apply fails.",
            'status = "FAILED_OVER"',
        ),
    ]
    if is_complete and not link.paused:
        steps.append(
            (
                "Pause the link, so that it stops trying to reach the source. In Terraform, set `paused = true`.",
                command_line("link pause", [link.name]),
            )
        )
    return [v1.NextStep(text=text, code=code) for text, code in steps]


def _failback(link: Link) -> list[v1.NextStep]:
    if link.topic_prefix:
        return []
    if link.mode is LinkMode.BIDIRECTIONAL:
        restore = command_line("mirror truncate-and-restore", link=link.name, all=True, dry_run=True)
        return [v1.NextStep(text="To fail back, make the former source a mirror when it is back.", code=restore)]
    update = command_line("link update", [link.name], mode="BIDIRECTIONAL")
    return [v1.NextStep(text='A failback needs another mode. In Terraform, set `mode = "BIDIRECTIONAL"`.', code=update)]
