"""Process that compares mirror topics for the engine, so that this work does not delay mirroring.

It reads one `Job` per line from standard input, and writes JSON objects to standard output:

* `{"records": N}`: number of records that were compared since the last message,
* `{"report": {...}}`: report of a partition, see `PartitionReport.as_json`,
* `{"error": "..."}`: the mirror topic could not be compared. An empty text means that it was.

The process ends when its standard input is closed, which also happens if the engine is killed.
"""

import json
import os
import sys
import threading
import time
from queue import SimpleQueue

from clusterlink_engine.verify.job import Job, Verifier
from clusterlink_engine.verify.reading import UnreadableError

# Mirroring has priority if there is not enough CPU time for both.
_NICENESS = 10

_PROGRESS_SECONDS = 0.5


class _Progress:
    """Number of compared records, reported from time to time."""

    def __init__(self) -> None:
        self._records = 0
        self._told_at = time.monotonic()

    def __call__(self, _: int, records: int) -> None:
        self._records += records
        if time.monotonic() - self._told_at > _PROGRESS_SECONDS:
            self.tell()

    def tell(self) -> None:
        """Report the number now."""
        _write({"records": self._records})
        self._records, self._told_at = 0, time.monotonic()


def _write(message: dict[str, object]) -> None:
    sys.stdout.write(json.dumps(message) + "\n")
    sys.stdout.flush()


def _read(lines: "SimpleQueue[bytes]") -> None:
    for line in sys.stdin.buffer:
        lines.put(line)
    os._exit(0)  # A verification may still run, but nothing needs its result.


def main() -> None:
    """Compare one mirror topic after another."""
    os.nice(_NICENESS)
    lines: SimpleQueue[bytes] = SimpleQueue()
    threading.Thread(target=_read, args=(lines,), daemon=True).start()
    progress, verifier = _Progress(), Verifier()
    while True:
        job = Job.model_validate_json(lines.get())
        problem = ""
        try:
            for report in verifier.run(job, progress):
                progress.tell()
                report.ranges.clear()  # A sample of a large partition has very many.
                _write({"report": report.as_json()})
        except (UnreadableError, ValueError) as error:  # A file with a certificate can be invalid.
            problem = str(error)
        _write({"error": problem})


if __name__ == "__main__":
    main()
