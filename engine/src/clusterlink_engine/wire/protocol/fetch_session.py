"""Fetch sessions (KIP-227): the broker remembers the requested partitions, so messages contain only changes.

A request of a session contains new, changed and removed partitions. A response contains the
partitions with records, with an error, or with changed offsets. So idle partitions cost nothing.

Only one request is in flight at a time. Pure: this module tracks the knowledge of the broker, and
creates the next request.
"""

from typing import Generic, NamedTuple, TypeVar

from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.fetch import FetchPartition, Session

# The epoch after the last one is 1, because 0 requests a new session.
_LAST_EPOCH = 2**31 - 1

# Errors for a request of a session that the broker does not have, or has in a different state. Only
# the session is lost.
_LOST = frozenset(
    {
        Code.FETCH_SESSION_ID_NOT_FOUND,
        Code.INVALID_FETCH_SESSION_EPOCH,
        Code.FETCH_SESSION_TOPIC_ID_ERROR,
        Code.INCONSISTENT_TOPIC_ID,
    }
)

Key = tuple[str, int]  # Result of `FetchPartition.key`.
Owner = TypeVar("Owner")


class Ask(NamedTuple, Generic[Owner]):
    """Requested partition, and the owner that receives its records."""

    owner: Owner
    partition: FetchPartition


class FetchRequest(NamedTuple):
    """Content of a request: the session, new or changed partitions, and removed partitions."""

    session: Session
    partitions: list[FetchPartition]
    forgotten: list[FetchPartition]


class FetchSession(Generic[Owner]):
    """Fetch session with one broker over one connection.

    A broker reports the offsets of a partition once, and again when they change. If the owner did
    not use them, the partition must be renewed: the next request removes it, and the one after that
    adds it again.

    If the broker has no room for a session, each request contains all partitions and asks for a
    session.
    """

    def __init__(self, version: int, session_id: int = 0) -> None:
        """Start without a session.

        Args:
            version: Version of the Fetch requests.
            session_id: Id of an earlier session that the broker can discard, or 0.
        """
        self._version = version
        self._id = session_id
        self._epoch = 0
        # Partitions that the owners want, partitions that the broker knows, and keys that may
        # differ between the two.
        self._wanted: dict[Key, Ask[Owner]] = {}
        self._sent: dict[Key, Ask[Owner]] = {}
        self._differing: dict[Key, None] = {}
        self._renewed: set[Key] = set()
        self._first = 0

    @property
    def id(self) -> int:
        """Id of the session, or 0 if there is none."""
        return self._id

    @property
    def wanted(self) -> int:
        """Number of wanted partitions."""
        return len(self._wanted)

    @property
    def sent(self) -> int:
        """Number of partitions that a response can contain."""
        return len(self._sent)

    @property
    def is_behind(self) -> bool:
        """Whether the last request lacks wanted changes, so that the next one should follow soon."""
        return bool(self._differing)

    def want(self, owner: Owner, partition: FetchPartition) -> None:
        """Request a partition from the next request on. This replaces its previous values."""
        key = partition.key(self._version)
        self._wanted[key] = Ask(owner, partition)
        self._differing[key] = None

    def drop(self, owner: Owner, key: Key) -> None:
        """Stop requesting a partition for this owner."""
        wanted = self._wanted.get(key)
        if wanted is not None and wanted.owner is owner:
            del self._wanted[key]
            self._differing[key] = None

    def renew(self, key: Key) -> None:
        """Let the broker report the offsets of a partition again, even if they do not change."""
        if key in self._sent:
            self._renewed.add(key)
            self._differing[key] = None

    def asked(self, key: Key) -> Ask[Owner] | None:
        """Return the request for a partition in the current response, or None if there is none."""
        return self._sent.get(key)

    def request(self) -> FetchRequest:
        """Return the next request. The broker is assumed to know its content from now on."""
        if self._epoch:
            changed, forgotten = self._changes()
            if self._sent:
                return FetchRequest(Session(self._id, self._epoch), changed, forgotten)
            self._epoch = 0  # A broker closes a session without partitions.
        return FetchRequest(Session(self._id, 0), self._all(), [])

    def _changes(self) -> tuple[list[FetchPartition], list[FetchPartition]]:
        changed: list[FetchPartition] = []
        forgotten: list[FetchPartition] = []
        later: dict[Key, None] = {}
        for key in self._differing:
            wanted, sent = self._wanted.get(key), self._sent.get(key)
            if sent is not None and (wanted is None or wanted.owner is not sent.owner or key in self._renewed):
                forgotten.append(sent.partition)
                del self._sent[key]
                if wanted is not None:
                    # A broker processes additions before removals, so the addition must wait for
                    # the next request.
                    later[key] = None
            elif wanted is not None and (sent is None or sent.partition != wanted.partition):
                changed.append(wanted.partition)
                self._sent[key] = wanted
        self._differing = later
        self._renewed.clear()
        return changed, forgotten

    def _all(self) -> list[FetchPartition]:
        """Return all wanted partitions, starting with a different one each time.

        A broker fills its response in the order of the request. In a session, the broker rotates
        them itself.
        """
        self._sent = dict(self._wanted)
        self._differing.clear()
        self._renewed.clear()
        asks = [ask.partition for ask in self._wanted.values()]
        if not asks:
            return asks
        self._first = (self._first + 1) % len(asks)
        return asks[self._first :] + asks[: self._first]

    def responded(self, session_id: int) -> None:
        """Process a response without a top-level error.

        Args:
            session_id: Session id in the response. It is 0 if the broker has no session.
        """
        if session_id and session_id == self._id and self._epoch:
            self._epoch = self._epoch + 1 if self._epoch < _LAST_EPOCH else 1
        else:
            self._id = session_id
            self._epoch = 1 if session_id else 0

    def failed(self, code: int) -> bool:
        """Process a top-level error, and return whether the request only has to be repeated with a new session.

        After any other error, the next request does not name the old session, because its id may be
        the reason for the error.
        """
        if code not in _LOST or not self._epoch:
            self._id = self._epoch = 0
            return False
        self.restart()
        return True

    def restart(self) -> None:
        """Request all partitions again, with a new session that replaces the current one."""
        self._epoch = 0
