"""The engine's API in memory, without Kafka, for faults that a real engine cannot produce on request.

The real table of transitions decides which commands it refuses. One lock guards all data, but delays do not hold it.
"""

import re
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, NoReturn

import grpc
from google.protobuf import any_pb2
from google.protobuf.timestamp_pb2 import Timestamp
from google.rpc import error_details_pb2, status_pb2

from clusterlink_engine.api import convert_mirrors
from clusterlink_engine.api.previews import consequences
from clusterlink_engine.api.requests import operation_of
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.checks.facts.preview import Rebuild, RemovalRequest
from clusterlink_engine.model import transition_table, transitions
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import TopicDisposal
from clusterlink_proto import rpc, v1
from clusterlink_proto.operations import messages
from clusterlink_proto.operations.table import Verb
from tests.support import fake_advice
from tests.support.certificates import Certificate
from tests.support.fake_links import RefusedError, check_link, fill_link, shown
from tests.support.fake_operations import FakeOperations


@dataclass
class Fault:
    """The effect on the next call of a method: a delay, then an error before or after the work is done.

    Attributes:
        code: Status code of the error; None for no error.
        after: Whether the error comes after the work was done.
        delay: Delay in seconds.
        reason: Error code of the engine.
        message: Explanation of the error.
        details: Replacement for the machine-readable details of the error.
        change: Function that changes or replaces the response.
    """

    code: grpc.StatusCode | None = None
    after: bool = False
    delay: float = 0.0
    reason: str = ""
    message: str = "injected"
    details: bytes | None = None
    change: Callable[[Any], Any] | None = None


class RawResponse:
    """A response that consists of arbitrary bytes."""

    def __init__(self, data: bytes) -> None:
        self._data = data

    def SerializeToString(self) -> bytes:  # noqa: N802 - as messages have it
        return self._data


@dataclass
class FakeEngine:
    """A server on a free port of the loopback interface. Tests may change its data.

    Operations with several steps (promote, failover, reverse, restore) complete one step whenever
    the mirror topic is read by its name.

    Attributes:
        links: Links with their passwords, which responses do not contain.
        passwords: All passwords that a link has received.
        waits_for: Explanation of what operations wait for. While it is set, they do not progress.
        checks: Result of every link check.
        estimate: Result of every estimate on an existing link.
        problems: Problems in the status.
        record_sets: Sets in the status.
        groups: Consumer groups in every preview, and in the list of groups.
        findings: Findings of the readiness check in every preview.
        warnings: Warnings that a mirror topic gets when it becomes STOPPED.
        sees_transactions: Whether a reverse or restore works without `ignore_transactions`.
        changes: All requests of ChangeMirrorTopics, except previews.
        truncations: Records that a restore discards.
        verifications: Comparisons by id. They end when they are read, unless `waits_for` is set.
        verified: Result of every comparison.
        disposals: Disposal of the topics of deleted mirror topics.
        always: Fault for every call of a method.
        certificate: Certificate for TLS; None for no TLS.
        token: Token that clients must send; empty for none.
    """

    version: str = "0.6.0"
    max_links: int = 10
    min_sync_interval_ms: int = 1000
    links: dict[str, v1.Link] = field(default_factory=dict)
    topics: dict[str, v1.MirrorTopic] = field(default_factory=dict)
    routes: dict[str, v1.Route] = field(default_factory=dict)
    source_topics: dict[str, int] = field(default_factory=dict)
    plain_topics: set[str] = field(default_factory=set)
    source_reachable: bool = True
    calls: list[str] = field(default_factory=list)
    faults: dict[str, list[Fault]] = field(default_factory=dict)
    always: dict[str, Fault] = field(default_factory=dict)
    passwords: dict[str, list[str]] = field(default_factory=dict)
    disposals: dict[str, v1.TopicDisposal.ValueType] = field(default_factory=dict)
    checks: list[v1.LinkCheck] = field(default_factory=list)
    estimate: v1.CopyEstimate = field(default_factory=v1.CopyEstimate)
    waits_for: str = ""
    problems: list[v1.Problem] = field(default_factory=list)
    record_sets: list[v1.RecordSet] = field(default_factory=list)
    groups: list[v1.AffectedGroup] = field(default_factory=list)
    findings: list[v1.ReadinessFinding] = field(default_factory=list)
    warnings: list[v1.MirrorTopicWarning] = field(default_factory=list)
    sees_transactions: bool = True
    changes: list[v1.ChangeMirrorTopicsRequest] = field(default_factory=list)
    truncations: list[v1.PartitionTruncation] = field(default_factory=list)
    verifications: dict[str, v1.Verification] = field(default_factory=dict)
    verified: v1.Verification = field(default_factory=lambda: v1.Verification(state=v1.VERIFICATION_STATE_EQUAL))
    local_bootstrap: str = "127.0.0.1:19092"
    remote_bootstrap: str = "127.0.0.1:29092"
    token: str = ""
    certificate: Certificate | None = None

    def __post_init__(self) -> None:
        self.lock = threading.RLock()
        self.tokens: dict[str, str] = {}
        self._steps: dict[str, list[v1.MirrorTopicState.ValueType]] = {}
        self.server: grpc.Server | None = None
        self.port = 0

    @property
    def endpoint(self) -> str:
        return f"127.0.0.1:{self.port}"

    def start(self) -> "FakeEngine":
        self.server = grpc.server(ThreadPoolExecutor(32))
        services = v1.DESCRIPTOR.services_by_name
        self.operations = operations = FakeOperations(self)  # A new engine leader knows none.
        verbs = {f"{verb.title()}Operation": getattr(operations, verb) for verb in ("start", "watch", "get", "cancel")}
        self.server.add_generic_rpc_handlers(
            (
                rpc.handlers(services["EngineService"], self._methods("GetEngine", "GetStatus")),
                rpc.handlers(services["RouteService"], self._methods("ListRoutes")),
                rpc.handlers(
                    services["OperationService"], {name: self._wrap(name, run) for name, run in verbs.items()}
                ),
                rpc.handlers(
                    services["LinkService"],
                    self._methods(
                        *("CreateLink", "GetLink", "ListLinks", "UpdateLink", "DeleteLink", "PauseLink", "ResumeLink"),
                        *("CheckLink", "CheckNewLink", "EstimateCopy", "ListConsumerGroups"),
                    ),
                ),
                rpc.handlers(
                    services["MirrorTopicService"],
                    self._methods(
                        *("CreateMirrorTopic", "GetMirrorTopic", "ListMirrorTopics", "UpdateMirrorTopic"),
                        *("ClearMirrorTopicWarnings", "ChangeMirrorTopics"),
                        *("VerifyMirrorTopics", "GetVerification", "CancelVerification"),
                    ),
                ),
            )
        )
        self.port = self._listen(self.server, f"127.0.0.1:{self.port}")
        self.server.start()
        return self

    def _listen(self, server: grpc.Server, address: str) -> int:
        if self.certificate is None:
            return server.add_insecure_port(address)
        pair = (self.certificate.key.encode(), self.certificate.certificate.encode())
        return server.add_secure_port(address, grpc.ssl_server_credentials([pair]))

    def stop(self) -> None:
        if self.server is not None:
            self.server.stop(0).wait()
            self.server = None

    def create_source_topic(self, name: str, partitions: int = 1) -> None:
        self.source_topics[name] = partitions

    def fail_mirror_topic(self, name: str, error: str = "FOREIGN_WRITE") -> None:
        """Make a mirror topic fail, by default as if another client had written a record."""
        with self.lock:
            topic = self.topics[name]
            topic.state = v1.MIRROR_TOPIC_STATE_FAILED
            topic.error, topic.error_message = error, "Partition 0: offset 7 was written by another client."
            fake_advice.add_failure(topic)

    def count(self, verb: Verb) -> int:
        """Return the number of the changes with an action, without previews."""
        return sum(messages.ACTIONS[request.action] is verb for request in self.changes)

    def inject(self, method: str, *faults: Fault) -> None:
        self.faults.setdefault(method, []).extend(faults)

    def _methods(self, *names: str) -> dict[str, Callable[..., Any]]:
        return {name: self._wrap(name, getattr(self, f"_{_snake(name)}")) for name in names}

    def _wrap(self, name: str, work: Callable[[Any], Any]) -> Callable[[Any, grpc.ServicerContext], Any]:
        def handler(request: Any, context: grpc.ServicerContext) -> Any:
            kind = f"{name}(validate_only)" if getattr(request, "validate_only", False) else name
            with self.lock:
                self.calls.append(kind)
                waiting = self.faults.get(kind)
                fault = waiting.pop(0) if waiting else self.always.get(kind, Fault())
            if self.token and ("authorization", f"Bearer {self.token}") not in context.invocation_metadata():
                context.abort(
                    grpc.StatusCode.UNAUTHENTICATED,
                    "Authentication required: send a token or present a client certificate.",
                )
            if fault.delay:
                time.sleep(fault.delay)
            if fault.code is not None and not fault.after:
                _abort(context, RefusedError(fault.code, fault.reason, fault.message), fault.details)
            try:
                with self.lock:
                    response = work(request)
            except RefusedError as refusal:
                _abort(context, refusal)
            if fault.code is not None:
                context.abort(fault.code, fault.message)
            return response if fault.change is None else fault.change(_copy(response))

        return handler

    def _get_engine(self, _request: v1.GetEngineRequest) -> v1.Engine:
        limits = v1.Limits(max_links=self.max_links, min_sync_interval_ms=self.min_sync_interval_ms)
        return v1.Engine(version=self.version, local_cluster_id="local-cluster", limits=limits, instance_id="fake")

    def _check_link(self, request: v1.CheckLinkRequest) -> v1.CheckLinkResponse:
        self._link(request.name)
        return v1.CheckLinkResponse(checks=self.checks)

    def _check_new_link(self, _request: v1.CheckNewLinkRequest) -> v1.CheckLinkResponse:
        return v1.CheckLinkResponse(checks=self.checks)

    def _estimate_copy(self, _request: v1.EstimateCopyRequest) -> v1.CopyEstimate:
        return self.estimate

    def _create_link(self, request: v1.CreateLinkRequest) -> v1.Link:
        wanted = request.link
        check_link(wanted, self.min_sync_interval_ms)
        if request.client_token and self.tokens.get(request.client_token) == wanted.name:
            return shown(self.links[wanted.name])
        if wanted.name in self.links:
            raise RefusedError(
                grpc.StatusCode.ALREADY_EXISTS, "LINK_EXISTS", f"There is a link {wanted.name}.", "link.name"
            )
        if len(self.links) >= self.max_links * (2 if request.replaces in self.links else 1):
            raise RefusedError(
                grpc.StatusCode.RESOURCE_EXHAUSTED, "TOO_MANY_LINKS", f"{self.max_links} links are allowed."
            )
        if wanted.topic_prefix and any(link.topic_prefix == wanted.topic_prefix for link in self.links.values()):
            raise RefusedError(
                grpc.StatusCode.ALREADY_EXISTS, "PREFIX_EXISTS", "The prefix is taken.", "link.topic_prefix"
            )
        link = v1.Link()
        link.CopyFrom(wanted)
        if request.validate_only:
            return shown(link)
        if "127.0.0.1:1" in wanted.remote_cluster.bootstrap_servers:
            raise RefusedError(
                grpc.StatusCode.UNAVAILABLE,
                "REMOTE_CLUSTER_UNREACHABLE",
                "No broker responds at 127.0.0.1:1.",
                "link.remote_cluster.bootstrap_servers",
            )
        cluster = "remote-cluster"
        if wanted.remote_cluster.cluster_id not in {"", cluster}:
            raise RefusedError(
                grpc.StatusCode.FAILED_PRECONDITION,
                "CLUSTER_ID_MISMATCH",
                f"The remote cluster has the id {cluster}, not {wanted.remote_cluster.cluster_id}.",
                "link.remote_cluster.cluster_id",
            )
        link.link_id = uuid.uuid4().hex
        link.remote_cluster.cluster_id = cluster
        fill_link(link)
        self.links[link.name] = link
        self.passwords[link.name] = [_secret(link)]
        self.tokens[request.client_token] = link.name
        return shown(self._link(link.name))

    def _get_link(self, request: v1.GetLinkRequest) -> v1.Link:
        return shown(self._link(request.name))

    def _list_links(self, _request: v1.ListLinksRequest) -> v1.ListLinksResponse:
        return v1.ListLinksResponse(links=[shown(self._link(name)) for name in sorted(self.links)])

    def _update_link(self, request: v1.UpdateLinkRequest) -> v1.Link:
        link = self._link(request.link.name)
        changed = v1.Link()
        changed.CopyFrom(link)
        for path in request.update_mask.paths:
            _copy_field(request.link, changed, path)
        check_link(changed, self.min_sync_interval_ms)
        if link.mode == v1.LINK_MODE_BIDIRECTIONAL != changed.mode:
            raise RefusedError(
                grpc.StatusCode.INVALID_ARGUMENT, "IMMUTABLE_FIELD", "The mode cannot change.", "link.mode"
            )
        fill_link(changed)
        if not request.validate_only:
            link.CopyFrom(changed)
            if "remote_cluster.sasl" in request.update_mask.paths:
                self.passwords[link.name].append(_secret(link))
        if request.contact_remote_cluster:
            changed.validation_note = "The remote cluster accepted the connection."
        return shown(changed)

    def _delete_link(self, request: v1.DeleteLinkRequest) -> v1.DeleteLinkResponse:
        detached = [
            topic.name
            for topic in self.topics.values()
            if request.detach_automatic_mirror_topics and topic.link == request.name and topic.automatic
            if topic.state != v1.MIRROR_TOPIC_STATE_STOPPED
        ]
        if self._link(request.name).mirror_topic_count > len(detached):
            raise RefusedError(grpc.StatusCode.FAILED_PRECONDITION, "LINK_HAS_MIRROR_TOPICS", "Mirror topics are live.")
        left = consequences(
            RemovalRequest([fake_advice.described(one) for one in self.topics.values() if one.link == request.name])
        )
        for name in detached:
            self._delete(self.topics[name], v1.ChangeMirrorTopicsRequest(topic_disposal=v1.TOPIC_DISPOSAL_KEEP_TOPIC))
        del self.links[request.name]
        return v1.DeleteLinkResponse(consequences=left)

    def _list_consumer_groups(self, request: v1.ListConsumerGroupsRequest) -> v1.ListConsumerGroupsResponse:
        self._link(request.link)
        groups = [
            v1.ConsumerGroup(
                name=group.name, offsets_age_ms=group.offsets_age_ms, may_skip_records=group.may_skip_records
            )
            for group in self.groups
        ]
        return v1.ListConsumerGroupsResponse(groups=groups, group_count=len(groups))

    def _get_link_readiness(self, request: v1.GetLinkReadinessRequest) -> v1.LinkReadiness:
        self._link(request.link)
        return v1.LinkReadiness(link=request.link, status=v1.READINESS_STATUS_READY, groups=self.groups)

    def _pause_link(self, request: v1.PauseLinkRequest) -> v1.Link:
        link = self._link(request.name)
        link.paused, link.state = True, v1.LINK_STATE_PAUSED
        return shown(link)

    def _resume_link(self, request: v1.ResumeLinkRequest) -> v1.Link:
        link = self._link(request.name)
        link.paused, link.state = False, v1.LINK_STATE_ACTIVE
        return shown(link)

    def _get_status(self, _: v1.GetStatusRequest) -> v1.Status:
        engine = v1.Engine(version=self.version)
        return v1.Status(
            engine=engine, causes=self.problems, cause_count=len(self.problems), record_sets=self.record_sets
        )

    def _list_routes(self, _: v1.ListRoutesRequest) -> v1.ListRoutesResponse:
        return v1.ListRoutesResponse(routes=self.routes.values())

    def _create_mirror_topic(self, request: v1.CreateMirrorTopicRequest) -> v1.MirrorTopic:
        wanted = request.mirror_topic
        link = self._link(wanted.link)
        name = wanted.name or link.topic_prefix + wanted.source_topic
        for key in wanted.config:
            if key == "retention.ms":
                raise RefusedError(
                    grpc.StatusCode.INVALID_ARGUMENT,
                    "SYNCED_SETTING",
                    f"{key} follows the source topic.",
                    f'mirror_topic.config["{key}"]',
                )
        if request.client_token and self.tokens.get(request.client_token) == name:
            return self.topics[name]
        if name in self.topics or name in self.plain_topics:
            raise RefusedError(
                grpc.StatusCode.ALREADY_EXISTS, "TOPIC_EXISTS", f"There is a topic {name}.", "mirror_topic.source_topic"
            )
        if any((one.link, one.source_topic) == (link.name, wanted.source_topic) for one in self.topics.values()):
            raise RefusedError(
                grpc.StatusCode.ALREADY_EXISTS,
                "SOURCE_ALREADY_MIRRORED",
                f"The link has a mirror topic of {wanted.source_topic}.",
                "mirror_topic.source_topic",
            )
        if not self.source_reachable:
            raise RefusedError(
                grpc.StatusCode.UNAVAILABLE, "SOURCE_UNAVAILABLE", "The remote cluster does not respond."
            )
        partitions = self.source_topics.get(wanted.source_topic)
        if partitions is None:
            raise RefusedError(
                grpc.StatusCode.FAILED_PRECONDITION,
                "SOURCE_TOPIC_NOT_FOUND",
                f'The source topic "{wanted.source_topic}" does not exist on the remote cluster.',
                "mirror_topic.source_topic",
            )
        topic = v1.MirrorTopic()
        topic.CopyFrom(wanted)
        topic.name, topic.partition_count, topic.source_topic_id = name, partitions, "source-" + wanted.source_topic
        topic.topic_id = uuid.uuid4().hex
        topic.direction = request.direction or v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL
        topic.replication_factor = topic.replication_factor or 1
        topic.state = v1.MIRROR_TOPIC_STATE_PAUSED if wanted.paused else v1.MIRROR_TOPIC_STATE_ACTIVE
        if not request.validate_only:
            self.topics[name] = topic
            self.tokens[request.client_token] = name
        return topic

    def _get_mirror_topic(self, request: v1.GetMirrorTopicRequest) -> v1.MirrorTopic:
        self._step(self._topic(request.name, request.link))
        topic = v1.MirrorTopic()
        topic.CopyFrom(self._topic(request.name, request.link))
        for number in range(topic.partition_count):
            topic.partitions.add(
                partition=number,
                log_start_offset=0,
                log_end_offset=5,
                source_high_watermark=7,
                lag=2,
                state="COPYING",
                source_last_stable_offset=6,
                held_by_open_transaction=True,
                offsets_filled=3,
                offsets_lost=1,
                lag_ms=1500,
                source_heard_at=Timestamp(seconds=1_800_000_000),
            )
        topic.lag.CopyFrom(_lag(topic))
        return topic

    def _list_mirror_topics(self, request: v1.ListMirrorTopicsRequest) -> v1.ListMirrorTopicsResponse:
        found = [topic for topic in self.topics.values() if request.link in {"", topic.link}]
        if request.names:
            found = [topic for topic in found if topic.name in request.names]
            for topic in found:
                self._step(topic)
        for topic in found:
            if (topic.state, topic.stop) == (v1.MIRROR_TOPIC_STATE_STOPPED, v1.MIRROR_TOPIC_STOP_FAILOVER):
                topic.missing_at_failover.CopyFrom(_lag(topic))
        response = convert_mirrors.listing(found)
        for topic in response.mirror_topics:
            topic.lag.CopyFrom(_lag(topic))
        return response

    def _update_mirror_topic(self, request: v1.UpdateMirrorTopicRequest) -> v1.MirrorTopic:
        topic = self._topic(request.mirror_topic.name, request.mirror_topic.link)
        wanted = request.mirror_topic.replication_factor
        if "replication_factor" in request.update_mask.paths and wanted != topic.replication_factor:
            raise RefusedError(
                grpc.StatusCode.FAILED_PRECONDITION,
                "REASSIGNMENT_NEEDED",
                f'The replication factor of "{topic.name}" is {topic.replication_factor}, and {wanted} is wanted.',
                "mirror_topic.replication_factor",
                command="echo '{...}' | kafka-reassign-partitions.sh --reassignment-json-file /dev/stdin --execute",
            )
        if not request.validate_only:
            for path in request.update_mask.paths:
                _copy_field(request.mirror_topic, topic, path)
        return topic

    def _clear_mirror_topic_warnings(self, request: v1.ClearMirrorTopicWarningsRequest) -> v1.MirrorTopic:
        topic = self._topic(request.name, request.link)
        del topic.warnings[:]
        if topic.state == v1.MIRROR_TOPIC_STATE_DEGRADED:
            topic.state = v1.MIRROR_TOPIC_STATE_ACTIVE
        return topic

    def _delete(self, topic: v1.MirrorTopic, request: v1.ChangeMirrorTopicsRequest) -> v1.MirrorTopic:
        _judge(topic, TopicDisposal[v1.TopicDisposal.Name(request.topic_disposal).removeprefix("TOPIC_DISPOSAL_")])
        self.disposals[topic.name] = request.topic_disposal
        if topic.stop and request.topic_disposal == v1.TOPIC_DISPOSAL_KEEP_TOPIC:
            self.plain_topics.add(topic.name)
        del self.topics[topic.name]
        return topic

    def _rebuild(self, topic: v1.MirrorTopic, request: v1.ChangeMirrorTopicsRequest) -> v1.MirrorTopic:
        _judge(topic, Verb.REBUILD)
        if topic.state != v1.MIRROR_TOPIC_STATE_FAILED and not topic.warnings:
            return _with_note(topic, "it is neither FAILED nor DEGRADED")
        if request.validate_only:
            preview: v1.MirrorTopic = _copy(topic)
            preview.consequences.extend(consequences(Rebuild(fake_advice.described(topic))))
            return preview
        del topic.warnings[:]
        topic.ClearField("problem")
        topic.state = v1.MIRROR_TOPIC_STATE_PAUSED if topic.paused else v1.MIRROR_TOPIC_STATE_ACTIVE
        topic.error = topic.error_message = ""
        topic.topic_id = uuid.uuid4().hex
        return topic

    def _pause(self, topic: v1.MirrorTopic, _: v1.ChangeMirrorTopicsRequest) -> v1.MirrorTopic:
        _judge(topic, Verb.PAUSE)
        topic.paused, topic.state = True, v1.MIRROR_TOPIC_STATE_PAUSED
        return topic

    def _resume(self, topic: v1.MirrorTopic, _: v1.ChangeMirrorTopicsRequest) -> v1.MirrorTopic:
        _judge(topic, Verb.RESUME)
        if topic.state != v1.MIRROR_TOPIC_STATE_FAILED:  # Resuming does not repair anything.
            topic.paused, topic.state = False, v1.MIRROR_TOPIC_STATE_ACTIVE
        return topic

    def _stop(self, topic: v1.MirrorTopic, request: v1.ChangeMirrorTopicsRequest) -> v1.MirrorTopic:
        is_promote = request.action == v1.MIRROR_TOPIC_ACTION_PROMOTE
        stop = v1.MIRROR_TOPIC_STOP_PROMOTE if is_promote else v1.MIRROR_TOPIC_STOP_FAILOVER
        if note := _judge(topic, Verb.PROMOTE if is_promote else Verb.FAILOVER):
            return _with_note(topic, note)
        if topic.state == v1.MIRROR_TOPIC_STATE_FAILED and is_promote:
            with _as_refusal():
                raise transition_table.error_of(fake_advice.stored(topic), transition_table.HAS_FAILED)
        if not request.validate_only:
            topic.stop, topic.paused = stop, False
            topic.stop_options.MergeFrom(request.options)
            self._begin(topic, v1.MIRROR_TOPIC_STATE_PENDING_STOPPED, v1.MIRROR_TOPIC_STATE_STOPPED)
        return topic

    def _cancel(self, topic: v1.MirrorTopic, _: v1.ChangeMirrorTopicsRequest) -> v1.MirrorTopic:
        if note := _judge(topic, Verb.CANCEL):
            return _with_note(topic, note)
        self._steps.pop(topic.name, None)
        topic.state, topic.stop = v1.MIRROR_TOPIC_STATE_ACTIVE, v1.MIRROR_TOPIC_STOP_UNSPECIFIED
        topic.ClearField("stop_options")
        return topic

    def _acknowledge(self, topic: v1.MirrorTopic, _: v1.ChangeMirrorTopicsRequest) -> v1.MirrorTopic:
        _judge(topic, Verb.ACKNOWLEDGE)
        topic.former_source.unacknowledged_records = 0
        return topic

    def _unblock(self, topic: v1.MirrorTopic, _: v1.ChangeMirrorTopicsRequest) -> v1.MirrorTopic:
        if note := _judge(topic, Verb.UNBLOCK):
            return _with_note(topic, note)
        topic.producers_blocked = topic.stop_options.block_producers = False
        return topic

    def _reverse(self, topic: v1.MirrorTopic, request: v1.ChangeMirrorTopicsRequest) -> v1.MirrorTopic:
        if (request.direction or v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE) == topic.direction:
            return topic
        is_paused = request.action == v1.MIRROR_TOPIC_ACTION_REVERSE_AND_PAUSE
        if note := _judge(topic, Verb.REVERSE_AND_PAUSE if is_paused else Verb.REVERSE_AND_START):
            return _with_note(topic, note)
        self._check_failback(topic, request)
        if not request.validate_only:
            topic.stop_options.MergeFrom(request.options)
            topic.stop, topic.paused = v1.MIRROR_TOPIC_STOP_REVERSE, is_paused
            self._begin(
                topic,
                v1.MIRROR_TOPIC_STATE_PENDING_SYNCHRONIZE,
                v1.MIRROR_TOPIC_STATE_PENDING_MIRROR,
                v1.MIRROR_TOPIC_STATE_PAUSED if is_paused else v1.MIRROR_TOPIC_STATE_ACTIVE,
            )
        return topic

    def _repair(self, topic: v1.MirrorTopic, _: v1.ChangeMirrorTopicsRequest) -> v1.MirrorTopic:
        text = f'The mirror topic "{topic.name}" was not repaired, because it is compacted.'
        raise RefusedError(grpc.StatusCode.FAILED_PRECONDITION, "TOPIC_DIFFERS", text)

    def _restore(self, topic: v1.MirrorTopic, request: v1.ChangeMirrorTopicsRequest) -> v1.MirrorTopic:
        if note := _judge(topic, Verb.RESTORE):
            return _with_note(topic, note)
        self._check_failback(topic, request)
        if direction := request.direction:
            with _as_refusal():
                wanted = Direction[v1.MirrorDirection.Name(direction).removeprefix("MIRROR_DIRECTION_")]
                transitions.require_turn_to(fake_advice.stored(topic), wanted)
        if not request.validate_only:
            topic.stop = v1.MIRROR_TOPIC_STOP_UNSPECIFIED
            self._begin(
                topic,
                v1.MIRROR_TOPIC_STATE_PENDING_SETUP_FOR_RESTORE,
                v1.MIRROR_TOPIC_STATE_PENDING_RESTORE,
                v1.MIRROR_TOPIC_STATE_ACTIVE,
            )
        return topic

    def _verify_mirror_topics(self, request: v1.VerifyMirrorTopicsRequest) -> v1.Verification:
        self._link(request.link)
        names = request.names or [topic.name for topic in self.topics.values() if topic.link == request.link]
        found = v1.Verification(link=request.link, mirror_topic_count=len(names), offset_count=7 * len(names))
        if not request.validate_only:
            found.id, found.state = request.id, v1.VERIFICATION_STATE_RUNNING
            self.verifications.setdefault(request.id, found)
        return found

    def _get_verification(self, request: v1.GetVerificationRequest) -> v1.Verification:
        found = self.verifications.get(request.id)
        if found is None:
            raise RefusedError(grpc.StatusCode.NOT_FOUND, "VERIFICATION_NOT_FOUND", "The comparison is not known.")
        if found.state == v1.VERIFICATION_STATE_RUNNING and not self.waits_for:
            found.compared_count = found.mirror_topic_count
            found.MergeFrom(self.verified)
        return found

    def _cancel_verification(self, request: v1.CancelVerificationRequest) -> v1.Verification:
        found = self.verifications[request.id]
        found.state = v1.VERIFICATION_STATE_INCOMPLETE
        return found

    def _change_mirror_topics(self, request: v1.ChangeMirrorTopicsRequest) -> v1.ChangeMirrorTopicsResponse:
        """Apply an action to each mirror topic."""
        names = self.operations.names(operation_of(request)) if request.all else request.names
        if not request.validate_only:
            self.changes.append(request)
        results = [self._change_one(request, name) for name in names]
        if not request.validate_only:
            return v1.ChangeMirrorTopicsResponse(results=results)
        response = v1.ChangeMirrorTopicsResponse(results=results, groups=self.groups, readiness=self.findings)
        return fake_advice.with_texts(response, request, self.links)

    def _change_one(self, request: v1.ChangeMirrorTopicsRequest, name: str) -> v1.MirrorTopicResult:
        verb = messages.ACTIONS[request.action]
        handler = "reverse" if verb.is_reverse else "stop" if verb.is_stop else verb.name.lower()
        has_preview = verb.is_stop or verb in (Verb.RESTORE, Verb.REBUILD)
        result, changed = v1.MirrorTopicResult(name=name), v1.MirrorTopic()
        try:
            topic = self._topic(name, request.link)
            if has_preview or not request.validate_only:
                changed = getattr(self, f"_{handler}")(topic, request)
            if verb is Verb.RESTORE and not changed.note:
                result.truncations.extend(self.truncations)
        except RefusedError as refusal:
            result.reason, result.message = refusal.reason, refusal.message
        if name in self.topics:
            result.mirror_topic.CopyFrom(self.shown_topic(name))
            if verb in (Verb.RESTORE, Verb.REBUILD):
                result.mirror_topic.MergeFrom(v1.MirrorTopic(note=changed.note, consequences=changed.consequences))
        return result

    def shown_topic(self, name: str) -> v1.MirrorTopic:
        """Return a mirror topic with its lag, as the results of changes have it."""
        topic: v1.MirrorTopic = _copy(self.topics[name])
        if not topic.HasField("lag"):
            topic.lag.CopyFrom(_lag(topic))
        if (topic.state, topic.stop) == (v1.MIRROR_TOPIC_STATE_STOPPED, v1.MIRROR_TOPIC_STOP_FAILOVER):
            topic.missing_at_failover.CopyFrom(_lag(topic))
        return topic

    def _begin(self, topic: v1.MirrorTopic, *states: v1.MirrorTopicState.ValueType) -> None:
        topic.state, *self._steps[topic.name] = states
        topic.state_detail = self.waits_for

    def _step(self, topic: v1.MirrorTopic) -> None:
        """Complete the next step of an operation. The last step of a reverse changes the direction."""
        steps = self._steps.get(topic.name)
        if not steps:
            return
        topic.state_detail = self.waits_for
        if self.waits_for:
            return
        topic.state = steps.pop(0)
        if topic.state == v1.MIRROR_TOPIC_STATE_STOPPED:
            topic.producers_blocked = topic.stop_options.block_producers
            topic.warnings.extend(self.warnings)
        elif not steps:
            topic.ClearField("stop_options")
            is_reversed = topic.direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
            topic.direction = (
                v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL if is_reversed else v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
            )
            # A reverse keeps both topics, and a restore re-creates the former source.
            topic.source_topic_id, topic.topic_id = (
                topic.topic_id,
                topic.source_topic_id if topic.stop else uuid.uuid4().hex,
            )
            topic.stop = v1.MIRROR_TOPIC_STOP_UNSPECIFIED

    def _check_failback(self, topic: v1.MirrorTopic, request: Any) -> None:
        if not (self.sees_transactions or request.ignore_transactions):
            raise RefusedError(
                grpc.StatusCode.FAILED_PRECONDITION,
                "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
                "Transactions are invisible.",
            )
        if self.links[topic.link].mode != v1.LINK_MODE_BIDIRECTIONAL:
            raise RefusedError(
                grpc.StatusCode.FAILED_PRECONDITION, "NOT_BIDIRECTIONAL", f"The link {topic.link} has one direction."
            )

    def _link(self, name: str) -> v1.Link:
        link = self.links.get(name)
        if link is None:
            raise RefusedError(grpc.StatusCode.NOT_FOUND, "LINK_NOT_FOUND", f"There is no link {name}.")
        live = [topic for topic in self.topics.values() if topic.state != v1.MIRROR_TOPIC_STATE_STOPPED]
        link.mirror_topic_count = sum(topic.link == name for topic in live)
        return link

    def _topic(self, name: str, link: str) -> v1.MirrorTopic:
        topic = self.topics.get(name)
        if topic is None or link not in {"", topic.link}:
            raise RefusedError(grpc.StatusCode.NOT_FOUND, "MIRROR_TOPIC_NOT_FOUND", f"There is no mirror topic {name}.")
        return topic


@contextmanager
def _as_refusal() -> Iterator[None]:
    try:
        yield
    except FailedPreconditionError as error:
        raise RefusedError(grpc.StatusCode.FAILED_PRECONDITION, error.reason, str(error)) from None


def _judge(topic: v1.MirrorTopic, command: transition_table.Trigger) -> str:
    """Refuse a command as the real engine does, or return why it has nothing to do."""
    with _as_refusal():
        found = transition_table.outcome(fake_advice.stored(topic), command)
    return found.note if isinstance(found, transition_table.Unchanged) else ""


def _lag(topic: v1.MirrorTopic) -> v1.MirrorLag:
    """Return the sum of the lags that the fake engine reports for the partitions."""
    return v1.MirrorLag(
        records=2 * topic.partition_count,
        partitions=topic.partition_count,
        as_of=Timestamp(seconds=1_800_000_000),
        age_ms=1000,
        lag_ms=1500,
    )


def _copy_field(source: Any, target: Any, path: str) -> None:
    *groups, last = path.split(".")
    for group in groups:
        source, target = getattr(source, group), getattr(target, group)
    target.ClearField(last)
    part = type(target)()
    part.CopyFrom(source)
    for other in part.DESCRIPTOR.fields:
        if other.name != last:
            part.ClearField(other.name)
    target.MergeFrom(part)


def _with_note(topic: v1.MirrorTopic, note: str) -> v1.MirrorTopic:
    """Return the response to a command that had nothing to do."""
    copy: v1.MirrorTopic = _copy(topic)
    copy.note = note
    return copy


def _copy(message: Any) -> Any:
    copy = type(message)()
    copy.CopyFrom(message)
    return copy


def _abort(context: grpc.ServicerContext, refusal: RefusedError, other_details: bytes | None = None) -> NoReturn:
    status = status_pb2.Status(code=refusal.code.value[0], message=refusal.message)
    details: list[Any] = [error_details_pb2.ErrorInfo(reason=refusal.reason, domain="clusterlink.v1")]
    if refusal.command:
        details[0].metadata["command"] = refusal.command
    if refusal.where:
        violation = error_details_pb2.BadRequest.FieldViolation(field=refusal.where, description=refusal.message)
        details.append(error_details_pb2.BadRequest(field_violations=[violation]))
    for detail in details:
        packed = any_pb2.Any()
        packed.Pack(detail)
        status.details.append(packed)
    details_bytes = status.SerializeToString() if other_details is None else other_details
    context.set_trailing_metadata((("grpc-status-details-bin", details_bytes),))
    context.abort(refusal.code, refusal.message)


def _snake(name: str) -> str:
    return re.sub(r"(?<!^)([A-Z])", r"_\1", name).lower()


def _secret(link: v1.Link) -> str:
    """Return the secret with which a link authenticates."""
    sasl = link.remote_cluster.sasl
    return sasl.password or sasl.oauth.client_secret
