"""Sizes of fillers, and which of them share batches with records. The encoder and the estimate both use this."""

PLAIN_FILLER_BYTES = 26

SEPARATE_FILLER_BYTES = 0.365
"""Size of a filler in a batch without records, which always has zstd."""

# The fillers of a gap that would take more in the topic's own codec are worth two further batches.
_MAX_GAP_BYTES = 32 * 1024


def embedded_filler_bytes(*, is_compressed: bool) -> int:
    """Return the largest size of a filler between records. Of all codecs, lz4 and snappy leave the most."""
    return 5 if is_compressed else PLAIN_FILLER_BYTES


def max_embedded_gap(max_batch_bytes: int, *, is_compressed: bool) -> int:
    """Return the longest gap whose fillers share batches with records."""
    by_size = _MAX_GAP_BYTES // embedded_filler_bytes(is_compressed=is_compressed)
    return min(by_size, max_batch_bytes // PLAIN_FILLER_BYTES)
