"""Prometheus metric about the problems of `clusterlink status`."""

from collections import Counter
from collections.abc import Iterable

from prometheus_client.metrics_core import GaugeMetricFamily, Metric


def problem_metric(found: Iterable[tuple[str, str]]) -> Metric:
    """Return the metric for problems, each given as its link and its code."""
    family = GaugeMetricFamily(
        "clusterlink_problems",
        "Number of problems that `clusterlink status` shows, by their code. The link is empty for those of the engine.",
        labels=["link", "code"],
    )
    for labels, count in sorted(Counter(found).items()):
        family.add_metric(labels, count)
    return family
