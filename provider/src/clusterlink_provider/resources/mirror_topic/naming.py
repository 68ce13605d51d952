"""The name of a mirror topic during plan: the one in the configuration, or the link's prefix and the source topic."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import EngineError, try_read
from clusterlink_provider.framework.cty import Unknown
from clusterlink_provider.framework.diagnostics import DiagnosticError, sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.validators import TOPIC_NAME_LIMIT

SOURCE_ALREADY_MIRRORED: Final = "SOURCE_ALREADY_MIRRORED"


def plan(context: PlanContext[Session], session: Session, planned: Object) -> None:
    """Plan the name and the id. This session may be about to change the prefix of the link."""
    link, prior, given = planned["link"], context.prior, context.config.get("name")
    name = _default(context, session, planned) if given is None else given
    if not isinstance(name, str) or isinstance(link, Unknown):
        return
    planned["name"] = name
    if prior is None:
        planned["id"] = f"{link}/{name}"
        _warn_of_failback(context, session, planned)
    elif prior["name"] != name:
        context.replace.add(("name",))
        session.replaced_mirrors.add(prior)
        if given is None and prior["source_topic"] == planned["source_topic"] and is_renamed(session, prior):
            context.diagnostics.warning(
                "Mirror topic loses its name",
                f'The configuration has no `name`, so {prior["id"]} is replaced by a mirror topic "{name}", which copies '
                f'all records again. To keep it, set name = "{prior["name"]}".',
                ("source_topic",),
            )


def is_renamed(session: Session | None, state: Object) -> bool:
    """Return whether an existing mirror topic may have another name than the default."""
    link = None if session is None else try_read(lambda: session.links.get(state["link"]))
    return bool(state["name"] != ("" if link is None else link.topic_prefix) + state["source_topic"])


def report_second_mirror(context: PlanContext[Session], session: Session, planned: Object, error: EngineError) -> None:
    """Report that the link mirrors the source topic under another name, unless this plan replaces that mirror topic."""
    topics = session.mirror_topics_of(planned["link"])
    names = [topic.name for topic in topics if topic.source_topic == planned["source_topic"]]
    if any(map(session.replaced_mirrors.contains, names)):
        return
    if not any(map(session.mirror_names.contains, names)):
        raise DiagnosticError(error.diagnostics) from error
    context.diagnostics.warning(
        "Source topic is mirrored already",
        f"{sentence(error.message)} Apply will fail, unless it destroys that mirror topic first.",
        ("source_topic",),
    )


def _default(context: PlanContext[Session], session: Session, planned: Object) -> str | None:
    """Return the default name, or None if it is not known yet, or too long."""
    link, source = planned["link"], planned["source_topic"]
    if isinstance(link, Unknown) or isinstance(source, Unknown):
        return None
    prefix = session.links.prefix_of(link)
    if prefix is None or isinstance(prefix, Unknown):
        return None
    name: str = prefix + source
    if len(name) > TOPIC_NAME_LIMIT:
        context.diagnostics.error(
            "Name too long",
            f"With the prefix of the link, the name has {len(name)} characters, but Kafka's limit is {TOPIC_NAME_LIMIT}.",
            ("source_topic",),
        )
        return None
    return name


def _warn_of_failback(context: PlanContext[Session], session: Session, planned: Object) -> None:
    name, source = planned["name"], planned["source_topic"]
    if context.is_applied or context.config.get("name") is None or isinstance(source, Unknown) or name == source:
        return
    link = session.links.with_known_mode(planned["link"])
    if link is not None and link.mode == v1.LINK_MODE_BIDIRECTIONAL:
        context.diagnostics.warning(
            "Mirror topic allows no failback",
            f'The link {link.name} is BIDIRECTIONAL, but "{name}" cannot be reversed or restored, because its source has '
            f'the name "{source}". Set `name` to null if you need a failback.',
            ("name",),
        )
