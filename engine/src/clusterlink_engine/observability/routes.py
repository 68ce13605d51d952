"""Prometheus metrics about routes."""

from collections.abc import Iterable

from prometheus_client.metrics_core import GaugeMetricFamily, Metric

from clusterlink_engine.model.routes import Route
from clusterlink_engine.routes.gateways import Gateways


def route_metrics(routes: Iterable[Route], gateways: Gateways) -> list[Metric]:
    """Return the metrics for some routes."""
    phase = GaugeMetricFamily(
        "clusterlink_route_phase",
        "1 for the current phase of a route, and the cluster that its clients use. READY means that no switchover runs.",
        labels=["link", "route", "phase", "active"],
    )
    silent = GaugeMetricFamily(
        "clusterlink_route_silent_gateways",
        "Gateways of a route that have not reported for several seconds. They prevent a switchover.",
        labels=["link", "route"],
    )
    for route in routes:
        phase.add_metric([route.link, route.name, route.phase, route.active], 1)
        silent.add_metric([route.link, route.name], len(gateways.silent(route)))
    return [phase, silent]
