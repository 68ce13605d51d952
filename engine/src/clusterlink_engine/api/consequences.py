"""What a command would cause, for its preview. Pure.

This is the only home of these sentences. The command line, the console and the provider display them.
"""

from collections.abc import Iterator, Mapping, Sequence

from clusterlink_engine.lifecycle.commands.bulk_changes import Action, Change
from clusterlink_engine.model import transitions
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.links import EARLIEST, Link, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic, TopicDisposal
from clusterlink_engine.model.states import ONLY_COPY
from clusterlink_engine.model.topic_settings import shortens_retention
from clusterlink_engine.model.transitions import Unchanged
from clusterlink_engine.printable import command_line, some_of
from clusterlink_proto import v1

Mirrors = Sequence[v1.MirrorTopic]
Links = Mapping[str, Link]


def of_change(change: Change, mirrors: Mirrors, links: Links) -> list[v1.Consequence]:
    """Return what an action would cause for mirror topics that allow it, the most severe first."""
    found: list[v1.Consequence] = []
    if not mirrors:
        return found
    if change.action in (Action.PROMOTE, Action.FAILOVER):
        found += _of_stop(change, mirrors, links)
    elif change.action in (Action.REVERSE_AND_START, Action.REVERSE_AND_PAUSE):
        text = (
            "Producers of the source are blocked. One that still writes gets a final error, and loses that record unless "
            "its application keeps it. Stop them first."
        )
        found.append(_severe("PRODUCERS_REJECTED", text))
    elif change.action is Action.DELETE:
        deletes_all = change.disposal is not TopicDisposal.KEEP_TOPIC
        found += _of_deletion([one for one in mirrors if deletes_all or one.incomplete], links)
        found += [] if deletes_all else of_detach(mirrors)
        found += _of_blocks(mirrors)
    return sorted(found, key=lambda consequence: not consequence.severe)


def of_rebuild(
    mirror: v1.MirrorTopic, *, is_source_replaced: bool = False, start: str = EARLIEST
) -> list[v1.Consequence]:
    """Return what the rebuild of a FAILED or DEGRADED mirror topic would cause."""
    only_copy = (
        [_severe("MAY_BE_ONLY_COPY", ONLY_COPY)]
        if is_source_replaced or _retains(mirror)
        else list(_only_copies([mirror]))
    )
    then = ", and get only what its source has now" if only_copy else " and copied again from the start"
    then = then if start == EARLIEST else f', and get only the records from the start offset "{start}" on'
    text = f"{_topic_of(mirror)} will be deleted with its data{then}. Consumer groups lose their offsets on it."
    return [_severe("TOPIC_DELETED", text), *only_copy]


def of_retention(before: MirrorTopic, retention_ms: int) -> list[v1.Consequence]:
    """Return what another retention would cause. Never empty, so that a caller can recognize an older engine."""
    after = transitions.update(before, before.config, retention_ms)
    if isinstance(after, Unchanged) or not shortens_retention(
        before.own_retention, after.own_retention, before.desired
    ):
        return [
            v1.Consequence(code="RETENTION_NOT_SHORTENED", text=f"{before.name} keeps its records at least as long.")
        ]
    return [_severe("RETENTION_SHORTENED", f"{before.name} may delete old records at once.")]


def of_detach(mirrors: Mirrors) -> list[v1.Consequence]:
    """Return what remains on the topics of mirror topics that are deleted without them."""
    kept = [
        mirror
        for mirror in mirrors
        if mirror.state != v1.MIRROR_TOPIC_STATE_STOPPED and not (mirror.incomplete or _retains(mirror))
    ]
    if not kept:
        return []
    what = f"{_topic_of(kept[0])} keeps its data" if len(kept) == 1 else f"{len(kept):,} topics keep their data"
    normal = "it as a normal topic" if len(kept) == 1 else "them as normal topics"
    text = (
        f"{what}, and the settings that mirroring needs, such as retention.ms=-1, so Kafka deletes no old records. Set "
        f"retention.ms and retention.bytes before you use {normal}."
    )
    return [v1.Consequence(code="UNLIMITED_RETENTION", text=text)]


def of_link_deletion(mirrors: Mirrors) -> list[v1.Consequence]:
    """Return what the deletion of a link leaves of its mirror topics."""
    return [*of_detach(mirrors), *_of_blocks(mirrors)]


def _severe(code: str, text: str) -> v1.Consequence:
    return v1.Consequence(code=code, text=text, severe=True)


def _topic_of(mirror: v1.MirrorTopic) -> str:
    return f"The topic of {mirror.name} on the {'remote' if _is_remote(mirror) else 'local'} cluster"


def _is_remote(mirror: v1.MirrorTopic) -> bool:
    return mirror.direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE


def _retains(mirror: v1.MirrorTopic) -> bool:
    has_own = mirror.kept_retention or (mirror.retention_ms and not _is_remote(mirror))
    return bool(has_own) and mirror.state != v1.MIRROR_TOPIC_STATE_STOPPED


def _only_copies(mirrors: Mirrors) -> Iterator[v1.Consequence]:
    if names := [mirror.name for mirror in mirrors if mirror.problem.code == "MAY_BE_ONLY_COPY" or _retains(mirror)]:
        yield _severe("MAY_BE_ONLY_COPY", ONLY_COPY if len(mirrors) == 1 else f"{some_of(names)}: {ONLY_COPY}")


def _of_stop(change: Change, mirrors: Mirrors, links: Links) -> Iterator[v1.Consequence]:
    if change.action is Action.FAILOVER:
        text = "This cannot be undone: the topics get no more records from their source, also if it comes back."
        yield _severe("IRREVERSIBLE", text)
    inbound = sorted({mirror.link for mirror in mirrors if not _is_remote(mirror)})
    if unsynced := [name for name in inbound if not links[name].consumer_offset_sync.enable]:
        who = f"link {unsynced[0]} does" if len(unsynced) == 1 else f"links {some_of(unsynced)} do"
        text = (
            f"The {who} not copy the offsets of consumer groups, so consumers will not continue where they stopped at the "
            "source."
        )
        if all(mirror.state == v1.MIRROR_TOPIC_STATE_ACTIVE for mirror in mirrors):
            update = command_line("link update", unsynced[:1], include_groups="*")
            text += (
                f" To copy them first, run `{update}`, and look at `{command_line('link group list', unsynced[:1])}`."
            )
        yield v1.Consequence(code="GROUPS_NOT_COPIED", text=text)
    yield from _of_failback([mirror for mirror in mirrors if not _is_remote(mirror)], links)


def _of_failback(mirrors: Mirrors, links: Links) -> Iterator[v1.Consequence]:
    """Yield what a later failback needs, or why there is none."""
    renamed = {one.name for one in mirrors if one.name != one.source_topic and not links[one.link].topic_prefix}
    if renamed:
        text = (
            f"There is no failback for mirror topics with other names than their sources: {some_of(sorted(renamed))}."
        )
        yield v1.Consequence(code="NO_FAILBACK", text=text)
    others = sorted({mirror.link for mirror in mirrors if mirror.name not in renamed})
    link = next((links[name] for name in others if links[name].mode is LinkMode.DESTINATION), None)
    if link is not None and link.topic_prefix:
        text = f"There is no failback on the link {link.name}, because it has a topic prefix."
        yield v1.Consequence(code="NO_FAILBACK", text=text)
    elif link is not None:
        update = command_line("link update", [link.name], mode="BIDIRECTIONAL")
        text = f"A failback needs `{update}`, which you can also run afterwards."
        yield v1.Consequence(code="FAILBACK_NEEDS_MODE", text=text)


def _of_deletion(mirrors: Mirrors, links: Links) -> Iterator[v1.Consequence]:
    """Yield what the deletion of topics with their data causes."""
    if not mirrors:
        return
    if len(mirrors) == 1:
        text = f"{_topic_of(mirrors[0])} will be deleted with its data."
    else:
        text = f"The topics of {len(mirrors):,} mirror topics will be deleted with their data."
    if incomplete := [mirror.name for mirror in mirrors if mirror.incomplete]:
        text += f" The first copy of {some_of(incomplete)} is not complete."
    yield _severe("TOPIC_DELETED", text)
    yield from _only_copies(mirrors)
    if again := _selected(links, mirrors):
        link = again[0].link  # A command names one link, or mirror topics that rarely belong to several.
        topics = "topic" if len(again) == 1 else "topics"
        command = command_line("link update", [link], config="auto.create.mirror.topics.enable=false")
        text = (
            f"The filters of the link {link} select {some_of([mirror.source_topic for mirror in again])}, so it creates "
            f"the mirror {topics} again after a few seconds. To prevent this, first exclude the {topics} in "
            f"auto.create.mirror.topics.filters, or run `{command}`."
        )
        yield v1.Consequence(code="CREATED_AGAIN", text=text)


def _of_blocks(mirrors: Mirrors) -> Iterator[v1.Consequence]:
    stopped = [mirror for mirror in mirrors if mirror.state == v1.MIRROR_TOPIC_STATE_STOPPED]
    if blocked := [mirror.source_topic for mirror in stopped if mirror.producers_blocked]:
        text = (
            f"Producers of {some_of(blocked)} stay blocked at the former source. To end that, set max.message.bytes there; "
            "the engine's log has the earlier value."
        )
        yield v1.Consequence(code="PRODUCERS_STAY_BLOCKED", text=text)


def _selected(links: Links, mirrors: Mirrors) -> list[v1.MirrorTopic]:
    """Return the mirror topics whose source topics their links mirror automatically."""
    found: list[v1.MirrorTopic] = []
    for name in sorted({mirror.link for mirror in mirrors}):
        automatic = links[name].auto_create_mirror_topics
        if automatic.enable:
            own = {mirror.source_topic: mirror for mirror in mirrors if mirror.link == name and not _is_remote(mirror)}
            found += [own[topic] for topic in select(automatic.filters, own)]
    return found
