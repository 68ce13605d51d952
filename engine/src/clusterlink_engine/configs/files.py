"""Read the files and variables that a configuration names. Only for the user's own configuration, never for a caller's."""

import base64
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from clusterlink_engine.configs import java_properties, names, stores, text
from clusterlink_engine.configs.client import Translation
from clusterlink_engine.configs.errors import ConfigError, refuse_stray_secrets
from clusterlink_engine.configs.link_properties import CAS, CERTIFICATE, KEY, KEYTAB
from clusterlink_engine.configs.properties import Properties
from clusterlink_engine.model.properties import CLIENT_RACK

# ${PROVIDER:KEY} or ${PROVIDER:PATH:KEY} (KIP-297).
_REFERENCE = re.compile(r"\$\{([\w.-]{1,100}):([^}]{1,1000})\}")
_PROVIDERS = {"EnvVarConfigProvider": "env", "FileConfigProvider": "file", "DirectoryConfigProvider": "directory"}

_SET_RACK = "Set replication.rack for each engine process instead."


def read(path: Path) -> Properties:
    """Read a properties file, and replace its references to variables and to other files.

    Raises:
        ConfigError: A file cannot be read, or a reference leads nowhere.
    """
    found = java_properties.read(path)
    providers = {kind: kind for kind in _PROVIDERS.values()}
    for alias in filter(None, map(str.strip, found.get("config.providers", "").split(","))):
        known = _PROVIDERS.get(found.get(f"config.providers.{alias}.class", "").strip().rpartition(".")[2], "")
        providers[alias] = known or providers.get(alias, "")

    def resolved(reference: re.Match[str]) -> str:
        provider = providers.get(reference[1])
        return reference[0] if provider is None else _value(provider, reference[2], path.parent)

    with found.located():
        refuse_stray_secrets(found)  # Errors about a reference quote it.
        for key, value in found.items():
            if key == CLIENT_RACK:
                with suppress(
                    ValueError, ConfigError
                ):  # It may only be known where the client runs. See `with_contents`.
                    found[key] = _REFERENCE.sub(resolved, value)
            elif not names.has_no_effect(key):
                with _about(key):
                    found[key] = _REFERENCE.sub(resolved, value)
    return found


def _value(provider: str, reference: str, beside: Path) -> str:
    path, _, key = reference.rpartition(":")
    if provider == "env":
        if key not in os.environ:
            raise ValueError(f"the environment variable {key} is not set")
        return os.environ[key]
    if not provider or not path:
        raise ValueError("a reference cannot be resolved; use ${env:NAME}, ${file:PATH:KEY} or ${directory:PATH:FILE}")
    if provider == "directory":
        return text.read(_found(f"{path}/{key}", beside)).rstrip("\n")
    values = java_properties.read(_found(path, beside))
    if key not in values:
        raise ValueError(f"{path} has no entry {key}")
    return values[key]


def with_contents(translation: Translation, given: Properties) -> dict[str, str]:
    """Return the properties of a translation of `given`, with the contents of the stores and the keytab that it names.

    References that `read` has left are added to the warnings of the translation.

    Raises:
        ConfigError: A file cannot be read or decrypted.
    """
    found = dict(translation.properties)
    if _REFERENCE.search(found.get(CLIENT_RACK, "")):
        del found[CLIENT_RACK]
        translation.warnings.append(f"{CLIENT_RACK} is left out, because its reference leads nowhere here. {_SET_RACK}")
    translation.warnings += [
        f"{given.where(key)}: {key} has a reference to an unknown provider, which is used as plain text."
        for key, value in given.items()
        if given.where(key) and key not in (CLIENT_RACK, *translation.ignored) and _REFERENCE.search(value)
    ]

    @contextmanager
    def opened(path: str) -> Iterator[bytes]:
        key = next((key for key in translation.named_files if given[key].strip() == path), translation.named_files[0])
        beside = Path(given.where(key).rpartition(":")[0]).parent
        with _about(key):
            yield text.read_bytes(_found(path, beside))

    if (store := translation.trust_store) is not None:
        with opened(store.path) as data:
            found[CAS] = stores.trusted(data, store.password)
    if (store := translation.key_store) is not None:
        key = b""
        if store.key_path:
            with opened(store.key_path) as data:
                key = b"\n" + data
        with opened(store.path) as data:
            found[CERTIFICATE], found[KEY] = stores.identity(data + key, store.password, store.key_password)
    if translation.keytab:
        with opened(translation.keytab) as data:
            found[KEYTAB] = base64.b64encode(data).decode()
    return found


def _found(written: str, beside: Path) -> Path:
    """Return a path as Kafka takes it, or else relative to the configuration, with which stores are often copied."""
    return Path(written) if os.path.exists(written) or not os.path.exists(beside / written) else beside / written  # noqa: PTH110 - it never raises


@contextmanager
def _about(key: str) -> Iterator[None]:
    """Report a failure as a problem of a setting."""
    try:
        yield
    except (ValueError, ConfigError) as error:
        raise ConfigError(key, str(error)) from error
