"""Facts about a drill. Times are milliseconds since 1970."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from clusterlink_engine.model.estimates import Estimated


class DrillTraces(NamedTuple):
    """What test applications have done on the local cluster.

    Attributes:
        records: Number of the test records, by topic. Topics without any are left out.
        groups: Groups that have members there.
        written: Topics that have got test records last, at the time `last_write_at`.
        cost: Estimate for copying the topics with test records again.
    """

    began_at: int
    records: Mapping[str, int]
    groups: Sequence[str] = ()
    written: Sequence[str] = ()
    last_write_at: int = 0
    cost: Estimated | None = None


class DrillBecomesReal(NamedTuple):
    """Real failover of topics that are in a drill. None stands for what the local cluster has not shown in time."""

    topics: Sequence[str]
    records: Mapping[str, int] | None
