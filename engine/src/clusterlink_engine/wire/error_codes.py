"""Kafka's error codes: their names, and how the engine handles them."""

from collections.abc import Mapping
from enum import IntEnum

from kafka import errors as kafka_errors

from clusterlink_engine.base.errors import BrokerRefusedError, Side
from clusterlink_engine.core.events import AppendError

# Not a `Code`, because programs know it by the library's name for it.
UNKNOWN_SERVER_ERROR = -1


class Code(IntEnum):
    """Error codes of the Kafka protocol that the engine handles individually."""

    NONE = 0
    OFFSET_OUT_OF_RANGE = 1
    CORRUPT_MESSAGE = 2
    UNKNOWN_TOPIC_OR_PARTITION = 3
    LEADER_NOT_AVAILABLE = 5
    NOT_LEADER_OR_FOLLOWER = 6
    REQUEST_TIMED_OUT = 7
    MESSAGE_TOO_LARGE = 10
    RECORD_LIST_TOO_LARGE = 18
    NETWORK_EXCEPTION = 13
    OFFSET_METADATA_TOO_LARGE = 12
    COORDINATOR_LOAD_IN_PROGRESS = 14
    COORDINATOR_NOT_AVAILABLE = 15
    NOT_COORDINATOR = 16
    NOT_ENOUGH_REPLICAS_AFTER_APPEND = 20
    INVALID_REQUIRED_ACKS = 21
    ILLEGAL_GENERATION = 22
    UNKNOWN_MEMBER_ID = 25
    REBALANCE_IN_PROGRESS = 27
    TOPIC_AUTHORIZATION_FAILED = 29
    GROUP_AUTHORIZATION_FAILED = 30
    CLUSTER_AUTHORIZATION_FAILED = 31
    INVALID_TIMESTAMP = 32
    INVALID_TOPIC_EXCEPTION = 17
    UNSUPPORTED_VERSION = 35
    TOPIC_ALREADY_EXISTS = 36
    INVALID_PARTITIONS = 37
    INVALID_REPLICATION_FACTOR = 38
    INVALID_CONFIG = 40
    NOT_CONTROLLER = 41
    INVALID_REQUEST = 42
    POLICY_VIOLATION = 44
    OUT_OF_ORDER_SEQUENCE_NUMBER = 45
    DUPLICATE_SEQUENCE_NUMBER = 46
    INVALID_PRODUCER_EPOCH = 47
    INVALID_TXN_STATE = 48
    INVALID_PRODUCER_ID_MAPPING = 49
    CONCURRENT_TRANSACTIONS = 51
    TRANSACTION_COORDINATOR_FENCED = 52
    TRANSACTIONAL_ID_AUTHORIZATION_FAILED = 53
    SECURITY_DISABLED = 54
    KAFKA_STORAGE_ERROR = 56
    UNKNOWN_PRODUCER_ID = 59
    NON_EMPTY_GROUP = 68
    GROUP_ID_NOT_FOUND = 69
    FETCH_SESSION_ID_NOT_FOUND = 70
    INVALID_FETCH_SESSION_EPOCH = 71
    FENCED_LEADER_EPOCH = 74
    PRODUCER_FENCED = 90
    UNKNOWN_LEADER_EPOCH = 75
    UNSUPPORTED_COMPRESSION_TYPE = 76
    OFFSET_NOT_AVAILABLE = 78
    MEMBER_ID_REQUIRED = 79
    INVALID_RECORD = 87
    UNSTABLE_OFFSET_COMMIT = 88
    UNKNOWN_TOPIC_ID = 100
    INCONSISTENT_TOPIC_ID = 103
    TRANSACTIONAL_ID_NOT_FOUND = 105
    FETCH_SESSION_TOPIC_ID_ERROR = 106
    FENCED_MEMBER_EPOCH = 110
    TRANSACTION_ABORTABLE = 120


_NAMES = {int(code): code.name for code in Code}

_TIMESTAMPS = (
    "message.timestamp.type",
    "message.timestamp.before.max.ms",
    "message.timestamp.after.max.ms",
    "message.timestamp.difference.max.ms",
)

# Error codes with which a broker rejects a batch permanently, and the topic settings that can be
# the cause. The batch itself is intact, because its checksum was verified. INVALID_RECORD: a
# compacted topic accepts no record without a key, and a compressed record can be too large.
_REFUSED: Mapping[int, tuple[str, ...]] = {
    Code.MESSAGE_TOO_LARGE: ("max.message.bytes",),
    Code.RECORD_LIST_TOO_LARGE: ("segment.bytes",),
    Code.INVALID_TIMESTAMP: _TIMESTAMPS,
    Code.UNSUPPORTED_COMPRESSION_TYPE: (),
    Code.INVALID_RECORD: ("cleanup.policy", "max.decompressed.message.bytes", *_TIMESTAMPS),
}
_OUT_OF_SEQUENCE = frozenset({Code.OUT_OF_ORDER_SEQUENCE_NUMBER, Code.UNKNOWN_PRODUCER_ID})

# The leader has written the batch, but perhaps not enough replicas have. UNKNOWN_SERVER_ERROR (-1)
# proves nothing.
_IN_DOUBT = frozenset({-1, Code.REQUEST_TIMED_OUT, Code.NOT_ENOUGH_REPLICAS_AFTER_APPEND, Code.KAFKA_STORAGE_ERROR})


# Leaders or topic ids must be refreshed.
_MOVED = frozenset(
    {
        Code.UNKNOWN_TOPIC_OR_PARTITION,
        Code.LEADER_NOT_AVAILABLE,
        Code.NOT_LEADER_OR_FOLLOWER,
        Code.KAFKA_STORAGE_ERROR,
        Code.FENCED_LEADER_EPOCH,
        Code.UNKNOWN_LEADER_EPOCH,
        Code.UNKNOWN_TOPIC_ID,
        Code.INCONSISTENT_TOPIC_ID,
    }
)


# A value, or a combination of values, is not allowed. A policy plugin that raises an unexpected
# exception causes UNKNOWN_SERVER_ERROR (-1).
_ABOUT_SETTINGS = frozenset({-1, Code.INVALID_CONFIG, Code.INVALID_REQUEST, Code.POLICY_VIOLATION})


def is_about_settings(code: int) -> bool:
    """Return whether a cluster rejected the values of settings, so that it may accept others of the same request."""
    return code in _ABOUT_SETTINGS


def is_moved(code: int) -> bool:
    """Return whether an error code means that the known leaders or topic ids are out of date."""
    return code in _MOVED


def append_error(code: int) -> AppendError:
    """Return what an error code in a Produce response means for the batch."""
    if code in _REFUSED:
        return AppendError.REFUSED
    if code in _OUT_OF_SEQUENCE:
        return AppendError.OUT_OF_SEQUENCE
    if code == Code.INVALID_PRODUCER_EPOCH:
        return AppendError.STALE_EPOCH
    return AppendError.IN_DOUBT if code in _IN_DOUBT else AppendError.NOT_NOW


def settings_behind(code: int) -> tuple[str, ...]:
    """Return the topic settings that can be the reason for rejecting a batch with this code."""
    return _REFUSED.get(code, ())


def name_of(code: int) -> str:
    """Return Kafka's name of an error code, for example `NOT_LEADER_OR_FOLLOWER`."""
    if code in _NAMES:  # Some names in the library are outdated.
        return _NAMES[code]
    name = str(kafka_errors.for_code(code).message)
    return f"{name} ({code})" if name == "UNKNOWN" else name


def broker_error(code: int, what: str, side: Side, detail: str | None = None) -> BrokerRefusedError:
    """Create the error for an error code of a broker. `what` is the failed action, for example "Creating the topic"."""
    kind = kafka_errors.for_code(code)
    name = name_of(code)
    text = f"{what} was rejected by the {side} cluster: {name}" + (f" ({detail})" if detail else "") + "."
    return BrokerRefusedError(text, side=side, code=code, name=name, retriable=bool(kind.retriable))
