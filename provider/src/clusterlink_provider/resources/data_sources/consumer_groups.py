"""The data source `clusterlink_consumer_groups`: how good the copied offsets of a link are."""

from typing import Final

from clusterlink_provider.framework import cty
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import Context
from clusterlink_provider.framework.schema import Schema, computed, computed_objects, optional, required
from clusterlink_provider.resources.session import Session, require

_GROUP: Final = {
    "name": computed("Name of the group on the cluster of the mirror topics.", cty.STRING),
    "offsets_age_seconds": computed(
        "Age of the oldest copied offset. After a failover, the group repeats what it has processed in this time. Null if this "
        "is unknown.",
        cty.NUMBER,
    ),
    "may_skip_records": computed(
        "Whether the offsets were copied while a mirror topic was paused, failed or in its first copy. After a failover, "
        "what the group has written to it would be missing.",
        cty.BOOL,
    ),
}


class ConsumerGroupsDataSource:
    """The consumer groups whose offsets a link has copied."""

    type_name = "clusterlink_consumer_groups"
    schema = Schema(
        description="The consumer groups whose offsets a link has copied, with the age of these offsets.",
        attributes={
            "link": required("Name of the link.", cty.STRING),
            "mirror_topic": optional(
                "Name of a mirror topic, to get only the groups with offsets on it. Default: all groups.", cty.STRING
            ),
            "groups": computed_objects(
                "The groups, sorted by name. At most 1000, and fewer if they have more than 20000 offsets together.",
                _GROUP,
            ),
            "group_count": computed("Number of all groups, including those that `groups` leaves out.", cty.NUMBER),
        },
    )

    def read(self, context: Context[Session], config: Object) -> Object:
        """Return the groups."""
        found = require(context).client.list_consumer_groups(config["link"], config["mirror_topic"] or "")
        groups = [
            {
                "name": group.name,
                "offsets_age_seconds": None if group.offsets_age_ms < 0 else group.offsets_age_ms / 1000,
                "may_skip_records": group.may_skip_records,
            }
            for group in found.groups
        ]
        return {**config, "groups": groups, "group_count": found.group_count}
