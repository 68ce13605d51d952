"""Quotas of brokers that throttle a mirror topic (KIP-13), in words."""

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model.links import Direction

READ_QUOTA, WRITE_QUOTA = "consumer_byte_rate", "producer_byte_rate"


def quota_text(quota: str, direction: Direction) -> str:
    """Return a clause that names a quota and its cluster. A response does not say which of two quotas was exceeded."""
    is_read = quota == READ_QUOTA
    side = Side.REMOTE if is_read == (direction is Direction.REMOTE_TO_LOCAL) else Side.LOCAL
    return (
        f"a quota of the {side} cluster throttles {'fetches' if is_read else 'writes'} ({quota} or request_percentage)"
    )
