"""Reusable buffers for received responses, because clearing new memory is slower than reading into it.

Large buffers are anonymous memory mappings. The system allocates their pages as bytes arrive, so a
response that was only announced uses no memory.
"""

from mmap import MAP_ANONYMOUS, MAP_PRIVATE, mmap

_SMALLEST_POOLED = 64 * 1024
_MAX_FREE_BYTES = 64 * 1024 * 1024

# Maximum total size of reused buffers whose responses are incomplete. Their pages are already allocated, so a
# broker could hold this memory just by announcing responses.
_MAX_RECEIVING_BYTES = 64 * 1024 * 1024

FrameBuffer = bytearray | mmap


class FramePool:
    """Pool of buffers for large responses. It belongs to one event loop."""

    def __init__(self) -> None:
        self._free: list[mmap] = []
        self._free_bytes = 0
        self._receiving: set[mmap] = set()  # Reused buffers whose responses are not complete.

    def allocate(self, size: int) -> FrameBuffer:
        """Return a buffer of at least `size` bytes. It may contain old data. Call `end_receiving` later."""
        if size < _SMALLEST_POOLED:
            return bytearray(size)
        largest = min(4 * size, _MAX_RECEIVING_BYTES - sum(map(len, self._receiving)))
        for index, buffer in enumerate(self._free):
            if size <= len(buffer) <= largest:
                self._receiving.add(buffer)
                del self._free[index]
                self._free_bytes -= len(buffer)
                return buffer
        return mmap(-1, _rounded(size), flags=MAP_PRIVATE | MAP_ANONYMOUS)

    def end_receiving(self, buffer: FrameBuffer) -> None:
        """Register that the response in a buffer is complete, or that its connection has ended."""
        if isinstance(buffer, mmap):
            self._receiving.discard(buffer)

    def release(self, buffer: FrameBuffer) -> None:
        """Return a buffer to the pool after its last use.

        A full pool drops the buffers that were unused for the longest time, because responses may have
        outgrown them.
        """
        if isinstance(buffer, mmap) and len(buffer) <= _MAX_FREE_BYTES:
            self._free.append(buffer)
            self._free_bytes += len(buffer)
            while self._free_bytes > _MAX_FREE_BYTES:
                self._free_bytes -= len(self._free.pop(0))


def _rounded(size: int) -> int:
    """Round a size up by at most an eighth, so that buffers fit several sizes."""
    step = 1 << ((size - 1).bit_length() - 4)
    return -(-size // step) * step
