"""Which link copies the schemas of which mirror topics, and what such a link cannot have. Pure."""

from collections.abc import Iterable

from clusterlink_engine.base.errors import FailedPreconditionError, InvalidArgumentError, Side
from clusterlink_engine.base.printable import command_line
from clusterlink_engine.model.filters import check_filters, patterns_of
from clusterlink_engine.model.links import LinkSpec
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.names import holds_schemas
from clusterlink_engine.model.patterns import check_patterns
from clusterlink_engine.model.schema_sync import Registry

_AT = "link.schema_sync"
_BOTH = "SCHEMA_SYNC_WITH_SCHEMAS_TOPIC"


def copies_schemas_of(link: LinkSpec, other: LinkSpec) -> bool:
    """Return whether a link copies the schemas of the mirror topics of another link, or of its own.

    Teams often have a link each between the same clusters. They share the registries, so one link copies for all.
    """
    if link.schema_sync is None or other.schema_sync is not None:
        return link.schema_sync is not None and link.name == other.name
    is_same_cluster = bool(link.remote.cluster_id) and link.remote.cluster_id == other.remote.cluster_id
    return is_same_cluster and link.topic_prefix == other.topic_prefix


def check_values(link: LinkSpec) -> None:
    """Raise InvalidArgumentError if the schema sync of a link is invalid on its own."""
    sync = link.schema_sync
    if sync is None:
        return
    for side in Side:
        _check_secrets(sync.registry(side), f"schema_sync.{side}")
    if sync.remote.place == sync.local.place:
        raise InvalidArgumentError(
            "`schema_sync` has the same registry on both sides. If both clusters share one registry, remove `schema_sync`.",
            field=f"{_AT}.local.url",
        )
    check_patterns(patterns_of(sync.subject_filters), f"{_AT}.subject_filters")
    if sync.subject_filters:
        check_filters(sync.subject_filters, f"{_AT}.subject_filters")


def _check_secrets(registry: Registry, at: str) -> None:
    for public, secret in (("username", "password"), ("certificate_pem", "key_pem")):
        if bool(getattr(registry, public)) != bool(getattr(registry, secret)):
            raise InvalidArgumentError(
                f"`{public}` and `{secret}` of `{at}` must be set together. Provide `{secret}` again with each "
                f"change of `{public}`, `url`, `ca_pem`, the proxy or the connector.",
                field=f"link.{at}.{secret}",
            )


def check_link(link: LinkSpec, links: Iterable[LinkSpec], mirrors: Iterable[MirrorTopic]) -> None:
    """Raise FailedPreconditionError if something else copies schemas to the local registry of a link."""
    if link.schema_sync is None:
        return
    for other in links:
        if (
            other.name != link.name
            and other.schema_sync
            and other.schema_sync.local.place == link.schema_sync.local.place
        ):
            raise FailedPreconditionError(
                f'The link "{other.name}" already copies schemas to this registry. If both links have the same remote cluster '
                "and no prefix, it serves both, so remove `schema_sync` here. Otherwise set `context` in `schema_sync.local`.",
                field=f"{_AT}.local",
                reason="REGISTRY_IN_USE",
            )
    for mirror in mirrors:
        if holds_schemas(mirror.source_topic) and mirror.phase is not Phase.STOPPED:
            raise FailedPreconditionError(
                f'The link "{link.name}" mirrors "{mirror.source_topic}", so it cannot also have `schema_sync`. First run '
                f"`{command_line('mirror delete', [mirror.name])}`, which keeps the topic, and let the local registry write.",
                field=_AT,
                reason=_BOTH,
            )


def check_new_mirror(link: LinkSpec, source_topic: str) -> None:
    """Raise FailedPreconditionError if a link would copy its schemas in two ways."""
    if link.schema_sync is not None and holds_schemas(source_topic):
        raise FailedPreconditionError(
            f'The link "{link.name}" copies schemas with `schema_sync`, so it cannot also mirror "{source_topic}". Remove '
            "`schema_sync`, or do not mirror this topic.",
            field="mirror_topic.source_topic",
            reason=_BOTH,
        )
