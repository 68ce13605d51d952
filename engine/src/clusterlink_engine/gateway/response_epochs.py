"""Remove the leader epochs from a Fetch response while it is streamed.

librdkafka takes the epoch of its position from the last batch, and commits only a position above the committed one. It
compares epochs first, so it would stop committing at a cluster with lower epochs.

Epochs are overwritten with a constant, so no size changes. The checksum of a batch does not cover its epoch.
`patching` cannot do this, because no schema describes the batches within the records.
"""

import struct
from collections.abc import Callable, Generator

from clusterlink_engine.gateway.clients import MAX_NAME_LENGTH
from clusterlink_engine.gateway.patching import NO_EPOCH
from clusterlink_engine.wire.framing import SIZE
from clusterlink_engine.wire.records.layout import HEADER_BYTES, PREFIX_BYTES

FLEXIBLE_FETCH_SINCE = 12

_INT16, _INT32 = struct.Struct(">h"), struct.Struct(">i")

# Length and format of a batch. Between them, format 2 has its epoch, and older formats have their checksum.
_BATCH = struct.Struct(">8xi4xb")
_FORMAT, _OLD_FORMATS = 2, (0, 1)
_MIN_LENGTH, _MIN_OLD_LENGTH = HEADER_BYTES - PREFIX_BYTES, 14

_OFFSET = struct.Struct(">q8xb")  # Base offset and format of a batch. Older formats have their last offset there.
_OFFSETS_BYTES = 27  # Size of a header of format 2, up to the end of its last offset delta.

_PARTITION = struct.Struct(">ihqq")  # Index, error code, high watermark and last stable offset.

_ABORTED_TRANSACTION_BYTES = 16

# Position of the epoch in each tagged field of a partition: diverging epoch, current leader and snapshot id.
_EPOCH_IN_TAG = {0: 0, 1: 4, 2: 8}

_Parsing = Generator[None, None, None]
_Number = Generator[None, None, int]


class FetchEpochs:
    """Rewriter of one response of versions 4 to 12. Its batches get `batch_epoch`.

    The set `accepted` gets the topics of which a partition has no error. `show` gets the topic, index and high watermark
    of each such partition, or with `is_stable` its last stable offset, before these bytes are returned. It also gets
    the end of batches beyond that offset, because a broker notes the offset first, and reads up to the current one later.

    Between two chunks it keeps only a part of the header of a batch, or the name of a topic.

    The parser is a generator that yields when it needs bytes that have not arrived. It skips bytes by moving its position,
    also beyond the current chunk.
    """

    def __init__(
        self,
        version: int,
        batch_epoch: int = -1,
        accepted: set[str] | None = None,
        show: Callable[[str, int, int], None] | None = None,
        *,
        is_stable: bool = False,
    ) -> None:
        self._version = version
        self._is_flexible = version >= FLEXIBLE_FETCH_SINCE
        self._batch_epoch = _INT32.pack(batch_epoch)
        self._accepted = accepted
        self._show, self._is_stable = show, is_stable
        self._shown: tuple[str, int, int] | None = None  # What `show` got for the current partition.
        self._data = bytearray()  # Bytes that have not been returned yet.
        self._at = 0  # Position of the parser, from the start of `_data`.
        self._end = SIZE.size  # End of the response, likewise. At first only its size is certain to come.
        self._parser = self._response()

    def rewrite(self, chunk: bytes) -> bytearray:
        """Take the next chunk of the frame, and return the bytes that the client can get now.

        Raises:
            ValueError: The response is malformed. Its last byte has not been returned.
        """
        data = self._data
        data += chunk
        next(self._parser, None)
        done = min(self._at, len(data))
        self._data = data[done:]
        del data[done:]
        self._at -= done
        self._end -= done
        return data

    def _response(self) -> _Parsing:
        yield from self._wait(SIZE.size)
        self._end += SIZE.unpack_from(self._data)[0]
        self._at += SIZE.size + 4  # Correlation id.
        yield from self._tags()
        self._at += 4 + (6 if self._version >= 7 else 0)  # Throttle time. Error code and session id.
        yield from self._topics()
        yield from self._tags()
        if self._at != self._end:
            raise ValueError("the response does not have its announced size")

    def _topics(self) -> _Parsing:
        for _ in range((yield from self._length())):
            accepted, show, name = self._accepted, self._show, ""
            size = yield from self._length(_INT16)
            # A broker has no topic with a longer name.
            if (accepted is not None or show is not None) and size <= MAX_NAME_LENGTH:
                yield from self._wait(size)
                name = self._data[self._at : self._at + size].decode(errors="replace")
            self._at += size
            for _ in range((yield from self._length())):
                self._shown = None
                if name:
                    yield from self._wait(_PARTITION.size)
                    index, error, high_watermark, stable = _PARTITION.unpack_from(self._data, self._at)
                    if accepted is not None and not error:
                        accepted.add(name)
                    if show is not None and not error:
                        offset = stable if self._is_stable else high_watermark
                        self._shown = name, index, offset
                        show(name, index, offset)
                yield from self._partition()
            yield from self._tags()

    def _partition(self) -> _Parsing:
        self._at += 22 + (
            8 if self._version >= 5 else 0
        )  # Index, error code, high watermark, last stable offset. Log start.
        if self._is_flexible:
            for _ in range((yield from self._length())):
                self._at += _ABORTED_TRANSACTION_BYTES
                yield from self._tags()
        else:
            yield from self._skip(_INT32, _ABORTED_TRANSACTION_BYTES)
        self._at += 4 if self._version >= 11 else 0  # Preferred read replica.
        if size := (yield from self._length()):
            yield from self._batches(size)
        yield from self._tags(has_epochs=True)

    def _batches(self, left: int) -> _Parsing:
        """Rewrite `left` bytes of batches. A broker cuts the last batch off at any byte."""
        if self._at + left > self._end:
            raise ValueError("the records end after the response")
        magic, unpack, epoch = _FORMAT, _BATCH.unpack_from, self._batch_epoch
        head = _BATCH.size if self._shown is None else _OFFSETS_BYTES
        while left >= _BATCH.size:
            yield from self._wait(min(head, left))
            data, at = self._data, self._at
            end = at + left
            last = end - _BATCH.size if end <= len(data) else len(data) - head
            newest = -1
            while at <= last:  # This loop runs for each batch, so it calls no method.
                length, magic = unpack(data, at)
                at += PREFIX_BYTES
                if magic == _FORMAT and length >= _MIN_LENGTH:
                    data[at : at + 4] = epoch
                elif magic not in _OLD_FORMATS or length < _MIN_OLD_LENGTH:
                    # The next batch cannot be found. The client reports the damage, and reads its other partitions.
                    at = end
                    break
                newest = at - PREFIX_BYTES
                at += length
            if newest >= 0:
                self._show_batch(newest, end)
            self._at, left = min(at, end), max(end - at, 0)
        # A batch that is cut off before its format is taken to be like the one before. Clients discard it.
        yield from self._overwrite(left, PREFIX_BYTES if magic == _FORMAT else left, epoch)

    def _show_batch(self, at: int, records_end: int) -> None:
        """Show the end of a batch, which covers all before it. One that is cut off counts, because a client may stream it."""
        shown, show = self._shown, self._show
        if shown is None or show is None:
            return
        offset, magic = _OFFSET.unpack_from(self._data, at)
        if magic != _FORMAT:
            offset += 1
        elif at + _OFFSETS_BYTES <= records_end:
            offset += _INT32.unpack_from(self._data, at + _OFFSETS_BYTES - _INT32.size)[0] + 1
        if offset > shown[2]:
            show(shown[0], shown[1], offset)

    def _tags(self, *, has_epochs: bool = False) -> _Parsing:
        for _ in range((yield from self._varint()) if self._is_flexible else 0):
            tag = yield from self._varint()
            size = yield from self._varint()
            yield from self._overwrite(size, _EPOCH_IN_TAG.get(tag, size) if has_epochs else size)

    def _overwrite(self, size: int, epoch_at: int, epoch: bytes = NO_EPOCH) -> _Parsing:
        """Pass `size` bytes, and overwrite as much of an epoch as they have from `epoch_at` on."""
        if epoch_at < size:
            present = min(size - epoch_at, len(epoch))
            yield from self._wait(epoch_at + present)
            self._data[self._at + epoch_at : self._at + epoch_at + present] = epoch[:present]
        self._at += size

    def _skip(self, layout: struct.Struct, each: int = 1) -> _Parsing:
        """Pass a string, or an array with `each` bytes per element."""
        count = yield from self._length(layout)
        self._at += count * each

    def _length(self, layout: struct.Struct = _INT32) -> _Number:
        """Read the length of an array, of a string or of bytes. Null is returned as 0."""
        if self._is_flexible:
            return max((yield from self._varint()) - 1, 0)
        if self._at + layout.size > len(self._data):
            yield from self._wait(layout.size)
        length: int = layout.unpack_from(self._data, self._at)[0]
        self._at += layout.size
        return max(length, 0)

    def _varint(self) -> _Number:
        value = 0
        for shift in (0, 7, 14, 21, 28):
            if self._at >= len(self._data):
                yield from self._wait(1)
            byte = self._data[self._at]
            self._at += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                return value
        raise ValueError("a varint of more than five bytes")

    def _wait(self, size: int) -> _Parsing:
        """Wait until the next `size` bytes have arrived."""
        if self._at + size > self._end:
            raise ValueError("the response ends too early")
        while self._at + size > len(self._data):
            yield
