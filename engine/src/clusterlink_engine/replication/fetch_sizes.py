"""Choose the number of bytes that a fetch requests. It grows with the round-trip time to the broker.

Only one fetch is in flight at a time. So the connection is idle for one round trip between two
responses. If the round trip is long, larger responses reduce the share of this idle time. For example,
with a round trip of 50 ms, responses of 5 MB allow at most 100 MB/s, and responses of 50 MB allow ten
times as much. On short round trips the responses stay small, because data that does not fit into the
processor's cache is processed more slowly.

A response must also arrive within the timeout of its request. So the size is reduced after a timeout, and
grows again while responses arrive quickly. Otherwise a slow network would transfer the beginning of the same
response forever.

The size of a response is divided among the partitions that have a backlog. A broker fills a response
in the order of the partitions, so otherwise the first two partitions could take all of it. It is
better to have records of many partitions, because a produce request contains one batch of each
partition, and is more efficient with more batches.
"""

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass

from clusterlink_engine.model.properties import value_of

# Maximum bytes of records in a response. With its other fields, the response still fits into a frame
# buffer of 48 MiB. A partition can hold two of them with the default `replication.buffer_bytes`.
MAX_BYTES = 48 * 1024 * 1024 - 64 * 1024

# Minimum size per partition, for any number of partitions. A broker returns at most one batch that is
# larger than the requested size, and truncates the last batch if it does not fit.
_MIN_BYTES = 1024 * 1024

# A timeout cuts the response size to a quarter, but not below `MIN_SLOW_BYTES`. The size doubles after each full
# response that arrives within a quarter of the timeout.
_SLOW_DIVISOR = 4
MIN_SLOW_BYTES = 64 * 1024

# Minimum read-ahead of a partition. Two small responses may contain too few batches to fill the window.
_MIN_READ_AHEAD_BYTES = 16 * 1024 * 1024

# Shorter delays do not count as a long round trip, because a busy machine can cause them.
_SHORTEST_DELAY_SECONDS = 0.01

# The round trip is the shortest delay of this many responses. Single ones are late for other reasons, for
# example because this process was busy.
_DELAYS = 8

# Larger responses are requested if the delay before the first byte takes at least this share of the
# total time.
_DELAY_SHARE = 0.33

# A response is full if it has at least the first share of the requested bytes. The share is below 1,
# because a response ends with a complete batch. The requested size is too large if the response has less
# than the second share.
FULL_SHARE, _NEEDLESS_SHARE = 0.75, 0.25


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchLimits:
    """Sizes and wait time of the fetches of a link.

    `partition_bytes` and `response_bytes` are the initial sizes per partition and per response. If larger
    fetches help, they grow up to `max_partition_bytes` and `max_response_bytes`. A broker delays its
    response until it has `min_bytes`, for at most `max_wait_ms`.
    """

    partition_bytes: int
    response_bytes: int
    min_bytes: int
    max_wait_ms: int
    max_partition_bytes: int = 0
    max_response_bytes: int = 0

    @staticmethod
    def of(config: Mapping[str, str]) -> "FetchLimits":
        """Return the limits for the properties of a link. If a user has set a size, it is the maximum."""
        partition, response = "replica.fetch.max.bytes", "replica.fetch.response.max.bytes"
        return FetchLimits(
            partition_bytes=value_of(config, partition),
            response_bytes=value_of(config, response),
            min_bytes=value_of(config, "replica.fetch.min.bytes"),
            max_wait_ms=value_of(config, "replica.fetch.wait.max.ms"),
            max_partition_bytes=0 if partition in config else MAX_BYTES,
            max_response_bytes=0 if response in config else MAX_BYTES,
        )


class FetchSizes:
    """Current sizes of the fetches from one broker."""

    def __init__(self, limits: FetchLimits, timeout: float = 30.0) -> None:
        """Start with the initial sizes. `timeout` is the timeout of a request in seconds."""
        self._limits = limits
        self._timeout = timeout
        self._factor = 1
        self._delays: deque[float] = deque(maxlen=_DELAYS)
        self._behind = 0
        self._max_partition_bytes = limits.partition_bytes
        self._response_bytes = limits.response_bytes
        self._slow_bytes: int | None = None  # Reduced size of a response after a timeout.

    @property
    def response_bytes(self) -> int:
        """Maximum bytes of a response."""
        return self._response_bytes if self._slow_bytes is None else min(self._slow_bytes, self._response_bytes)

    @property
    def partition_bytes(self) -> int:
        """Maximum bytes of one partition in a response."""
        most = self._max_partition_bytes
        return max(min(most, _MIN_BYTES), min(most, self.response_bytes // max(self._behind, 1)))

    @property
    def read_ahead_bytes(self) -> int:
        """Size of unwritten responses at which a partition is not fetched any further.

        One response is written while the next one is fetched. Reading further ahead would push unwritten
        batches out of the processor's cache.
        """
        return max(2 * self.response_bytes, _MIN_READ_AHEAD_BYTES)

    def share(self, behind: int) -> None:
        """Set the number of partitions with a backlog, which share the next response."""
        self._behind = behind

    def responded(self, sizes: list[int], asked: int, delay: float, transfer: float) -> None:
        """Adapt the sizes to the last response.

        Args:
            sizes: Bytes of records of each partition in the response, without empty partitions.
            asked: Requested bytes of the whole response.
            delay: Seconds from the request to the first byte of the response.
            transfer: Seconds from the first byte to the last byte.
        """
        is_full = sum(sizes) >= FULL_SHARE * asked or max(sizes, default=0) >= FULL_SHARE * self.partition_bytes
        is_needless = bool(sizes) and not is_full and sum(sizes) < _NEEDLESS_SHARE * min(asked, self.partition_bytes)
        if self._slow_bytes is not None and is_full and delay + transfer <= self._timeout / _SLOW_DIVISOR:
            self._slow_bytes = 2 * self._slow_bytes if self._slow_bytes < MAX_BYTES else None
        self._delays.append(delay)
        round_trip = min(self._delays)
        is_far = round_trip >= _SHORTEST_DELAY_SECONDS
        if is_full and is_far and round_trip >= _DELAY_SHARE * (round_trip + transfer):
            if not self._is_at_its_most():
                self._multiply(self._factor * 2)
        elif (is_needless or not is_far) and self._factor > 1:
            self._multiply(self._factor // 2)

    def shrink(self) -> None:
        """Reduce the size of responses, because the last one may have been too large for the network or a quota."""
        self._slow_bytes = max(self.response_bytes // _SLOW_DIVISOR, MIN_SLOW_BYTES)

    def _is_at_its_most(self) -> bool:
        limits = self._limits
        return (
            self._max_partition_bytes >= limits.max_partition_bytes
            and self._response_bytes >= limits.max_response_bytes
        )

    def _multiply(self, factor: int) -> None:
        limits = self._limits
        self._factor = factor
        self._max_partition_bytes = max(
            limits.partition_bytes, min(limits.partition_bytes * factor, limits.max_partition_bytes)
        )
        self._response_bytes = max(
            limits.response_bytes, min(limits.response_bytes * factor, limits.max_response_bytes)
        )
