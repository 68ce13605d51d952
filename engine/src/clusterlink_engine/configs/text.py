"""Files of users, in the encodings in which editors and Windows save them."""

from collections.abc import Callable
from pathlib import Path

from clusterlink_engine.base import decoding
from clusterlink_engine.configs.errors import ConfigError

MAX_BYTES = 4 * 1024 * 1024


def read_bytes(path: Path, name: str = "") -> bytes:
    """Return the content of a file, which may also be a pipe.

    Errors show `name` in place of the path. Give one for the file of a secret, because users mistake the secret for its path.

    Raises:
        ConfigError: It cannot be read, or is larger than `MAX_BYTES`.
    """
    name = name or str(path)
    try:
        with path.expanduser().open("rb") as file:
            data = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise ConfigError(name, f"cannot be read: {error.strerror}") from error
    except (ValueError, RuntimeError) as error:  # A null character, or an unknown user after the tilde.
        raise ConfigError(name, "cannot be read: this is not the name of a file") from error
    if len(data) > MAX_BYTES:
        raise ConfigError(name, f"is larger than {MAX_BYTES >> 20} MiB; check that it is the right file")
    return data


def read(path: Path, name: str = "") -> str:
    r"""Return the text of a file, with `\n` as its line break. For `name`, see `read_bytes`.

    Raises:
        ConfigError: It cannot be read, is too large, or is not text.
    """
    return _decoded(decoding.decode, read_bytes(path, name), name or str(path))


def of_properties(data: bytes, source: str) -> str:
    """Return the text of a file that may be a properties file of Java. `source` is its name, for errors.

    Raises:
        ConfigError: It is not text.
    """
    return _decoded(decoding.decode_properties, data, source)


def _decoded(decode: Callable[[bytes], str], data: bytes, source: str) -> str:
    try:
        return decode(data)
    except ValueError as error:
        raise ConfigError(source, f"cannot be read: {error}") from error
