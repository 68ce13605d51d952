"""What the plan says about the retention of a mirror topic."""

from typing import Any

from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.paths import Path
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.resources import drift


def valid(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    """Check the attribute `retention_ms`."""
    if not isinstance(value, int) or not (value == -1 or 0 < value < 2**63):
        text = (
            f"Expected a positive whole number, or -1 for no limit, got {value}. To follow the source, set it to null."
        )
        diagnostics.error("Invalid retention", text, path)


def may_shorten(prior: Object, planned: Object) -> bool:
    """Return whether a change of `retention_ms` may delete records."""
    before, after = prior.get("retention_ms"), planned.get("retention_ms")
    return not (after in (-1, before) or (isinstance(before, int) and isinstance(after, int) and 0 < before < after))


def was_lengthened(private: dict[str, Any], prior: Object) -> bool:
    """Return whether a return to `retention_ms` as it was before a change from outside may delete records."""
    return may_shorten(prior, {"retention_ms": drift.earlier_number(private, "retention_ms")})


def check(diagnostics: Diagnostics, prior: Object, planned: Object) -> None:
    """Warn of a retention that has no effect yet, and of a change that deletes records. `prior` is empty for a new one."""
    config = planned.get("config")
    if isinstance(config, dict) and "retention.ms" in config and planned.get("retention_ms") is None:
        diagnostics.warning(
            "Retention has no effect yet",
            f"{planned['source_topic']} gets retention.ms only when it is promoted or failed over. Until then, the mirror "
            "deletes records when its source does. To keep them longer or shorter now, set retention_ms.",
            ("config",),
        )
    if prior:
        warn_if_shortened(diagnostics, prior, planned)


def warn_if_shortened(diagnostics: Diagnostics, prior: Object, planned: Object) -> None:
    """Warn of a change of `retention_ms` that may delete records."""
    if may_shorten(prior, planned):
        diagnostics.warning(
            "Old records may be deleted",
            f"With another retention_ms, {prior['id']} may delete old records at once, also if its source no longer has them.",
            ("retention_ms",),
        )
