"""Metrics in the Prometheus text format 0.0.4, for one process or for several workers together."""

from collections.abc import Iterable, Sequence

from prometheus_client import CONTENT_TYPE_LATEST, ProcessCollector, generate_latest
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

CONTENT_TYPE = CONTENT_TYPE_LATEST

USAGE = ProcessCollector(registry=None)
"""CPU time, memory, files and start time of this process, with the names that all programs use for them."""


class _Collected(Collector):
    def __init__(self, families: Sequence[Metric]) -> None:
        self._families = families

    def collect(self) -> Iterable[Metric]:
        return self._families


def render(families: Sequence[Metric], worker: int = 0) -> str:
    """Return metrics as text. With a worker number, each series gets the label `worker`."""
    if worker:
        for family in families:
            family.samples = [
                sample._replace(labels={**sample.labels, "worker": str(worker)}) for sample in family.samples
            ]
    return generate_latest(_Collected(families)).decode()


def merge(texts: Iterable[str]) -> str:
    """Merge the metrics of several processes, so that all series of a metric are below one header.

    The lines are only sorted. To parse them with prometheus_client takes 4 s for 10,000 partitions instead of 60 ms,
    and a scrape must end within 5 s.
    """
    headers: dict[str, list[str]] = {}
    series: dict[str, list[str]] = {}
    for text in texts:
        name, known = "", False
        for line in text.split("\n"):
            if line.startswith("# HELP "):
                name = line.split(" ", 3)[2]
                known = name in headers
                headers.setdefault(name, [])
            if line.startswith("# "):
                if not known:
                    headers[name].append(line)
            elif line:
                series.setdefault(name, []).append(line)
    return "".join(f"{line}\n" for name, header in headers.items() for line in (*header, *series.get(name, ())))
