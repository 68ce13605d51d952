"""W7: one busy partition, and a source with a high latency."""

from functools import partial

from benchmarks import clusters as pair
from benchmarks import delay_line
from benchmarks.backlog import SourceTopic
from benchmarks.cases.throughput import measure_copy, select_figures
from benchmarks.clusters import Endpoints
from benchmarks.contenders.engine import engine
from benchmarks.results import ENGINE, ENGINE_NEARBY, PRODUCE_ONLY, Result
from benchmarks.running import Job, Options, rounds
from benchmarks.writing import Backlog
from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.settings import Listener

_LISTENER = "FAR"
_ROUND_TRIP_SECONDS = 0.05
_PART = 0.3
_KEYS = ("mb_s", "copier_cpu_gb", "source_cpu_gb", "destination_cpu_gb", "peak_mb", "start_s")


def far(options: Options) -> Result:
    """Measure copying over a connection with a round trip of 50 ms and high bandwidth (W7)."""
    port = ports.free_port()
    listeners = {_LISTENER: Listener("PLAINTEXT", advertised=f"127.0.0.1:{port}")}
    with pair.running(options.kafka, listeners=listeners) as clusters:
        source_topic = SourceTopic(clusters, 1, Backlog(int(options.gigabytes * _PART * 1e6)))
        batch_bytes = source_topic.size / source_topic.batches
        what = f"{source_topic.size / 1e9:.2f} GB in one partition, batches of {batch_bytes:,.0f} B"
        way = f"a round trip of {_ROUND_TRIP_SECONDS * 1000:.0f} ms to the source"
        result = options.result("w7", "W7: one partition, far away", f"{what}, {way}")
        target = clusters.source.nodes[0].ports[_LISTENER]
        endpoints = Endpoints(f"127.0.0.1:{port}", clusters.destination.bootstrap_servers)
        jobs: dict[str, Job] = {
            PRODUCE_ONLY: lambda: select_figures(PRODUCE_ONLY, source_topic.produce_only(), _KEYS, "source")
        }
        for name, copier in options.copiers().items():
            jobs[name] = partial(measure_copy, name, source_topic, copier, endpoints, _KEYS)
        jobs[ENGINE_NEARBY] = partial(measure_copy, ENGINE_NEARBY, source_topic, engine, clusters.endpoints, _KEYS)
        with delay_line.running(port, target, _ROUND_TRIP_SECONDS):
            rounds(result, options.runs, jobs, warm_up=(PRODUCE_ONLY, ENGINE, ENGINE))
    return result
