"""Requested links and mirror topics, and the checks that need only the request."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import NamedTuple

from clusterlink_engine.base.errors import InvalidArgumentError, Side
from clusterlink_engine.model import names, properties, schema_links, topic_settings
from clusterlink_engine.model.acls import check_acl_filters
from clusterlink_engine.model.filters import check_filters, patterns_of
from clusterlink_engine.model.limits import Limits
from clusterlink_engine.model.links import (
    EARLIEST,
    LATEST,
    AutoCreateMirrorTopics,
    Direction,
    LinkMode,
    LinkSpec,
    RemoteCluster,
)
from clusterlink_engine.model.patterns import check_patterns
from clusterlink_engine.security import pem
from clusterlink_engine.security.connection import Tls
from clusterlink_proto.link.addresses import bootstrap_addresses
from clusterlink_proto.link.filters import inclusion_of_internal_topics
from clusterlink_proto.link.table import FIELDS, REMOTE_CLUSTER

# Topics of Kafka itself. Their records are meaningful only in their own cluster.
_INTERNAL_TOPICS = frozenset({names.OFFSETS_TOPIC, "__transaction_state", "__share_group_state", "__cluster_metadata"})

# Python's parser also accepts formats that RFC 3339 does not allow: weeks, and times without
# seconds or time zone.
_RFC_3339 = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)", re.ASCII)


class _Invalid(NamedTuple):
    """Error of a value as plain data, so that errors of two links can be compared."""

    at: str
    message: str


def check_link(spec: LinkSpec, limits: Limits, stored: LinkSpec | None = None) -> None:
    """Raise InvalidArgumentError for the first value that is invalid on its own. See also `check_certificates`.

    Args:
        spec: Wanted link.
        limits: Limits of the engine.
        stored: Link as it is, for an update. What is wrong with it already is accepted, because a rule or a limit can
            be newer than the link. Otherwise it could not even be paused.
    """
    for error in _errors(spec, limits):
        if stored is None or error not in _errors(stored, limits):
            raise InvalidArgumentError(error.message, field=error.at)


def _errors(spec: LinkSpec, limits: Limits) -> Iterator[_Invalid]:
    """Yield the first error of each part of a link."""
    checks = [
        partial(names.check_name, "link name", spec.name, "link.name"),
        partial(_check_remote, spec.remote),
        partial(_check_inbound, spec),
        partial(_check_role, spec.remote, limits),
        partial(check_start_offset, spec.mirror_start_offset, "link.mirror_start_offset"),
        partial(_check_prefix, spec),
        partial(_check_retention, spec.retention_ms, "link.retention_ms"),
        *(partial(_check_interval, interval, limits, at) for at, interval in _intervals(spec).items()),
        partial(_check_consumer_offset_sync, spec),
        partial(_check_acl_sync, spec),
        partial(schema_links.check_values, spec),
        partial(_check_auto_create, spec.auto_create_mirror_topics),
        partial(topic_settings.check_include, spec.topic_config_sync.include, "link.topic_config_sync.include"),
        *(partial(properties.check_config, {name: value}, "link.config") for name, value in spec.config.items()),
    ]
    for check in checks:
        try:
            check()
        except InvalidArgumentError as error:
            yield _Invalid(error.field, str(error))


def _intervals(spec: LinkSpec) -> dict[str, int]:
    """Return the intervals by field. That of a disabled sync is left out if it is the default, which no caller chose."""
    found = {}
    for path, entry in FIELDS.items():
        if entry.name == "interval_ms":
            sync = getattr(spec, path.partition(".")[0])
            if sync is None:
                continue
            if getattr(sync, "enable", True) or sync.interval_ms != entry.default:
                found[f"link.{path}"] = sync.interval_ms
    return found


def _check_retention(retention_ms: int, at: str) -> None:
    if retention_ms < -1:
        raise InvalidArgumentError(
            f"The retention of {retention_ms} ms is invalid; use a positive number, -1 for no limit, or 0 to follow "
            "the source.",
            field=at,
        )


def _check_prefix(spec: LinkSpec) -> None:
    if spec.topic_prefix:
        names.check_prefix(spec.topic_prefix, "link.topic_prefix")
        if spec.mode is LinkMode.BIDIRECTIONAL:
            raise InvalidArgumentError(
                "A BIDIRECTIONAL link cannot have a topic prefix, because both topics need the same name; "
                "remove `topic_prefix`.",
                field="link.topic_prefix",
            )


def _check_inbound(spec: LinkSpec) -> None:
    hashed, at = spec.remote.connector_token_sha256, "link.remote_cluster.connector_token_sha256"
    if spec.connection_mode != "INBOUND":
        if hashed:
            raise InvalidArgumentError("`connector_token_sha256` needs the connection mode INBOUND.", field=at)
    elif not re.fullmatch(r"[0-9a-f]{64}", hashed):
        raise InvalidArgumentError(
            "An INBOUND link needs `connector_token_sha256` (connector.token.sha256), with 64 hexadecimal digits in lower "
            "case; `clusterlink token new NAME --connector` prints a token and its hash.",
            field=at,
        )
    elif spec.remote.proxy is not None:
        raise InvalidArgumentError("An INBOUND link cannot have a proxy; remove it.", field="link.remote_cluster.proxy")


def check_certificates(spec: LinkSpec) -> None:
    """Check the certificates and keys. This can take 100 ms, so call it in a thread.

    Raises:
        InvalidArgumentError: A text is not a certificate or key, or they do not belong
            together.
    """
    if spec.remote.tls is not None:
        _check_tls(spec.remote.tls, "tls", "link.remote_cluster.tls")
    if spec.schema_sync is None:
        return
    for side in Side:
        registry = spec.schema_sync.registry(side)
        if registry.ca_pem or registry.certificate_pem:
            _check_tls(registry.tls, f"schema_sync.{side}", f"link.schema_sync.{side}")


def _check_tls(tls: Tls, name: str, at: str) -> None:
    try:
        pem.client_context(tls.pems(), accept_any_server_name=tls.accept_any_server_name)
    except ValueError as error:
        raise InvalidArgumentError(f"`{name}` is invalid: {error}.", field=at) from error


def _check_remote(remote: RemoteCluster) -> None:
    at = "link.remote_cluster.bootstrap_servers"
    if not remote.bootstrap_servers:
        raise InvalidArgumentError(
            "The remote cluster has no bootstrap servers; add at least one as host:port.", field=at
        )
    try:
        bootstrap_addresses(remote.bootstrap_servers, remote.security_protocol)
    except ValueError as error:
        raise InvalidArgumentError(f"A bootstrap server is invalid: {error}.", field=at) from error
    protocol = remote.security_protocol
    for part in REMOTE_CLUSTER:
        at, is_set = f"link.remote_cluster.{part.name}", getattr(remote, part.name) is not None
        if is_set and not part.fits(protocol):
            raise InvalidArgumentError(
                f"`{part.name}` cannot be combined with the security protocol {protocol}; use {' or '.join(part.used_with)}.",
                field=at,
            )
        if not is_set and protocol in part.needed_by:
            raise InvalidArgumentError(
                f"The security protocol {protocol} requires credentials; set `{part.name}`.", field=at
            )


def _check_role(remote: RemoteCluster, limits: Limits) -> None:
    role = remote.sasl.aws_role_arn if remote.sasl is not None else ""
    if role and role not in limits.aws_role_arns:
        raise InvalidArgumentError(
            f"Links may not use the role {role}. Add it to `limits.aws_role_arns` in the settings of the engine, or "
            "use an access key.",
            field="link.remote_cluster.sasl.aws_role_arn",
        )


def _check_consumer_offset_sync(spec: LinkSpec) -> None:
    sync, at = spec.consumer_offset_sync, "link.consumer_offset_sync"
    if sync.group_prefix and not spec.topic_prefix:
        raise InvalidArgumentError(
            "`group_prefix` requires a topic prefix; set `topic_prefix` of the link or remove `group_prefix`.",
            field=f"{at}.group_prefix",
        )
    for entry in (entry for entry in sync.group_filters if entry.remote_prefix):
        names.check_prefix(entry.remote_prefix, f"{at}.group_filters")
        if sync.group_prefix or not spec.topic_prefix or entry.filter_type != "INCLUDE":
            raise InvalidArgumentError(
                "`remote_prefix` is for groups with the same name at two active sites. It needs a filter of the type "
                "INCLUDE, and a link with `topic_prefix` and without `group_prefix`.",
                field=f"{at}.group_filters",
            )
    check_patterns(patterns_of(sync.group_filters), f"{at}.group_filters")


def _check_acl_sync(spec: LinkSpec) -> None:
    sync, at = spec.acl_sync, "link.acl_sync"
    if sync.enable and spec.topic_prefix:
        raise InvalidArgumentError(
            "A link with a topic prefix cannot synchronize ACLs, because they would apply to other topics than "
            "the mirrors; disable `acl_sync`.",
            field=f"{at}.enable",
        )
    if sync.enable:
        check_acl_filters(sync.filters, f"{at}.filters")


def _check_auto_create(auto: AutoCreateMirrorTopics) -> None:
    at = "link.auto_create_mirror_topics.filters"
    check_patterns(patterns_of(auto.filters), at)
    for entry in auto.filters:
        if entry.remote_prefix:
            raise InvalidArgumentError("`remote_prefix` is only for filters of groups; remove it.", field=at)
        if objection := inclusion_of_internal_topics(entry.name, entry.pattern_type, entry.filter_type):
            raise InvalidArgumentError(objection, field=at)
    if auto.enable:
        check_filters(auto.filters, at)


def _check_interval(milliseconds: int, limits: Limits, at: str) -> None:
    if milliseconds < limits.min_sync_interval_ms:
        raise InvalidArgumentError(
            f"The interval of {milliseconds} ms is too short; use at least {limits.min_sync_interval_ms} ms.",
            field=at,
        )


def check_start_offset(value: str, at: str) -> None:
    """Raise InvalidArgumentError if `value` is not "earliest", "latest" or an RFC 3339 time."""
    if value in (EARLIEST, LATEST):
        return
    try:
        time = datetime.fromisoformat(value) if _RFC_3339.fullmatch(value) else None
    except ValueError:
        time = None
    if time is None:
        raise InvalidArgumentError(
            f'Invalid start offset "{value}": use "earliest", "latest", or a time such as "2026-01-31T00:00:00Z".',
            field=at,
        )
    if time.timestamp() < 0:
        raise InvalidArgumentError(
            f'Invalid start offset "{value}": times before 1970 are not supported; use "earliest".', field=at
        )


@dataclass(frozen=True, slots=True)
class MirrorTopicSpec:
    """Mirror topic as requested by a caller.

    An empty `name` means the link's prefix followed by the name of the source topic. Any other
    is the whole name. A `replication_factor` of 0 lets the engine choose.
    """

    link: str
    source_topic: str
    name: str = ""
    replication_factor: int = 0
    config: dict[str, str] = field(default_factory=dict)
    paused: bool = False
    automatic: bool = False
    retention_ms: int = 0
    direction: Direction = Direction.REMOTE_TO_LOCAL
    adopts: bool = False
    repairs_itself: bool = False
    is_protected: bool = False
    takes_over: bool = False

    def mirror_name(self, prefix: str) -> str:
        """Return the name of the mirror topic on a link with this prefix.

        Raises:
            InvalidArgumentError: A name is invalid or too long.
        """
        at = "mirror_topic.source_topic"
        names.check_topic_name(self.source_topic, at)
        if self.source_topic in _INTERNAL_TOPICS:
            raise InvalidArgumentError(
                f'"{self.source_topic}" is an internal topic of Kafka and cannot be mirrored.', field=at
            )
        if not self.is_renamed(prefix):
            return names.mirror_topic_name(prefix, self.source_topic, at)
        if self.direction is Direction.LOCAL_TO_REMOTE:
            raise InvalidArgumentError(
                f'A mirror on the remote cluster has the name of its source, "{self.source_topic}"; remove the name '
                f'"{self.name}".',
                field="mirror_topic.name",
            )
        names.check_topic_name(self.name, "mirror_topic.name")
        if self.name in _INTERNAL_TOPICS:
            raise InvalidArgumentError(
                f'"{self.name}" is the name of an internal topic of Kafka; choose another one.',
                field="mirror_topic.name",
            )
        return self.name

    def is_renamed(self, prefix: str) -> bool:
        """Return whether the name differs from the default on a link with this prefix."""
        return self.name not in ("", prefix + self.source_topic)

    def check(self, include: tuple[str, ...]) -> None:
        """Raise InvalidArgumentError for the first value that is invalid on its own. `include` belongs to the link."""
        if not 0 <= self.replication_factor <= 32767:
            raise InvalidArgumentError(
                f"The replication factor {self.replication_factor} is invalid; use a number from 1 to 32767, or 0 "
                "for the default.",
                field="mirror_topic.replication_factor",
            )
        _check_retention(self.retention_ms, "mirror_topic.retention_ms")
        topic_settings.check_overrides(self.config, include, "mirror_topic.config")
