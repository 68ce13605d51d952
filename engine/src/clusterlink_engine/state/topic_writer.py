"""Writes to the state topic, with the transactional producer that only one process can have.

The Kafka library blocks, so these functions run in a thread.
"""

import itertools
import logging
import threading
from collections.abc import Callable, Mapping
from time import monotonic
from typing import Any

from confluent_kafka import KafkaError as LibraryError
from confluent_kafka import KafkaException, Producer

from clusterlink_engine.base.errors import StateError, StateFencedError, StateTooNewError, StateUnavailableError
from clusterlink_engine.base.printable import counted
from clusterlink_engine.model.migrations import STATE_FORMAT
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.settings import LocalCluster
from clusterlink_engine.state import transaction
from clusterlink_engine.state.keyring import HOW_TO_MAKE_ONE, Keyring
from clusterlink_engine.state.records import CLAIM_KEY, Claim, encode, format_of, key_ids
from clusterlink_engine.state.topic_reader import (
    CLIENT_ID,
    SOCKET_TIMEOUTS,
    Values,
    connection_settings,
    last_claim,
    library_log,
    taken_over,
    unavailable,
)
from clusterlink_engine.state.transaction import TRANSACTION_SECONDS, RecordTooLargeError, TransactionFailedError

log = logging.getLogger(__name__)

# The topic exists before it is written to. If brokers do not know it for this time, it was deleted,
# and a write need not wait.
_UNKNOWN_MS = 3_000
_ATTEMPTS = 5

# By default, a broker that hangs would hold a write for the whole time of the transaction.
_SHORT_TIMEOUTS = {**SOCKET_TIMEOUTS, "message.timeout.ms": 5_000}

# If so many attempts have failed, the cluster may be slow instead. Then the default applies for some time.
_SHORT_ATTEMPTS, _PATIENT_SECONDS = 3, 600.0

_MAX_BYTES = 32 * 1024 * 1024  # Maximum size of a record before its compression.
_REWRITTEN_TOGETHER = 1_000  # A transaction with a whole large state could exceed its time limit.
_UNKNOWN_RESULT_SECONDS = 0.5  # Pause before a transaction with an unknown result is repeated.


class _ReplacedError(StateUnavailableError):
    """The state topic was deleted and re-created, so it lacks the claim of this process."""


class TopicWriter:
    """Producer of the state topic, used by one thread.

    Attributes:
        is_gone: Event that is set while the topic does not exist. A current write is not retried then.
    """

    def __init__(
        self, cluster: LocalCluster, topic: str, may_claim: Callable[[], bool], closing: threading.Event
    ) -> None:
        """Configure the producer. Nothing is contacted before `claim`.

        Args:
            cluster: Cluster that has the topic.
            topic: Name of the topic.
            may_claim: See StateTopic.
            closing: Event that ends the repetition of a write.
        """
        self.is_gone = threading.Event()
        self._cluster = cluster
        self._topic = topic
        self._may_claim = may_claim
        self._closing = closing
        self._settings: dict[str, Any] = {}  # Settings of the producer. Empty until the topic is claimed.
        self._producer: Producer | None = None
        self._claim: Claim | None = None
        self._keyring = Keyring()
        self._patient_since = 0.0

    def claim(self, claim: Claim, keyring: Keyring, timeout: float) -> None:
        """Fence all earlier processes, and write the claim. From now on secrets are encrypted with the keyring.

        Raises:
            StateError: The topic could not be claimed within `timeout` seconds.
        """
        self._claim, self._keyring = claim, keyring
        settings = connection_settings(self._cluster, {}) or {}
        try:
            self._init_producer(settings, timeout)
        except KafkaException as error:
            raise unavailable(f'Cannot claim the state topic "{self._topic}"', error.args[0]) from error
        self.write({CLAIM_KEY: claim})
        self._settings = settings

    def recreate(self, records: Mapping[str, Stored | None]) -> None:
        """Write the claim and all records into the topic that replaced the deleted one. See StateTopic."""
        self._claim_again(connection_settings(self._cluster, self._settings) or self._settings)
        self.write({CLAIM_KEY: self._claim, **records})

    def close(self) -> None:
        """Drop the producer, with its threads and connections."""
        self._producer, self._settings = None, {}

    def rewrite(self, values: Values, records: Mapping[str, Stored]) -> None:
        """Write the records again that have another format, or whose secrets the first key has not encrypted.

        Each record names its own format and keys. So if this process dies meanwhile, the next one writes the rest.

        Args:
            values: Encoded records by key, as they were read.
            records: The same records, decoded.
        """
        to_migrate = [key for key, data in values.items() if format_of(data) != STATE_FORMAT]
        to_encrypt = self._to_encrypt(values)
        keys = sorted({*to_migrate, *to_encrypt})
        for first in range(0, len(keys), _REWRITTEN_TOGETHER):
            self.write({key: records[key] for key in keys[first : first + _REWRITTEN_TOGETHER]})
        if to_migrate:
            log.info("migrated %s of the state to version %d", counted(len(to_migrate), "record"), STATE_FORMAT)
        if to_encrypt:
            log.info("encrypted the secrets of %s with the key %s", ", ".join(to_encrypt), self._keyring.current)
        if self._keyring.older:
            log.info("these keys are no longer needed: %s", ", ".join(self._keyring.older))

    def _to_encrypt(self, values: Values) -> list[str]:
        """Return the records whose secrets need the first key. If there is no key, warn of them instead."""
        used = {key: ids for key, data in sorted(values.items()) if (ids := key_ids(key, data))}
        if self._keyring.current:
            return [key for key, ids in used.items() if ids != {self._keyring.current}]
        if used:
            text = "the secrets of %s are stored unencrypted, because there is no key; %s"
            log.warning(text, ", ".join(used), HOW_TO_MAKE_ONE)
        return []

    def write(self, changes: Mapping[str, Stored | None]) -> None:
        """Write changes in one transaction. If its result is unknown, repeat it until the changes are stored.

        Raises:
            StateFencedError: Another process has taken over.
            StateUnavailableError: Nothing was stored.
            StateError: The result is unknown, and repeating is impossible.
        """
        may_be_stored = False
        if self._patient_since and monotonic() - self._patient_since > _PATIENT_SECONDS:
            self._patient_since, self._producer = 0.0, None
        for attempt in itertools.count(1):
            if attempt > _SHORT_ATTEMPTS and self._settings and not self._patient_since:
                self._patient_since, self._producer = monotonic(), None
            try:
                self._try_to_write(changes)
            except _ReplacedError:
                raise
            except StateUnavailableError as error:
                may_be_stored = may_be_stored or (isinstance(error, TransactionFailedError) and error.may_be_stored)
                can_repeat = (self._producer is not None or self._settings) and not self.is_gone.is_set()
                is_useless = attempt == _ATTEMPTS or isinstance(error, RecordTooLargeError)
                if not may_be_stored and (is_useless or not can_repeat):
                    raise
                if may_be_stored and (not can_repeat or self._closing.wait(_UNKNOWN_RESULT_SECONDS)):
                    raise StateError(f"The result of writing the state is unknown: {error}") from error
            else:
                return

    def _try_to_write(self, changes: Mapping[str, Stored | None]) -> None:
        renewed = connection_settings(self._cluster, self._settings)
        if self._settings and (renewed is not None or self._producer is None):
            self._renew(renewed or self._settings)
        if self._producer is None:
            raise StateUnavailableError("The state topic is not open.")
        values = {
            key: encode(key, value, self._keyring) if value is not None else None for key, value in changes.items()
        }
        try:
            transaction.write(self._producer, self._topic, values, self.is_gone.is_set)
        except TransactionFailedError as error:
            if not error.is_aborted:
                # The error does not tell who owns the topic. librdkafka gives a producer up if another process
                # has fenced it, but also after a missing permission, or if the transaction expired during an
                # outage. The next attempt makes a new producer, and reads the last claim to find out.
                self._producer = None
            raise

    # Replacement of the producer.

    def _renew(self, settings: dict[str, Any]) -> None:
        """Replace the producer, because it failed, or because certificates or a password have changed.

        Raises:
            StateFencedError: Another process has claimed the topic.
            StateUnavailableError: It is unknown whether another process has claimed the topic.
        """
        reason = "new credentials" if settings != self._settings else "a new producer, because the former one failed"
        if not self._claim_again(settings):
            self._producer = None
            raise _ReplacedError(f'The state topic "{self._topic}" was deleted and re-created.')
        log.info("writing the state with %s", reason)

    def _claim_again(self, settings: dict[str, Any]) -> bool:
        """Replace the producer, and return whether the topic contains the claim of this process.

        The new producer fences a process that has claimed the topic in the meantime. So nothing is
        written before it is certain that the claim belongs to this process, or that there is none.

        Raises:
            StateFencedError: The claim belongs to another process.
            StateUnavailableError: The owner of the claim is unknown.
        """
        if not self._may_claim():
            raise StateUnavailableError(
                "Cannot write the state before the group coordinator confirms that this process still leads."
            )
        try:
            self._has_claim(settings)  # A new producer must not fence a process whose claim is there already.
            self._init_producer(settings, TRANSACTION_SECONDS)
            has_claim = self._has_claim(settings)
        except (KafkaException, StateError) as error:
            self._producer = None
            if isinstance(error, StateTooNewError | StateFencedError):
                raise
            raise StateUnavailableError(f"Cannot write to the state topic yet: {error}.") from error
        self._settings = settings
        return has_claim

    def _has_claim(self, settings: dict[str, Any]) -> bool:
        """Return whether the topic has the claim of this process. False if it has no claim at all.

        Raises:
            StateFencedError: The last claim belongs to another process.
            StateError: The topic cannot be read.
        """
        last = last_claim(settings, self._topic, TRANSACTION_SECONDS)
        if last is not None and self._claim is not None and last.instance_id != self._claim.instance_id:
            raise taken_over(last)
        return last is not None

    def _init_producer(self, settings: dict[str, Any], timeout: float) -> None:
        self._producer = None  # Creating the new producer may fence the old one, even if it fails.
        producer = Producer(
            {
                **settings,
                "client.id": CLIENT_ID,
                "transactional.id": f"clusterlink-{self._topic}",
                "transaction.timeout.ms": int(TRANSACTION_SECONDS * 1000),
                **({} if self._patient_since else _SHORT_TIMEOUTS),
                "topic.metadata.propagation.max.ms": _UNKNOWN_MS,
                # The backoff from a dead coordinator also delays the connection to the next one, by default for up to 10 s.
                "reconnect.backoff.max.ms": 1000,
                "queue.buffering.max.messages": 0,  # All records must be in one transaction.
                # All ACLs of a link are in one record. Brokers only limit its compressed size, usually to 1 MiB.
                "compression.type": "gzip",
                "message.max.bytes": _MAX_BYTES,
            },
            logger=library_log,
            error_cb=_ignore,
        )
        producer.init_transactions(timeout)
        self._producer = producer


def _ignore(_: LibraryError) -> None:
    """Ignore an error of a producer: its calls raise it, too. Without this callback, it breaks others that it meets."""
