"""Keys that encrypt secrets in the state topic: AES-256-GCM with a random nonce for each secret.

An encrypted secret contains the id of its key. The record and the fields next to the secret, such as
the address that receives it, are authenticated together with it. If one of them was changed, the
secret cannot be decrypted.
"""

import secrets
from base64 import b64decode, b64encode
from collections.abc import Sequence
from hashlib import sha256
from typing import Any

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from pydantic import BaseModel, ConfigDict, ValidationError

from clusterlink_engine.base.decoding import decode
from clusterlink_engine.base.errors import StateError
from clusterlink_engine.settings import SettingsError, State

HOW_TO_MAKE_ONE = (
    "`clusterlink state-key new` creates one; store it in the file of state.key_file or in CLUSTERLINK_STATE__KEY, and "
    "restart the engine"
)

_KEY_BYTES = 32
_NONCE_BYTES = 12


class _Encrypted(BaseModel):
    """Encrypted secret in a record. Bytes are encoded in base64."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    key_id: str
    nonce: str
    ciphertext: str


class Keyring:
    """Encryption keys by id. The first key encrypts, and all keys decrypt. A keyring can be empty.

    Attributes:
        current: Id of the key that encrypts, or an empty text if there is none.
        older: Ids of the other keys.
    """

    def __init__(self, keys: Sequence[bytes] = ()) -> None:
        """Load keys of 32 bytes."""
        self._ciphers = {_id(key): AESGCM(key) for key in keys}
        self.current, *self.older = list(self._ciphers) or [""]

    def encrypt(self, secret: str, place: str, use: str = "") -> dict[str, str]:
        """Encrypt a secret for a place and a use with the first key, which must exist."""
        nonce = secrets.token_bytes(_NONCE_BYTES)
        ciphertext = self._ciphers[self.current].encrypt(nonce, secret.encode(), (place + use).encode())
        encrypted = _Encrypted(
            key_id=self.current, nonce=b64encode(nonce).decode(), ciphertext=b64encode(ciphertext).decode()
        )
        return encrypted.model_dump()

    def decrypt(self, encrypted: Any, place: str, use: str = "") -> str:
        """Decrypt a secret that was encrypted for the same place and use.

        Raises:
            SettingsError: The key of the secret is not in this keyring.
            StateError: The secret was changed, or encrypted for another place or use.
        """
        try:
            found = _Encrypted.model_validate(encrypted)
            cipher = self._ciphers.get(found.key_id)
            if cipher is None:
                raise SettingsError(
                    f'state.key_file: the key "{found.key_id}" of {place} is missing; add it to that file or to '
                    "CLUSTERLINK_STATE__KEY"
                )
            nonce, ciphertext = (b64decode(text, validate=True) for text in (found.nonce, found.ciphertext))
            return cipher.decrypt(nonce, ciphertext, (place + use).encode()).decode()
        except (ValidationError, ValueError, InvalidTag) as error:
            raise StateError(
                f"Cannot decrypt {place}: the record was changed outside the engine. Restore the original record."
            ) from error


def key_id_of(encrypted: Any) -> str:
    """Return the id of the key that encrypted a secret, or an empty text for a secret in plain text."""
    return str(encrypted.get("key_id", "")) if isinstance(encrypted, dict) else ""


def new_key() -> str:
    """Return a new key as a line of text."""
    return b64encode(secrets.token_bytes(_KEY_BYTES)).decode()


def load_keyring(settings: State) -> Keyring:
    """Load the keys from the settings. Without any, the keyring is empty.

    Raises:
        SettingsError: The file is unreadable, or contains an invalid key.
    """
    if settings.key_file is not None:
        name = "state.key_file"
        try:
            text = decode(settings.key_file.read_bytes())
        except OSError as error:
            raise SettingsError(f"{name}: {settings.key_file} cannot be read: {error.strerror}") from error
        except ValueError as error:
            raise SettingsError(f"{name}: {settings.key_file} cannot be read: {error}") from error
    elif settings.key is not None:
        name = "state.key"
        text = settings.key
    else:
        return Keyring()
    keys = [_key(name, number, line) for number, line in enumerate(text.split(), 1)]
    if not keys:
        raise SettingsError(f"{name}: it contains no key; {HOW_TO_MAKE_ONE}")
    return Keyring(keys)


def _key(name: str, number: int, line: str) -> bytes:
    try:
        key = b64decode(line, validate=True)
    except ValueError:
        key = b""
    if len(key) != _KEY_BYTES:
        raise SettingsError(
            f"{name}: key {number} is invalid, because it must be {_KEY_BYTES} bytes in base64; {HOW_TO_MAKE_ONE}"
        )
    return key


def _id(key: bytes) -> str:
    """Return the id of a key. It distinguishes the keys of one state, and reveals nothing about the key."""
    return sha256(b"clusterlink state key" + key).hexdigest()[:8]
