"""Properties of a link as clients of Kafka REST v3 write and read them. No I/O.

Confluent's Terraform provider compares them as text. So a link remembers the text of each property
that a client has set, and returns it as long as it means the present value.
"""

from collections.abc import Iterator, Mapping
from operator import attrgetter
from typing import NamedTuple

from clusterlink_engine.api import convert
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.configs import jaas, link_properties
from clusterlink_engine.configs.client import Translation, translate
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.configs.link_properties import CAS, CERTIFICATE, KEY, SERVER_NAME
from clusterlink_engine.configs.properties import Properties
from clusterlink_engine.model.links import Link, LinkSpec, RemoteCluster
from clusterlink_engine.model.properties import ATTRIBUTES, PROPERTIES
from clusterlink_engine.web.rest.errors import MALFORMED
from clusterlink_proto import v1
from clusterlink_proto.link.table import REMOTE_CLUSTER

# Properties whose text is stored. Those of the connection can contain secrets. Confluent's clients send the connection
# mode with every link, and would take it for a setting that is not in their configuration.
_REMEMBERED = frozenset(
    {*PROPERTIES, *(name for name, at in ATTRIBUTES.items() if not at.startswith(("remote_cluster.", "schema_sync.")))}
) - {"connection.mode"}

_NEW_LINK = Link(name="", remote=RemoteCluster(bootstrap_servers=()), link_id="", producer_id=-1)
_DEFAULTS = {entry.name: entry.value for entry in link_properties.read(convert.link(_NEW_LINK, None, None, 0, None))}

_PARTS = [field.name for field in REMOTE_CLUSTER if field.is_group]
_KEY_PASSWORD = "ssl.key.password"  # noqa: S105 - the name of the setting


class Entry(NamedTuple):
    """Property of a link. `is_set` is false if it has its default, and no client has asked for that."""

    name: str
    value: str
    is_set: bool
    is_read_only: bool = False
    is_secret: bool = False


class PropertyChange(NamedTuple):
    """Fields of a link that were changed, and sentences about properties that have no effect or are risky."""

    fields: list[str]
    notes: list[str]


def read(link: v1.Link) -> Iterator[Entry]:
    """Yield all properties of a link."""
    for name, value, is_read_only in link_properties.read(link):
        text = link.property_texts.get(name) if name in _REMEMBERED else None
        if text is not None and _means(name, text, value):
            yield Entry(name, text, is_set=True, is_read_only=is_read_only)
        else:
            yield Entry(name, value, is_set=value != _DEFAULTS[name], is_read_only=is_read_only)
    yield Entry(jaas.KEY, "", is_set=link.remote_cluster.HasField("sasl"), is_secret=True)
    yield Entry(KEY, "", is_set=bool(link.remote_cluster.tls.certificate_pem), is_secret=True)


def _means(name: str, text: str, value: str) -> bool:
    try:
        return text == value or _meaning(name, text) == _meaning(name, value)
    except (ConfigError, InvalidArgumentError):  # Clients of the API can store any text.
        return False


def _meaning(name: str, text: str) -> LinkSpec:
    link = v1.Link()
    link_properties.put(link, {name: text.strip()})
    return convert.link_spec(link)


def write(link: v1.Link, values: Mapping[str, str | None]) -> PropertyChange:
    """Set properties of a link. None restores the default.

    Fields that keep their values are not reported as changed. Clients send all properties each time,
    also those that cannot change, or only together with a secret.

    Raises:
        InvalidArgumentError: A name is unknown, a value is invalid, or a property names a file.
    """
    before = v1.Link()
    before.CopyFrom(link)
    try:
        translation = _translated(values)
        _remove_unused(link.remote_cluster, translation.properties)
        fields = link_properties.put(link, translation.properties)
    except ConfigError as error:
        raise InvalidArgumentError(f"{error}.", reason=MALFORMED) from None
    if not link.consumer_offset_sync.HasField("enable"):
        link.consumer_offset_sync.enable = False  # Confluent's default.
    for part in _PARTS:
        if not getattr(link.remote_cluster, part).ByteSize():
            link.remote_cluster.ClearField(part)  # type: ignore[arg-type]
    for name in _REMEMBERED.intersection(values):
        link.property_texts.pop(name, None)
        if (text := values[name]) is not None:
            link.property_texts[name] = text
    touched = {*fields, "property_texts", *(f"remote_cluster.{part}" for part in _PARTS)}
    changed = {at for at in touched if attrgetter(at)(link) != attrgetter(at)(before)}
    if KEY in values and link.remote_cluster.tls.certificate_pem:  # The link was read without its key.
        changed.add("remote_cluster.tls")
    return PropertyChange(sorted(changed), translation.notes())


def _translated(values: Mapping[str, str | None]) -> Translation:
    if values.get(_KEY_PASSWORD):  # The key decides how long that takes, so a caller could block the engine.
        raise ConfigError(_KEY_PASSWORD, f"the engine does not decrypt keys; send {KEY} unencrypted")
    # For Kafka, an empty algorithm is not the default, but switches the check of host names off.
    defaults = {SERVER_NAME: _DEFAULTS[SERVER_NAME]}
    given = Properties()
    given.update({name: defaults.get(name, "") if text is None else text for name, text in values.items()})
    with given.located():
        translation = translate(given)
    if translation.named_files:
        raise ConfigError(
            translation.named_files[0],
            f"the engine opens no file that a caller names; send certificates and keys as PEM text in {CAS}, "
            f"{CERTIFICATE} and {KEY}, and a keytab in {link_properties.KEYTAB}",
        )
    if jaas.KEY in values and not values[jaas.KEY]:
        translation.properties.setdefault("sasl.mechanism", "")
    return translation


def _remove_unused(remote: v1.RemoteCluster, wanted: Mapping[str, str]) -> None:
    """Remove the login and the certificates that another mechanism or protocol has no use for."""
    if wanted.get("sasl.mechanism", remote.sasl.mechanism).upper() != remote.sasl.mechanism:
        remote.ClearField("sasl")
    protocol = wanted.get("security.protocol", remote.security_protocol).upper()
    for field in REMOTE_CLUSTER:
        if not field.fits(protocol):
            remote.ClearField(field.name)  # type: ignore[arg-type]
