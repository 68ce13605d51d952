"""Files of users, in the encodings in which editors and Windows save them."""

import codecs
from pathlib import Path

from clusterlink_engine.configs.errors import ConfigError

MAX_BYTES = 4 * 1024 * 1024

# The marks of UTF-32 come first, because one of them begins with that of UTF-16.
_MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
    (codecs.BOM_UTF8, "utf-8-sig"),
)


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
    return decode(read_bytes(path, name), name or str(path))


def decode(data: bytes, source: str, *, otherwise: str = "") -> str:
    r"""Return a text without its byte order mark, and with `\n` as its line break.

    Args:
        data: Text in UTF-8 or UTF-16, or in the encoding that its byte order mark names.
        source: Name of the file, for errors.
        otherwise: Encoding to use if that fails.

    Raises:
        ConfigError: It is not text.
    """
    encoding = next((name for mark, name in _MARKS if data.startswith(mark)), "utf-8")
    if encoding == "utf-8" and b"\0" in data[:2]:
        encoding = "utf-16-le" if data[0] else "utf-16-be"
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        if not otherwise or b"\0" in data:
            raise ConfigError(source, "cannot be read: it is not text in UTF-8") from error
        text = data.removeprefix(codecs.BOM_UTF8).decode(otherwise)
    return text.replace("\r\n", "\n").replace("\r", "\n")
