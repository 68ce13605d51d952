"""What operators should know when they delete a mirror topic, or when one has failed. Pure."""

from collections.abc import Iterable, Sequence
from shlex import join

from clusterlink_engine.cli.output import name_of
from clusterlink_engine.model.states import PARTLY_SILENT
from clusterlink_engine.printable import some_of
from clusterlink_proto import v1

# Consumers cannot see the topic in these states yet, so it is deleted together with the mirror topic.
UNFINISHED = (v1.MIRROR_TOPIC_STATE_CREATING, v1.MIRROR_TOPIC_STATE_SEEDING)


def topic_of(mirror: v1.MirrorTopic) -> str:
    """Return the beginning of a sentence about the topic of a mirror topic."""
    where = "remote" if mirror.direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE else "local"
    return f"The topic of {mirror.name} on the {where} cluster"


def deletion_with_data(mirrors: Sequence[v1.MirrorTopic], links: Iterable[v1.Link]) -> str:
    """Return what a deletion of mirror topics with their topics loses.

    Args:
        mirrors: Mirror topics, at least one.
        links: All links.
    """
    if len(mirrors) == 1:
        text = f"{topic_of(mirrors[0])} will be deleted with its data."
    else:
        text = f"The topics of {len(mirrors):,} mirror topics will be deleted with their data."
    unfinished = [mirror for mirror in mirrors if mirror.state in UNFINISHED]
    if unfinished:
        states = " or ".join(sorted({name_of(v1.MirrorTopicState, mirror.state) for mirror in unfinished}))
        names = some_of([mirror.name for mirror in unfinished])
        if len(unfinished) == 1:
            text += f" {names} is {states}, so it is not a complete copy of its source."
        else:
            text += f" {names} are {states}, so they are not complete copies of their sources."
    by_name = {link.name: link for link in links}
    again = [mirror for mirror in mirrors if mirror.link in by_name and _is_selected(by_name[mirror.link], mirror)]
    if again:
        link = again[0].link  # A command names one link, or mirror topics that rarely belong to several.
        topics = "topic" if len(again) == 1 else "topics"
        command = f"clusterlink link update {link} --config auto.create.mirror.topics.enable=false"
        text += (
            f" The filters of the link {link} select {some_of([mirror.source_topic for mirror in again])}, so it creates "
            f"the mirror {topics} again after a few seconds. To prevent this, first exclude the {topics} in "
            f"auto.create.mirror.topics.filters, or run `{command}`."
        )
    return text


def without_groups(mirrors: Iterable[v1.MirrorTopic], links: Iterable[v1.Link]) -> str:
    """Return what consumers lose if mirror topics become normal topics, or an empty text if their offsets are copied.

    Args:
        mirrors: Mirror topics that will be promoted or failed over.
        links: All links.
    """
    used = {mirror.link for mirror in mirrors if mirror.direction != v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE}
    found = [link for link in links if link.name in used and not link.consumer_offset_sync.enable]
    if not found:
        return ""
    who = f"link {found[0].name} does" if len(found) == 1 else f"links {some_of([link.name for link in found])} do"
    text = (
        f"The {who} not copy the offsets of consumer groups, so consumers will not continue where they stopped at the "
        "source."
    )
    if any(link.state != v1.LINK_STATE_ACTIVE for link in found):
        return text
    command = join(["clusterlink", "link", "update", found[0].name, "--include-groups", "*"])
    return f"{text} To copy them first, run `{command}`, and look at `clusterlink link group list {found[0].name}`."


def without_failback(mirrors: Iterable[v1.MirrorTopic], links: Iterable[v1.Link]) -> str:
    """Return what a failback of these mirror topics needs first, or an empty text if their links allow it."""
    used = {mirror.link for mirror in mirrors}
    link = next((link for link in links if link.name in used and link.mode == v1.LINK_MODE_DESTINATION), None)
    if link is None:
        return ""
    if link.topic_prefix:
        return f"There is no failback on the link {link.name}, because it has a topic prefix."
    command = join(["clusterlink", "link", "update", link.name, "--mode", "BIDIRECTIONAL"])
    return f"A failback needs `{command}`, which you can also run afterwards."


def kept_settings(mirrors: Iterable[v1.MirrorTopic]) -> str:
    """Return what remains on topics that were mirrors until now, or an empty text if nothing does."""
    kept = [mirror for mirror in mirrors if mirror.state != v1.MIRROR_TOPIC_STATE_STOPPED]
    if not kept:
        return ""
    what = f"{topic_of(kept[0])} keeps its data" if len(kept) == 1 else f"{len(kept):,} topics keep their data"
    normal = "it as a normal topic" if len(kept) == 1 else "them as normal topics"
    return (
        f"{what}, and the settings that mirroring needs, such as retention.ms=-1, so Kafka deletes no old records. Set "
        f"retention.ms and retention.bytes before you use {normal}."
    )


def kept_blocks(mirrors: Iterable[v1.MirrorTopic]) -> str:
    """Return which sources of deleted mirror topics stay blocked, or an empty text if none does."""
    blocked = [
        one.source_topic for one in mirrors if one.producers_blocked and one.state == v1.MIRROR_TOPIC_STATE_STOPPED
    ]
    if not blocked:
        return ""
    return (
        f"Producers of {some_of(blocked)} stay blocked at the former source. To end that, set max.message.bytes there; the "
        "engine's log has the earlier value."
    )


def ways_out(mirror: v1.MirrorTopic) -> str:
    """Return the commands that end the state FAILED, or an empty text in other states."""
    if mirror.state != v1.MIRROR_TOPIC_STATE_FAILED:
        return ""
    rebuild, failover = (
        join(["clusterlink", "mirror", verb, mirror.name, "--link", mirror.link]) for verb in ("rebuild", "failover")
    )
    return f"`{rebuild}` copies the topic again; `{failover}` makes it a normal topic as it is"


def without_source(problem: v1.Problem) -> str:
    """Return the command that shows what a failover would lose, or an empty text if the source of a link responds."""
    if problem.kind != "link" or problem.severity != v1.SEVERITY_SILENT or problem.state == PARTLY_SILENT:
        return ""
    return join(["clusterlink", "mirror", "failover", "--link", problem.link, "--all", "--dry-run"])


def _is_selected(link: v1.Link, mirror: v1.MirrorTopic) -> bool:
    """Return whether the link creates a mirror topic of this source topic automatically."""
    automatic = link.auto_create_mirror_topics
    if not automatic.enable or mirror.direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE:
        return False
    from clusterlink_engine.model.filters import Filter, select  # Slow to import.

    filters = [
        Filter.model_validate(
            {"name": entry.name, "pattern_type": entry.pattern_type, "filter_type": entry.filter_type}
        )
        for entry in automatic.filters
    ]
    return bool(select(filters, [mirror.source_topic]))
