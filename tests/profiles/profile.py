"""A profile: the documented limits of a service or a setup, as data. `proxy` gives them to real brokers."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from clusterlink_engine.devkit.settings import Value

LOCAL, REMOTE = "local", "remote"

_POLICY = "cleanup.policy"

RESTART_RISK = "Maintenance of the brokers can make partitions of transactional and compacted topics FAILED."
"""Result of each profile without markers."""


@dataclass(frozen=True)
class Profile:
    """Limits of a cluster.

    Attributes:
        name: Name in the table of supported versions.
        limits: Description for that table.
        side: End of the link that has the limits.
        nodes: Number of brokers.
        broker_settings: Settings of each broker.
        versions: Highest version of requests by name. None if a request is not offered.
        editable: Topic settings that clients can set. None for all.
        ignores_others: Whether a change of any other setting succeeds without effect. Otherwise it is rejected.
        lowest: Lowest values of topic settings.
        highest: Highest values of topic settings.
        fixed: Topic settings that can be set only at creation.
        forbidden_policy_changes: Pairs of an old and a new `cleanup.policy`.
        replication_factor: The only one that new topics may have, or 0 for any.
    """

    name: str
    limits: str
    side: str = LOCAL
    nodes: int = 1
    broker_settings: Mapping[str, Value] = field(default_factory=dict)
    versions: Mapping[str, int | None] = field(default_factory=dict)
    editable: Collection[str] | None = None
    ignores_others: bool = False
    lowest: Mapping[str, int] = field(default_factory=dict)
    highest: Mapping[str, int] = field(default_factory=dict)
    fixed: Collection[str] = ()
    forbidden_policy_changes: Collection[tuple[str, str]] = ()
    replication_factor: int = 0

    def without_markers(self, reason: str) -> "Profile":
        """Return the profile with three brokers that do not offer WriteTxnMarkers. `reason` is added to the limits."""
        versions = {**self.versions, "WriteTxnMarkers": None}
        return replace(self, limits=f"{self.limits.removesuffix('.')}. {reason}", nodes=3, versions=versions)

    def ignores(self, name: str) -> bool:
        """Return whether a change of a topic setting succeeds without effect."""
        return self.ignores_others and self.editable is not None and name not in self.editable

    def objection(self, name: str, value: str | None, present: Mapping[str, str] | None) -> str:
        """Return why a value is rejected, or an empty text. `present` are the topic's settings, or None at creation."""
        if self.editable is not None and name not in self.editable:
            return "" if self.ignores_others else f"{name} is not editable"
        if present is not None and name in self.fixed:
            return f"{name} can be set only at creation"
        if value is None:
            return ""
        if name in self.lowest and int(value) < self.lowest[name]:
            return f"{name} must be at least {self.lowest[name]}"
        if name in self.highest and int(value) > self.highest[name]:
            return f"{name} must be at most {self.highest[name]}"
        if name == _POLICY and present and (present[_POLICY], value) in self.forbidden_policy_changes:
            return f"{name} cannot be changed from {present[_POLICY]} to {value}"
        return ""
