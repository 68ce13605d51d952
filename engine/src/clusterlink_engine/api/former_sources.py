"""Describe the former source of a STOPPED mirror topic."""

from clusterlink_engine.lifecycle.status.former_sources import FormerSources
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_proto import v1


def add_former_source(message: v1.MirrorTopic, watch: FormerSources, mirror: MirrorTopic) -> v1.MirrorTopic:
    """Set `former_source` if the engine has looked at the former source, and return the message."""
    if (reading := watch.reading(mirror)) is None:
        return message
    described = message.former_source
    described.SetInParent()
    described.error = reading.error
    if reading.read_at is not None:
        described.as_of.FromDatetime(reading.read_at)
    if (found := watch.of(mirror)) is not None:
        described.records, described.unacknowledged_records = found.records, found.unacknowledged
        described.growing = found.is_growing
        described.since.FromDatetime(found.since)
    return message
