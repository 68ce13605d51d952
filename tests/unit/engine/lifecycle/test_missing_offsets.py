"""What a promote says that it waits for."""

import pytest

from clusterlink_engine.core.events import LogState
from clusterlink_engine.lifecycle.status.missing_offsets import missing_offsets
from clusterlink_engine.replication.status import PartitionStatus
from clusterlink_engine.wire.error_codes import Code
from tests.support.statuses import STATUS

_COPIED = STATUS._replace(
    log_state=LogState.COPYING.value, log_end=10, waits_for_transaction=False, has_sink=True, write_error=0
)
_PROBED = _COPIED._replace(log_state=LogState.PROBING.value, log_end=-1)


@pytest.mark.parametrize(
    ("statuses", "expected"),
    [
        ([_COPIED, _COPIED], (None, 0)),
        ([_COPIED, _COPIED._replace(log_end=9)], ("1 offset is missing in 1 partition", 1)),
        (
            [_COPIED._replace(log_end=4, waits_for_transaction=True), _COPIED._replace(log_end=8)],
            ("8 offsets are missing in 2 partitions, 1 of which wait for an open transaction", 8),
        ),
        # Nothing is known of a partition whose process has died, or which is being probed.
        ([_COPIED], ("the log end of 1 partition of the mirror topic is being read", 0)),
        ([_PROBED, _PROBED], ("the log end of 2 partitions of the mirror topic is being read", 0)),
        (
            [_COPIED, _PROBED._replace(has_sink=False)],
            ("the cluster of the mirror topic has no available leader for partition 1", 0),
        ),
        (
            [_COPIED, _PROBED._replace(write_error=int(Code.POLICY_VIOLATION))],
            ("the cluster of the mirror topic rejects the next batch of partition 1: POLICY_VIOLATION", 0),
        ),
    ],
)
def test_it_names_what_is_missing(statuses: list[PartitionStatus], expected: tuple[str, int]) -> None:
    assert missing_offsets(2, dict(enumerate(statuses)), {0: 10, 1: 10}) == expected
