"""Facts about the certificates that the engine and its gateways use, or that were presented to them."""

import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.routes import Route
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_engine.security.expiry import CALLERS, configured
from clusterlink_engine.security.renewal import CertificateFiles
from clusterlink_engine.security.validity import Expiry
from clusterlink_engine.settings import Settings
from clusterlink_engine.wire.cluster import Cluster

_LOOK_SECONDS = 1.0

# A caller that has not come back within this time may be gone for good.
_CALLER_SECONDS = 3600.0


class Certificates(NamedTuple):
    """Certificates at a time, in seconds since 1970. The link check shows them for `side`."""

    found: Sequence[Expiry]
    now: float
    side: Side = Side.LOCAL


class OfProcess:
    """Certificates in the settings of an engine process, and those of its callers."""

    def __init__(self, settings: Settings) -> None:
        self._files = list(_files(settings))
        self._read_at = time.monotonic()

    def current(self) -> list[Expiry]:
        """Return the certificates that a new connection would use, and those of recent callers."""
        if time.monotonic() - self._read_at > _LOOK_SECONDS:
            self._read_at = time.monotonic()
            for files in self._files:
                with suppress(ValueError):  # The next connection logs it, and uses the previous content too.
                    files.renew(lambda: None)
        return [
            expiry
            for files in self._files
            for expiry in (*files.expiries, *CALLERS.of(files.use, files.use, max_age=_CALLER_SECONDS))
        ]


def _files(settings: Settings) -> Iterator[CertificateFiles]:
    local, http = settings.local_cluster, settings.http.tls_beside(settings.api) if settings.http.listen else None
    if local.tls is not None:
        yield CertificateFiles.of_cluster("local_cluster", local.tls)
    if local.sasl is not None and (oauth := local.sasl.oauth) is not None:
        yield CertificateFiles("local_cluster.sasl.oauth", oauth.ca_file or oauth.ca_pem, sees_chains=True)
    for use, tls in (("api", settings.api.tls), ("http", http)):
        if tls is not None:
            yield CertificateFiles(use, tls.client_ca_file, tls.certificate_file, tls.key_file)
    if (peers := settings.peers.tls) is not None:
        yield CertificateFiles("peers", peers.ca_file, peers.certificate_file, peers.key_file)


def of_link(link: Link, remote: Cluster | None) -> list[Expiry]:
    """Return the certificates in a link, and those that its remote cluster has presented."""
    tls, sasl, found = link.remote.tls, link.remote.sasl, remote.presented() if remote is not None else []
    if tls is not None:
        found += configured("remote_cluster", tls.ca_pem, tls.certificate_pem)
    if sasl is not None and sasl.oauth is not None:
        found += configured("remote_cluster.sasl.oauth", sasl.oauth.ca_pem)
    return found


def of_route(route: Route, gateways: Gateways) -> list[Expiry]:
    """Return the certificates that the gateways of a route have reported."""
    return [expiry for report in gateways.reports(route).values() for expiry in report.certificates]
