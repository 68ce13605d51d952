"""Follow certificate files that another program renews, possibly one after the other and in several writes."""

from collections.abc import Callable
from pathlib import Path
from typing import Self, TypeVar

from clusterlink_engine.security import expiry, pem
from clusterlink_engine.security.connection import TlsFiles, content_of
from clusterlink_engine.security.validity import Expiry

Loaded = TypeVar("Loaded")

_Source = Path | str | None


class CertificateFiles:
    """CAs, certificate and key of one use. Each is a file, a PEM text, or missing.

    Attributes:
        use: See `Expiry`.
        expiries: Expiries of the last content that was usable.
    """

    def __init__(
        self, use: str, ca: _Source, certificate: _Source = None, key: _Source = None, *, sees_chains: bool = False
    ) -> None:
        """Read the files. See `expiry.configured` for `sees_chains`."""
        self.use, self._sources, self._sees_chains = use, (ca, certificate, key), sees_chains
        self._tried = self._read()
        self.expiries = self._expiries()

    @classmethod
    def of_cluster(cls, use: str, tls: TlsFiles) -> Self:
        """Return the files for the connections to a cluster."""
        own = tls.certificate_file or tls.certificate_pem, tls.key_file or tls.key_pem
        return cls(use, tls.ca_file or tls.ca_pem, *own, sees_chains=True)

    def renew(self, load: Callable[[], Loaded]) -> Loaded | None:
        """Return the result of `load` if the files have changed, and otherwise None.

        Raises:
            ValueError: The files are incomplete, or do not fit each other. This is raised once for each content.
        """
        if (contents := self._read()) == self._tried:
            return None
        self._tried = contents
        for source, content in zip(self._sources, contents, strict=True):
            if isinstance(source, Path) and not pem.is_complete(content):
                raise ValueError(f"{source} cannot be read, or is not a complete PEM file")
        ca, certificate, key = (
            pem.blocks(content, label) if content else ""
            for content, label in zip(contents, (pem.CERTIFICATE, pem.CERTIFICATE, pem.PRIVATE_KEY), strict=True)
        )
        # Without a CA, this test would load those of the machine, which is slow.
        pem.client_context(pem.Pems(ca or certificate, certificate, key), accept_any_server_name=False)
        loaded = load()
        if self._read() != contents:  # `load` may have got a content that was not tested.
            self._tried = []
            return None
        self.expiries = self._expiries()
        return loaded

    def _expiries(self) -> list[Expiry]:
        ca, certificate = (b"\n".join(pem.certificates(data)).decode(errors="replace") for data in self._tried[:2])
        return expiry.configured(self.use, ca, certificate, sees_chains=self._sees_chains)

    def _read(self) -> list[bytes]:
        return [_content(source) if isinstance(source, Path) else (source or "").encode() for source in self._sources]


def _content(path: Path) -> bytes:
    try:
        return content_of(path) if path.is_file() or path.is_dir() else b""  # A pipe can be read only once.
    except (OSError, ValueError):
        return b""
