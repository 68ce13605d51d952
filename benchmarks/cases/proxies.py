"""The CPU time and the memory of the gateway and of Kroxylicious, between real clients and a real broker."""

from functools import partial
from itertools import count

from benchmarks import clusters, measuring, reading
from benchmarks.clusters import ClusterPair
from benchmarks.contenders import kroxylicious
from benchmarks.contenders.gateway import gateway
from benchmarks.contenders.proxy import Proxy
from benchmarks.results import Result, compared
from benchmarks.running import Options, Rows, rounds
from benchmarks.writing import Backlog

_PARTITIONS = 4
_PART = 1 / 4

# The default sizes of Java's producer and of librdkafka.
_BATCH_BYTES = {"16 KB": 16_384, "1 MB": 1_000_000}

# Java compiles a method fully after about 15,000 calls. Each warm-up with small batches has twice as many requests.
_WARM_UPS = 2

_numbers = count()


def proxies(options: Options) -> Result:
    """Measure the CPU time and the memory of the gateway beside Kroxylicious without filters."""
    records = int(options.gigabytes * _PART * 1e6)
    what = (
        f"an idempotent producer writes {records / 1e6:.2f} GB to {_PARTITIONS} partitions, and a consumer reads them, "
        f"without TLS; the gateway, compared with Kroxylicious {kroxylicious.VERSION} without filters and with a heap "
        f"of at most {kroxylicious.HEAP_MB} MB"
    )
    result = options.result("proxies", "Gateway beside Kroxylicious", what)
    with (
        clusters.single(options.kafka) as pair,
        gateway(pair.source.bootstrap_servers, pair.source.cluster_id) as ours,
        kroxylicious.kroxylicious(pair.source.bootstrap_servers, pair.new_directory()) as theirs,
    ):
        backlogs = {name: Backlog(records, batch_bytes=size, is_idempotent=True) for name, size in _BATCH_BYTES.items()}
        jobs = {name: partial(_measure, pair, [ours, theirs], name, backlog) for name, backlog in backlogs.items()}
        rounds(result, options.runs, jobs, warm_up=list(jobs) * _WARM_UPS)
        result.add("peak memory, MB", compared(*(measuring.peak_mb(proxy.process.pid) for proxy in (ours, theirs))))
        result.notes.append(ours.build())
    return result


def _measure(pair: ClusterPair, both: list[Proxy], size: str, backlog: Backlog) -> Rows:
    costs = [_cpu_per_gb(pair, proxy, backlog) for proxy in both]
    return {f"batches of {size}, {way}, CPU-s/GB": compared(*(cost[way] for cost in costs)) for way in costs[0]}


def _cpu_per_gb(pair: ClusterPair, proxy: Proxy, backlog: Backlog) -> dict[str, float]:
    topic, gigabytes = f"t-{next(_numbers)}", backlog.count * backlog.value_bytes / 1e9
    pair.create(pair.source, {topic: _PARTITIONS})
    before = proxy.cpu_seconds()
    backlog.write(proxy.address, topic, _PARTITIONS)
    between = proxy.cpu_seconds()
    reading.read_backlog(proxy.address, {topic: _PARTITIONS}, backlog.count)
    written, read = (between - before) / gigabytes, (proxy.cpu_seconds() - between) / gigabytes
    pair.delete(pair.source, {topic: _PARTITIONS})
    return {"produce": written, "fetch": read, "mean of both": (written + read) / 2}
