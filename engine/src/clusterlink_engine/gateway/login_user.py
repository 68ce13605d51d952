"""Read the name of the user from the first SASL token of a client. Pure.

The token can have a password, so nothing but the name may leave this module, not even in an exception.
"""

import json
from base64 import urlsafe_b64decode

from clusterlink_engine.gateway.clients import MAX_NAME_LENGTH

# A longer token is not read, because its client has not logged in yet.
_MAX_TOKEN_BYTES = 32 * 1024


def user_of(mechanism: str, token: bytes) -> str:
    """Return the user that a token claims. Only the broker knows whether that is true. Empty if there is none to read."""
    if len(token) > _MAX_TOKEN_BYTES:
        return ""
    try:
        if mechanism == "PLAIN":  # RFC 4616.
            _, name, _ = token.split(b"\0")
            user = name.decode()
        elif mechanism.startswith("SCRAM-"):
            user = _scram_user(token)
        else:
            user = _oauth_subject(token) if mechanism == "OAUTHBEARER" else ""
        user.encode()  # JSON allows half of a surrogate pair, which no report could carry.
    except (ValueError, RecursionError):
        return ""
    return user if len(user) <= MAX_NAME_LENGTH else ""  # A name that was cut could be that of another user.


def _scram_user(token: bytes) -> str:
    """Return the user of a client-first message (RFC 5802). A delegation token (KIP-48) has its id in that place."""
    _, _, name, *others = token.split(b",")
    if not name.startswith(b"n=") or b"tokenauth=true" in map(bytes.lower, others):
        return ""
    return name[2:].replace(b"=2C", b",").replace(b"=3D", b"=").decode()


def _oauth_subject(token: bytes) -> str:
    """Return the subject of a bearer token (RFC 7628) that is a JSON Web Token."""
    (bearer,) = (pair for pair in token.split(b"\x01")[1:] if pair.startswith(b"auth="))
    _, payload, _ = bearer.split(b".")
    claims = json.loads(urlsafe_b64decode(payload + b"=="))
    subject = claims.get("sub") if isinstance(claims, dict) else None
    return subject if isinstance(subject, str) else ""
