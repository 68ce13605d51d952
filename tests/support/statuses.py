"""Status of a partition, of which tests replace what they need."""

from clusterlink_engine.replication.status import PartitionStatus

STATUS = PartitionStatus(
    "COPYING",
    0,
    7,
    0,
    7,
    9,
    7,
    True,
    False,
    True,
    True,
    0,
    10,
    3,
    True,
    0,
    False,
    0,
    -1,
    12,
    False,
    True,
    1_700_000_000_000,
)
