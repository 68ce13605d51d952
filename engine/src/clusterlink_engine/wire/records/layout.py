"""Layout of a record batch (Kafka's "Record Batch" format, magic 2).

The 61-byte header: base offset 0, length 8, partition leader epoch 12, magic 16, CRC-32C 17,
attributes 21, last offset delta 23, base timestamp 27, max timestamp 35, producer id 43, producer
epoch 51, base sequence 53, record count 57. The CRC covers everything from the attributes on.
"""

import struct

LENGTH_AT = 8
MAGIC_AT = 16
CRC_AT = 17
ATTRIBUTES_AT = 21
LAST_DELTA_AT = 23
BASE_TIMESTAMP_AT = 27
PRODUCER_AT = 43
HEADER_BYTES = 61

PREFIX_BYTES = 12  # Base offset and length field, which the length does not include.

CRC = struct.Struct(">I")
