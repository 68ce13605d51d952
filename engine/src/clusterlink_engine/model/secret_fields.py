"""List of all secret fields of stored records."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from clusterlink_engine.model.links import Link
from clusterlink_engine.model.stored import Stored


class SecretField(NamedTuple):
    """Field whose value is encrypted in the state topic."""

    path: str
    """Path in the stored record, with dots between the levels."""
    request: str
    """Path in a request of the API, as written in the .proto file."""


SECRET_FIELDS: Mapping[type[Stored], tuple[SecretField, ...]] = {
    Link: (
        SecretField("remote.sasl.password", "link.remote_cluster.sasl.password"),
        SecretField("remote.sasl.oauth.client_secret", "link.remote_cluster.sasl.oauth.client_secret"),
        SecretField("remote.sasl.keytab", "link.remote_cluster.sasl.keytab"),
        SecretField("remote.tls.key_pem", "link.remote_cluster.tls.key_pem"),
        SecretField("remote.proxy.password", "link.remote_cluster.proxy.password"),
    ),
}


def secrets_of(value: Stored) -> dict[SecretField, str]:
    """Return the secrets of a record."""
    kind = type(value)
    return {field: holder[name] for field, holder, name in _places(kind, value.model_dump(mode="json"))}


def replace_secrets(kind: type[Stored], content: Any, how: Callable[[SecretField, Any], Any]) -> None:
    """Replace each secret in the JSON content of a record by `how(field, secret)`."""
    for field, holder, name in _places(kind, content):
        holder[name] = how(field, holder[name])


def _places(kind: type[Stored], content: Any) -> Iterator[tuple[SecretField, dict[str, Any], str]]:
    """Yield each secret with its field, its containing object and its key. Malformed content has no secrets."""
    for field in SECRET_FIELDS.get(kind, ()):
        holder = content
        *levels, name = field.path.split(".")
        for level in levels:
            holder = holder.get(level) if isinstance(holder, dict) else None
        if isinstance(holder, dict) and holder.get(name):
            yield field, holder, name
