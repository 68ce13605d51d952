"""Prometheus metrics about routes."""

from collections.abc import Callable, Iterable

from prometheus_client.metrics_core import GaugeMetricFamily, Metric

from clusterlink_engine.model.protection import Protection, ProtectionState
from clusterlink_engine.model.routes import Route
from clusterlink_engine.routes.gateways import Gateways


def route_metrics(routes: Iterable[Route], gateways: Gateways) -> list[Metric]:
    """Return the metrics for some routes."""
    phase = GaugeMetricFamily(
        "clusterlink_route_phase",
        "1 for the current phase of a route, and the cluster that its clients use. READY means that they stay there.",
        labels=["link", "route", "phase", "active"],
    )
    silent = GaugeMetricFamily(
        "clusterlink_route_silent_gateways",
        "Gateways of a route that have not reported for several seconds. They prevent a switchover.",
        labels=["link", "route"],
    )
    lost = GaugeMetricFamily(
        "clusterlink_route_lost_records",
        "Records that the last failover of a route has lost. If `known` is false, there may be more.",
        labels=["link", "route", "known"],
    )
    for route in routes:
        if route.failover is not None and (loss := route.failover.loss) is not None:
            lost.add_metric([route.link, route.name, "false" if loss.unknown_reason else "true"], loss.records)
        phase.add_metric([route.link, route.name, route.phase, route.active], 1)
        silent.add_metric([route.link, route.name], len(gateways.silent(route)))
    return [phase, silent, lost]


def protection_metric(routes: Iterable[Route], look: Callable[[Route], Protection]) -> Metric:
    """Return the metric for the synchronous acknowledgements of some routes."""
    family = GaugeMetricFamily(
        "clusterlink_route_protection",
        f"1 for the current state of a route's acknowledgements: {', '.join(ProtectionState)}.",
        labels=["link", "route", "state"],
    )
    for route in routes:
        family.add_metric([route.link, route.name, look(route).state], 1)
    return family
