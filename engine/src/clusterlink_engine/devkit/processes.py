"""Find and kill the processes that belong to a directory."""

import os
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

_PROC = Path("/proc")


def birth(pid: int) -> str | None:
    """Return a mark that distinguishes a process from later ones with the same pid, or None if it does not exist."""
    stat = _PROC / str(pid) / "stat"
    if (_PROC / "self").exists():
        try:
            # The start time is the 20th field after the command in parentheses, which may contain
            # spaces.
            return stat.read_text().rpartition(")")[2].split()[19]
        except (OSError, IndexError):
            return None
    response = subprocess.run(["ps", "-o", "lstart=", "-p", str(pid)], capture_output=True, text=True, check=False)  # noqa: S607 -- as found on the PATH
    return response.stdout.strip() or None


def of_directory(directory: Path) -> list[int]:
    """Return the pids of Java and Python processes that were started with a path in this directory.

    Other programs are ignored, for example an editor in which a user reads a log file.
    """
    needle = str(directory)
    return [
        pid
        for pid, command in _commands()
        if pid != os.getpid() and needle in command and Path(command.split()[0]).name.startswith(("java", "python"))
    ]


def end_all_of(directory: Path, deadline_seconds: float = 10) -> bool:
    """Kill the processes of a directory, and return whether all of them ended before the deadline."""
    deadline = time.monotonic() + deadline_seconds
    while pids := of_directory(directory):
        if time.monotonic() > deadline:
            return False
        for pid in pids:
            with suppress(ProcessLookupError, PermissionError):
                os.kill(pid, signal.SIGKILL)
        time.sleep(0.02)
    return True


def _commands() -> Iterator[tuple[int, str]]:
    if (_PROC / "self").exists():
        for entry in _PROC.iterdir():
            if entry.name.isdigit():
                with suppress(OSError):
                    # Empty for kernel threads and zombies.
                    command = (entry / "cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace").strip()
                    if command:
                        yield int(entry.name), command
        return
    response = subprocess.run(["ps", "-A", "-o", "pid=,command="], capture_output=True, text=True, check=False)  # noqa: S607 -- as found on the PATH
    for line in response.stdout.splitlines():
        pid, _, command = line.strip().partition(" ")
        if command.strip():
            yield int(pid), command.strip()
