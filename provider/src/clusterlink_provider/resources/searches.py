"""The list resources: the searches for links, mirror topics and routes."""

from collections.abc import Callable, Iterable, Sequence
from typing import TypeVar

from clusterlink_proto import v1
from clusterlink_provider.framework import cty, planning
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics
from clusterlink_provider.framework.paths import Path
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import Context, Found
from clusterlink_provider.framework.schema import Attribute, Schema, optional
from clusterlink_provider.resources import validators
from clusterlink_provider.resources.link import convert as link_convert
from clusterlink_provider.resources.link.schema import SCHEMA as LINK_SCHEMA
from clusterlink_provider.resources.mirror_topic import convert as topic_convert
from clusterlink_provider.resources.mirror_topic.schema import SCHEMA as TOPIC_SCHEMA
from clusterlink_provider.resources.mirror_topic.schema import STATUSES
from clusterlink_provider.resources.route import convert as route_convert
from clusterlink_provider.resources.route.schema import SCHEMA as ROUTE_SCHEMA
from clusterlink_provider.resources.session import Session, require
from clusterlink_provider.resources.texts import some_of

M = TypeVar("M", v1.Link, v1.MirrorTopic, v1.Route)

_MANAGED = " (managed by Terraform)"
# The engine does not know who has created a route.
_LINK_IS_MANAGED = " (its link is managed by Terraform)"


def _exclude(ids: str, objects: str) -> Attribute:
    return optional(
        f"{ids} of {objects} to leave out, for example those in the state. The results mark the links and mirror topics "
        "that Terraform has created, in whichever state. Imported ones have no mark. Default: none.",
        cty.set_of(cty.STRING),
    )


def _found(
    context: Context[Session],
    messages: Iterable[M],
    convert: Callable[[M, Object], Object],
    schema: Schema,
    config: Object,
) -> list[Found]:
    """Return the states of the objects that `exclude` does not name, with defaults for what only Terraform knows."""
    base = planning.fill_defaults(schema, dict.fromkeys(schema.attributes))
    excluded = set(config["exclude"] or ())
    found: list[Found] = []
    managed: list[str] = []
    for message in messages:
        state = convert(message, base)
        if state["id"] in excluded:
            continue
        mark = ""
        if message.is_managed_by_terraform and isinstance(message, v1.Route):
            mark = _LINK_IS_MANAGED
        elif message.is_managed_by_terraform:
            mark = _MANAGED
            managed.append(state["id"])
        found.append(Found(state["id"] + mark, state))
    if managed:
        context.diagnostics.warning(
            "Objects that Terraform manages already",
            f"This or another state may have {some_of(managed)}. Two states that manage one object undo each other's "
            "changes, and either can destroy it. Name them in `exclude`, unless you move them to this state.",
        )
    return found


def _statuses(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    for element in value:
        validators.one_of(*STATUSES)(element, path, diagnostics)


class LinkSearch:
    """All links of the engine, except those that the configuration excludes."""

    type_name = "clusterlink_link"
    schema = Schema(description="Finds the links of the engine.", attributes={"exclude": _exclude("Names", "links")})

    def find(self, context: Context[Session], config: Object) -> Sequence[Found]:
        """Return the links, sorted by name."""
        links = sorted(require(context).client.list_links(), key=lambda link: link.name)
        return _found(context, links, link_convert.from_message, LINK_SCHEMA, config)


class MirrorTopicSearch:
    """Mirror topics of any owner. A mirror topic matches if it passes all filters."""

    type_name = "clusterlink_mirror_topic"
    schema = Schema(
        description="Finds mirror topics, including those that links created automatically.",
        attributes={
            "link": optional("Name of the link. Default: all links.", cty.STRING),
            "status": optional(
                "Statuses to find, as in the resource: `ACTIVE`, `PAUSED`, `FAILED`, `PROMOTED` or `FAILED_OVER`. "
                "Default: all.",
                cty.set_of(cty.STRING),
                _statuses,
                if_empty=validators.ALL_OR_NONE,
            ),
            "automatic": optional(
                "`true` finds only mirror topics that their link created automatically "
                "(`auto_create_mirror_topics`), `false` only the others. An import does not change this. Default: both.",
                cty.BOOL,
            ),
            "exclude": _exclude("Ids (`<link>/<name>`)", "mirror topics"),
        },
    )

    def find(self, context: Context[Session], config: Object) -> Sequence[Found]:
        """Return the mirror topics, sorted by link and name."""
        session, link = require(context), config["link"] or ""
        if link and link not in session.links.existing():
            raise DiagnosticError.of("Link not found", f"The engine has no link {link}. Check the name.", ("link",))
        statuses = set(config["status"] or STATUSES)
        topics = [
            topic
            for topic in sorted(session.client.list_mirror_topics(link), key=lambda topic: (topic.link, topic.name))
            if config["automatic"] in (None, topic.automatic) and topic_convert.status(topic) in statuses
        ]
        return _found(context, topics, topic_convert.from_message, TOPIC_SCHEMA, config)


class RouteSearch:
    """All routes of the engine, except those that the configuration excludes."""

    type_name = "clusterlink_route"
    schema = Schema(
        description="Finds the routes of the engine. Their generated configuration has no `active`, so it moves no client.",
        attributes={"exclude": _exclude("Names", "routes")},
    )

    def find(self, context: Context[Session], config: Object) -> Sequence[Found]:
        """Return the routes, sorted by name."""
        return _found(context, require(context).client.list_routes(), route_convert.from_message, ROUTE_SCHEMA, config)
