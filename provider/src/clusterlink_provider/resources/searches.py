"""The list resources: the searches for links, mirror topics and routes."""

from collections.abc import Callable, Iterable, Sequence
from typing import TypeVar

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

M = TypeVar("M")


def _exclude(ids: str, objects: str) -> Attribute:
    return optional(
        f"{ids} of {objects} to leave out, for example those in the state: the engine does not know which {objects} "
        "Terraform manages. Default: none.",
        cty.set_of(cty.STRING),
    )


def _found(
    messages: Iterable[M], convert: Callable[[M, Object], Object], schema: Schema, config: Object
) -> list[Found]:
    """Return the states of the objects that `exclude` does not name, with defaults for what only Terraform knows."""
    base = planning.fill_defaults(schema, dict.fromkeys(schema.attributes))
    excluded = set(config["exclude"] or ())
    states = (convert(message, base) for message in messages)
    return [Found(state["id"], state) for state in states if state["id"] not in excluded]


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
        return _found(links, link_convert.from_message, LINK_SCHEMA, config)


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
                validators.not_empty,
                _statuses,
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
        return _found(topics, topic_convert.from_message, TOPIC_SCHEMA, config)


class RouteSearch:
    """All routes of the engine, except those that the configuration excludes."""

    type_name = "clusterlink_route"
    schema = Schema(
        description="Finds the routes of the engine. Their generated configuration has no `active`, so it moves no client.",
        attributes={"exclude": _exclude("Names", "routes")},
    )

    def find(self, context: Context[Session], config: Object) -> Sequence[Found]:
        """Return the routes, sorted by name."""
        return _found(require(context).client.list_routes(), route_convert.from_message, ROUTE_SCHEMA, config)
