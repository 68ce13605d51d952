"""The status that the last apply set, stored with the state.

The state contains the current status. If it differs from the configuration, only the last applied
status shows whether the user changed the configuration or another client changed the mirror topic.
It does not exist after an import.
"""

from typing import Any, Final

from clusterlink_provider.framework.cty import Unknown
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.resources.mirror_topic.convert import REPAIR
from clusterlink_provider.resources.mirror_topic.failure import REBUILD, REBUILD_ONLY_COPY

_KEY: Final = "wanted_status"
_UNFINISHED: Final = "stop_is_unfinished"
_REBUILDS: Final = (REBUILD, REBUILD_ONLY_COPY)
_MIRRORS: Final = ("ACTIVE", "PAUSED")


def store_status(private: dict[str, Any], planned: Object) -> None:
    """Store the status after a successful apply."""
    private[_KEY] = planned["status"]


def is_new_status(private: dict[str, Any], status: str) -> bool:
    """Return whether the status in the configuration changed since the last apply."""
    return private.get(_KEY) not in (None, status)


def has_status(private: dict[str, Any], status: str) -> bool:
    """Return whether the last apply had this status in its configuration. After an import, that is the default."""
    return bool(private.get(_KEY, "ACTIVE") == status)


def store_unfinished(private: dict[str, Any], is_unfinished: bool) -> None:
    """Store whether an apply has begun a promote or failover, and has not seen its end."""
    if is_unfinished:
        private[_UNFINISHED] = True
    else:
        private.pop(_UNFINISHED, None)


def is_unfinished(private: dict[str, Any]) -> bool:
    """Return whether the last apply has begun a promote or failover, and has not seen its end."""
    return _UNFINISHED in private


def will_rebuild(prior: Object, planned: Object) -> bool:
    """Return whether the configuration asks to delete a failed mirror topic and mirror it again."""
    is_mirror = planned["status"] in _MIRRORS
    return bool(prior.get("status") == "FAILED" and is_mirror and planned.get("on_failed") in _REBUILDS)


def will_repair(prior: Object, planned: Object) -> bool:
    """Return whether the configuration asks to continue the failed partitions of a mirror topic."""
    return bool(
        prior.get("status") == "FAILED" and planned["status"] in _MIRRORS and planned.get("on_failed") == REPAIR
    )


def may_rebuild(prior: Object, planned: Object) -> bool:
    """Return whether the plan may rebuild the mirror topic, depending on values that are unknown."""
    status, on_failed = planned["status"], planned.get("on_failed")
    is_possible = isinstance(status, Unknown) or status in _MIRRORS
    return (
        prior.get("status") == "FAILED" and is_possible and (isinstance(on_failed, Unknown) or on_failed in _REBUILDS)
    )
