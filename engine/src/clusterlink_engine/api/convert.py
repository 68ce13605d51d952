"""Conversions between messages about the engine and its links and the engine's model."""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any, TypeVar

from pydantic import ValidationError

from clusterlink_engine import __version__
from clusterlink_engine.build_info import MODULES
from clusterlink_engine.checks.finding import Severity
from clusterlink_engine.checks.link_check import DEFAULT_SECONDS, Results
from clusterlink_engine.errors import InvalidArgumentError, Side
from clusterlink_engine.model.acls import AclFilter, make_acl_filter
from clusterlink_engine.model.filters import Filter, make_filter
from clusterlink_engine.model.links import (
    DEFAULT_ACL_SYNC_MS,
    DEFAULT_CONSUMER_OFFSET_SYNC_MS,
    DEFAULT_TOPIC_CONFIG_SYNC_MS,
    EARLIEST,
    AclSync,
    AutoCreateMirrorTopics,
    ConsumerOffsetSync,
    Link,
    LinkMode,
    LinkSpec,
    RemoteCluster,
    TopicConfigSync,
)
from clusterlink_engine.model.shards import Worker
from clusterlink_engine.model.specs import check_security_protocol
from clusterlink_engine.model.states import Entered, LinkState, WriteGuardMethod
from clusterlink_engine.model.topic_settings import CONFIGURABLE
from clusterlink_engine.replication.gap_strategy import GapFillingMethod
from clusterlink_engine.runtime.link import LinkRuntime
from clusterlink_engine.security.connection import Tls
from clusterlink_engine.security.proxy import Proxy
from clusterlink_engine.security.sasl import OAuth, Sasl
from clusterlink_engine.settings import Limits
from clusterlink_engine.sync.task import SyncTask
from clusterlink_proto import v1

M = TypeVar("M")

_MODES = {
    v1.LINK_MODE_UNSPECIFIED: LinkMode.DESTINATION,
    v1.LINK_MODE_DESTINATION: LinkMode.DESTINATION,
    v1.LINK_MODE_BIDIRECTIONAL: LinkMode.BIDIRECTIONAL,
}
_CHECK_STATUS = {
    Severity.OK: v1.CHECK_STATUS_PRESENT,
    Severity.WARNING: v1.CHECK_STATUS_WARNING,
    Severity.UNKNOWN: v1.CHECK_STATUS_UNKNOWN,
    Severity.ERROR: v1.CHECK_STATUS_MISSING,
}
_GAP_FILLING = {
    None: v1.GAP_FILLING_UNSPECIFIED,
    GapFillingMethod.MARKERS: v1.GAP_FILLING_MARKERS,
    GapFillingMethod.TRANSACTIONS: v1.GAP_FILLING_EMPTY_TRANSACTIONS,
}
_WRITE_GUARD = {
    None: v1.WRITE_GUARD_UNSPECIFIED,
    WriteGuardMethod.ACL: v1.WRITE_GUARD_ACL,
    WriteGuardMethod.DETECTION_ONLY: v1.WRITE_GUARD_DETECTION_ONLY,
}


def link_spec(message: v1.Link) -> LinkSpec:
    """Convert a link message to the wanted settings of the link.

    Raises:
        InvalidArgumentError: The link mode is not supported.
    """
    if message.mode not in _MODES:
        raise InvalidArgumentError(
            "This link mode is not supported; use DESTINATION or BIDIRECTIONAL.", field="link.mode"
        )
    remote = message.remote_cluster
    protocol = remote.security_protocol or "PLAINTEXT"
    check_security_protocol(protocol)
    return LinkSpec(
        name=message.name,
        mode=_MODES[message.mode],
        remote=RemoteCluster(
            bootstrap_servers=tuple(sorted(remote.bootstrap_servers)),
            cluster_id=remote.cluster_id,
            security_protocol=protocol,  # type: ignore[arg-type] # checked
            sasl=_sasl(remote.sasl) if remote.HasField("sasl") else None,
            tls=_tls(remote.tls) if remote.HasField("tls") else None,
            proxy=_proxy(remote.proxy) if remote.HasField("proxy") else None,
        ),
        topic_prefix=message.topic_prefix,
        paused=message.paused,
        mirror_start_offset=message.mirror_start_offset or EARLIEST,
        topic_config_sync=TopicConfigSync(
            interval_ms=message.topic_config_sync.interval_ms or DEFAULT_TOPIC_CONFIG_SYNC_MS,
            include=tuple(sorted(message.topic_config_sync.include)),
        ),
        consumer_offset_sync=_consumer_offset_sync(message.consumer_offset_sync),
        acl_sync=_acl_sync(message.acl_sync),
        auto_create_mirror_topics=AutoCreateMirrorTopics(
            enable=message.auto_create_mirror_topics.enable,
            filters=_filters(
                message.auto_create_mirror_topics.filters, "link.auto_create_mirror_topics.filters", of_topics=True
            ),
        ),
        config=dict(message.config),
        property_texts=dict(message.property_texts),
    )


def check_seconds(timeout_ms: int) -> float:
    """Return the time limit of a check in seconds.

    Raises:
        InvalidArgumentError: The limit is out of range.
    """
    if timeout_ms and not 1000 <= timeout_ms <= 60_000:
        raise InvalidArgumentError("`timeout_ms` must be between 1000 and 60000.", field="timeout_ms")
    return timeout_ms / 1000 or DEFAULT_SECONDS


def checks(results: Results) -> v1.CheckLinkResponse:
    """Convert the results of a link check."""
    return v1.CheckLinkResponse(
        checks=[
            v1.LinkCheck(
                check=row.name,
                side=v1.LINK_SIDE_LOCAL if row.side is Side.LOCAL else v1.LINK_SIDE_REMOTE,
                needed_by=row.needed_by,
                status=_CHECK_STATUS[finding.severity],
                detail=finding.text,
                command=finding.command,
                required=row.is_required,
            )
            for row, finding in results.items()
        ]
    )


def changed_link_spec(message: v1.Link, fields: Collection[str]) -> LinkSpec:
    """Convert a link update. A link that the API returned, and the caller sends back, has no secrets.

    Args:
        message: New values.
        fields: Fields to change. Credentials and certificates are ignored unless they are listed
            here. Otherwise every update would delete the password.

    Raises:
        InvalidArgumentError: See `link_spec`.
    """
    wanted = v1.Link()
    wanted.CopyFrom(message)
    for name in ("sasl", "tls", "proxy"):
        if f"remote_cluster.{name}" not in fields:
            wanted.remote_cluster.ClearField(name)
    return link_spec(wanted)


def _sasl(message: v1.Sasl) -> Sasl:
    return _checked(
        "sasl",
        Sasl,
        mechanism=message.mechanism,
        username=message.username,
        password=message.password,
        oauth=_oauth(message.oauth) if message.HasField("oauth") else None,
        aws_region=message.aws_region,
        aws_role_arn=message.aws_role_arn,
        keytab=message.keytab,
        kerberos_service_name=message.kerberos_service_name,
    )


def _proxy(message: v1.Proxy) -> Proxy:
    return _checked("proxy", Proxy, url=message.url, username=message.username, password=message.password)


def _oauth(message: v1.OAuth) -> OAuth:
    return _checked(
        "sasl.oauth",
        OAuth,
        token_endpoint_url=message.token_endpoint_url,
        client_id=message.client_id,
        client_secret=message.client_secret,
        scope=message.scope,
        parameters=dict(message.parameters),
        extensions=dict(message.extensions),
        ca_pem=message.ca_pem,
    )


def _tls(message: v1.Tls) -> Tls:
    return _checked(
        "tls",
        Tls,
        ca_pem=message.ca_pem,
        certificate_pem=message.certificate_pem,
        key_pem=message.key_pem,
        accept_any_server_name=message.accept_any_server_name,
    )


def _checked(group: str, model: Callable[..., M], **values: Any) -> M:
    """Create a group of fields, and convert its validation error into an API error that contains no values.

    An exception that refers to itself keeps the request in memory until the next garbage collection. So this is not a
    context manager, whose frames do that since Python 3.12, and does not ask for the context of the error.
    """
    try:
        return model(**values)
    except ValidationError as error:
        first = error.errors(include_url=False, include_input=False, include_context=False)[0]
        field = ".".join(["link.remote_cluster", group, *map(str, first["loc"])])
        raise InvalidArgumentError(
            f"{group} is invalid: {first['msg'].removeprefix('Value error, ')}.", field=field
        ) from None


def _consumer_offset_sync(message: v1.ConsumerOffsetSync) -> ConsumerOffsetSync:
    return ConsumerOffsetSync(
        enable=message.enable,
        interval_ms=message.interval_ms or DEFAULT_CONSUMER_OFFSET_SYNC_MS,
        group_prefix=message.group_prefix,
        group_filters=_filters(message.group_filters, "link.consumer_offset_sync.group_filters"),
    )


def _acl_sync(message: v1.AclSync) -> AclSync:
    filters = {
        make_acl_filter({name: getattr(entry, name) for name in AclFilter.model_fields}, "link.acl_sync.filters")
        for entry in message.filters
    }
    return AclSync(
        enable=message.enable,
        interval_ms=message.interval_ms or DEFAULT_ACL_SYNC_MS,
        filters=tuple(sorted(filters, key=str)),
    )


def _filters(messages: Iterable[v1.Filter], at: str, *, of_topics: bool = False) -> tuple[Filter, ...]:
    found = {
        make_filter(message.name, message.pattern_type, message.filter_type, at, of_topics=of_topics)
        for message in messages
    }
    return tuple(sorted(found, key=lambda entry: (entry.name, entry.pattern_type, entry.filter_type)))


def engine(
    cluster_id: str,
    limits: Limits,
    instance_id: str,
    processes: Iterable[tuple[Worker, int]] = (),
    warnings: Iterable[str] = (),
) -> v1.Engine:
    """Describe this engine, its processes with their number of shards, and its current problems."""
    return v1.Engine(
        version=__version__,
        local_cluster_id=cluster_id,
        limits=v1.Limits(max_links=limits.max_links, min_sync_interval_ms=limits.min_sync_interval_ms),
        instance_id=instance_id,
        processes=[v1.EngineProcess(host=worker.host, pid=worker.pid, shards=shards) for worker, shards in processes],
        warnings=warnings,
        modules=MODULES,
    )


def link(
    stored: Link,
    runtime: LinkRuntime | None,
    entered: Entered[LinkState] | None,
    mirror_topics: int,
    write_guard: WriteGuardMethod | None,
) -> v1.Link:
    """Describe a link. Without a runtime, the link was only validated and has no state."""
    message = v1.Link(
        name=stored.name,
        link_id=stored.link_id,
        mode=v1.LinkMode.Value(f"LINK_MODE_{stored.mode}"),
        remote_cluster=v1.RemoteCluster(
            bootstrap_servers=stored.remote.bootstrap_servers,
            cluster_id=stored.remote.cluster_id,
            security_protocol=stored.remote.security_protocol,
        ),
        topic_prefix=stored.topic_prefix,
        paused=stored.paused,
        mirror_start_offset=stored.mirror_start_offset,
        topic_config_sync=v1.TopicConfigSync(
            interval_ms=stored.topic_config_sync.interval_ms,
            include=stored.topic_config_sync.include or sorted(CONFIGURABLE),
            include_is_default=not stored.topic_config_sync.include,
        ),
        consumer_offset_sync=v1.ConsumerOffsetSync(
            enable=stored.consumer_offset_sync.enable,
            interval_ms=stored.consumer_offset_sync.interval_ms,
            group_prefix=stored.consumer_offset_sync.group_prefix,
            group_filters=[v1.Filter(**entry.model_dump()) for entry in stored.consumer_offset_sync.group_filters],
        ),
        acl_sync=v1.AclSync(
            enable=stored.acl_sync.enable,
            interval_ms=stored.acl_sync.interval_ms,
            filters=[v1.AclFilter(**entry.model_dump()) for entry in stored.acl_sync.filters],
        ),
        auto_create_mirror_topics=v1.AutoCreateMirrorTopics(
            enable=stored.auto_create_mirror_topics.enable,
            filters=[v1.Filter(**entry.model_dump()) for entry in stored.auto_create_mirror_topics.filters],
        ),
        config=stored.config,
        property_texts=stored.property_texts,
        mirror_topic_count=mirror_topics,
    )
    if stored.remote.sasl is not None:
        message.remote_cluster.sasl.CopyFrom(_shown_sasl(stored.remote.sasl))
    if (proxy := stored.remote.proxy) is not None:
        message.remote_cluster.proxy.CopyFrom(v1.Proxy(url=proxy.url, username=proxy.username))
    tls = stored.remote.tls
    if tls is not None:
        shown = v1.Tls(
            ca_pem=tls.ca_pem,
            certificate_pem=tls.certificate_pem,
            accept_any_server_name=tls.accept_any_server_name,
        )
        message.remote_cluster.tls.CopyFrom(shown)
    if runtime is not None and entered is not None:
        message.gap_filling = _GAP_FILLING[runtime.gap_filling]
        message.write_guard = _WRITE_GUARD[write_guard]
        state = entered.state
        message.state = v1.LinkState.Value(f"LINK_STATE_{state}")
        message.state_since.FromDatetime(entered.since)
        if state in (LinkState.UNAVAILABLE, LinkState.FAILED) and runtime.error is not None:
            message.error, message.error_message = runtime.error.reason, str(runtime.error)
        message.tasks.extend(_task(name, tasks, state) for name, tasks in runtime.syncs.items())
    return message


def _shown_sasl(sasl: Sasl) -> v1.Sasl:
    """Describe the authentication of a link without its secrets."""
    message = v1.Sasl(
        mechanism=sasl.mechanism,
        username=sasl.username,
        aws_region=sasl.aws_region,
        aws_role_arn=sasl.aws_role_arn,
        kerberos_service_name=sasl.kerberos_service_name,
    )
    if sasl.oauth is not None:
        oauth = v1.OAuth(
            token_endpoint_url=sasl.oauth.token_endpoint_url,
            client_id=sasl.oauth.client_id,
            scope=sasl.oauth.scope,
            parameters=sasl.oauth.parameters,
            extensions=sasl.oauth.extensions,
            ca_pem=sasl.oauth.ca_pem,
        )
        message.oauth.CopyFrom(oauth)
    return message


def _task(name: str, tasks: Sequence[SyncTask], link_state: LinkState) -> v1.LinkTask:
    """Combine the tasks of both directions of a link into one description."""
    message = v1.LinkTask(name=name)
    if not any(task.is_enabled for task in tasks):
        message.state = v1.TASK_STATE_NOT_CONFIGURED
    elif link_state is not LinkState.ACTIVE:
        message.state = v1.TaskState.Value(f"TASK_STATE_LINK_{link_state}")
    else:
        errors = [error for task in tasks for error in task.errors]
        is_working = all(error.is_note for error in errors)
        message.state = v1.TASK_STATE_ACTIVE if is_working else v1.TASK_STATE_IN_ERROR
        message.errors.extend(v1.TaskError(code=error.code, message=error.message) for error in errors)
    return message
