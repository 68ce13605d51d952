"""Reads the state topic, first all of its records and then the claims of later processes.

The Kafka library blocks, so these functions run in threads.
"""

import logging
import threading
import time
from typing import Any

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka import KafkaError as LibraryError

from clusterlink_engine.base.errors import StateError, StateFencedError, StateUnavailableError
from clusterlink_engine.security.librdkafka import changed_settings
from clusterlink_engine.settings import LocalCluster
from clusterlink_engine.state.records import CLAIM_KEY, Claim, decode
from clusterlink_engine.state.transaction import is_missing_permission

CLIENT_ID = "clusterlink-state"

SOCKET_TIMEOUTS = {"socket.timeout.ms": 4_000, "socket.connection.setup.timeout.ms": 4_000}
"""Times after which the library gives up a broker that hangs, and asks the others who has replaced it."""

# The library logs the errors that it also raises, so `observability.logging` silences this logger.
library_log = logging.getLogger("clusterlink_engine.state.librdkafka")

_POLL_SECONDS = 0.2
_LOOK_SECONDS = 5.0  # Interval at which certificate and password files are checked while nothing is written.
# Time that a broker may delay a fetch at the end of the topic. A starting process waits for that
# response, because only the response shows that the end was reached. Later reads are not urgent.
_READING_WAIT_MS = 10
_FOLLOWING_WAIT_MS = 500

Values = dict[str, bytes]


class TopicReader:
    """Consumer of the state topic, used by one thread. Only `start_again` may be called by others.

    Attributes:
        claim_offset: Offset of the claim that the last `read` ended at. -1 before.
    """

    def __init__(self, cluster: LocalCluster, topic: str) -> None:
        self.claim_offset = -1
        self._cluster = cluster
        self._topic = topic
        self._settings: dict[str, Any] = {}
        self._wait_ms = 0
        self._consumer: Consumer | None = None
        self._was_recreated = threading.Event()

    def read(self, values: Values, until_claim_of: str | None, timeout: float) -> None:
        """Read records into `values`, up to the end of the topic, or up to the claim of an instance.

        Raises:
            StateError: The topic could not be read within `timeout` seconds.
        """
        claimed_at = read_records(self._open(_READING_WAIT_MS), self._topic, values, until_claim_of, timeout)
        if until_claim_of is not None:
            self.claim_offset = claimed_at

    def rest(self) -> None:
        """Stop fetching until the next read."""
        if self._consumer is not None:
            self._consumer.unassign()

    def wait_for_successor(self, own: Claim, closing: threading.Event) -> Claim | None:
        """Return the claim of another process as soon as there is one, or None when `closing` is set."""
        look_at = 0.0
        while not closing.is_set():
            if self._was_recreated.is_set():
                self._was_recreated.clear()
                self._read_from_start()
                look_at = 0.0
            if time.monotonic() >= look_at:
                consumer = self._open(_FOLLOWING_WAIT_MS)
                look_at = time.monotonic() + _LOOK_SECONDS
            message = consumer.poll(_POLL_SECONDS)
            if message is None or message.error() is not None:
                continue
            key, data = message.key(), message.value()
            if key != CLAIM_KEY.encode() or data is None:
                continue
            claim = decode(CLAIM_KEY, data)
            if isinstance(claim, Claim) and claim.instance_id != own.instance_id:
                return claim
        return None

    def start_again(self) -> None:
        """Make `wait_for_successor` read the topic from its start, because it was re-created."""
        self._was_recreated.set()

    def close(self) -> None:
        """Close the connections."""
        if self._consumer is not None:
            self._consumer.close()

    def _open(self, wait_ms: int) -> Consumer:
        """Return the consumer. If the connection settings have changed, replace it and continue at the same offset."""
        wanted = connection_settings(self._cluster, self._settings)
        if wanted is None and wait_ms != self._wait_ms:
            wanted = self._settings
        if wanted is not None:
            former, self._settings, self._wait_ms = self._consumer, wanted, wait_ms
            self._consumer = _consumer(wanted, wait_ms)
            if former is not None:
                (position,) = former.position([TopicPartition(self._topic, 0)])
                place = max(position.offset, self.claim_offset + 1)
                self._consumer.assign([TopicPartition(self._topic, 0, place)])
                former.close()
        assert self._consumer is not None  # noqa: S101 - the settings always change the first time
        return self._consumer

    def _read_from_start(self) -> None:
        former = self._consumer
        self._consumer = _consumer(self._settings, self._wait_ms)
        self._consumer.assign([TopicPartition(self._topic, 0, 0)])
        self.claim_offset = -1
        if former is not None:
            former.close()


def connection_settings(cluster: LocalCluster, present: dict[str, Any]) -> dict[str, Any] | None:
    """Return new connection settings, or None if they are unchanged or currently unusable.

    Raises:
        StateError: There are no present settings, and the new ones are invalid.
    """
    try:
        return changed_settings(cluster.bootstrap_servers, cluster, present)
    except ValueError as error:
        if not present:
            raise StateError(f"The credentials for the local cluster are invalid: {error}.") from error
        return None


def last_claim(settings: dict[str, Any], topic: str, timeout: float) -> Claim | None:
    """Return the last claim in the topic, if there is one. It is read with a new connection.

    Raises:
        StateError: The topic could not be read within `timeout` seconds.
    """
    values: Values = {}
    consumer = _consumer(settings, _READING_WAIT_MS)
    try:
        read_records(consumer, topic, values, None, timeout)
    finally:
        consumer.close()
    last = decode(CLAIM_KEY, values[CLAIM_KEY]) if CLAIM_KEY in values else None
    return last if isinstance(last, Claim) else None


def read_records(consumer: Consumer, topic: str, values: Values, until_claim_of: str | None, timeout: float) -> int:
    """Read records into `values`, up to the end of the topic, or up to the claim of an instance.

    Returns:
        The offset of that claim, or -1 at the end of the topic.

    Raises:
        StateError: The topic could not be read within `timeout` seconds.
    """
    if until_claim_of is None:
        consumer.assign([TopicPartition(topic, 0, 0)])  # librdkafka reports the end once for each assignment.
    waited = 0.0
    while waited < timeout:
        message = consumer.poll(_POLL_SECONDS)
        if message is None:
            waited += _POLL_SECONDS
            continue
        error = message.error()
        if error is not None:
            if error.code() == LibraryError._PARTITION_EOF:  # noqa: SLF001 - the library's public constant
                if until_claim_of is None:
                    return -1
                continue
            if error.retriable() or error.code() < 0:
                waited += _POLL_SECONDS
                continue
            raise unavailable(f'Cannot read the state topic "{topic}"', error)
        key, data = (message.key() or b"").decode(), message.value()
        if data is None:
            values.pop(key, None)
            continue
        values[key] = data
        if key == CLAIM_KEY and until_claim_of == _instance_of(data):
            return int(message.offset() or 0)
    raise StateUnavailableError(f'The state topic "{topic}" could not be read to its end within {timeout:g} s.')


def _consumer(settings: dict[str, Any], wait_ms: int) -> Consumer:
    return Consumer(
        {
            **settings,
            **SOCKET_TIMEOUTS,
            "client.id": CLIENT_ID,
            "group.id": "clusterlink-state",  # The library requires a group id, but no offsets are committed.
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "isolation.level": "read_committed",
            "auto.offset.reset": "earliest",
            "fetch.wait.max.ms": wait_ms,
        },
        logger=library_log,
    )


def _instance_of(data: bytes) -> str:
    claim = decode(CLAIM_KEY, data)
    return claim.instance_id if isinstance(claim, Claim) else ""


def unavailable(what: str, error: LibraryError) -> StateUnavailableError:
    """Create the error for a request that the library reports as failed."""
    found = StateUnavailableError(f"{what}: {error.str()}.")
    found.lacks_permission = is_missing_permission(error)
    return found


def taken_over(other: Claim) -> StateFencedError:
    """Create the error that ends the session of a process when another one has claimed the state."""
    return StateFencedError(
        f"Another engine process (pid {other.pid} on {other.host}, version {other.version}) has taken over the "
        "state topic. If the two belong to different engines, give each engine its own state topic."
    )
