"""What partitions learn is stored, also when one of them belongs to another process by now."""

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any, cast

from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import StateFencedError
from clusterlink_engine.coordination.progress import ProgressKeeper
from clusterlink_engine.core.batch_header import FailureReason
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.model.mirrors import PartitionProgress
from clusterlink_engine.model.states import MirrorError, MirrorWarning
from clusterlink_engine.state.view import View
from tests.support.waiting import MAX_WAIT


class _Cursor:
    """As much of a cursor as the keeper needs."""

    topic, topic_id = "orders", "1" * 32

    def __init__(self, index: int) -> None:
        self.index = index
        self.fetch = SimpleNamespace(recent=None, ask_again=self.ask_again)
        self.write = SimpleNamespace(last_marker=-1)
        self.is_ending = False
        self.core = Partition(f"orders-{index}", 7)
        self.settled = asyncio.Event()
        self.is_unstorable = False
        self.was_asked_again = False

    @property
    def key(self) -> tuple[str, int]:
        return self.topic, self.index

    def ask_again(self) -> None:
        self.was_asked_again = True

    def stored(self, memory: object) -> None:
        """Go on."""


def test_a_partition_that_moved_takes_nothing_from_those_that_did_not() -> None:
    stored: dict[str, PartitionProgress] = {}

    async def store(records: Sequence[PartitionProgress]) -> None:
        await asyncio.sleep(0)
        if any(record.name == "orders/2" for record in records):
            raise StateFencedError("orders/2 belongs to another engine process.")
        stored.update({record.name: record for record in records})

    async def run() -> _Cursor:
        errors: list[BaseException] = []
        tasks = Tasks(errors.append)
        keeper = ProgressKeeper(View, store, tasks)
        cursors = [cast("Any", _Cursor(index)) for index in range(5)]
        for cursor in cursors:
            keeper.warned(cursor, MirrorWarning.RECORDS_MAY_BE_MISSING, f"{cursor.index}: the log start moved.")
        keeper.failed(cursors[4], FailureReason(MirrorError.FOREIGN_WRITE, "another client wrote"))
        async with asyncio.timeout(MAX_WAIT):
            await cursors[4].settled.wait()
            while len(stored) < 4:  # noqa: ASYNC110 - of a fake store
                await asyncio.sleep(0)
        await tasks.cancel()
        assert not errors
        moved: _Cursor = cursors[2]
        return moved

    moved = asyncio.run(run())
    assert moved.was_asked_again
    assert sorted(stored) == ["orders/0", "orders/1", "orders/3", "orders/4"]
    assert all(record.warnings for record in stored.values())
    assert stored["orders/4"].failure is not None


def test_the_first_marker_is_stored_at_once_and_later_ones_together_while_mirroring_lasts(monkeypatch) -> None:
    monkeypatch.setattr("clusterlink_engine.coordination.progress._MARKER_SECONDS", 0.01)

    async def run() -> list[int]:
        stored: asyncio.Queue[int] = asyncio.Queue()
        tasks, cursor = Tasks(lambda _: None), cast("Any", _Cursor(0))
        keeper = ProgressKeeper(View, lambda records: stored.put(records[0].last_marker), tasks)

        def send(*offsets: int) -> None:
            for offset in offsets:
                cursor.write.last_marker = offset
                keeper.marker_sent(cursor)

        async with asyncio.timeout(MAX_WAIT):
            send(5)
            found = [await stored.get()]
            send(6, 7, 8)
            found.append(await stored.get())
        send(9)
        cursor.is_ending = True
        await asyncio.sleep(0.05)
        await tasks.cancel()
        assert stored.empty()
        return found

    assert asyncio.run(run()) == [5, 8]
