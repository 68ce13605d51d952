"""Errors of the engine and the predicate that decides whether a retry makes sense.

`wire`, `admin` and `state` translate the errors of libraries and brokers once, where the call is
made, and chain the cause. Only `api` turns them into gRPC statuses. Messages are written for
people: they say what happened and what to do next.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import Self

from clusterlink_engine.base.printable import command_line, printable
from clusterlink_proto import stray_secrets


class Side(StrEnum):
    """One of the two clusters of a link."""

    LOCAL = "local"
    REMOTE = "remote"


class ClusterlinkError(Exception):
    """Root of all errors that the engine raises on purpose. Control characters in the message are escaped.

    Attributes:
        reason: Stable, machine-readable name, as in `google.rpc.ErrorInfo`.
        metadata: Further details for programs.
        is_pending: Whether the engine carries the change out all the same.
    """

    reason = "INTERNAL"
    is_pending = False

    def __init__(self, message: str, *, metadata: Mapping[str, str] | None = None) -> None:
        super().__init__(printable(stray_secrets.hide(message)))
        self.metadata = dict(metadata or {})

    def again(self) -> Self:
        """Return a copy of this error that can be raised elsewhere or stored.

        The traceback of a raised error refers to all frames that it passed, and so to their local
        variables, for example a fetch response of 64 MiB. A copy has no traceback, so an object that
        stores it does not keep that memory alive.
        """
        copied = type(self).__new__(type(self), *self.args)
        copied.__dict__.update(self.__dict__)
        return copied

    def of_stored_change(self, name: str) -> Self:
        """Return a copy of this error that says that a change still happens, because it looks like a refusal."""
        copied = self.again()
        message = str(self).removesuffix(".")
        copied.args = (
            f'{message}. The change of "{name}" stays in effect: the engine carries it out as soon as it can.',
        )
        copied.is_pending = True
        return copied


class RequestError(ClusterlinkError):
    """The request cannot succeed as it is. A different request may succeed.

    Attributes:
        field: Path of the invalid field, as written in the .proto file. Empty if no single field is
            at fault.
    """

    def __init__(
        self, message: str, *, field: str = "", reason: str = "", metadata: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(message, metadata=metadata)
        self.field = field
        if reason:
            self.reason = reason


class InvalidArgumentError(RequestError):
    """A value is invalid, regardless of the state of the engine."""

    reason = "INVALID_ARGUMENT"


class NotFoundError(RequestError):
    """The requested object does not exist."""

    reason = "NOT_FOUND"


class AlreadyExistsError(RequestError):
    """The name of the new object is already in use."""

    reason = "ALREADY_EXISTS"


class FailedPreconditionError(RequestError):
    """The request is valid, but not in the current state of its object."""

    reason = "FAILED_PRECONDITION"


class LimitExceededError(RequestError):
    """A limit of the engine does not allow another object."""

    reason = "LIMIT_EXCEEDED"


class UnauthenticatedError(RequestError):
    """The caller could not be authenticated."""

    reason = "UNAUTHENTICATED"


class PermissionDeniedError(RequestError):
    """The caller is authenticated, but its role does not allow the request."""

    reason = "PERMISSION_DENIED"


class TooManyCallsError(ClusterlinkError):
    """The engine already handles as many calls as it accepts at a time. A later retry helps."""

    reason = "TOO_MANY_CALLS"


class UnfinishedError(ClusterlinkError):
    """A change of many mirror topics got its response before this one was complete. The engine continues it."""

    reason = "UNFINISHED"
    is_pending = True


class KafkaError(ClusterlinkError):
    """A Kafka cluster, or the connection to it, caused the error.

    Attributes:
        side: Cluster that caused the error.
    """

    def __init__(self, message: str, *, side: Side, metadata: Mapping[str, str] | None = None) -> None:
        super().__init__(message, metadata={"side": side.value, **(metadata or {})})
        self.side = side


class ClusterUnavailableError(KafkaError):
    """A cluster or broker is unreachable, or the connection broke. The request may have been executed."""

    reason = "BOOTSTRAP_TCP_CONNECTION_FAILED_ERROR"


class UnresolvableBootstrapError(ClusterUnavailableError):
    """The name of no bootstrap server could be resolved."""

    reason = "UNRESOLVABLE_BOOTSTRAP_ERROR"


class ClusterTimeoutError(ClusterUnavailableError):
    """No response arrived before the deadline. The request may have been executed.

    Attributes:
        waited: Seconds for which the engine has waited. 0 if that is unknown.
    """

    reason = "TIMEOUT_ERROR"

    def __init__(self, message: str, *, side: Side, waited: float = 0.0) -> None:
        super().__init__(message, side=side)
        self.waited = waited


class BrokerRefusedError(KafkaError):
    """A broker returned an error code.

    Attributes:
        code: Kafka's error code.
        name: Kafka's name of the code.
    """

    reason = "BROKER_REFUSED"

    def __init__(self, message: str, *, side: Side, code: int, name: str, retriable: bool) -> None:
        super().__init__(message, side=side, metadata={"kafka_error": name})
        self.code = code
        self.name = name
        self.retriable = retriable


class AuthenticationFailedError(KafkaError):
    """A broker rejected the credentials. A retry helps only after the credentials were changed."""

    reason = "AUTHENTICATION_ERROR"


class TokenMissingError(AuthenticationFailedError):
    """No token is available for authentication.

    Attributes:
        is_passing: Whether the token endpoint is only temporarily unavailable.
    """

    def __init__(self, message: str, *, side: Side, is_passing: bool) -> None:
        super().__init__(message, side=side)
        self.is_passing = is_passing


class CertificateRefusedError(AuthenticationFailedError):
    """One side rejected the certificate of the other, or the certificate is unusable."""


class WrongClusterError(KafkaError):
    """The bootstrap servers belong to a different cluster than expected."""

    reason = "WRONG_CLUSTER"

    def __init__(self, message: str, *, side: Side, found: str = "") -> None:
        super().__init__(message, side=side)
        self._found = found

    def with_advice(self, link: str, servers: Sequence[str]) -> str:
        """Return the message, and how a link continues with a remote cluster that was built again at `servers`."""
        if not self._found:
            return str(self)
        failover = command_line("mirror failover", link=link, all=True)
        update = command_line(
            "link update", [link], remote_bootstrap_server=",".join(servers), remote_cluster=printable(self._found)
        )
        return (
            f"{self} If that cluster was lost and built again, fail over what is still mirrored (`{failover}`), and "
            f"confirm its new id with `{update}`."
        )


class SameClusterError(WrongClusterError):
    """The bootstrap servers of a link without a prefix belong to the local cluster."""

    reason = "SAME_CLUSTER"


class ProtocolViolationError(KafkaError):
    """A broker sent malformed data. The connection is closed, and none of the data is used."""

    reason = "PROTOCOL_VIOLATION"


class UnsupportedClusterError(ProtocolViolationError):
    """A cluster does not offer the requests that the engine needs, or not in a version that the engine knows."""

    reason = "UNSUPPORTED_CLUSTER"


class StateError(ClusterlinkError):
    """The state topic cannot be read or written."""

    reason = "STATE_UNAVAILABLE"


class StateUnavailableError(StateError):
    """The state topic cannot be used for a reason that may end, so a retry may help.

    Attributes:
        lacks_permission: Whether the reason is a missing permission.
    """

    lacks_permission = False


class StateFencedError(StateError):
    """Another engine process has taken over this state, so this process stops writing and joins again."""

    reason = "TAKEN_OVER"


class NotLeadingError(ClusterlinkError):
    """Another engine process is the leader, or there is no leader at the moment. A retry helps."""

    reason = "NO_LEADER"


class CutOffError(ClusterlinkError):
    """The leader gives up the lead, because another process reaches more of the remote clusters."""

    reason = "CUT_OFF"


class StateTooNewError(StateError):
    """The state contains records of a newer engine version, which this version must not change."""

    reason = "STATE_TOO_NEW"


def lacks_permission(error: BaseException) -> bool:
    """Return whether a cluster has rejected an action because of a missing permission."""
    if isinstance(error, StateUnavailableError):
        return error.lacks_permission
    return isinstance(error, BrokerRefusedError) and error.name.endswith("AUTHORIZATION_FAILED")


def is_retriable(error: BaseException) -> bool:
    """Return whether a later retry of the same action may succeed without intervention.

    This is the only retry predicate of the engine:

    * An unreachable cluster: yes, because it may come back.
    * A truncated or malformed response: yes, on a new connection. A proxy or a restart can cause
      one.
    * A missing token: yes if the token endpoint is unavailable, no if it rejects the request.
    * An error code of a broker: as Kafka classifies the code.
    * No leader at the moment, or too many concurrent calls: yes.
    * The state topic: yes for a temporary fault. No if it is fenced or too new, because another
      engine owns the state.
    * An invalid request, or a bug: no.
    """
    if isinstance(error, BrokerRefusedError):
        return error.retriable
    if isinstance(error, TokenMissingError):
        return error.is_passing
    return isinstance(
        error,
        ClusterUnavailableError | ProtocolViolationError | StateUnavailableError | NotLeadingError | TooManyCallsError,
    )


class GroupsActiveError(FailedPreconditionError):
    """Consumer groups have members on a topic that is to become a mirror."""

    def __init__(self, message: str, groups: Sequence[str]) -> None:
        super().__init__(message, field="name", reason="CONSUMER_GROUP_IN_USE_ERROR")
        self.groups = groups
