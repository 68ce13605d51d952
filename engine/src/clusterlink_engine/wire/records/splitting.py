"""Split the record bytes of a fetched partition into verified batches, and spans of tiny ones.

There are two implementations with identical results. `batch` and `spans` are written in Python.
`_splitting.c` does both in one call, and creates no objects for the batches of a span. It is available if
there was a C compiler when the engine was installed.
"""

from collections.abc import Callable

from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.wire.records import batch
from clusterlink_engine.wire.records.batch import Batch
from clusterlink_engine.wire.records.native import module as _compiled
from clusterlink_engine.wire.records.spans import Grouping, group

IS_COMPILED = _compiled is not None
"""Whether the compiled code is available."""

Splitter = Callable[[memoryview, Grouping | None], list[Batch]]
"""Function that does what `cut_in_python` does."""


def cut_in_python(records: memoryview, grouping: Grouping | None) -> list[Batch]:
    """Return the whole batches, or spans of them. An incomplete last batch is omitted.

    Args:
        records: Bytes of one partition, without open transactions.
        grouping: Limits of the spans. None if there must be none.

    Raises:
        TornBatchError: A length or an offset is impossible, or a checksum is wrong. None of `records` may be used.
    """
    found = batch.split(records)
    return found if grouping is None else group(records, found, grouping)


def cut_compiled(records: memoryview, grouping: Grouping | None) -> list[Batch]:
    """Do what `cut_in_python` does. Call this only if `IS_COMPILED` is true."""
    assert _compiled is not None  # noqa: S101 - callers check `IS_COMPILED`
    described = _compiled.cut(records, grouping, batch.crc32c)
    if described is None:
        return cut_in_python(records, grouping)
    # The constructor of a named tuple is never compiled, and takes several times as long as `tuple.__new__`.
    return [
        Batch(header := tuple.__new__(BatchHeader, fields), records[position : position + header.size])
        for position, fields in described
    ]


def splitter(*, compiled: bool) -> Splitter:
    """Return the compiled implementation if it is wanted and available, otherwise the Python one."""
    return cut_compiled if compiled and IS_COMPILED else cut_in_python
