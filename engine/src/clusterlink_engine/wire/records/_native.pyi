from collections.abc import Callable

source_crc: int

def cut(
    records: memoryview, grouping: tuple[object, ...] | None, checksum: Callable[[memoryview], int], /
) -> list[tuple[int, tuple[int, ...]]] | None:
    """Return the position and the header of what `splitting.cut_in_python` returns."""

def gather(data: bytes, first: int, /) -> list[bytes] | None:
    """Join the compressed records of the batches that reach the offset `first`, to one stream for each codec."""

def rewrite(
    data: bytes, plain: memoryview, ends: tuple[int, ...], out: memoryview, rules: tuple[int, ...], /
) -> tuple[list[tuple[int, int, int, int, int, int]], int] | None:
    """Do what `rewriting.rewrite_in_python` does, without the GIL.

    `plain` has the decompressed streams of the four codecs, which end at `ends`. The records of the runs are written to
    `out`, one after another. The result has the fields and the size of each run, and the offset at which they stop.
    """

def skip(records: memoryview, position: int, most: int, /) -> int:
    """Do what `portions.skip_in_python` does."""

def has_transactions(records: memoryview, /) -> bool:
    """Do what `transactions.has_transactions_in_python` does."""

def patch(view: memoryview, producer_id: int, epoch: int, sequence: int, /) -> None:
    """Do what `batch.patch_in_python` does."""

def checksums(data: bytes, /) -> tuple[int, int]: ...
