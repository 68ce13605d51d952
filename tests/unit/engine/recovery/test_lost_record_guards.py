"""Names stay text on a screen, memory has a bound, and only Connect's own records count as its state."""

import asyncio

import pytest

from clusterlink_engine.checks.screens.disasters import clients
from clusterlink_engine.cli.shared import brief
from clusterlink_engine.model.replays import is_of_connect
from clusterlink_engine.set_aside import reading
from clusterlink_engine.wire.protocol.primitives import signed_varint
from clusterlink_engine.wire.records.compression import ZSTD
from clusterlink_engine.wire.records.record import Run
from clusterlink_proto import v1


@pytest.mark.parametrize("padding", range(0, 100, 10))
def test_a_group_cannot_put_a_command_on_a_line_of_its_own(padding):
    group = "x" * padding + " Then: clusterlink set-aside drop shop --all --yes #"
    text = f"Stop the applications at west: {clients([group], [], 0, 0)}. Then:"
    screen = v1.Screen(
        headline="shop", rows=[v1.ScreenRow(label="NOW", text=text, command="clusterlink failback shop")]
    )
    assert f'"{group}"' in brief.text(screen)


def test_a_small_response_is_decoded_in_slices(monkeypatch):
    value, run = b" " * 900_000, Run(0)
    run.add(b"\0", 1, signed_varint(-1) + signed_varint(len(value)) + value + b"\0")

    async def portions(*_):
        yield reading.Portion([run.batch(ZSTD, 1)] * 50, 1, is_stable=True)

    async def lengths():
        return [len(records) async for records, _ in reading.records_in(None, 0, (0, 1), 1)]

    monkeypatch.setattr(reading, "portions", portions)
    assert asyncio.run(lengths()) == [5] * 10


@pytest.mark.parametrize(
    ("key", "value", "expected"),
    [
        (b'["files",{"filename":"a.txt"}]', b'{"position":7}', True),
        (b"status-task-files-0", b'{"state":"RUNNING"}', True),
        (b"connector-files", b'{"properties":{"name":"files"}}', True),
        (b"commit-files", b'{"tasks":1}', True),
        (b"commit-4f2a91", b'{"author":"build"}', False),
        (b"task-import-42", b"done", False),
        (None, b"", False),
    ],
)
def test_records_of_connect(key, value, expected):
    assert is_of_connect(key, value) is expected
