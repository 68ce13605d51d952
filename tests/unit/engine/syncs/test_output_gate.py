"""For which mirror topics offsets wait, and which records stay for them."""

from unittest.mock import AsyncMock, Mock

import pytest

from clusterlink_engine.model import repartition
from clusterlink_engine.model.filters import Filter
from clusterlink_engine.model.links import ConsumerOffsetSync
from clusterlink_engine.model.mirrors import Origin
from clusterlink_engine.model.synced import SyncedGroup
from clusterlink_engine.sync.output_gate import OutputGate, OutputLostError, OutputWait
from tests.unit.engine.checks.moves import LINK
from tests.unit.engine.syncs.test_consumer_offsets import MIRROR

_OUTPUT = MIRROR.model_copy(update={"partition_count": 1, "origin": Origin(first_ends={0: 40})})


def _gate(logs, copying=(0,)):
    gate = OutputGate(Mock(), lambda _: copying, lambda _: logs)
    gate._ends_of = AsyncMock(side_effect=lambda mirrors: {(mirror.name, 0): 100 for mirror in mirrors})
    gate._before_uncommitted = AsyncMock(return_value={})
    return gate


@pytest.mark.parametrize(
    ("logs", "copying", "is_behind", "is_ahead"),
    [
        ({0: (0, 100)}, [0], False, False),
        ({0: (0, 40)}, [0], True, False),
        ({}, [0], True, False),  # The engine has just started.
        ({0: (0, 39)}, [0], False, True),  # The first copy.
        ({0: (0, 40)}, [], False, True),  # Paused or failed.
    ],
)
async def test_only_a_working_mirror_after_its_first_copy_holds_offsets(logs, copying, is_behind, is_ahead):
    wait = OutputWait([_OUTPUT])
    await _gate(logs, copying).advance(wait, 0)
    assert (bool(wait.behind), wait.is_ahead) == (is_behind, is_ahead)


async def test_a_wait_continues_with_its_first_ends():
    logs, wait = {0: (0, 50)}, OutputWait([_OUTPUT])
    gate = _gate(logs)
    await gate.advance(wait, 0)
    gate._ends_of = AsyncMock(return_value={("orders", 0): 200})
    logs[0] = (0, 100)
    await gate.advance(wait, 0)
    assert not wait.behind


async def test_a_failover_that_left_records_behind_holds_offsets_however_old_it_is():
    await _gate({}).require_complete([_OUTPUT.changed(end_offsets={0: 100})])
    with pytest.raises(OutputLostError):
        await _gate({}).require_complete([_OUTPUT.changed(end_offsets={0: 99})])


@pytest.mark.parametrize(
    ("selected", "copied", "expected"),
    [
        ("*", {}, {0: 0, 1: 0}),
        ("*", {"my-app": ((30, 0), (50, 0)), "reader": ((5, 0),)}, {0: 30, 1: 0}),
        ("reader", {"reader": ((5, 0),)}, {}),
    ],
)
def test_a_repartition_topic_keeps_records_for_its_own_application(selected, copied, expected):
    name = "my-app-words-repartition"
    sync = ConsumerOffsetSync(enable=True, group_filters=(Filter(name=selected),))
    link = LINK.model_copy(update={"consumer_offset_sync": sync})
    mirror = MIRROR.model_copy(update={"name": name, "source_topic": name})
    groups = {
        f"{name}/{group}": SyncedGroup(name=f"{name}/{group}", topic_id=mirror.topic_id, written={0: marks})
        for group, marks in copied.items()
    }
    assert repartition.kept_from(link, mirror, groups) == expected
