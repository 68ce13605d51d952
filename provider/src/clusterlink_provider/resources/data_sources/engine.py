"""The data source `clusterlink_engine`."""

from clusterlink_provider.framework import cty
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import Context
from clusterlink_provider.framework.schema import Schema, computed
from clusterlink_provider.resources.session import Session, require


class EngineDataSource:
    """The version and the limits of the engine."""

    type_name = "clusterlink_engine"
    schema = Schema(
        description="The engine that the provider is connected to.",
        attributes={
            "version": computed("Version of the engine, such as `0.6.0`.", cty.STRING),
            "local_cluster_id": computed("Id of the local cluster.", cty.STRING),
            "max_links": computed("Maximum number of links.", cty.NUMBER),
            "min_sync_interval_ms": computed("Shortest allowed interval of a sync, in milliseconds.", cty.NUMBER),
        },
    )

    def read(self, context: Context[Session], config: Object) -> Object:  # noqa: ARG002 - it has no arguments
        """Return the data that the engine sent when the provider was configured."""
        engine = require(context).engine
        return {
            "version": engine.version,
            "local_cluster_id": engine.local_cluster_id,
            "max_links": engine.limits.max_links,
            "min_sync_interval_ms": engine.limits.min_sync_interval_ms,
        }
