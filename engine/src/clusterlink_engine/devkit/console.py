"""Console output of the demo: numbered steps with durations, commands, progress bars and tables."""

import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

_BAR = 30


class Console:
    """Prints the steps of the demo."""

    def __init__(self) -> None:
        self._live = sys.stdout.isatty()
        self._number = 0
        self._started_at = time.monotonic()

    @property
    def seconds(self) -> float:
        """Time since the start of the demo."""
        return time.monotonic() - self._started_at

    @contextmanager
    def step(self, title: str) -> Iterator[None]:
        """Print a numbered title, and at the end the duration of the step."""
        self._number += 1
        print(f"\n{self._strong(f'{self._number}. {title}')}", flush=True)
        started_at = time.monotonic()
        yield
        print(self._faint(f"   {time.monotonic() - started_at:.1f} s"), flush=True)

    def say(self, text: str) -> None:
        """Print an indented text."""
        for line in text.splitlines():
            print(f"   {line}", flush=True)

    def command(self, text: str) -> None:
        """Print a command before it runs."""
        print(f"   {self._strong('$ ' + text)}", flush=True)

    def progress(self, what: str, done: int, total: int) -> None:
        """Draw a progress bar over the previous one. Without a terminal, print only the complete bar."""
        filled = _BAR * done // total if total else _BAR
        line = f"   {what} {'#' * filled}{'.' * (_BAR - filled)} {done:,} / {total:,}"
        if self._live:
            print(f"\r{line}\033[K", end="\n" if done >= total else "", flush=True)
        elif done >= total:
            print(line, flush=True)

    def table(self, head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
        """Print right-aligned columns."""
        widths = [max(len(row[i]) for row in [head, *rows]) for i in range(len(head))]
        for row in [head, ["-" * width for width in widths], *rows]:
            print("   " + "  ".join(cell.rjust(width) for cell, width in zip(row, widths, strict=True)))

    def _strong(self, text: str) -> str:
        return f"\033[1m{text}\033[0m" if self._live else text

    def _faint(self, text: str) -> str:
        return f"\033[2m{text}\033[0m" if self._live else text
