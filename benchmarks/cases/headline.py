"""The headline case: a copy with the security, the replicas and the batches that most users have."""

from dataclasses import replace
from functools import partial

from benchmarks import clusters as pair
from benchmarks import neighbor
from benchmarks.backlog import SourceTopic
from benchmarks.cases.peer import compare
from benchmarks.cases.throughput import BY_SIZE, measure_copy
from benchmarks.clusters import Endpoints
from benchmarks.contenders.franz_go import franz_go
from benchmarks.results import ENGINE, FRANZ_GO, HEADLINE, Result
from benchmarks.running import Job, Options, rounds, warm
from benchmarks.writing import Backlog
from clusterlink_engine.devkit.settings import Listener, Value
from tests.support.certificates import Authority

_LISTENER = "SECURE"
_USER = ("copier", "benchmark")
_BROKERS = 3
_PARTITIONS = 200
_RANDOM_PART = 0.42  # As in W2.
_BATCH_BYTES = 37_500  # Before compression, which leaves about 16 KB.

_SETTINGS: dict[str, Value] = {
    "super.users": f"User:ANONYMOUS;User:{_USER[0]}",
    "broker.session.timeout.ms": 9000,  # Kafka's default. The shorter one of the tests would fence busy brokers.
}


def headline(options: Options) -> Result:
    """Measure TLS and SCRAM on both sides, three destination brokers, 200 partitions, and lz4 batches of 16 KB."""
    authority = Authority("benchmark")
    broker = authority.issue("broker", "127.0.0.1")
    listeners = {_LISTENER: Listener("SASL_SSL", broker.certificate, broker.key)}
    backlog = Backlog(int(options.gigabytes * 1e6), random_part=_RANDOM_PART, codec="lz4", batch_bytes=_BATCH_BYTES)
    with pair.running(
        options.kafka, listeners=listeners, settings=_SETTINGS, users=dict([_USER]), destination_nodes=_BROKERS
    ) as clusters:
        servers = clusters.source.servers(_LISTENER), clusters.destination.servers(_LISTENER)
        endpoints = Endpoints(*servers, authority.pem, _USER, _BROKERS)
        source_topic = SourceTopic(clusters, _PARTITIONS, backlog)
        copiers = options.copiers({"producer.compression.type": "lz4"}, loop=False)
        copiers[FRANZ_GO] = franz_go(clusters, backlog.codec)
        keys = (*BY_SIZE, "records_s", "took_s")
        jobs: dict[str, Job] = {
            name: partial(measure_copy, name, source_topic, copier, endpoints, keys) for name, copier in copiers.items()
        }
        with neighbor.writing(clusters, neighbor.LIGHT):
            fastest = warm({name: jobs[name] for name in (ENGINE, FRANZ_GO)}, "records_s")
            if (lacking := int(fastest * options.copy_seconds) - source_topic.records) > 0:
                source_topic.append(replace(backlog, count=lacking))
            result = options.result(HEADLINE, "A secured link to three brokers", _described(source_topic))
            rounds(result, options.runs, jobs)
    compare(result, ENGINE, FRANZ_GO)
    return result


def _described(topic: SourceTopic) -> str:
    return (
        f"{topic.size / 1e9:.2f} GB of log, {topic.records:,} records of 1000 B in {_PARTITIONS} "
        f"partitions, lz4 batches of {topic.size / topic.batches:,.0f} B, TLS 1.3 and {pair.SCRAM} "
        f"on both sides, {_BROKERS} destination brokers with {_BROKERS} replicas, acks=all, "
        "beside a client that writes one record a second to the destination"
    )
