"""Prometheus metric about the expiry of certificates, for engines and gateways."""

from collections.abc import Iterable, Mapping

from prometheus_client.metrics_core import GaugeMetricFamily, Metric

from clusterlink_engine.security.validity import Expiry


def certificate_metric(
    found: Mapping[str, Iterable[Expiry]], prefix: str = "clusterlink_", label: str = "link"
) -> Metric:
    """Return the metric for certificates, which are given by the value of `label`."""
    family = GaugeMetricFamily(
        f"{prefix}certificate_expiry_timestamp_seconds",
        "Time at which a certificate expires. Its kind is `own`, `ca`, `server` or `caller`.",
        labels=[label, "use", "kind", "subject", "address"],
    )
    # Of two certificates with the same labels, the earlier end counts.
    series = {
        (owner, expiry.use, expiry.kind, expiry.subject, expiry.address): expiry.at
        for owner, some in found.items()
        for expiry in sorted(some, reverse=True)
    }
    for labels, at in sorted(series.items()):
        family.add_metric(labels, at)
    return family
