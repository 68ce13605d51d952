"""Find keys that a mirror has and its source does not have, in passes with bounded memory."""

from collections.abc import Iterable
from hashlib import blake2b
from typing import NamedTuple


class KeyRange(NamedTuple):
    """Subset of all keys. It has the keys whose digest, as a number, has this remainder modulo `modulus`."""

    remainder: int = 0
    modulus: int = 1


class KeySet:
    """Digests of the keys in a range.

    If there are too many digests, the set keeps half of its range and leaves the rest for another pass.

    Attributes:
        left_out: Ranges for other passes.
    """

    def __init__(self, keys: KeyRange, most: int, secret: bytes) -> None:
        """Start without keys.

        Args:
            keys: Range of the keys.
            most: Maximum number of digests in memory.
            secret: Random bytes, at most 64. Without them, a producer could choose keys with equal digests.
        """
        self.left_out: list[KeyRange] = []
        self._remainder, self._modulus = keys
        self._most = most
        self._secret = secret
        self._digests: set[bytes] = set()

    def __len__(self) -> int:
        return len(self._digests)

    def update(self, records: Iterable[tuple[bytes, bool]]) -> None:
        """Process records of the mirror in order. A record adds its key, and a tombstone removes its key."""
        for key, is_tombstone in records:
            digest = self._digest(key)
            if is_tombstone:
                self._digests.discard(digest)
            elif int.from_bytes(digest, "little") % self._modulus == self._remainder:
                self._digests.add(digest)
                while len(self._digests) > self._most:  # All digests may be in one half.
                    self._halve()

    def discard(self, keys: Iterable[bytes]) -> None:
        """Remove keys."""
        for key in keys:
            self._digests.discard(self._digest(key))

    def remove(self, key: bytes) -> bool:
        """Remove a key. Return whether it was in the set."""
        digest = self._digest(key)
        if digest not in self._digests:
            return False
        self._digests.remove(digest)
        return True

    def _digest(self, key: bytes) -> bytes:
        return blake2b(key, digest_size=16, key=self._secret).digest()

    def _halve(self) -> None:
        self.left_out.append(KeyRange(self._remainder + self._modulus, self._modulus * 2))
        self._modulus *= 2
        self._digests = {
            digest for digest in self._digests if int.from_bytes(digest, "little") % self._modulus == self._remainder
        }
