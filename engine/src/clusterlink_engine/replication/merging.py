"""Decide which batches of a partition are worth merging, and how large a merged batch may be."""

from typing import Final

from clusterlink_engine.core.batch_header import KNOWN_BITS, BatchHeader
from clusterlink_engine.wire.records.batch import CODEC_BITS

MAX_BYTES: Final = 1_000_000
"""Largest merged batch. It fits into the default fetch of a consumer, and into the smallest segment of Kafka 4."""

MAX_RECORDS: Final = 500
"""Most records of a merged batch: the default of max.poll.records. A share consumer gets whole batches, and must process
each within the time of its lock. Any topic can get a share group after a failover."""

MAX_SPAN_MS: Final = 7 * 24 * 3600 * 1000
"""Longest time between the batches in a merged one. Retention deletes whole batches, and some clients read 24 days at most."""

# Size after the mirror's cluster has refused a larger merged batch, for example because its segments are smaller.
_CAUTIOUS_BYTES: Final = 64 * 1024

# Seconds for which a refusal counts. Each retry can cost two refused batches.
RETRY_SECONDS = 600.0

# CPU seconds that a batch costs each replica, and its share of the engine's time, whatever its size.
_BATCH_SECONDS: Final = 200e-6

# CPU seconds of the encoder for an uncompressed byte, by codec, and what its Python form adds for a record.
_BYTE_SECONDS: Final = (5e-9, 20e-9, 5e-9, 5e-9, 10e-9)
_PYTHON_RECORD_SECONDS: Final = 3e-6

# Only the encoder measures the expansion. So an unusually high value must not end the merging for good.
_USUAL_EXPANSION: Final = 3.0
_MAX_EXPANSION: Final = 12.0


class Merging:
    """Merging of the batches of one partition. All times are in seconds, and use the same clock.

    Attributes:
        topic_bytes: `max.message.bytes` of the source topic. Set by the replicator.
        replicas: Number of brokers that append each batch of the mirror. Set by the destination.
        expansion: Factor by which its batches last grew when they were decompressed. Set by the encoder.
    """

    def __init__(self, *, is_wanted: bool, is_compiled: bool = True) -> None:
        self.topic_bytes = MAX_BYTES
        self.replicas = 1
        self.expansion = _USUAL_EXPANSION
        self._is_wanted = is_wanted
        self._record_seconds = 0.0 if is_compiled else _PYTHON_RECORD_SECONDS
        self._reduced_bytes = 0
        self._reduced_until = 0.0

    def max_bytes(self, now: float) -> int:
        """Return the largest size of a merged batch. 0 means that nothing is merged."""
        return self.allowed_bytes(now) if self._is_wanted else 0

    def allowed_bytes(self, now: float) -> int:
        """Return the size up to which a batch may grow when it is encoded."""
        return min(self._reduced_bytes if now < self._reduced_until else MAX_BYTES, self.topic_bytes)

    def plain_bytes(self, batch: BatchHeader) -> int:
        """Return the expected size of a batch without compression."""
        return int(batch.size * self.expansion) if batch.attributes & CODEC_BITS else batch.size

    def is_worthwhile(self, batch: BatchHeader, now: float) -> bool:
        """Return whether encoding a batch of a backlog takes less CPU time than writing it on its own."""
        size = min(self.plain_bytes(batch), int(batch.size * _MAX_EXPANSION))
        if (
            batch.attributes & ~KNOWN_BITS
            or 2 * size > self.max_bytes(now)
            or 2 * batch.records > MAX_RECORDS * batch.batches
        ):
            return False
        seconds = size * _BYTE_SECONDS[batch.attributes & CODEC_BITS] + batch.records * self._record_seconds
        return seconds < _BATCH_SECONDS * self.replicas

    def reduce(self, size: int, now: float) -> None:
        """Merge less or nothing for RETRY_SECONDS, because a merged batch of this size has failed."""
        self._reduced_bytes = _CAUTIOUS_BYTES if min(size, self.max_bytes(now)) > _CAUTIOUS_BYTES else 0
        self._reduced_until = now + RETRY_SECONDS
