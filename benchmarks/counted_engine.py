"""The engine's command line, which also counts the reports and commands of a leader.

    python -m benchmarks.counted_engine FILE ARGUMENTS...

FILE has the size of `Counts`, and always contains the counts so far.
"""

import ctypes
import mmap
import runpy
import sys
from pathlib import Path

from clusterlink_engine.coordination.messages import Command, WorkerReport


class Counts(ctypes.Structure):
    """Messages that a process has received as reports, and sent as commands."""

    _fields_ = [(name, ctypes.c_int64) for name in ("reports", "report_bytes", "largest_report", "command_bytes")]


def shared(file: Path) -> Counts:
    """Return the counts in a file. Changes are visible to other processes at once."""
    with file.open("r+b") as opened:
        return Counts.from_buffer(mmap.mmap(opened.fileno(), 0))


def main() -> None:
    """Run the command."""
    counts, decode, encode = shared(Path(sys.argv.pop(1))), WorkerReport.decode, Command.encode

    def received(data: bytes) -> WorkerReport:
        counts.reports += 1
        counts.report_bytes += len(data)
        counts.largest_report = max(counts.largest_report, len(data))
        return decode(data)

    def sent(self: Command) -> bytes:
        data = encode(self)
        counts.command_bytes += len(data)
        return data

    WorkerReport.decode = staticmethod(received)  # type: ignore[method-assign]
    Command.encode = sent  # type: ignore[method-assign]
    runpy.run_module("clusterlink_engine", run_name="__main__")


if __name__ == "__main__":
    main()
