"""Metrics in the Prometheus text format 0.0.4, for one process or for several workers together."""

from collections import defaultdict
from collections.abc import Iterable, Sequence

from prometheus_client import CONTENT_TYPE_LATEST, ProcessCollector, generate_latest
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

CONTENT_TYPE = CONTENT_TYPE_LATEST

USAGE = ProcessCollector(registry=None)
"""CPU time, memory, files and start time of this process, with the names that all programs use for them."""

Rendered = dict[str, str]
"""Lines of each metric, by its header. Workers send this and not a text, whose parsing takes 4 s for 10,000 partitions."""


class _Collected(Collector):
    def __init__(self, families: Sequence[Metric]) -> None:
        self._families = families

    def collect(self) -> Iterable[Metric]:
        return self._families


def render(families: Sequence[Metric], worker: int = 0) -> Rendered:
    """Return the metrics of one process. With a worker number, each series gets the label `worker`."""
    rendered = {}
    for family in families:
        if worker:
            family.samples = [
                sample._replace(labels={**sample.labels, "worker": str(worker)}) for sample in family.samples
            ]
        header = _text(Metric(family.name, family.documentation, family.type, family.unit))
        rendered[header] = _text(family).removeprefix(header)
    return rendered


def merge(processes: Iterable[Rendered]) -> str:
    """Return the metrics of one or more processes as a text, with all series of a metric below one header."""
    series: defaultdict[str, list[str]] = defaultdict(list)
    for rendered in processes:
        for header, lines in rendered.items():
            series[header].append(lines)
    return "".join(header + "".join(lines) for header, lines in series.items())


def _text(family: Metric) -> str:
    return generate_latest(_Collected([family])).decode()
