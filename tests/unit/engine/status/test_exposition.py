"""The metrics of several workers as one text."""

from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.parser import text_string_to_metric_families

from clusterlink_engine.observability.exposition import merge, render


def _rendered(worker, lag):
    gauge = GaugeMetricFamily("lag", 'Behind # HELP "x"\nby so much.', labels=["topic"])
    gauge.add_metric(["a # HELP b"], lag)
    counter = CounterMetricFamily("done", "Done.")
    counter.add_metric([], 7)
    return render([gauge, counter], worker)


def test_workers_are_told_apart_by_a_label_and_each_metric_has_one_header() -> None:
    together = merge([_rendered(1, 5), _rendered(2, 6)])
    assert together.count("# TYPE ") == 2
    found = [
        (sample.name, sample.labels, sample.value)
        for family in text_string_to_metric_families(together)
        for sample in family.samples
    ]
    assert found == [
        ("lag", {"topic": "a # HELP b", "worker": "1"}, 5),
        ("lag", {"topic": "a # HELP b", "worker": "2"}, 6),
        ("done_total", {"worker": "1"}, 7),
        ("done_total", {"worker": "2"}, 7),
    ]


def test_one_process_alone_has_no_number() -> None:
    assert 'lag{topic="a # HELP b"} 5.0' in merge([_rendered(0, 5)])
    assert merge([]) == ""
