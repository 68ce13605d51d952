"""Limit the memory of fetched frames, and share it among partitions and brokers.

A frame stays in memory until all of its batches are acknowledged. So a waiting batch holds its whole
frame. The frame counts for the partition and for the broker to which the partition is written.

The limit of each partition and broker is a share of the free memory. Network switches divide their
buffers among ports in the same way (dynamic thresholds). The more memory stalled partitions and brokers
hold, the lower the limit of each of them is. So there is always memory left for the others.
"""

import asyncio
from collections.abc import Sequence

from clusterlink_engine.wire.frames import FrameBuffer, FramePool

# A broker may hold as much memory as is free, so a stalled broker leaves half of the memory to the
# others. A partition may hold a quarter of the free memory, which is enough for several large responses.
_BROKER_SHARE = 1.0
_PARTITION_SHARE = 0.25

# Memory of the Python objects that describe a batch. A batch itself can have only 61 bytes. This memory
# counts if a part has many batches.
_BATCH_BYTES = 1024
_MANY_BATCHES = 64

ENCODER_THREADS = 2
"""Jobs of the encoder that a process runs at the same time. Each takes about 11 MB of the budget."""


class BufferUsage:
    """Memory that a partition or a broker holds. Shared frames count with their whole size.

    If only its own bytes counted, one stalled broker could hold all frames and block the other brokers.

    Attributes:
        bytes: Size of the held frames in bytes.
        frames: Number of the held frames. It is only counted for partitions.
    """

    __slots__ = ("bytes", "frames")

    def __init__(self) -> None:
        self.bytes = 0
        self.frames = 0


class Budget:
    """Limit for the fetched frames of the process.

    The frames can exceed the limit, because each fetch starts while there is free memory. Responses for which
    there is far too little are dropped, and fetched again (`source._MAX_EXCESS`).

    Attributes:
        limit: Maximum size of the frames in bytes.
        used: Size of the frames that are held now, in bytes.
        turn: Lock for work that needs much more memory than its frame, such as converting old formats.
        encoders: Threads for jobs of the encoder. One of unusual size also needs `turn`.
        search_turn: Lock that allows only one search for deleted keys to read logs.
        frames: Pool of the buffers for received frames.
    """

    def __init__(self, limit: int) -> None:
        self.frames = FramePool()
        self.limit = limit
        self.used = 0
        self._room = asyncio.Event()
        self._room.set()
        self.turn = asyncio.Lock()
        self.encoders = asyncio.Semaphore(ENCODER_THREADS)
        self.search_turn = asyncio.Lock()

    @property
    def room(self) -> int:
        """Free memory in bytes, at least 0."""
        return max(self.limit - self.used, 0)

    def has_room_for(self, partition: BufferUsage, broker: BufferUsage | None) -> bool:
        """Return whether a partition, which is written to a broker, may hold more memory.

        A partition or broker that holds nothing is always below its limit.
        """
        room = self.limit - self.used
        return (not partition.bytes or partition.bytes < room * _PARTITION_SHARE) and (
            broker is None or not broker.bytes or broker.bytes < room * _BROKER_SHARE
        )

    async def wait(self) -> None:
        """Wait until memory is free."""
        await self._room.wait()

    def allocate(self, size: int) -> memoryview:
        """Return working memory from the pool. A `Frame` counts it, and gives it back."""
        buffer = self.frames.allocate(size)
        self.frames.end_receiving(buffer)
        return memoryview(buffer)[:size]

    def reserve(self, amount: int) -> None:
        """Add to the used memory."""
        self.used += amount
        if self.used >= self.limit:
            self._room.clear()

    def release(self, amount: int) -> None:
        """Subtract from the used memory."""
        self.used -= amount
        if self.used < self.limit:
            self._room.set()


class Frame:
    """Fetched frame. When its last part is released, its buffer is reused.

    Attributes:
        budget: Budget in which the frame counts.
    """

    __slots__ = ("_buffer", "_cut", "_is_lent", "_parts", "_shared", "budget")

    def __init__(self, budget: Budget, view: memoryview) -> None:
        """Wrap a received frame, whose buffer is from the budget's pool. The whole buffer counts."""
        self.budget = budget
        self._buffer: FrameBuffer = view.obj  # type: ignore[assignment] # all frames use these buffers
        self._is_lent = False
        self._parts = 1  # The fetch loop holds one part while it splits the frame into batches.
        self._cut: dict[tuple[BufferUsage, BufferUsage | None], Part] = {}
        # Number of parts for each broker. The frame counts only once for a broker.
        self._shared: dict[BufferUsage, int] = {}
        budget.reserve(len(self._buffer))

    @property
    def turn(self) -> asyncio.Lock:
        """See Budget."""
        return self.budget.turn

    def part(self, partition: BufferUsage, broker: BufferUsage | None) -> "Part":
        """Return the part for a partition and a broker. Create it at the first call."""
        key = partition, broker
        if key not in self._cut:
            self._cut[key] = Part(self, partition, broker)
        return self._cut[key]

    def count(self, amount: int) -> None:
        """Count memory that is used in addition to the frame. A negative amount reduces it."""
        if amount > 0:
            self.budget.reserve(amount)
        else:
            self.budget.release(-amount)

    def finish(self) -> None:
        """Release the part of the fetch loop, which has split the whole frame into batches."""
        self._cut.clear()
        self.release()

    def retain(self, partition: BufferUsage, broker: BufferUsage | None) -> None:
        """Start to count the frame for a partition and its broker."""
        self._parts += 1
        partition.frames += 1
        partition.bytes += len(self._buffer)
        if broker is not None:
            parts = self._shared[broker] = self._shared.get(broker, 0) + 1
            if parts == 1:
                broker.bytes += len(self._buffer)

    def release(self, partition: BufferUsage | None = None, broker: BufferUsage | None = None) -> None:
        """Stop counting the frame for a partition and its broker. Free the frame after the last part."""
        if partition is not None:
            partition.frames -= 1
            partition.bytes -= len(self._buffer)
        if broker is not None:
            self._shared[broker] -= 1
            if not self._shared[broker]:
                broker.bytes -= len(self._buffer)
        self._parts -= 1
        if not self._parts:
            self.budget.release(len(self._buffer))
            if not self._is_lent:
                self.budget.frames.release(self._buffer)

    def lend(self) -> None:
        """Do not reuse the buffer, because a connection may still have to send a part of it."""
        self._is_lent = True


class Part:
    """Batches of one partition in a frame. They hold the frame until the last batch is released."""

    __slots__ = ("_batches", "_beside", "_broker", "_frame", "_partition")

    def __init__(self, frame: Frame, partition: BufferUsage, broker: BufferUsage | None) -> None:
        self._frame = frame
        self._partition = partition
        self._broker = broker
        self._batches = 0
        self._beside = 0

    def retain(self, size: int = _BATCH_BYTES) -> None:
        """Count one more batch that uses the part.

        Args:
            size: Size of the batch in bytes. If there are many small batches, the memory of the objects
                that describe them counts, too.
        """
        if not self._batches:
            self._frame.retain(self._partition, self._broker)
        self._batches += 1
        if size < _BATCH_BYTES and self._batches > _MANY_BATCHES:
            self._count(_BATCH_BYTES - size)

    def retain_copies(self, sizes: Sequence[int]) -> "Part":
        """Count batches that have their own buffers, because they were encoded again, and return their part.

        They count until the last one is released. So a mirror that cannot be written to does not fill the memory.

        Args:
            sizes: Size of each batch in bytes.
        """
        frame = Frame(self._frame.budget, memoryview(bytearray()))
        part = frame.part(self._partition, self._broker)
        for _ in sizes:
            part.retain()
        part._count(sum(max(size, _BATCH_BYTES) for size in sizes))  # noqa: SLF001 - of this class
        frame.finish()
        return part

    def _count(self, amount: int) -> None:
        self._beside += amount
        self._partition.bytes += amount
        if self._broker is not None:
            self._broker.bytes += amount
        self._frame.count(amount)

    def release(self) -> bool:
        """Release one batch of the part. Return whether it was the last one, so that the partition has more room."""
        self._batches -= 1
        if not self._batches:
            self._count(-self._beside)
            self._frame.release(self._partition, self._broker)
        return not self._batches

    def abandon(self) -> None:
        """Release one batch of the part that a connection may still have to send."""
        self._frame.lend()
        self.release()
