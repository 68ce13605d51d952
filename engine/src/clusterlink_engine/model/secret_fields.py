"""List of all secret fields of stored records."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from clusterlink_engine.model.links import Link, stored_path
from clusterlink_engine.model.stored import Stored
from clusterlink_proto.link.table import FIELDS


class SecretField(NamedTuple):
    """Field whose value is encrypted in the state topic."""

    path: str
    """Path in the stored record, with dots between the levels."""
    request: str
    """Path in a request of the API, as written in the .proto file."""


SECRET_FIELDS: Mapping[type[Stored], tuple[SecretField, ...]] = {
    Link: tuple(SecretField(stored_path(path), f"link.{path}") for path, field in FIELDS.items() if field.secret)
}


def secrets_of(value: Stored) -> dict[SecretField, str]:
    """Return the secrets of a record."""
    kind = type(value)
    return {field: parent[name] for field, parent, name in _places(kind, value.model_dump(mode="json"))}


def replace_secrets(kind: type[Stored], content: Any, how: Callable[[SecretField, Any], Any]) -> None:
    """Replace each secret in the JSON content of a record by `how(field, secret)`."""
    for field, parent, name in _places(kind, content):
        parent[name] = how(field, parent[name])


def _places(kind: type[Stored], content: Any) -> Iterator[tuple[SecretField, dict[str, Any], str]]:
    """Yield each secret with its field, its containing object and its key. Malformed content has no secrets."""
    for field in SECRET_FIELDS.get(kind, ()):
        parent, name = place_of(content, field.path)
        if parent.get(name):
            yield field, parent, name


def place_of(content: Any, path: str) -> tuple[dict[str, Any], str]:
    """Return the object of a JSON content that has the last key of a path, or an empty one, and that key."""
    *levels, name = path.split(".")
    for level in levels:
        content = content.get(level) if isinstance(content, dict) else None
    return content if isinstance(content, dict) else {}, name
