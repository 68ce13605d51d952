"""Authentication, authorization and rate limits of the API, without I/O."""

import base64
import hashlib
import hmac
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, NamedTuple

from clusterlink_engine.base.errors import PermissionDeniedError, TooManyCallsError, UnauthenticatedError
from clusterlink_engine.settings import Api, Role, Token
from clusterlink_proto import v1
from clusterlink_proto.operations import messages
from clusterlink_proto.operations.options import DIFFERENCES, OPTIONS
from clusterlink_proto.operations.table import OPERATIONS

_ROLES: Mapping[str, Mapping[str, Role]] = {
    "EngineService": {
        "GetEngine": Role.VIEWER,
        "GetStatus": Role.VIEWER,
        "GetHistory": Role.VIEWER,
        "ListEvents": Role.VIEWER,
        "ListLocalTopics": Role.VIEWER,
    },
    "LinkService": {
        "CreateLink": Role.ADMIN,
        "GetLink": Role.VIEWER,
        "ListLinks": Role.VIEWER,
        "UpdateLink": Role.ADMIN,
        "DeleteLink": Role.ADMIN,
        "PauseLink": Role.OPERATOR,
        "ResumeLink": Role.OPERATOR,
        "CheckLink": Role.VIEWER,
        "CheckNewLink": Role.ADMIN,  # The caller decides where the engine connects to.
        "EstimateCopy": Role.VIEWER,
        "EstimateNewLink": Role.ADMIN,  # As for CheckNewLink.
        "ListConsumerGroups": Role.VIEWER,
        "ListSourceTopics": Role.VIEWER,
        "GetLinkReadiness": Role.VIEWER,
    },
    "MirrorTopicService": {
        "CreateMirrorTopic": Role.ADMIN,
        "GetMirrorTopic": Role.VIEWER,
        "ListMirrorTopics": Role.VIEWER,
        "UpdateMirrorTopic": Role.ADMIN,
        "ClearMirrorTopicWarnings": Role.OPERATOR,
        "ListRecordSets": Role.VIEWER,
        "ReadRecordSet": Role.ADMIN,  # Only admins get the contents of records.
        "MarkRecordSetSaved": Role.ADMIN,
        "DropRecordSets": Role.ADMIN,
        "ChangeMirrorTopics": Role.OPERATOR,
        "VerifyMirrorTopics": Role.OPERATOR,  # It reads all records of both clusters.
        "GetVerification": Role.VIEWER,
        "CancelVerification": Role.OPERATOR,
    },
    "RouteService": {
        "CreateRoute": Role.ADMIN,
        "GetRoute": Role.VIEWER,
        "ListRoutes": Role.VIEWER,
        "UpdateRoute": Role.ADMIN,
        "DeleteRoute": Role.ADMIN,
        "ListRouteClients": Role.VIEWER,
        "Switchover": Role.OPERATOR,
        "CancelSwitchover": Role.OPERATOR,
        "FailoverRoute": Role.OPERATOR,
        "SyncGateway": Role.GATEWAY,
        "ReadRouteEnds": Role.GATEWAY,
        "WatchMirrorEnds": Role.GATEWAY,
    },
    "OperationService": {
        "StartOperation": Role.OPERATOR,
        "WatchOperation": Role.OPERATOR,  # It lets the operation move applications.
        "GetOperation": Role.VIEWER,
        "CancelOperation": Role.OPERATOR,
    },
}

# Minimum role for each method, by the full name of the method.
METHODS: Mapping[str, Role] = {
    f"/clusterlink.v1.{service}/{name}": role for service, names in _ROLES.items() for name, role in names.items()
}

HEALTH_WATCH = "/grpc.health.v1.Health/Watch"

# These methods need no authentication. Reflection is offered only if all callers are on this
# machine.
PUBLIC_METHODS = frozenset(
    {
        "/grpc.health.v1.Health/Check",
        HEALTH_WATCH,
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
    }
)


def hash_of(token: str) -> str:
    """Return the hash of a token, as the settings contain it."""
    return hashlib.sha256(token.encode()).hexdigest()


class Caller(NamedTuple):
    """Authenticated caller, with the name for log and error messages."""

    name: str
    role: Role


class Access:
    """Callers that the settings define."""

    def __init__(self, api: Api) -> None:
        """Load the tokens and certificates. Without any, every caller is an admin."""
        self._tokens = api.tokens
        self._certificates = {
            entry.name: Caller(f'the certificate "{entry.name}"', entry.role) for entry in api.certificates
        }
        self.is_open = not self._tokens and not self._certificates

    def identify(
        self, authorization: str | None, names: Iterable[str], host: str, *, allows_basic: bool = False
    ) -> Caller:
        """Return the caller of a request.

        Args:
            authorization: Value of the `authorization` header, or None. It takes precedence over a
                certificate.
            names: Names in the client's certificate.
            host: Address of the client.
            allows_basic: Whether to accept the scheme Basic, with the name of a token and the token itself.

        Raises:
            UnauthenticatedError: The caller is unknown.
        """
        if self.is_open:
            return Caller(host, Role.ADMIN)
        if authorization is not None:
            scheme, _, value = authorization.partition(" ")
            if allows_basic and scheme.lower() == "basic":
                return self._by_key(value)
            return self._by_token(scheme, value)
        shown = list(names)
        known = [self._certificates[name] for name in shown if name in self._certificates]
        if not known:
            if shown:
                raise UnauthenticatedError(
                    "Authentication failed: the client certificate is not listed in api.certificates."
                )
            raise UnauthenticatedError("Authentication required: send a token or present a client certificate.")
        return max(known, key=lambda caller: list(Role).index(caller.role))

    def _by_token(self, scheme: str, token: str) -> Caller:
        found = self._find(token) if scheme.lower() == "bearer" else None
        if found is None:
            raise UnauthenticatedError("Authentication failed: the token is unknown. Check it against api.tokens.")
        return _caller(found)

    def _by_key(self, encoded: str) -> Caller:
        try:
            key, _, secret = base64.b64decode(encoded, validate=True).decode().partition(":")
        except ValueError:
            key = secret = ""
        found = self._find(secret)
        if found is None or found.name != key:
            raise UnauthenticatedError(
                "Authentication failed: the key must be the name of a token in api.tokens, and the secret that token."
            )
        return _caller(found)

    def _find(self, token: str) -> Token | None:
        hashed, found = hash_of(token), None
        for known in self._tokens:  # Compare all tokens, so that the response time reveals nothing.
            if hmac.compare_digest(hashed, known.sha256):
                found = known
        return found


def _caller(token: Token) -> Caller:
    return Caller(f'the token "{token.name}"', token.role)


def is_command(method: str, request: object) -> bool:
    """Return whether a call changes something. `method` is the full name of the method."""
    is_look = _only_validates(request) or isinstance(request, v1.WatchOperationRequest)
    return METHODS.get(method, Role.ADMIN).includes(Role.OPERATOR) and not is_look


def is_of_gateway(method: str) -> bool:
    """Return whether only gateways call a method. `method` is its full name."""
    return METHODS.get(method) is Role.GATEWAY


def _only_validates(request: object) -> bool:
    """Return whether a call changes nothing, and does not let the caller decide where the engine connects to."""
    return getattr(request, "validate_only", False) and not getattr(request, "contact_remote_cluster", False)


def role_for(method: str, request: object = None) -> Role:
    """Return the minimum role for a call that needs authentication. Unlisted methods need the role admin.

    Args:
        method: Full name of the method.
        request: Request of the method. With `validate_only` it changes nothing, so a viewer can plan.
    """
    if _only_validates(request):
        return Role.VIEWER
    return Role.ADMIN if why_admin(request) else METHODS.get(method, Role.ADMIN)


def why_admin(request: object) -> str:
    """Return the part of a request for an operation that needs the role admin. Empty if there is none."""
    verb = messages.verb_of(request)
    if verb is None and not isinstance(request, v1.StartOperationRequest | v1.ChangeMirrorTopicsRequest):
        return ""
    given = messages.options_in(request)
    reasons = [f"The option `{name}`" for name in given if OPTIONS[name].needs_admin]
    if verb is not None:
        row = OPERATIONS[verb]
        reasons += [f"The action {verb}"] if row.needs_admin else []
        choice = given.get(DIFFERENCES.name)
        reasons += [f"The choice `{choice}`"] if choice in row.admin_differences else []
    if isinstance(request, v1.StartOperationRequest) and request.confirmation.changes_mode:
        reasons.append("The change of the link's mode")
    return next(iter(reasons), "")


def authorize(caller: Caller, method: str, needed: Role, request: object = None) -> None:
    """Check that the role of a caller is sufficient for a call.

    Raises:
        PermissionDeniedError: The role is not sufficient.
    """
    if not caller.role.includes(needed):
        what = (METHODS.get(method) is not needed and why_admin(request)) or method.rpartition("/")[2]
        raise PermissionDeniedError(
            f"{what} needs the role {needed}; {caller.name} has the role {caller.role}.",
            metadata={"needed_role": needed.value, "role": caller.role.value},
        )


def with_role(response: Any, caller: Caller) -> Any:
    """Add the role of the caller to a response that has a place for it. Only the process that got the call knows it."""
    if isinstance(response, v1.Status):
        response.role = caller.role.value
    return response


class Slots:
    """Limits the number of concurrent calls, in total and for each caller."""

    def __init__(self, most: int, max_of_one: int) -> None:
        """Set the limits.

        Args:
            most: Concurrent calls of all callers together.
            max_of_one: Concurrent calls of one caller.
        """
        self._most = most
        self._max_of_one = max_of_one
        self._occupied: Counter[str] = Counter()

    @contextmanager
    def occupy(self, caller: str) -> Iterator[None]:
        """Occupy a slot during a call.

        Raises:
            TooManyCallsError: All slots, or all slots of this caller, are occupied.
        """
        if self._occupied.total() >= self._most:
            raise TooManyCallsError(f"The engine already handles {self._most} calls; try again later.")
        if self._occupied[caller] >= self._max_of_one:
            raise TooManyCallsError(
                f"The engine already handles {self._max_of_one} calls of this caller; try again later."
            )
        self._occupied[caller] += 1
        try:
            yield
        finally:
            self._occupied[caller] -= 1
            if not self._occupied[caller]:
                del self._occupied[caller]


class Unread:
    """Limits the size of responses that clients have not received yet, in total and for each caller."""

    def __init__(self, most: int, max_of_one: int) -> None:
        """Set the limits in bytes. In addition, each caller can always have one response of any size."""
        self._most = most
        self._max_of_one = max_of_one
        self._sizes: Counter[str] = Counter()

    @contextmanager
    def reserve(self, caller: str, size: int) -> Iterator[None]:
        """Count a response until its client has received it.

        Raises:
            TooManyCallsError: There is no room for the response.
        """
        own = self._sizes[caller]
        if own and (own + size > self._max_of_one or self._sizes.total() + size > self._most):
            raise TooManyCallsError(
                f"This caller has not received {own:,} bytes of earlier responses yet; receive them first."
            )
        self._sizes[caller] += size
        try:
            yield
        finally:
            self._sizes[caller] -= size
            if not self._sizes[caller]:
                del self._sizes[caller]


def names_of(certificate: Mapping[str, Iterable[bytes]]) -> Iterator[str]:
    """Return the common name and the alternative names of a client certificate, as gRPC reports them."""
    for key in ("x509_common_name", "x509_subject_alternative_name"):
        for name in certificate.get(key, ()):
            yield name.decode(errors="replace")
