"""Objects in responses, as plain data. No I/O."""

import json
from base64 import urlsafe_b64encode
from collections.abc import Iterable
from typing import Any, NamedTuple
from uuid import UUID

from clusterlink_engine.api.plain import short_name
from clusterlink_engine.model.states import MirrorError
from clusterlink_engine.web.rest.errors import ErrorResponse, failure_of_result
from clusterlink_engine.web.rest.properties import Entry
from clusterlink_engine.web.rest.view import ClusterView
from clusterlink_proto import v1

Document = dict[str, Any]

# Errors that Cluster Linking has too, and the closest names for some more. All others are UNKNOWN.
_SAME_OF_LINKS = (
    "AUTHENTICATION_ERROR",
    "UNRESOLVABLE_BOOTSTRAP_ERROR",
    "BOOTSTRAP_TCP_CONNECTION_FAILED_ERROR",
    "TIMEOUT_ERROR",
)
_SAME_OF_MIRRORS = (
    MirrorError.SOURCE_TOPIC_MAY_BE_DELETED,
    MirrorError.SOURCE_TOPIC_ID_CHANGED,
    MirrorError.SOURCE_PARTITIONS_DECREASED,
    MirrorError.UNEXPECTED_TRUNCATION,
    MirrorError.UNSUPPORTED_MESSAGE_FORMAT,
)
_ILLEGAL_STATES = (
    MirrorError.FOREIGN_WRITE,
    MirrorError.MIRROR_TOPIC_CHANGED,
    MirrorError.RECORDS_REFUSED,
    MirrorError.ABORTED_RECORDS_COPIED,
)
_LINK_ERRORS = {"": "NO_ERROR", **{name: name for name in _SAME_OF_LINKS}}
_MIRROR_ERRORS: dict[str, str] = {
    "": "NO_ERROR",
    **{name: name for name in _SAME_OF_MIRRORS},
    **dict.fromkeys(_ILLEGAL_STATES, "ILLEGAL_STATE"),
}


class Listing(NamedTuple):
    """List in a response. Its entries are made one by one, so that they are not all in memory at once."""

    kind: str
    entries: Iterable[Document]

    def to_json(self, url: str) -> str:
        """Return the whole list, which has this URL."""
        head = json.dumps({"kind": self.kind, "metadata": {"self": url, "next": None}})
        return f'{head.removesuffix("}")}, "data": [{", ".join(map(json.dumps, self.entries))}]}}'


class Documents:
    """Describes the objects of one cluster."""

    def __init__(self, view: ClusterView, root: str) -> None:
        """Set the cluster. `root` is the URL of `/kafka/v3`."""
        self._view = view
        self._url = f"{root}/clusters/{view.cluster_id}"

    def cluster(self) -> Document:
        """Describe the cluster. Clients require the addresses of the routes that the engine does not serve."""
        parts = ("acls", "brokers", "broker_configs", "consumer_groups", "topics", "partition_reassignments")
        return {
            **self._head("KafkaCluster", ""),
            "cluster_id": self._view.cluster_id,
            **{part: {"related": f"{self._url}/{part.replace('_', '-')}"} for part in parts},
        }

    def topic(self, name: str) -> Document:
        """Describe a topic by its name alone."""
        return {**self._head("KafkaTopic", f"/topics/{name}"), "cluster_id": self._view.cluster_id, "topic_name": name}

    def link(self, link: v1.Link, topic_names: Iterable[str], *, with_tasks: bool) -> Document:
        """Describe a link."""
        link_id, other_id = UUID(link.link_id), self._view.other_id(link)
        return {
            **self._head("KafkaLinkData", f"/links/{link.name}"),
            "link_name": link.name,
            "link_id": str(link_id),
            "cluster_link_id": urlsafe_b64encode(link_id.bytes).decode().rstrip("="),
            "source_cluster_id": other_id if link.mode == v1.LINK_MODE_DESTINATION else None,
            "destination_cluster_id": None,
            "remote_cluster_id": other_id,
            "topic_names": list(topic_names),
            "link_state": short_name(v1.LinkState.DESCRIPTOR, link.state),
            "link_error": _LINK_ERRORS.get(link.error, "UNKNOWN"),
            "link_error_message": link.error_message or None,
            "tasks": [_task(task) for task in link.tasks] if with_tasks else None,
        }

    def config(self, link: v1.Link, entry: Entry) -> Document:
        """Describe a property of a link. Older clients read the flags without `is_`."""
        flags = {"default": not entry.is_set, "read_only": entry.is_read_only, "sensitive": entry.is_secret}
        return {
            **self._head("KafkaLinkConfigData", f"/links/{link.name}/configs/{entry.name}"),
            "cluster_id": self._view.cluster_id,
            "link_name": link.name,
            "name": entry.name,
            "value": None if entry.is_secret else entry.value,
            "source": "DYNAMIC_CLUSTER_LINK_CONFIG" if entry.is_set else "DEFAULT_CONFIG",
            "synonyms": [],
            **flags,
            **{f"is_{name}": value for name, value in flags.items()},
        }

    def mirror(self, mirror: v1.MirrorTopic, *, with_errors: bool = False) -> Document:
        """Describe a mirror topic. The errors of a mirror on the other cluster are left out."""
        own = mirror if self._view.has_mirror(mirror) else v1.MirrorTopic()
        document = {
            **self._head("KafkaMirrorData", f"/links/{mirror.link}/mirrors/{mirror.name}"),
            "link_name": mirror.link,
            "mirror_topic_name": mirror.name,
            "source_topic_name": mirror.source_topic,
            "num_partitions": mirror.partition_count,
            "mirror_lags": _lags(own),
            "mirror_status": self._view.status(mirror),
            "mirror_topic_error": _MIRROR_ERRORS.get(own.error, "UNKNOWN"),
            "state_time_ms": mirror.state_since.ToMilliseconds(),
        }
        if with_errors:
            document["mirror_state_transition_errors"] = _transition_errors(own)
        return document

    def result(self, link: v1.Link, result: v1.MirrorTopicResult, *, is_restore: bool, in_detail: bool) -> Document:
        """Describe what an action has done with one mirror topic. `in_detail` adds what each partition has lost."""
        failure = failure_in(result)
        has_lost = is_restore and failure is None
        partitions = [
            {
                "partition_id": truncation.partition,
                "offset_truncated_to": truncation.offset_truncated_to,
                "messages_truncated": truncation.messages_truncated,
            }
            for truncation in result.truncations
        ]
        return {
            **self._head("AlterMirrorsData", f"/links/{link.name}/mirrors"),
            "mirror_topic_name": result.name,
            "error_code": failure and failure.status,
            "error_message": failure and failure.message,
            "mirror_lags": _lags(result.mirror_topic),
            "messages_truncated": sum(entry.messages_truncated for entry in result.truncations) if has_lost else None,
            "partition_level_truncation_data": partitions if has_lost and in_detail else None,
        }

    def _head(self, kind: str, path: str) -> Document:
        return {"kind": kind, "metadata": {"self": self._url + path}}


def failure_in(result: v1.MirrorTopicResult) -> ErrorResponse | None:
    """Return the error of an action for one mirror topic. An action that the engine continues has none."""
    return None if result.reason in ("", "UNFINISHED") else failure_of_result(result.reason, result.message)


def _task(task: v1.LinkTask) -> Document:
    return {
        "task_name": task.name,
        "state": short_name(v1.TaskState.DESCRIPTOR, task.state),
        "errors": [_error(error.code, error.message) for error in task.errors],
    }


def _lags(mirror: v1.MirrorTopic) -> list[Document]:
    return [
        {"partition": entry.partition, "lag": entry.lag, "last_source_fetch_offset": entry.log_end_offset}
        for entry in mirror.partitions
    ]


def _transition_errors(mirror: v1.MirrorTopic) -> list[Document]:
    found = [(mirror.error, mirror.error_message), *((warning.code, warning.message) for warning in mirror.warnings)]
    return [_error(code, text) for code, text in (*found, ("STATE_DETAIL", mirror.state_detail)) if text]


def _error(code: str, message: str) -> Document:
    return {"error_code": "INTERNAL_ERROR" if code == "INTERNAL" else code, "error_message": message}
