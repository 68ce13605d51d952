"""GenerateResourceConfig: the configuration of an imported object."""

from typing import Any

from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import convert, planning
from clusterlink_provider.framework.server.core import Core


def generate(core: Core[Any], request: pb.GenerateResourceConfig.Request) -> pb.GenerateResourceConfig.Response:
    """Return the shortest configuration for a state."""
    resource = core.resource(request.type_name)
    schema = resource.schema
    state = convert.value_from_pb(schema.type, request.state)
    config = state and {**planning.shortest_config(schema.attributes, state), **resource.chosen(core.session, state)}
    return pb.GenerateResourceConfig.Response(config=convert.value_to_pb(schema.type, config))
