"""Changes of both logs at every step of a verification. Real brokers hit these moments too rarely."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from clusterlink_engine.verify import comparing
from clusterlink_engine.verify.comparing import Options, compare
from clusterlink_engine.verify.reading import Bounds, Content


class Log:
    """Partition that calls a function before each response and each record."""

    def __init__(self, step: Callable[[], None]) -> None:
        self.start, self.end = 0, 12
        self.content: dict[int, tuple[bytes, bytes | None]] = {n: (b"%d" % (n % 6), b"%d" % n) for n in range(self.end)}
        self._step = step

    def bounds(self, *_: object) -> Bounds:
        self._step()
        return Bounds(self.start, self.end)

    def records(self, _: int, __: str, start: int, end: int) -> Iterator[tuple[int, Content]]:
        for offset in range(start, end):
            self._step()
            if offset >= self.start and offset in self.content:
                yield offset, (*self.content[offset], (), 1, 1)

    def next_committed(self, partition: int, start: int, end: int) -> int:
        return next((offset for offset, _ in self.records(partition, "", start, end)), end)

    def append(self, key: bytes, value: bytes | None) -> None:
        self.content[self.end] = key, value
        self.end += 1

    def clean(self) -> None:
        last = {key: offset for offset, (key, _) in self.content.items()}
        self.content = {offset: self.content[offset] for offset in last.values() if self.content[offset][1]}


def _append(source: Log, mirror: Log, value: bytes | None = b"new") -> None:
    for log in (source, mirror):
        log.append(b"3", value)


def _trim(source: Log, mirror: Log) -> None:
    source.start = mirror.start = 10


CHANGES: dict[str, tuple[bool, Callable[[Log, Log], object]]] = {
    "a new record": (False, _append),
    "retention": (False, _trim),
    "retention of a compacted topic": (True, _trim),
    "the source is cleaned": (True, lambda source, mirror: (_append(source, mirror), source.clean())),
    "the mirror is cleaned": (True, lambda source, mirror: (_append(source, mirror), mirror.clean())),
    "the source removes a tombstone": (True, lambda source, mirror: (_append(source, mirror, None), source.clean())),
    "the mirror removes a tombstone": (True, lambda source, mirror: (_append(source, mirror, None), mirror.clean())),
}


def _differences(name: str, moment: int, *, is_damaged: bool) -> int:
    (compacted, change), steps = CHANGES[name], iter(range(10_000))

    def step() -> None:
        if next(steps) == moment:
            change(source, mirror)

    source: Any = Log(step)
    mirror: Any = Log(step)
    if is_damaged:
        del mirror.content[11]
    return compare(source, mirror, 0, 0, compacted=compacted, options=Options(), progress=lambda *_: None).count


@pytest.mark.parametrize("kept", [2, 100_000])
@pytest.mark.parametrize("name", CHANGES)
def test_a_change_neither_causes_nor_hides_a_difference(name: str, kept: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(comparing, "_MAX_KEPT", kept)
    for moment in range(150):
        assert not _differences(name, moment, is_damaged=False), moment
        assert _differences(name, moment, is_damaged=True), moment
