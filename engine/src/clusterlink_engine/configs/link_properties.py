"""Set and read the properties of a link by their Cluster Linking names."""

import json
import re
from collections.abc import Collection, Iterable, Mapping
from typing import Any, NamedTuple

from google.protobuf.message import Message

from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.model.properties import PROPERTIES
from clusterlink_proto import v1
from clusterlink_proto.link.field import Field, Kind, used
from clusterlink_proto.link.table import FIELDS, SASL, mask_of

GROUP_FILTERS = "consumer.offset.group.filters"
TOPIC_FILTERS = "auto.create.mirror.topics.filters"
ACL_FILTERS = "acl.filters"
SUBJECT_FILTERS = "schema.sync.subject.filters"
SERVER_NAME, _CHECKED, UNCHECKED = "ssl.endpoint.identification.algorithm", "https", "none"
CAS, CERTIFICATE, KEY = "ssl.truststore.certificates", "ssl.keystore.certificate.chain", "ssl.keystore.key"
CLIENT_SECRET = "sasl.oauthbearer.client.credentials.client.secret"  # noqa: S105 - the name of the property
USERNAME, PASSWORD, KEYTAB = "sasl.username", "sasl.password", "sasl.kerberos.keytab.base64"

# Paths of the fields that have a property. `logins` translates `sasl.jaas.config` into its parts.
_PATHS = {field.kafka_name: path for path, field in FIELDS.items() if field.kafka_name and not field.is_group}
SECRETS = frozenset(name for name, path in _PATHS.items() if FIELDS[path].secret)
NAMES = frozenset({*_PATHS, *PROPERTIES})

# Key of the list in the JSON value of each property.
_LISTS = {
    GROUP_FILTERS: "groupFilters",
    TOPIC_FILTERS: "topicFilters",
    ACL_FILTERS: "aclFilters",
    SUBJECT_FILTERS: "subjectFilters",
}
_EXAMPLES = {
    GROUP_FILTERS: '{"groupFilters": [{"name": "app-", "patternType": "PREFIXED", "filterType": "INCLUDE"}]}',
    TOPIC_FILTERS: '{"topicFilters": [{"name": "shop.", "patternType": "PREFIXED", "filterType": "INCLUDE"}]}',
    SUBJECT_FILTERS: '{"subjectFilters": [{"name": "shop.", "patternType": "PREFIXED", "filterType": "INCLUDE"}]}',
    ACL_FILTERS: '{"aclFilters": [{"resourceFilter": {"resourceType": "TOPIC"}, "accessFilter": {"operation": "READ"}}]}',
}
_FILTER = {"name": "name", "patternType": "pattern_type", "filterType": "filter_type", "remotePrefix": "remote_prefix"}
_ACL_FILTER = {
    "resourceFilter": {"resourceType": "resource_type", "patternType": "pattern_type", "name": "resource_name"},
    "accessFilter": {
        "operation": "operation",
        "permissionType": "permission_type",
        "principal": "principal",
        "host": "host",
    },
}
# Names that Kafka defines. The JSON may contain them in lower case.
_NAMES = frozenset({"resource_type", "pattern_type", "filter_type", "operation", "permission_type"})
_REGEX = "regex:"
_INCLUDE = "topic.config.sync.include"
_MODE_PREFIX = "LINK_MODE_"
_WHOLE_NUMBER = re.compile(r"-?[0-9]{1,18}")


class PropertyValue(NamedTuple):
    """Property of a link with its current value."""

    name: str
    value: str
    is_read_only: bool


def put(link: v1.Link, properties: Mapping[str, str]) -> list[str]:
    """Set properties of a link. An empty value restores the default.

    Returns:
        Fields of the link for the update mask.

    Raises:
        ConfigError: A value is invalid for its property. The engine checks unknown names.
    """
    fields: list[str] = []
    for name, text in properties.items():
        path = _PATHS.get(name)
        if path is None:
            link.config.pop(name, None)
            if text:
                link.config[name] = text
            fields.append("config")
            continue
        try:
            _put(link, name, path, text)
        except ValueError as error:
            # The value can be a secret, for example the content of a file that was named by mistake.
            raise ConfigError(name, f"the value is invalid: {error}") from error
        fields.append(mask_of(path))
    if _has_no_registries(link, properties):
        link.ClearField("schema_sync")
    if link.topic_config_sync.include_is_default and _INCLUDE not in properties:
        # If the engine's default list were sent back, it would be stored and miss later additions.
        del link.topic_config_sync.include[:]
    return sorted(set(fields))


def _has_no_registries(link: v1.Link, properties: Mapping[str, str]) -> bool:
    """Return whether a link is left without the URLs of its schema sync, and no other part of that is wanted."""
    is_wanted = any(text for name, text in properties.items() if name.startswith("schema.sync."))
    return not (link.schema_sync.remote.url or link.schema_sync.local.url or is_wanted)


def read(link: v1.Link) -> list[PropertyValue]:
    """Return all properties of a link by name, including those with default values but no secrets."""
    found = [
        PropertyValue(name, link.config.get(name, str(entry.default)), False) for name, entry in PROPERTIES.items()
    ]
    for name, path in _PATHS.items():
        if not FIELDS[path].secret and not FIELDS[path].in_jaas:
            found.append(PropertyValue(name, _read(link, name, path), not FIELDS[path].mutable))
    return sorted(found)


def clear_unused(sasl: v1.Sasl) -> dict[str, Field]:
    """Clear the fields that a login does not use, and return the others. Secrets stay, so the engine can refuse them."""
    usable = used(SASL, sasl.mechanism, [field.name for field, _ in sasl.ListFields()])
    for field in SASL:
        if field.name not in usable and not field.secret:
            sasl.ClearField(field.name)  # type: ignore[arg-type]
    return usable


def is_of_connection(name: str) -> bool:
    """Return whether a property says how to reach a cluster and log in there, without a proxy."""
    return _PATHS.get(name, "").startswith("remote_cluster.") and not name.startswith("proxy.")


def filters_of(link: v1.Link, name: str, kind: str) -> list[dict[str, str]]:
    """Return the INCLUDE or EXCLUDE filters in a property of a link, as the property has them."""
    entries = json.loads(_read(link, name, _PATHS[name]) or "{}").get(_LISTS[name], [])
    return [entry for entry in entries if (entry.get("filterType") or "INCLUDE") == kind]


def selection(link: v1.Link, name: str, include: Collection[str] | None, exclude: Collection[str] | None) -> str:
    """Return the new value of a property with filters. The link keeps those of a kind that is None.

    Args:
        link: Link with its present filters.
        name: Name of the property.
        include: Names, separated by commas. An asterisk at the end means all names with this beginning. A text
            that begins with `regex:` is one regular expression.
        exclude: Exceptions, in the same form. One empty text means none.
    """
    filters = []
    for kind, texts in (("INCLUDE", include), ("EXCLUDE", exclude)):
        if texts is None:
            filters += filters_of(link, name, kind)
            continue
        if kind == "EXCLUDE" and list(texts) == [""]:
            continue
        patterns = [text.removeprefix(_REGEX) for text in texts if text.startswith(_REGEX)]
        filters += [{"name": pattern, "patternType": "REGEX", "filterType": kind} for pattern in patterns]
        for part in (part.strip() for text in texts if not text.startswith(_REGEX) for part in text.split(",")):
            is_prefix = part.endswith("*") and part != "*"
            pattern = "PREFIXED" if is_prefix else "LITERAL"
            filters.append({"name": part[:-1] if is_prefix else part, "patternType": pattern, "filterType": kind})
    return json.dumps({_LISTS[name]: filters})


def _place(link: v1.Link, path: str) -> tuple[Any, str]:
    """Return the message that contains the last field of a path, and the name of that field."""
    message: Any = link
    *groups, last = path.split(".")
    for group in groups:
        message = getattr(message, group)
    return message, last


def _put(link: v1.Link, name: str, path: str, text: str) -> None:
    message, field = _place(link, path)
    message.ClearField(field)
    if not text:
        return
    kind, value = FIELDS[path].kind, _parsed(name, FIELDS[path], text)
    if kind is Kind.MAP:
        getattr(message, field).update(value)
    elif kind in (Kind.TEXTS, Kind.FILTERS):
        getattr(message, field).extend(value)
    else:
        setattr(message, field, value)


def _parsed(name: str, field: Field, text: str) -> Any:
    """Return the value for a text. Its letter case is free where it is in Kafka."""
    if field.kind is Kind.FLAG:
        words = {_CHECKED: False, UNCHECKED: True} if name == SERVER_NAME else {"true": True, "false": False}
        if text.lower() not in words:
            raise ValueError(f"expected {' or '.join(words)}")
        return words[text.lower()]
    if field.kind is Kind.NUMBER:
        if not _WHOLE_NUMBER.fullmatch(text):
            raise ValueError("expected a whole number")
        return int(text)
    if field.kind is Kind.MODE:
        if text.upper() not in field.choices:
            raise ValueError(f"expected {' or '.join(field.choices)}; SOURCE is not supported")
        return v1.LinkMode.Value(_MODE_PREFIX + text.upper())
    if field.kind is Kind.FILTERS:
        return _filters(name, text)
    if field.kind is Kind.MAP:
        return _pairs(text)
    if field.kind is Kind.TEXTS:
        return [part.strip() for part in text.split(",")]
    if field.name.endswith("_pem"):
        return text.replace("\\n", "\n")  # As `read` writes line breaks.
    is_start = field.name == "mirror_start_offset" and text.isalpha()
    return text.upper() if field.choices else text.lower() if is_start else text


def _read(link: v1.Link, name: str, path: str) -> str:
    message, field = _place(link, path)
    kind, value = FIELDS[path].kind, getattr(message, field)
    if kind is Kind.FILTERS:
        return _filters_text(name, value)
    if kind is Kind.MODE:
        return v1.LinkMode.Name(link.mode).removeprefix(_MODE_PREFIX)
    if name == SERVER_NAME:
        return UNCHECKED if value else _CHECKED
    if kind is Kind.NUMBER and not value:
        return str(FIELDS[path].default or 0)
    if kind is Kind.MAP:
        return ",".join(f"{key}={entry}" for key, entry in sorted(value.items()))
    if isinstance(value, bool | int | str):
        return str(value).lower() if isinstance(value, bool) else str(value).replace("\n", "\\n")
    return ",".join(value)


def _pairs(text: str) -> dict[str, str]:
    found = {}
    for part in text.split(","):
        key, equals, value = part.partition("=")
        if not equals or not key.strip():
            raise ValueError("expected NAME=VALUE[,NAME=VALUE...]")
        found[key.strip()] = value.strip()
    return found


def _filters(name: str, text: str) -> Iterable[Message]:
    try:
        entries = _object(json.loads(text), (_LISTS[name],)).get(_LISTS[name], [])
    except RecursionError as error:
        raise ValueError(f"it is nested too deeply; write it as {_EXAMPLES[name]}") from error
    except ValueError as error:
        raise ValueError(f"{error}; write it as {_EXAMPLES[name]}") from error
    if not isinstance(entries, list):
        raise ValueError(f"{_LISTS[name]} must be a list, as in {_EXAMPLES[name]}")
    for entry in entries:
        if name != ACL_FILTERS:
            yield v1.Filter(**_renamed(entry, _FILTER))
            continue
        parts = _object(entry, _ACL_FILTER)
        fields: dict[str, str] = {}
        for part, names in _ACL_FILTER.items():
            fields |= _renamed(parts.get(part, {}), names)
        yield v1.AclFilter(**fields)


def _renamed(entry: Any, names: Mapping[str, str]) -> dict[str, str]:
    found = {names[key]: value for key, value in _object(entry, names).items()}
    if not all(isinstance(value, str) for value in found.values()):
        raise ValueError("the values of a filter must be strings")
    return {key: value.upper() if key in _NAMES else value for key, value in found.items()}


def _object(value: Any, keys: Iterable[str]) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise ValueError("expected a JSON object")
    if unknown := value.keys() - set(keys):
        raise ValueError(f"unknown key {min(unknown)}; use {', '.join(keys)}")
    return value


def _filters_text(name: str, filters: Iterable[Any]) -> str:
    if name != ACL_FILTERS:
        entries = [
            {
                key: getattr(entry, field)
                for key, field in _FILTER.items()
                if key != "remotePrefix" or entry.remote_prefix
            }
            for entry in filters
        ]
    else:
        entries = [
            {part: {key: getattr(entry, field) for key, field in names.items()} for part, names in _ACL_FILTER.items()}
            for entry in filters
        ]
    return json.dumps({_LISTS[name]: entries}, separators=(",", ":")) if entries else ""
