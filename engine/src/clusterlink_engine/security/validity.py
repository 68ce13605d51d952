"""The end of a certificate's validity, and when it needs a warning. Pure."""

from collections.abc import Iterable
from typing import Final, NamedTuple

WARNING_DAYS: Final = 21
"""Time before the expiry of a certificate from which there is a warning and an alert."""

OWN, CA, SERVER, CALLER = "own", "ca", "server", "caller"


class Expiry(NamedTuple):
    """End of the validity of a certificate.

    Attributes:
        at: Time in seconds since 1970.
        subject: Subject of the certificate.
        kind: OWN, CA, SERVER or CALLER.
        use: Connections for which it is used, named like their settings, such as "local_cluster" or "api".
        address: Server that has presented it, for the kind SERVER.
        holder: Process that has reported it, such as "gateway a". Empty for this one.
    """

    at: int
    subject: str
    kind: str
    use: str
    address: str = ""
    holder: str = ""


def due(found: Iterable[Expiry], now: float) -> list[Expiry]:
    """Return the certificates that need a warning, the most urgent first."""
    return sorted({expiry for expiry in found if expiry.at - now < WARNING_DAYS * 86400})
