"""The encoder: write the records of consecutive source batches as large batches that a broker accepts.

Consumers get the same records. Only the length and the two deltas of a record change, as if a producer had put the records
into one batch. A broker refuses a batch with holes, so a hole ends a batch or gets fillers. A broker would also reveal
the producers' timestamps in a batch with LogAppendTime, so the append time becomes the timestamp of each record.

`rewriting` is the reference, and `_encoding.c` does the same without the GIL. A call of a codec costs more than a tiny
batch. So the C code joins the compressed records of all batches to one stream, which takes one call and one context.
"""

from typing import NamedTuple

from clusterlink_engine.wire.records.batch import Batch
from clusterlink_engine.wire.records.compression import (
    GZIP,
    HIGH_LEVEL,
    LZ4,
    SNAPPY,
    ZSTD,
    CompressionError,
    decompress_into,
)
from clusterlink_engine.wire.records.native import module as _compiled
from clusterlink_engine.wire.records.record import Run
from clusterlink_engine.wire.records.rewriting import Rewritten, Rules, rewrite_in_python


class Encoded(NamedTuple):
    """Result of the encoder.

    Attributes:
        batches: Batches in order, each with its number of fillers. The offsets between them are holes.
        end: Offset up to which they and their holes replace the source's batches.
        expansion: Factor by which the source's batches grew when they were decompressed.
    """

    batches: list[tuple[Batch, int]]
    end: int
    expansion: float


def encode(data: bytes, codec: int, rules: Rules, scratch: memoryview, *, compiled: bool = True) -> Encoded:
    """Encode source batches. No new batch is larger than `rules.max_bytes`, unless it has only one record.

    Args:
        data: Whole batches with verified checksums, in order, and none of an aborted transaction.
        codec: Codec of the new batches.
        rules: Offsets to encode, and limits.
        scratch: Working memory. Half of it limits what is decompressed.
        compiled: Whether to use the C extension if there is one.

    Raises:
        CompressionError: The first batch needs more working memory, or is damaged.
        TornBatchError: Records are damaged, or a batch has too many.
    """
    half, largest = len(scratch) // 2, rules.max_bytes
    while True:
        found = rewrite_compiled(data, rules, scratch[:half], scratch[half:]) if compiled else None
        runs, end, expansion = found or rewrite_in_python(data, rules, scratch[:half])
        batches = [(_packed(run, codec, largest), run.fillers) for run in runs]
        excess = [
            len(run.records)
            for run, (batch, _) in zip(runs, batches, strict=True)
            if batch.header.size > largest and run.count > 1
        ]
        if not excess:
            return Encoded(batches, end, expansion)
        rules = rules._replace(max_bytes=min(excess) * 2 // 3, divides=True)


def _packed(run: Run, codec: int, max_bytes: int) -> Batch:
    """Return a run as a batch. Compress it harder if it is too large, because its producer may have done so too."""
    batch = run.batch(codec)
    return run.batch(codec, HIGH_LEVEL) if batch.header.size > max_bytes and codec in (GZIP, ZSTD) else batch


def rewrite_compiled(data: bytes, rules: Rules, plain: memoryview, out: memoryview) -> Rewritten | None:
    """Do what `rewrite_in_python` does, with the records of the runs in `out`. Return None if Python must do it."""
    if _compiled is None or (streams := _compiled.gather(data, rules.first)) is None:
        return None
    packed, ends = sum(map(len, streams)), [0]
    for codec, stream in zip((GZIP, SNAPPY, LZ4, ZSTD), streams, strict=True):
        try:
            ends.append(ends[-1] + (decompress_into(codec, stream, plain[ends[-1] :]) if stream else 0))
        except CompressionError:
            return None
    found = _compiled.rewrite(data, plain, tuple(ends[1:]), out, rules)
    if found is None:
        return None
    runs: list[Run] = []
    for *fields, size in found[0]:
        runs.append(Run(*fields))
        runs[-1].records, out = out[:size], out[size:]
    return Rewritten(runs, found[1], ends[-1] / packed if packed else 1.0)
