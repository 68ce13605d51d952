"""Prometheus metrics of a gateway process."""

import platform
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import accumulate
from math import inf

from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric

from clusterlink_engine import __version__
from clusterlink_engine.gateway.rules.requests import APIS
from clusterlink_engine.gateway.server import Gateway
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.gateway.traffic import LATENCY_BOUNDS, Traffic
from clusterlink_engine.observability.certificates import certificate_metric
from clusterlink_engine.wire.protocol.api_names import api_name

_PREFIX = "clusterlink_gateway_"
_API_NAMES = {key: api_name(key) for key in APIS}


def describe(gateway: Gateway, settings: GatewaySettings, *, hears_engine: bool) -> list[Metric]:
    """Return all metrics of a gateway process. No label has a value that a client can choose."""
    families = _Families(settings.route)
    info = GaugeMetricFamily(
        f"{_PREFIX}info",
        "Name of the gateway, its version and that of Python. The value is always 1.",
        labels=["route", "name", "version", "python"],
    )
    info.add_metric([settings.route, settings.own_name, __version__, platform.python_version()], 1)
    route = gateway.route
    problems = {"active": route.active_problem, "standby": route.target_problem} if route.desired.revision else {}
    return [
        info,
        families.gauge(
            "engine_up",
            "1 if the engine has accepted the latest report. Switchovers and synchronous routes need it.",
            int(hears_engine),
        ),
        families.gauge(
            "cluster_up",
            "1 if the gateway could connect to the `active` or the `standby` cluster at its latest try, within a minute.",
            {cluster: int(not problem) for cluster, problem in problems.items()},
            "cluster",
        ),
        families.gauge(
            "connections",
            "Open connections of clients, by their state.",
            {str(state): count for state, count in gateway.states().items()},
            "state",
        ),
        families.gauge("max_connections", "Value of `limits.max_connections`.", settings.limits.max_connections),
        families.gauge(
            "held_requests", "Requests that wait for a switchover, or for the standby.", gateway.held_requests
        ),
        families.gauge(
            "sync_wait_seconds",
            "Time for which the oldest response has waited for the standby.",
            route.sync_wait_seconds,
        ),
        families.gauge(
            "released", "1 while a synchronous route goes on without the standby.", int(route.standby.released_at < inf)
        ),
        families.gauge("buffered_bytes", "Memory that counts for `limits.max_buffered_bytes`.", gateway.buffered_bytes),
        certificate_metric({settings.route: gateway.certificates()}, _PREFIX, "route"),
        *_totals(gateway.traffic, families),
    ]


def _totals(traffic: Traffic, families: "_Families") -> Iterator[Metric]:
    yield families.counter("accepted_connections", "Connections that clients have opened.", traffic.connections)
    requests: Counter[str] = Counter()
    for key, count in traffic.requests.items():
        requests[_API_NAMES.get(key, "other")] += count
    yield families.counter("requests", "Requests of clients, by their name in Kafka's protocol.", requests, "api")
    yield families.counter("received_bytes", "Bytes from clients, without TLS.", traffic.received_bytes)
    yield families.counter("sent_bytes", "Bytes to clients, without TLS.", traffic.sent_bytes)
    yield families.counter(
        "errors",
        f"Connections that the gateway has closed, by reason: {', '.join(f'`{fault}`' for fault in traffic.faults)}. "
        "Error codes of brokers are not counted.",
        {str(fault): count for fault, count in traffic.faults.items()},
        "reason",
    )
    latency = HistogramMetricFamily(
        f"{_PREFIX}added_latency_seconds",
        "Time that a request and its response spend in the gateway, without holds and without the broker's time.",
        labels=["route"],
    )
    buckets = zip((*map(str, LATENCY_BOUNDS), "+Inf"), accumulate(traffic.latencies), strict=True)
    latency.add_metric([families.route], list(buckets), traffic.latency_seconds)
    yield latency


class _Families:
    """Maker of metrics that have the label `route`, and at most one more."""

    def __init__(self, route: str) -> None:
        self.route = route

    def gauge(self, name: str, text: str, values: float | Mapping[str, int], *label: str) -> Metric:
        return self._filled(GaugeMetricFamily(_PREFIX + name, text, labels=["route", *label]), values)

    def counter(self, name: str, text: str, values: int | Mapping[str, int], *label: str) -> Metric:
        return self._filled(CounterMetricFamily(_PREFIX + name, text, labels=["route", *label]), values)

    def _filled(self, family: GaugeMetricFamily | CounterMetricFamily, values: float | Mapping[str, int]) -> Metric:
        if isinstance(values, int | float):
            family.add_metric([self.route], values)
        else:
            for key, value in values.items():
                family.add_metric([self.route, key], value)
        return family
