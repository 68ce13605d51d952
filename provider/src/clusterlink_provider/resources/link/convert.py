"""Conversion between the state of a link and the engine's message."""

from collections.abc import Iterable
from typing import Any

from clusterlink_proto import v1
from clusterlink_proto.link.field import Field, Kind
from clusterlink_proto.link.table import CHANGEABLE, FIELDS, LINK, REMOTE_CLUSTER
from clusterlink_provider.framework.cty import SetValue, Unknown, Value, is_wholly_known
from clusterlink_provider.framework.planning import Object, is_known
from clusterlink_provider.resources.enums import name_of
from clusterlink_provider.resources.link.attributes import names_of
from clusterlink_provider.resources.texts import error_text

_STATE_PREFIX = "LINK_STATE_"
_MODE_PREFIX = "LINK_MODE_"
_SECRETS = frozenset(name for field in FIELDS.values() if field.secret for name in names_of(field))


def to_message(state: Object, config: Object) -> v1.Link:
    """Return the message for the engine. The engine decides about values that are null or unknown.

    Args:
        state: Planned state.
        config: Configuration, the only place with write-only values.
    """
    return v1.Link(**_to_values(LINK, state, config))


def _to_values(fields: Iterable[Field], state: Object, config: Object) -> Object:
    values: Object = {}
    for field in fields:
        name = field.name
        value: Value = (state.get(name) or config.get(f"{name}_wo")) if field.secret else state.get(name)
        if not is_known(value):
            continue
        if field.is_group:
            value = _to_values(field.fields, value, config.get(name) or {})
        elif field.kind is Kind.MODE:
            value = _MODE_PREFIX + value
        elif field.kind is Kind.TEXTS:
            value = sorted(text for text in value if not isinstance(text, Unknown))
        elif field.kind is Kind.FILTERS:
            value = list(value)
        values[name] = value
    return values


def with_patterns_only(state: Object) -> v1.Link | None:
    """Return a link that is valid unless the known REGEX filters of a state are not, or None if there are none."""
    topics, groups = (
        [
            v1.Filter(**entry)
            for entry in _if_known((_if_known(state.get(sync)) or {}).get(filters)) or ()
            if entry is not None and is_wholly_known(entry) and entry["pattern_type"] == "REGEX"
        ]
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
    state = _from_values(LINK, link, base)
    if link.topic_config_sync.include_is_default:
        # If the engine's default list were in the state, it would be sent back and never change again.
        state["topic_config_sync"]["include"] = None
    return {
        **base,
        **state,
        "id": link.name,
        "link_id": link.link_id or None,
        "state": name_of(v1.LinkState, link.state, _STATE_PREFIX),
        "error": error_text(link.error, link.error_message),
    }


def _from_values(fields: Iterable[Field], message: Any, base: Value) -> Object:
    known = base if isinstance(base, dict) else {}
    state: Object = {}
    for field in fields:
        if field.secret:
            # The engine never returns a secret, so another client's change of it stays unnoticed.
            name, only, number = names_of(field)
            state |= {name: known.get(name), only: None, number: known.get(number)}
        elif field.in_terraform:
            state[field.name] = _from_value(field, message, known.get(field.name))
    return state


def _from_value(field: Field, message: Any, base: Value) -> Value:
    value = getattr(message, field.name)
    if field.kind is Kind.GROUP and not field.required and not message.HasField(field.name):
        return None
    if field.is_group:
        return _from_values(field.fields, value, base)
    if field.kind is Kind.MODE:
        return name_of(v1.LinkMode, value, _MODE_PREFIX)
    if not value and not field.required:
        return field.default
    if field.kind is Kind.FILTERS:
        return SetValue(
            {part.name: getattr(entry, part.name) or (None if part.may_be_left_out else "") for part in field.fields}
            for entry in value
        )
    if field.kind is Kind.TEXTS:
        return SetValue(value)
    return dict(value) if field.kind is Kind.MAP else value


def changed_fields(before: Object, after: Object) -> list[str]:
    """Return the fields of the engine's message that an update changes. Pausing has its own call.

    The engine never sends a stored secret to a new address, or over a weaker protocol. So `sasl` is
    sent with every change of the connection, if the configuration has its secret.
    """
    # In a plan, the whole group may be unknown, so all of it may change.
    old, new = before.get("remote_cluster") or {}, _if_known(after.get("remote_cluster")) or {}
    changed = {field.name for field in REMOTE_CLUSTER if _is_update(old.get(field.name), new.get(field.name))}
    if changed and _has_secret(new.get("sasl")):
        changed.add("sasl")
    mask = [f"remote_cluster.{field.name}" for field in REMOTE_CLUSTER if field.name in changed]
    others = {name for name in CHANGEABLE if name != "paused" and _is_update(before.get(name), after.get(name))}
    # The same holds for the password of the remote registry, which is reached like the brokers.
    if changed & {"proxy", "connector_token_sha256"} and _has_secret(after.get("schema_sync")):
        others.add("schema_sync")
    return [*mask, *(name for name in CHANGEABLE if name in others)]


def _is_update(before: Value, after: Value) -> bool:
    """Return whether a part of a link changes in the engine.

    The engine keeps a secret that was only removed from the configuration.
    """
    return bool(before != after and (_has_secret(after) or _without_secrets(before) != _without_secrets(after)))


def _has_secret(group: Value) -> bool:
    """Return whether the configuration has a secret in a group or below it, or may have one."""
    if not isinstance(group, dict):
        return isinstance(group, Unknown)
    has_own = any(group.get(name) is not None for name in _SECRETS)
    return has_own or any(_has_secret(group.get(name)) for name in ("oauth", "remote", "local"))


def _without_secrets(group: Value) -> Value:
    if not isinstance(group, dict):
        return group
    return {name: _without_secrets(value) for name, value in group.items() if name not in _SECRETS}


def _if_known(value: Value) -> Value:
    return value if is_known(value) else None
