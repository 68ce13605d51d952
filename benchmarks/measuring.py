"""Measurement of CPU time and memory, and of the load on the machine."""

import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import psutil

from benchmarks.clusters import ClusterPair

_SPINS = 2_000_000


@dataclass(frozen=True)
class Usage:
    """CPU seconds (user and system) of the copier and of the brokers of each cluster."""

    copier: float
    source: float
    destination: float

    def __sub__(self, other: "Usage") -> "Usage":
        """Return the usage since an earlier measurement."""
        return Usage(self.copier - other.copier, self.source - other.source, self.destination - other.destination)


def usage(pair: ClusterPair, pid: int | None = None) -> Usage:
    """Return the usage so far. The copier, if any, is a process with all its children."""
    return Usage(
        sum(_seconds(process) for process in _tree(pid)) if pid is not None else 0.0,
        sum(_seconds(psutil.Process(node.pid)) for node in pair.source.nodes),
        sum(_seconds(psutil.Process(node.pid)) for node in pair.destination.nodes),
    )


def peak_mb(pid: int) -> float:
    """Return the peak memory of a process and its children, or the current one if there is no peak."""
    return sum(_peak(process) for process in _tree(pid)) / 1e6


def calibrate() -> float:
    """Return the duration of a fixed computation. Other load on the machine makes it longer."""
    began = time.perf_counter()
    for _ in range(_SPINS):
        pass
    return time.perf_counter() - began


def _tree(pid: int) -> Iterator[psutil.Process]:
    process = psutil.Process(pid)
    yield process
    yield from process.children(recursive=True)


def _seconds(process: psutil.Process) -> float:
    with suppress(psutil.NoSuchProcess):  # a child that has just ended
        times = process.cpu_times()
        return float(times.user + times.system)
    return 0.0


def _peak(process: psutil.Process) -> float:
    status = Path(f"/proc/{process.pid}/status")
    with suppress(OSError, psutil.NoSuchProcess):
        if not status.exists():
            return float(process.memory_info().rss)
        lines = dict(line.split(":", 1) for line in status.read_text().splitlines())
        return int(lines["VmHWM"].split()[0]) * 1024.0
    return 0.0
