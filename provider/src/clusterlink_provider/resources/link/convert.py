"""Conversion between the state of a link and the engine's message."""

from collections.abc import Iterable

from clusterlink_proto import v1
from clusterlink_provider.framework.cty import SetValue, Unknown, Value, is_wholly_known
from clusterlink_provider.framework.planning import Object, is_known
from clusterlink_provider.resources.enums import name_of
from clusterlink_provider.resources.link.remote_cluster_schema import secret_attributes
from clusterlink_provider.resources.texts import error_text

_STATE_PREFIX = "LINK_STATE_"
_MODE_PREFIX = "LINK_MODE_"
SYNCS = ("topic_config_sync", "consumer_offset_sync", "acl_sync", "auto_create_mirror_topics")
_ACL_FILTER = tuple(field.name for field in v1.AclFilter.DESCRIPTOR.fields)
_REMOTE = ("bootstrap_servers", "cluster_id", "security_protocol", "sasl", "tls", "proxy")
_SECRETS = frozenset(
    attribute for name in ("password", "client_secret", "key_pem", "keytab") for attribute in secret_attributes(name)
)


def to_message(state: Object, config: Object) -> v1.Link:
    """Return the message for the engine. The engine decides about values that are null or unknown.

    Args:
        state: Planned state.
        config: Configuration, the only place with write-only values.
    """
    remote, sync = state["remote_cluster"], state.get("topic_config_sync") or {}
    return v1.Link(
        name=state["name"],
        mode=v1.LinkMode.Value(_MODE_PREFIX + state["mode"]),
        remote_cluster=v1.RemoteCluster(
            bootstrap_servers=_sorted(remote["bootstrap_servers"]),
            cluster_id=_if_known(remote.get("cluster_id")) or "",
            security_protocol=remote["security_protocol"],
            sasl=_sasl_to_message(remote, config),
            tls=_tls_to_message(remote, config),
            proxy=_proxy_to_message(remote, config),
        ),
        topic_prefix=state.get("topic_prefix") or "",
        mirror_start_offset=state["mirror_start_offset"],
        paused=state["paused"],
        topic_config_sync=v1.TopicConfigSync(
            interval_ms=_if_known(sync.get("interval_ms")) or 0,
            include=_sorted(_if_known(sync.get("include")) or ()),
        ),
        consumer_offset_sync=_offset_sync_to_message(state.get("consumer_offset_sync") or {}),
        acl_sync=_acl_sync_to_message(state.get("acl_sync") or {}),
        auto_create_mirror_topics=_auto_create_to_message(state.get("auto_create_mirror_topics") or {}),
        config=state.get("config") or {},
    )


def with_patterns_only(state: Object) -> v1.Link | None:
    """Return a link that is valid unless the known REGEX filters of a state are not, or None if there are none."""
    topics, groups = (
        _filters_to_message(
            entry
            for entry in _if_known((_if_known(state.get(sync)) or {}).get(filters)) or ()
            if entry is not None and is_wholly_known(entry) and entry["pattern_type"] == "REGEX"
        )
        for sync, filters in (("auto_create_mirror_topics", "filters"), ("consumer_offset_sync", "group_filters"))
    )
    if not topics and not groups:
        return None
    return v1.Link(
        name=state["name"],
        remote_cluster=v1.RemoteCluster(bootstrap_servers=["unknown.invalid:9092"]),
        auto_create_mirror_topics=v1.AutoCreateMirrorTopics(filters=topics),
        consumer_offset_sync=v1.ConsumerOffsetSync(group_filters=groups),
    )


def from_message(link: v1.Link, base: Object) -> Object:
    """Return the state of a link. Values that only Terraform knows come from `base`."""
    remote, sync = link.remote_cluster, link.topic_config_sync
    config = dict(link.config)
    return {
        **base,
        "id": link.name,
        "name": link.name,
        "mode": name_of(v1.LinkMode, link.mode, _MODE_PREFIX),
        "remote_cluster": {
            "bootstrap_servers": SetValue(remote.bootstrap_servers),
            "cluster_id": remote.cluster_id or None,
            "security_protocol": remote.security_protocol or "PLAINTEXT",
            "sasl": _sasl_from_message(remote, base) if remote.HasField("sasl") else None,
            "tls": _tls_from_message(remote, base) if remote.HasField("tls") else None,
            "proxy": _proxy_from_message(remote.proxy, base) if remote.HasField("proxy") else None,
        },
        "topic_prefix": link.topic_prefix or None,
        "mirror_start_offset": link.mirror_start_offset or "earliest",
        "paused": link.paused,
        "topic_config_sync": {
            "interval_ms": sync.interval_ms,
            # If the engine's default list were in the state, it would be sent back and never change again.
            "include": SetValue(sync.include) if sync.include and not sync.include_is_default else None,
        },
        "consumer_offset_sync": _offset_sync_from_message(link.consumer_offset_sync),
        "acl_sync": {
            "enable": link.acl_sync.enable,
            "interval_ms": link.acl_sync.interval_ms,
            "filters": SetValue({name: getattr(entry, name) for name in _ACL_FILTER} for entry in link.acl_sync.filters)
            if link.acl_sync.filters
            else None,
        },
        "auto_create_mirror_topics": {
            "enable": link.auto_create_mirror_topics.enable,
            "filters": _filters_from_message(link.auto_create_mirror_topics.filters),
        },
        # An empty map and null mean the same to the engine, so keep the form that the user chose.
        "config": config or ({} if base.get("config") == {} else None),
        "link_id": link.link_id or None,
        "state": name_of(v1.LinkState, link.state, _STATE_PREFIX),
        "error": error_text(link.error, link.error_message),
    }


def _offset_sync_to_message(sync: Object) -> v1.ConsumerOffsetSync:
    return v1.ConsumerOffsetSync(
        enable=_if_known(sync.get("enable")) or False,
        interval_ms=_if_known(sync.get("interval_ms")) or 0,
        group_prefix=_if_known(sync.get("group_prefix")) or False,
        group_filters=_filters_to_message(sync.get("group_filters")),
    )


def _acl_sync_to_message(sync: Object) -> v1.AclSync:
    return v1.AclSync(
        enable=_if_known(sync.get("enable")) or False,
        interval_ms=_if_known(sync.get("interval_ms")) or 0,
        filters=[
            v1.AclFilter(**{name: entry[name] or "" for name in _ACL_FILTER})
            for entry in _if_known(sync.get("filters")) or ()
        ],
    )


def _auto_create_to_message(auto: Object) -> v1.AutoCreateMirrorTopics:
    return v1.AutoCreateMirrorTopics(
        enable=_if_known(auto.get("enable")) or False, filters=_filters_to_message(auto.get("filters"))
    )


def _filters_to_message(filters: Value) -> list[v1.Filter]:
    return [
        v1.Filter(name=entry["name"], pattern_type=entry["pattern_type"], filter_type=entry["filter_type"])
        for entry in _if_known(filters) or ()
    ]


def _filters_from_message(filters: Iterable[v1.Filter]) -> SetValue | None:
    found = SetValue(
        {"name": entry.name, "pattern_type": entry.pattern_type, "filter_type": entry.filter_type} for entry in filters
    )
    return found if len(found) else None


def _offset_sync_from_message(sync: v1.ConsumerOffsetSync) -> Object:
    return {
        "enable": sync.enable,
        "interval_ms": sync.interval_ms,
        "group_prefix": sync.group_prefix,
        "group_filters": _filters_from_message(sync.group_filters),
    }


def _sasl_to_message(remote: Object, config: Object) -> v1.Sasl | None:
    sasl = remote.get("sasl")
    if sasl is None:
        return None
    oauth = sasl.get("oauth")
    return v1.Sasl(
        mechanism=sasl["mechanism"],
        username=sasl.get("username") or "",
        password=sasl.get("password") or _write_only_value(config, "sasl", "password_wo"),
        oauth=None if oauth is None else _oauth_to_message(oauth, config),
        aws_region=sasl.get("aws_region") or "",
        aws_role_arn=sasl.get("aws_role_arn") or "",
        keytab=sasl.get("keytab") or _write_only_value(config, "sasl", "keytab_wo"),
        kerberos_service_name=sasl.get("kerberos_service_name") or "",
    )


def _proxy_to_message(remote: Object, config: Object) -> v1.Proxy | None:
    proxy = remote.get("proxy")
    if proxy is None:
        return None
    return v1.Proxy(
        url=proxy["url"],
        username=proxy.get("username") or "",
        password=proxy.get("password") or _write_only_value(config, "proxy", "password_wo"),
    )


def _oauth_to_message(oauth: Object, config: Object) -> v1.OAuth:
    return v1.OAuth(
        token_endpoint_url=oauth["token_endpoint_url"],
        client_id=oauth["client_id"],
        client_secret=oauth.get("client_secret") or _write_only_value(config, "sasl", "oauth", "client_secret_wo"),
        scope=oauth.get("scope") or "",
        parameters=oauth.get("parameters") or {},
        extensions=oauth.get("extensions") or {},
        ca_pem=oauth.get("ca_pem") or "",
    )


def _tls_to_message(remote: Object, config: Object) -> v1.Tls | None:
    tls = remote.get("tls")
    if tls is None:
        return None
    return v1.Tls(
        ca_pem=tls.get("ca_pem") or "",
        certificate_pem=tls.get("certificate_pem") or "",
        key_pem=tls.get("key_pem") or _write_only_value(config, "tls", "key_pem_wo"),
        accept_any_server_name=_if_known(tls.get("accept_any_server_name")) or False,
    )


def _write_only_value(config: Object, *path: str) -> str:
    """Return a write-only value of the configuration, by its path in `remote_cluster`."""
    *groups, name = ("remote_cluster", *path)
    for group in groups:
        config = config.get(group) or {}
    return config.get(name) or ""


def _sasl_from_message(remote: v1.RemoteCluster, base: Object) -> Object:
    """Return the state of `sasl`.

    The engine never returns the password, so another client's change of it stays unnoticed.
    """
    known = _group_in(base, "sasl")
    return {
        "mechanism": remote.sasl.mechanism,
        "username": remote.sasl.username or None,
        **_secret_state(known, "password"),
        "oauth": _oauth_from_message(remote.sasl.oauth, known) if remote.sasl.HasField("oauth") else None,
        "aws_region": remote.sasl.aws_region or None,
        "aws_role_arn": remote.sasl.aws_role_arn or None,
        **_secret_state(known, "keytab"),
        "kerberos_service_name": remote.sasl.kerberos_service_name or None,
    }


def _proxy_from_message(proxy: v1.Proxy, base: Object) -> Object:
    return {"url": proxy.url, "username": proxy.username or None, **_secret_state(_group_in(base, "proxy"), "password")}


def _oauth_from_message(oauth: v1.OAuth, sasl: Object) -> Object:
    known = sasl.get("oauth")
    return {
        "token_endpoint_url": oauth.token_endpoint_url,
        "client_id": oauth.client_id,
        **_secret_state(known if isinstance(known, dict) else {}, "client_secret"),
        "scope": oauth.scope or None,
        "parameters": dict(oauth.parameters) or None,
        "extensions": dict(oauth.extensions) or None,
        "ca_pem": oauth.ca_pem or None,
    }


def _secret_state(known: Object, name: str) -> Object:
    """Return the state of a secret, which only Terraform knows."""
    number = f"{name}_wo_version"
    return {name: known.get(name), f"{name}_wo": None, number: known.get(number)}


def _tls_from_message(remote: v1.RemoteCluster, base: Object) -> Object:
    """Return the state of `tls`.

    The engine never returns the key, so another client's change of it stays unnoticed.
    """
    known = _group_in(base, "tls")
    return {
        "ca_pem": remote.tls.ca_pem or None,
        "certificate_pem": remote.tls.certificate_pem or None,
        **_secret_state(known, "key_pem"),
        "accept_any_server_name": remote.tls.accept_any_server_name,
    }


def _group_in(base: Object, group: str) -> Object:
    found = (base.get("remote_cluster") or {}).get(group)
    return found if isinstance(found, dict) else {}


def changed_fields(before: Object, after: Object) -> list[str]:
    """Return the fields of the engine's message that an update changes. Pausing has its own call.

    The engine never sends a stored secret to a new address, or over a weaker protocol. So `sasl` is
    sent with every change of the connection, if the configuration has its secret.
    """
    mask: list[str] = []
    # In a plan, the whole group may be unknown, so all of it may change.
    old, new = before.get("remote_cluster") or {}, _if_known(after.get("remote_cluster")) or {}
    changed = {name for name in _REMOTE if _is_update(old.get(name), new.get(name))}
    if changed and _has_secret(new.get("sasl")):
        changed.add("sasl")
    mask.extend(f"remote_cluster.{name}" for name in _REMOTE if name in changed)
    mask.extend(name for name in ("mode", *SYNCS) if before.get(name) != after.get(name))
    if (before.get("config") or {}) != (after.get("config") or {}):
        mask.append("config")
    return mask


def _is_update(before: Value, after: Value) -> bool:
    """Return whether a part of the connection changes in the engine.

    The engine keeps a secret that was only removed from the configuration.
    """
    return bool(before != after and (_has_secret(after) or _without_secrets(before) != _without_secrets(after)))


def _has_secret(group: Value) -> bool:
    """Return whether the configuration has a secret in `sasl`, `tls` or `proxy`, or may have one."""
    if not isinstance(group, dict):
        return isinstance(group, Unknown)
    return any(value is not None for name, value in group.items() if name in _SECRETS) or _has_secret(
        group.get("oauth")
    )


def _without_secrets(group: Value) -> Value:
    if not isinstance(group, dict):
        return group
    return {name: _without_secrets(value) for name, value in group.items() if name not in _SECRETS}


def _if_known(value: Value) -> Value:
    return value if is_known(value) else None


def _sorted(values: Iterable[Value]) -> list[str]:
    return sorted(value for value in values if not isinstance(value, Unknown))
