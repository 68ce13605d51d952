"""Admission of callers, for gRPC and HTTP alike."""

import logging
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager

from clusterlink_engine.api import audit
from clusterlink_engine.api.access import Access, Caller, Slots, Unread, authorize, is_command, is_of_gateway, role_for
from clusterlink_engine.base.errors import PermissionDeniedError, TooManyCallsError
from clusterlink_engine.base.rates import Rates
from clusterlink_engine.events.journal import Add
from clusterlink_engine.model.route_rules import MAX_GATEWAYS
from clusterlink_engine.settings import Api, Role

log = logging.getLogger(__name__)


# Refused commands of one caller per second that the history has in detail.
_DETAILED_REFUSALS = 5

# Maximum size of responses that clients have not received yet, in total and for one caller. A list of
# 10,000 mirror topics has up to 10 MB.
_MAX_UNREAD_BYTES, _MAX_UNREAD_BYTES_OF_ONE = 64 * 1024 * 1024, 32 * 1024 * 1024

# Gateways always have calls that wait, and many share a token. With limits of their own, they and users cannot
# lock each other out during a switchover.
_GATEWAY_CALLS, _GATEWAY_CALLS_PER_SECOND = 16 * MAX_GATEWAYS, 40 * MAX_GATEWAYS


class Gate:
    """Admits callers: authentication, authorization and limits of the API."""

    def __init__(self, api: Api, clock: Callable[[], float], add_event: Add) -> None:
        """Configure the limits from the settings of the API.

        Args:
            api: Settings of the API.
            clock: Returns seconds.
            add_event: Takes the events of refused commands.
        """
        self._add_event = add_event
        self._access = Access(api)
        self._rates = Rates(api.max_calls_per_second, clock)
        self._slots = Slots(api.max_concurrent_calls, max(api.max_concurrent_calls // 2, 1))
        self._gateway_rates = Rates(_GATEWAY_CALLS_PER_SECOND, clock)
        self._gateway_slots = Slots(2 * _GATEWAY_CALLS, _GATEWAY_CALLS)
        self._unread = Unread(_MAX_UNREAD_BYTES, _MAX_UNREAD_BYTES_OF_ONE)
        self._refusals = Rates(_DETAILED_REFUSALS, clock)
        self.is_open = self._access.is_open

    def identify(
        self,
        authorization: str | None,
        names: Iterable[str],
        host: str,
        *,
        allows_basic: bool = False,
        method: str = "",
    ) -> Caller:
        """Return the caller of a request, and count the call.

        Args:
            authorization: See `Access.identify`.
            names: Names in the client's certificate.
            host: Address of the client.
            allows_basic: See `Access.identify`.
            method: Full name of the method, if it is known already.

        Raises:
            UnauthenticatedError: The caller is unknown.
            TooManyCallsError: The caller calls too often.
        """
        caller = self._access.identify(authorization, names, host, allows_basic=allows_basic)
        audit.admit(caller.name)
        (self._gateway_rates if _is_gateway(caller, method) else self._rates).acquire(caller.name)
        return caller

    def slot(self, caller: Caller, method: str = "") -> AbstractContextManager[None]:
        """Return a context that occupies a slot of the caller. See `Slots.occupy`."""
        return (self._gateway_slots if _is_gateway(caller, method) else self._slots).occupy(caller.name)

    def unread(self, caller: Caller, size: int) -> AbstractContextManager[None]:
        """Return a context that counts a response while it is sent. See `Unread.reserve`."""
        return self._unread.reserve(caller.name, size)

    def authorize(self, caller: Caller, method: str, request: object) -> None:
        """Check that the role of the caller allows a request, and log changes with the caller's name.

        Args:
            caller: Caller from `identify`.
            method: Full name of the method.
            request: Request of the method.

        Raises:
            PermissionDeniedError: The role is not sufficient.
        """
        needed = role_for(method, request)
        try:
            authorize(caller, method, needed, request)
        except PermissionDeniedError as error:
            audit.refused(self._add_event, method, request, error, in_detail=self._may_fill_history(caller))
            raise
        if is_command(method, request) and not self.is_open:
            log.info("%s by %s", method, caller.name)

    def _may_fill_history(self, caller: Caller) -> bool:
        try:
            self._refusals.acquire(caller.name)
        except TooManyCallsError:
            return False
        return True


def _is_gateway(caller: Caller, method: str) -> bool:
    return is_of_gateway(method) and caller.role.includes(Role.GATEWAY)
