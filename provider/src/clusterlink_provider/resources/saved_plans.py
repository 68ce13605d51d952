"""An apply does only what its plan has shown. A plan can be saved, and other clients go on meanwhile.

So an update or a destroy first reads its object. If a value on which the plan has relied is not the same any more, it changes
nothing, and keeps the state for the next refresh.
"""

from collections.abc import Iterable
from typing import Any, Final
from zlib import crc32

from clusterlink_proto import v1
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ApplyContext
from clusterlink_provider.resources.mirror_topic.convert import has_moved
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.texts import some_of

_TOPICS: Final = "known_topics"  # Key in the private data of a link.


def overwritten(context: ApplyContext[Session], present: Object, paths: Iterable[tuple[str, ...]]) -> list[str]:
    """Return the paths at which a plan replaces a value, and another client has set a third one since."""
    found = []
    for path in paths:
        before, after, now = (_at(state, path) for state in (context.prior, context.planned, present))
        if before != after and now not in (before, after):
            found.append(".".join(path))
    return found


def differing(context: ApplyContext[Session], present: Object, names: Iterable[str]) -> list[str]:
    """Return those of some attributes that were known to the plan, and have another value now."""
    prior = context.prior or {}
    return [name for name in names if prior.get(name) not in (None, present[name])]


def refuse_if(context: ApplyContext[Session], changes: list[str]) -> None:
    """Raise DiagnosticError if something has changed since the plan."""
    if changes:
        prior = context.state = context.prior
        raise DiagnosticError.of(
            "Object was changed after the plan",
            f"Another client has changed {(prior or {})['id']} since the plan: {some_of(changes)}. So apply changed nothing "
            "there. Plan again.",
        )


def remember_topics(private: dict[str, Any], topics: Iterable[v1.MirrorTopic]) -> None:
    """Store which mirror topics the destroy of a link would end or forget."""
    private[_TOPICS] = sorted(_mark(topic) for topic in topics if _counts(topic))


def unplanned_topics(context: ApplyContext[Session], topics: Iterable[v1.MirrorTopic]) -> list[str]:
    """Return the mirror topics of a link that are new, have moved, or are protected since its refresh."""
    if _TOPICS not in context.private:
        return []
    known = set(context.private[_TOPICS])
    return [f"its mirror topic {topic.name}" for topic in topics if _counts(topic) and _mark(topic) not in known]


def _counts(topic: v1.MirrorTopic) -> bool:
    """Return whether a plan has to know a mirror topic. It expects further automatic ones."""
    return not topic.automatic or has_moved(topic) or topic.deletion_protection


def _mark(topic: v1.MirrorTopic) -> int:
    return crc32(f"{topic.name} {has_moved(topic)} {topic.deletion_protection}".encode())


def _at(value: Value, path: tuple[str, ...]) -> Value:
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return None if value == {} else value  # An empty map and null mean the same to the engine.
