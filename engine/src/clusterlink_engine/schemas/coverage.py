"""Tie schemas to records without reading the records. Pure.

A schema is registered before its first record is written. So a poll that begins after a record was seen copies the schema
of that record.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field

from clusterlink_engine.schemas.versions import topic_of


@dataclass(frozen=True, slots=True)
class Coverage:
    """What one registry is known to have of the other.

    Attributes:
        began_at: Start of the last complete poll on the monotonic clock. Minus infinity if there was none in this process.
        missing: Why that poll left a schema out, by subject.
        excluded: Subjects that the filters leave out. That is the user's choice, so no promote waits for them.
        failure: Error of the last failed poll. Empty if no poll has failed since `began_at`.
    """

    began_at: float = float("-inf")
    missing: Mapping[str, str] = field(default_factory=dict)
    excluded: Collection[str] = ()
    failure: str = ""

    def refused(self, topics: Iterable[str]) -> dict[str, str]:
        """Return why schemas of some source topics were not copied. A subject with another name may belong to any topic."""
        by_topic = {topic_of(subject): why for subject, why in self.missing.items()}
        return {topic: why for topic in topics if (why := by_topic.get(topic) or by_topic.get(None))}

    def unselected(self, topics: Iterable[str]) -> set[str]:
        """Return the source topics after which an excluded subject is named."""
        return set(topics).intersection(map(topic_of, self.excluded))

    def lacking(self, seen_at: Mapping[str, float]) -> dict[str, str]:
        """Return why source topics may have records without schemas. `seen_at` is when their newest records were seen."""
        unpolled = self.failure or "The schema registries are being compared."
        return {topic: unpolled for topic, at in seen_at.items() if at > self.began_at} | self.refused(seen_at)


def lacks_schemas(why: str | None) -> str | None:
    """Return what a promote waits for, as a clause, from a result of `Coverage.lacking`."""
    return f"schemas of its records may be missing. {why.rstrip('.')}" if why else None
