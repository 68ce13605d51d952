"""The data sources `clusterlink_link` and `clusterlink_links`, for links of any owner."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_proto.link.table import LINK
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import SetValue, Value
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import Context
from clusterlink_provider.framework.schema import Schema, as_computed, computed, computed_objects, required
from clusterlink_provider.resources.enums import name_of
from clusterlink_provider.resources.link import convert
from clusterlink_provider.resources.link.attributes import attributes_of
from clusterlink_provider.resources.session import Session, require

_ERROR: Final = {
    "code": computed("Error code.", cty.STRING),
    "message": computed("Explanation of the error.", cty.STRING),
}
_TASK: Final = {
    "name": computed("Name of the task, such as `ConsumerOffsetSync`.", cty.STRING),
    "state": computed(
        "State of the task: `ACTIVE`, `IN_ERROR`, `NOT_CONFIGURED`, `LINK_PAUSED`, `LINK_UNAVAILABLE` or `LINK_FAILED`.",
        cty.STRING,
    ),
    "errors": computed_objects("Errors of the last run.", _ERROR),
}
# Attributes that both data sources contain.
_SUMMARY: Final = {
    "link_id": computed("Id that the engine assigned to the link.", cty.STRING),
    "mode": computed("Role of the local cluster: `DESTINATION` or `BIDIRECTIONAL`.", cty.STRING),
    "topic_prefix": computed("Prefix for the names of all mirror topics; null if there is none.", cty.STRING),
    "paused": computed("Whether mirroring is paused for the whole link.", cty.BOOL),
    "state": computed("State of the link: `ACTIVE`, `PAUSED`, `UNAVAILABLE` or `FAILED`.", cty.STRING),
    "error": computed("Error with its explanation; null if there is none.", cty.STRING),
    "mirror_topic_count": computed(
        "Number of live mirror topics, without those that were detached or stopped.", cty.NUMBER
    ),
}
# Further settings of the resource, which only the data source of one link contains.
_SETTINGS: Final = as_computed(attributes_of(field for field in LINK if field.name not in ("name", *_SUMMARY)))


class LinkDataSource:
    """A link with all its settings, except secrets."""

    type_name = "clusterlink_link"
    schema = Schema(
        description="The current state of a link. It can be read even if the remote cluster is unavailable.",
        attributes={
            "name": required("Name of the link.", cty.STRING),
            **_SUMMARY,
            **_SETTINGS,
            "tasks": computed_objects("Background tasks of the link, such as the sync of consumer offsets.", _TASK),
        },
    )

    def read(self, context: Context[Session], config: Object) -> Object:
        """Return the link."""
        name = config["name"]
        link = require(context).client.get_link(name)
        if link is None:
            raise DiagnosticError.of("Link not found", f"The engine has no link {name}. Check the name.", ("name",))
        state = convert.from_message(link, {})
        state["topic_config_sync"]["include"] = SetValue(link.topic_config_sync.include)
        return {
            **{key: state[key] for key in self.schema.attributes if key in state},
            **_summary(link),
            "tasks": [_task(task) for task in link.tasks],
        }


class LinksDataSource:
    """All links of the engine."""

    type_name = "clusterlink_links"
    schema = Schema(
        description="The current state of all links of the engine.",
        attributes={
            "links": computed_objects(
                "All links, sorted by name, without their settings.",
                {
                    "name": computed("Name of the link.", cty.STRING),
                    "remote_cluster_id": computed("Id of the remote cluster; null if it is unknown.", cty.STRING),
                    **_SUMMARY,
                },
            )
        },
    )

    def read(self, context: Context[Session], config: Object) -> Object:  # noqa: ARG002 - it has no arguments
        """Return all links."""
        links = sorted(require(context).client.list_links(), key=lambda link: link.name)
        return {
            "links": [
                {"name": link.name, "remote_cluster_id": link.remote_cluster.cluster_id or None, **_summary(link)}
                for link in links
            ]
        }


def _summary(link: v1.Link) -> dict[str, Value]:
    state = {**convert.from_message(link, {}), "mirror_topic_count": link.mirror_topic_count}
    return {name: state[name] for name in _SUMMARY}


def _task(task: v1.LinkTask) -> dict[str, Value]:
    return {
        "name": task.name,
        "state": name_of(v1.TaskState, task.state, "TASK_STATE_"),
        "errors": [{"code": error.code, "message": error.message} for error in task.errors],
    }
