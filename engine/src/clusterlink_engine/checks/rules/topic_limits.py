"""Rules for the limits that the local cluster has for the settings of mirror topics."""

from collections.abc import Iterator

from clusterlink_engine.admin.topic_limits import NO_CEILING
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.checks.facts.link.observed import TOPIC_SETTINGS, AllowedSettings, RefusedSettings
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.setting_limits import MAX_BYTES, TIERED, is_harmless, is_tiered
from clusterlink_engine.model.topic_settings import CLEANUP_POLICY


@rule(RefusedSettings, "TOPIC_SETTINGS")
def topic_settings(facts: RefusedSettings) -> Iterator[Finding]:
    """Check that the local cluster accepts the settings that mirror topics take from their sources."""
    harmful: set[str] = set()
    harmless: set[str] = set()
    for needed, refused in facts.tried:
        present = {**facts.defaults, **{key: value for key, value in needed.items() if key not in refused}}
        for key in refused:
            (harmless if is_harmless(key, needed[key], present) else harmful).add(f"{key}={needed[key]}")
    if harmful:
        text = (
            f"the cluster rejects or ignores {some_of(sorted(harmful))}, so mirror topics may not keep the records of "
            "their sources; change the cluster's policy, or the setting at the source"
        )
    elif harmless:
        text = (
            f"the cluster rejects or ignores {some_of(sorted(harmless))}; mirror topics get its defaults instead, and "
            "lose no records"
        )
    else:
        is_partial = len(facts.tried) < facts.combinations
        text = f"only {len(facts.tried)} of {facts.combinations} combinations were checked" if is_partial else ""
    yield TOPIC_SETTINGS.found(
        "TOPIC_SETTINGS", Severity.ERROR if harmful else Severity.WARNING if harmless else Severity.OK, text
    )


@rule(AllowedSettings, "BATCH_SIZE")
def batch_size(facts: AllowedSettings) -> Iterator[Finding]:
    """Check that mirror topics can take batches that are as large as those of their sources."""
    need, ceiling = TOPIC_SETTINGS._replace(name=MAX_BYTES), facts.max_bytes
    if larger := sorted(
        topic for topic, settings in facts.sources.items() if whole_number(settings.get(MAX_BYTES)) > ceiling
    ):
        text = (
            f"the cluster allows at most {ceiling}, which is less than {some_of(larger)} may contain; mirroring stops at a "
            f"larger batch, so lower {MAX_BYTES} at the source"
        )
        yield need.found("BATCH_SIZE", Severity.ERROR, text)
    else:
        yield need.found("BATCH_SIZE", Severity.OK, "" if ceiling == NO_CEILING else f"at most {ceiling}")


@rule(AllowedSettings, "FAST_COPY")
def fast_copy(facts: AllowedSettings) -> Iterator[Finding]:
    """Check that the local cluster allows the settings for a fast first copy of compacted topics."""
    drawback = (
        "the cluster does not allow the settings with which it removes fillers, so the first copy of a compacted topic "
        "gets a marker for each missing offset, which is slow and makes consumers of librdkafka skip records"
    )
    return _if_tried("FAST_COPY", "fast copy of compacted topics", facts.allows_gaps, drawback)


@rule(AllowedSettings, "POLICY_CHANGES")
def policy_changes(facts: AllowedSettings) -> Iterator[Finding]:
    """Check that the local cluster allows changes of the cleanup policy of a topic."""
    drawback = (
        "the cluster restricts them, so a mirror topic may not follow such a change of its source, and one that starts "
        "above offset 0 is SEEDING for about a minute"
    )
    return _if_tried("POLICY_CHANGES", f"changes of {CLEANUP_POLICY}", facts.allows_policy_change, drawback)


@rule(AllowedSettings, "TIERED_STORAGE")
def tiered_storage(facts: AllowedSettings) -> Iterator[Finding]:
    """Check that the local cluster allows tiered storage if a source topic uses it."""
    topics = some_of(sorted(topic for topic, settings in facts.sources.items() if is_tiered(settings)))
    drawback = f"the cluster does not allow {TIERED}=true, so its brokers need disks for all records of {topics}"
    return _if_tried("TIERED_STORAGE", "tiered storage", facts.allows_tiering, drawback, topics)


def _if_tried(code: str, name: str, is_allowed: bool | None, drawback: str, detail: str = "") -> Iterator[Finding]:
    if is_allowed is not None:
        need = TOPIC_SETTINGS._replace(name=name)
        yield need.found(code, Severity.OK, detail) if is_allowed else need.found(code, Severity.WARNING, drawback)
