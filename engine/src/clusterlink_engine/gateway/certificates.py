"""Certificates of a gateway: load renewed files, and know when each certificate expires."""

import asyncio
import logging
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from clusterlink_engine.security.renewal import CertificateFiles, Loaded
from clusterlink_engine.security.validity import Expiry

log = logging.getLogger(__name__)

_LOOK_SECONDS = 0.5

# A file that ends after one of its certificates looks complete, so it must also stay the same for this time.
_SETTLE_SECONDS = 0.5


class Renewals:
    """All certificate files of a gateway process. A renewal affects only new connections."""

    def __init__(self) -> None:
        self._watched: list[tuple[CertificateFiles, Callable[[], Any], Callable[[Any], None]]] = []

    def watch(self, files: CertificateFiles, load: Callable[[], Loaded], use: Callable[[Loaded], None]) -> None:
        """After each complete renewal, call `load` in a thread, and `use` with its result. `load` may raise ValueError."""
        self._watched.append((files, load, use))

    def expiries(self) -> list[Expiry]:
        """Return the certificates that are in use."""
        return [expiry for files, _, _ in self._watched for expiry in files.expiries]

    async def run(self) -> None:
        """Look at the files until cancelled."""
        while True:
            await asyncio.sleep(_LOOK_SECONDS)
            for files, load, use in self._watched:
                try:
                    loaded = await asyncio.to_thread(files.renew, partial(_settled, load))
                except (ValueError, OSError) as error:
                    log.warning(
                        "cannot load the new certificates for %s, so the previous ones stay: %s", files.use, error
                    )
                    continue
                if loaded is not None:
                    use(loaded)
                    log.info("loaded new certificates for %s", files.use)


def _settled(load: Callable[[], Loaded]) -> Loaded:
    """Return the result of `load` after a wait. `CertificateFiles.renew` drops it if a file has changed meanwhile."""
    loaded = load()
    time.sleep(_SETTLE_SECONDS)
    return loaded
