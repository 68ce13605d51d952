"""One transaction of a librdkafka producer, with a result that is certain or reported as unknown."""

import logging
from collections.abc import Callable, Mapping

from confluent_kafka import KafkaError as LibraryError
from confluent_kafka import KafkaException, Producer

from clusterlink_engine.base.errors import StateUnavailableError

log = logging.getLogger(__name__)

TRANSACTION_SECONDS = 30.0
_ATTEMPTS = 5

_MISSING_PERMISSION = frozenset(
    {
        LibraryError.TOPIC_AUTHORIZATION_FAILED,
        LibraryError.GROUP_AUTHORIZATION_FAILED,
        LibraryError.CLUSTER_AUTHORIZATION_FAILED,
        LibraryError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    }
)


class TransactionFailedError(StateUnavailableError):
    """A transaction was not committed, as far as is known.

    Attributes:
        is_aborted: Whether it is certainly aborted. If not, the producer is unusable, and the next producer
            with the same transactional id ends the transaction.
        may_be_stored: Whether it may have been committed after all.
    """

    def __init__(self, cause: KafkaException, *, is_aborted: bool, may_be_stored: bool) -> None:
        super().__init__(f"Cannot write the state: {cause.args[0].str()}.")
        self.lacks_permission = is_missing_permission(cause.args[0])
        self.is_aborted = is_aborted
        self.may_be_stored = may_be_stored


class RecordTooLargeError(TransactionFailedError):
    """A record is larger than the state topic accepts. Without it, the other records can be stored."""


def is_missing_permission(error: LibraryError) -> bool:
    """Return whether a broker rejected a request because of a missing permission."""
    return error.code() in _MISSING_PERMISSION


def write(producer: Producer, topic: str, values: Mapping[str, bytes | None], is_gone: Callable[[], bool]) -> None:
    """Write values by key in one transaction.

    Args:
        producer: Producer with a transactional id, ready for a new transaction.
        topic: Name of the topic.
        values: Values by key. None deletes.
        is_gone: Returns whether the topic is known to be deleted, so that waiting is useless.

    Raises:
        RecordTooLargeError: Nothing is stored, because of one value.
        TransactionFailedError: See its attributes.
    """
    try:
        _deliver(producer, topic, values)
    except KafkaException as error:
        is_too_large = error.args[0].code() == LibraryError.MSG_SIZE_TOO_LARGE
        kind = RecordTooLargeError if is_too_large else TransactionFailedError
        raise kind(error, is_aborted=_abort(producer), may_be_stored=False) from error
    try:
        _commit(producer, is_gone)
    except KafkaException as error:
        is_aborted = _abort(producer)
        raise TransactionFailedError(error, is_aborted=is_aborted, may_be_stored=not is_aborted) from error


def _deliver(producer: Producer, topic: str, values: Mapping[str, bytes | None]) -> None:
    """Begin a transaction, and wait until the broker has all values. Without a commit none of them is stored."""
    failures: list[LibraryError] = []

    def delivered(error: LibraryError | None, _: object) -> None:
        if error is not None:
            failures.append(error)

    producer.begin_transaction()
    for key, value in values.items():
        producer.produce(topic, key=key.encode(), value=value, on_delivery=delivered)
    if producer.flush(TRANSACTION_SECONDS):
        raise KafkaException(LibraryError(LibraryError._TIMED_OUT))  # noqa: SLF001 - the library's public constant
    if failures and failures[0].code() == LibraryError._PURGE_QUEUE:  # noqa: SLF001 - the library's public constant
        producer.begin_transaction()  # Raises the error because of which the library has dropped the records.
    if failures:
        raise KafkaException(failures[0])


def _commit(producer: Producer, is_gone: Callable[[], bool]) -> None:
    """Commit the transaction. If the response is late, ask again, because the result must be known."""
    for attempt in range(_ATTEMPTS):
        try:
            producer.commit_transaction(TRANSACTION_SECONDS)
        except KafkaException as error:
            if not error.args[0].retriable() or attempt == _ATTEMPTS - 1 or is_gone():
                raise
        else:
            return


def _abort(producer: Producer) -> bool:
    """Abort the transaction, and return whether that succeeded."""
    try:
        producer.abort_transaction(TRANSACTION_SECONDS)
    except KafkaException as error:
        log.info("cannot abort a transaction of the state: %s", error.args[0].str())
        return False
    return True
