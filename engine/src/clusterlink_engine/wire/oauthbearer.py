"""Messages of SASL OAUTHBEARER (RFC 7628), with the interface of kafka-python's mechanisms."""

import json
from collections.abc import Mapping

from clusterlink_engine.base.printable import without_secrets


class OAuthBearer:
    """Authentication with one token.

    Attributes:
        status: Reason of the broker for rejecting the token. Empty if it has not rejected it.
    """

    def __init__(self, token: str, extensions: Mapping[str, str]) -> None:
        """Set the token and the SASL extensions."""
        pairs = {"auth": f"Bearer {token}", **extensions}
        fields = "".join(f"\x01{name}={value}" for name, value in pairs.items())
        self._token = token
        self._first: bytes | None = f"n,,{fields}\x01\x01".encode()
        self.status = ""
        self._done = False

    def auth_bytes(self) -> bytes:
        """Return the next message: the token, or after an error the byte that ends the exchange (section 3.2.3)."""
        first, self._first = self._first, None
        return first if first is not None else b"\x01"

    def receive(self, data: bytes) -> None:
        """Process a response: empty if the token was accepted, otherwise a JSON object (section 3.2.2).

        Raises:
            ValueError: The response is invalid.
        """
        if not data and not self.status:
            self._done = True
            return
        found = json.loads(data)
        status = found.get("status") if isinstance(found, dict) else None
        if not isinstance(status, str) or self.status:
            raise ValueError("the response has no status")
        status = without_secrets(status, self._token)
        self.status = "".join(letter for letter in status if letter.isprintable())[:100] or "invalid_token"

    def is_done(self) -> bool:
        """Return whether the token was accepted."""
        return self._done

    def is_authenticated(self) -> bool:
        """Return whether the token was accepted. A rejection ends with an error of SaslAuthenticate instead."""
        return self._done
