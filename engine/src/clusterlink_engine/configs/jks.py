"""Java's own format of key stores. The libraries for it are no longer kept, and need a compiler."""

import hashlib
import hmac
from io import BytesIO
from typing import NamedTuple

MAGIC = b"\xfe\xed\xfe\xed"

_KEY_ENTRY = 1
_DIGEST_BYTES = 20
_SALT = b"Mighty Aphrodite"  # The format hashes it after the password.
_DAMAGED = "the JKS store is damaged"


class Entry(NamedTuple):
    """Certificates in DER, and for a key entry the key. The first certificate is that of the entry itself."""

    chain: list[bytes]
    protected_key: bytes = b""


class _Reader(BytesIO):
    def take(self, size: int) -> bytes:
        if len(data := self.read(size)) != size:
            raise ValueError(_DAMAGED)
        return data

    def number(self, size: int) -> int:
        return int.from_bytes(self.take(size))

    def sized(self, size: int) -> bytes:
        return self.take(self.number(size))

    def certificate(self, version: int) -> bytes:
        if version > 1:
            self.sized(2)  # Its type, which is always X.509.
        return self.sized(4)

    def der(self) -> bytes:
        """Return the content of the next value in DER."""
        self.take(1)
        size = self.number(1)
        return self.take(size) if size < 0x80 else self.sized(size - 0x80)


def entries(data: bytes, password: str) -> list[Entry]:
    """Return the entries of a store. As in Java, its integrity is only checked if there is a password.

    Raises:
        ValueError: The store is damaged, or the password is wrong.
    """
    body, digest = data[:-_DIGEST_BYTES], data[-_DIGEST_BYTES:]
    if password and not hmac.compare_digest(_hash(password, _SALT + body), digest):
        raise ValueError("the password of the store is wrong, or the file is damaged")
    reader = _Reader(body[len(MAGIC) :])
    version, found = reader.number(4), []
    for _ in range(reader.number(4)):
        kind, _alias, _time = reader.number(4), reader.sized(2), reader.take(8)
        key = reader.sized(4) if kind == _KEY_ENTRY else b""
        count = reader.number(4) if kind == _KEY_ENTRY else 1
        if chain := [reader.certificate(version) for _ in range(count)]:
            found.append(Entry(chain, key))
    return found


def recover(protected_key: bytes, password: str) -> bytes:
    """Return a key in PKCS#8. It was combined with a chain of hashes that begins with a salt, and has a check value.

    Raises:
        ValueError: The key is damaged, or the password is wrong.
    """
    fields = _Reader(_Reader(protected_key).der())
    _algorithm, content = fields.der(), fields.der()
    block, hidden, check = content[:_DIGEST_BYTES], content[_DIGEST_BYTES:-_DIGEST_BYTES], content[-_DIGEST_BYTES:]
    stream = bytearray()
    while len(stream) < len(hidden):
        block = _hash(password, block)
        stream += block
    key = bytes(byte ^ mask for byte, mask in zip(hidden, stream, strict=False))
    if not hmac.compare_digest(_hash(password, key), check):
        raise ValueError("the private key cannot be decrypted; check ssl.key.password")
    return key


def _hash(password: str, data: bytes) -> bytes:
    return hashlib.sha1(password.encode("utf-16-be", "surrogatepass") + data, usedforsecurity=False).digest()
