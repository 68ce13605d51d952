"""What users are told about seals. Pure."""

from collections.abc import Iterable, Mapping

from clusterlink_engine.base.printable import some_of


def describe_seals(seals: Mapping[str, Iterable[int]]) -> str:
    """Return sentences about the partitions that have a seal, by topic. Empty if there are none."""
    places = [f"{topic}-{index}" for topic, indexes in seals.items() for index in indexes]
    if not places:
        return ""
    return (
        f"A write was in doubt, so these partitions end with a seal: {some_of(places, 20)}. A program that reads to the end "
        'of a log waits there until the next record is written; see "The seal" in the manual.'
    )
