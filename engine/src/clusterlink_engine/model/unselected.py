"""Automatic mirror topics that the filters of their link do not select any more. Pure."""

from collections.abc import Iterable, Sequence

from clusterlink_engine.base.printable import command_line, some_of
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic

_NAMED = 5


def excluded(link: Link, mirrors: Iterable[MirrorTopic]) -> list[str]:
    """Return the names of those that are still copied. Filters only create mirror topics, and end none."""
    automatic = link.auto_create_mirror_topics
    copied = {mirror.source_topic: mirror.name for mirror in mirrors if mirror.automatic and mirror.phase in MIRRORED}
    selected = set(select(automatic.filters, copied)) if automatic.enable else copied
    return sorted(name for source, name in copied.items() if source not in selected)


def excluded_text(link: Link, names: Sequence[str]) -> str:
    """Say which topics these are, and how to end their copies."""
    command = command_line("mirror delete", names[:_NAMED], link=link.name)
    return (
        f"The filters do not select these topics, but they are still copied: {some_of(names)}. `{command}` ends that."
    )
