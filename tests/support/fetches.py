"""Responses of a source, as events of the core."""

from collections.abc import Sequence

from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.core.events import Fetched


def response(
    *batches: BatchHeader,
    aborted: Sequence[tuple[int, int]] = (),
    log_start: int = 0,
    end: int | None = None,
    last_stable: int | None = None,
    now: int = 0,
) -> Fetched:
    """Return the response of a source that has these batches, and ends after them unless `end` says otherwise."""
    if end is None:
        end = batches[-1].last_offset + 1 if batches else log_start
    return Fetched(batches, aborted, log_start, end, end if last_stable is None else last_stable, now=now)
