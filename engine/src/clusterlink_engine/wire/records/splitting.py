"""Splits the record bytes of a fetched partition into verified batches, and merges small ones.

There are two implementations with identical results. `batch` and `merging` are written in Python.
`_splitting.c` does both in one pass, and creates no objects for merged batches. It is available if
there was a C compiler when the engine was installed. It handles only the usual cases. For anything
else it returns before it changes any data, and the Python code takes over.
"""

from collections.abc import Set
from typing import NamedTuple, Protocol

from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.wire.records import batch, merging
from clusterlink_engine.wire.records.batch import Batch
from clusterlink_engine.wire.records.native import module as _compiled

IS_COMPILED = _compiled is not None
"""Whether the compiled code is available."""


class Cut(NamedTuple):
    """Batches in the order of their offsets, and the number of batches before merging."""

    batches: list[Batch]
    found: int


class Splitter(Protocol):
    """Splits the record bytes of a fetched partition."""

    def __call__(self, records: memoryview, aborting: Set[int], *, merges: bool) -> Cut:
        """Return the whole batches. An incomplete last batch is omitted.

        Args:
            records: Bytes of one partition, without open transactions. They are changed if `merges`
                is set.
            aborting: Ids of all producers with an aborted transaction here.
            merges: Whether to merge small batches (`merging`).

        Raises:
            TornBatchError: A length or an offset is impossible, or a checksum is wrong. Nothing was
                changed, and none of `records` may be used.
        """


def cut_in_python(records: memoryview, aborting: Set[int], *, merges: bool) -> Cut:
    """Split with Python code. See `Splitter`."""
    found = batch.split(records)
    return Cut(merging.merge(records, found, aborting) if merges else found, len(found))


def cut_compiled(records: memoryview, aborting: Set[int], *, merges: bool) -> Cut:
    """Split with compiled code. Call this only if `IS_COMPILED` is true. See `Splitter`."""
    assert _compiled is not None  # noqa: S101 - callers check `IS_COMPILED`
    response = _compiled.cut(records, aborting, merges, merging.MAX_RECORDS, merging.MAX_BYTES, batch.crc32c)
    if response is None:
        return cut_in_python(records, aborting, merges=merges)
    found, described = response
    # The constructor of a named tuple is never compiled, and takes several times as long as `tuple.__new__`.
    return Cut(
        [
            Batch(header := tuple.__new__(BatchHeader, fields), records[position : position + header.size])
            for position, fields in described
        ],
        found,
    )


def splitter(*, compiled: bool) -> Splitter:
    """Return the compiled implementation if it is wanted and available, otherwise the Python one."""
    return cut_compiled if compiled and IS_COMPILED else cut_in_python
