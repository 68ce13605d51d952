"""Messages of the formats 0 and 1, as another library encodes them."""

import struct
from collections.abc import Iterable
from typing import Any

from kafka.record.legacy_records import LegacyRecordBatchBuilder

Message = tuple[int, int, bytes | None, bytes | None]  # offset, timestamp, key, value


def encoded(magic: int, messages: Iterable[Message], codec: int = 0) -> bytearray:
    """Return messages as a broker stores them. With a codec, they are in one compressed message."""
    messages = list(messages)
    builder: Any = LegacyRecordBatchBuilder(magic, codec, 1 << 30)
    base = messages[0][0] if codec and magic else 0  # Format 1 has relative offsets inside.
    for offset, timestamp, key, value in messages:
        builder.append(offset - base, timestamp, key, value)
    data = bytearray(builder.build())
    if codec:
        struct.pack_into(">q", data, 0, messages[-1][0])
    return data
