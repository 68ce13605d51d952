"""The list resource `clusterlink_route`: the search for routes."""

from collections.abc import Sequence

from clusterlink_provider.framework import cty, planning
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import Context, Found
from clusterlink_provider.framework.schema import Attribute, Schema
from clusterlink_provider.resources.route import convert
from clusterlink_provider.resources.route.schema import SCHEMA
from clusterlink_provider.resources.session import Session, require


class RouteSearch:
    """All routes of the engine, except those that the configuration excludes."""

    type_name = "clusterlink_route"
    schema = Schema(
        description="Finds the routes of the engine. Their generated configuration has no `active`, so it moves no client.",
        attributes={
            "exclude": Attribute(
                description="Names of routes to leave out, for example those in the state: the engine does not know which "
                "routes Terraform manages. Default: none.",
                type=cty.set_of(cty.STRING),
                optional=True,
            ),
        },
    )

    def find(self, context: Context[Session], config: Object) -> Sequence[Found]:
        """Return the routes, sorted by name."""
        base = planning.fill_defaults(SCHEMA, dict.fromkeys(SCHEMA.attributes))
        excluded = set(config["exclude"] or ())
        routes = require(context).client.list_routes()
        return [Found(route.name, convert.from_message(route, base)) for route in routes if route.name not in excluded]
