"""Wait for the local cluster when the engine starts: until it responds, and grants the permissions of the engine."""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable
from typing import TypeVar

from clusterlink_engine.base.errors import (
    BrokerRefusedError,
    ClusterlinkError,
    Side,
    UnsupportedClusterError,
    is_retriable,
    lacks_permission,
)
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.checks.grants import Grantee
from clusterlink_engine.checks.permissions import RIGHTS, Feature
from clusterlink_engine.settings import Settings
from clusterlink_engine.wire.error_codes import Code

log = logging.getLogger(__name__)

# Seconds to wait for a cluster that does not respond. After that the process ends, and a supervisor restarts it.
_SILENT_SECONDS = 60.0

# Features without which no engine process can start.
_NEEDED = (Feature.STATE, Feature.WORK, Feature.TRANSACTIONS)

Result = TypeVar("Result")


class StartRetries:
    """Repeats the first steps of an engine process while the local cluster does not permit them.

    Attributes:
        error: Why the last attempt has failed.
        has_failed: Set at the first such failure.
    """

    def __init__(self, settings: Settings, *, gives_up: bool = True) -> None:
        """Prepare the advice. A process that has run before does not give up, because its settings are right."""
        self._timeout = _SILENT_SECONDS if gives_up else math.inf
        self.error, self.has_failed = "", asyncio.Event()
        grantee = Grantee.of(settings.local_cluster.bootstrap_servers, settings.local_cluster)
        rights = [right for right in RIGHTS if right.side is Side.LOCAL and right.feature in _NEEDED]
        self._commands = [grantee.command(right, [settings.state.topic]) for right in rights]

    async def repeat(self, attempt: Callable[[], Awaitable[Result]]) -> Result:
        """Return the result of an attempt. Repeat it while the cluster does not respond, or a permission is missing.

        Raises:
            ClusterlinkError: The cluster was unavailable for a minute, or a retry cannot solve the
                problem.
        """
        backoff, clock = Delays(0.1, 2.0), asyncio.get_running_loop().time
        deadline = clock() + self._timeout
        logged = ""
        while True:
            try:
                return await attempt()
            except UnsupportedClusterError:
                raise  # An upgrade of the brokers takes longer than this wait.
            except ClusterlinkError as error:
                self.error = str(error)
                self.has_failed.set()
                if lacks_permission(error):
                    if str(error) != logged:
                        self.tell(error)
                    logged = str(error)
                    deadline = clock() + self._timeout
                elif not (is_retriable(error) or _lacks_brokers(error)) or clock() > deadline:
                    raise
                else:
                    log.warning("waiting for the local cluster: %s", error)
            await backoff.wait()

    def tell(self, error: ClusterlinkError) -> None:
        """Log which permission is missing, and how to grant all that are needed."""
        log.error(
            "a permission on the local cluster is missing, so this process waits until it is granted: %s These commands grant "
            "all permissions that an engine needs to start:\n%s",
            error,
            "\n".join(self._commands),
        )


def _lacks_brokers(error: ClusterlinkError) -> bool:
    """Return whether a topic needs more brokers than are registered, as while a cluster starts."""
    return isinstance(error, BrokerRefusedError) and error.code == Code.INVALID_REPLICATION_FACTOR
