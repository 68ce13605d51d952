from collections.abc import Callable, Set

source_crc: int

def cut(
    records: memoryview,
    aborting: Set[int],
    merges: bool,
    max_records: int,
    max_bytes: int,
    checksum: Callable[[memoryview], int],
    /,
) -> tuple[int, list[tuple[int, tuple[int, int, int, int, int, int, int, int, int, int, int]]]] | None: ...
def skip(records: memoryview, position: int, most: int, /) -> int:
    """Do what `portions.skip_in_python` does."""

def patch(view: memoryview, producer_id: int, epoch: int, sequence: int, /) -> None:
    """Do what `batch.patch_in_python` does."""

def checksums(data: bytes, /) -> tuple[int, int]: ...
