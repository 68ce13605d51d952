"""Prometheus metrics about the former sources of STOPPED mirror topics."""

from collections.abc import Iterable

from prometheus_client.metrics_core import GaugeMetricFamily, Metric

from clusterlink_engine.model.former_source import FormerSource
from clusterlink_engine.model.mirrors import MirrorTopic


def former_source_metrics(found: Iterable[tuple[MirrorTopic, FormerSource]]) -> list[Metric]:
    """Return the metrics for the former sources that have records that are not here."""
    offsets = GaugeMetricFamily(
        "clusterlink_former_source_unacknowledged_offsets",
        "Offsets that only the former source of a STOPPED mirror topic has, and that no user has replayed, saved, "
        "dropped or acknowledged. Topics that have everything of their former sources have no series.",
        labels=["link", "topic"],
    )
    growing = GaugeMetricFamily(
        "clusterlink_former_source_growing",
        "1 if the former source of a STOPPED mirror topic has received records in the last minute.",
        labels=["link", "topic"],
    )
    for mirror, former in found:
        offsets.add_metric([mirror.link, mirror.name], former.unacknowledged)
        growing.add_metric([mirror.link, mirror.name], int(former.is_growing))
    return [offsets, growing]
