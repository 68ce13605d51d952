"""A link that the source opens, beside one that the engine opens."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from benchmarks import clusters as pair
from benchmarks import delay_line
from benchmarks.backlog import SourceTopic
from benchmarks.cases.throughput import measure_copy
from benchmarks.clusters import TIMEOUT, Endpoints, Topics
from benchmarks.contenders.engine import LINK, create_mirrors, describe, engine
from benchmarks.results import Result
from benchmarks.running import Job, Options, rounds
from benchmarks.writing import Backlog
from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.settings import Listener
from clusterlink_proto import v1
from clusterlink_proto.channel import Tls
from tests.support import ways
from tests.support.connectors import Inbound

_LISTENER = "FAR"
_ROUND_TRIP_SECONDS = 0.06
_PARTITIONS = 8
_DIRECT, _CONNECTED = "direct", "through `clusterlink connect`"
_KEYS = ("mb_s", "copier_cpu_gb", "peak_mb")


def inbound(options: Options) -> Result:
    """Measure a first copy through `clusterlink connect`, with the source 60 ms away."""
    port = ports.free_port()
    with pair.running(
        options.kafka, listeners={_LISTENER: Listener("PLAINTEXT", advertised=f"127.0.0.1:{port}")}
    ) as clusters:
        source = SourceTopic(clusters, _PARTITIONS, Backlog(int(options.gigabytes * 1e6 / 2)))
        what = (
            f"{source.size / 1e9:.2f} GB in {_PARTITIONS} partitions, a round trip of 60 ms; only the connector has TLS"
        )
        result = options.result("inbound", "A link that the source opens", what)
        far = Endpoints(f"127.0.0.1:{port}", clusters.destination.bootstrap_servers)
        jobs: dict[str, Job] = {
            _DIRECT: partial(measure_copy, _DIRECT, source, engine, far, _KEYS),
            _CONNECTED: partial(measure_copy, _CONNECTED, source, _connected, clusters.endpoints, _KEYS),
        }
        with delay_line.running(port, clusters.source.nodes[0].ports[_LISTENER], _ROUND_TRIP_SECONDS):
            rounds(result, options.runs, jobs, warm_up=[_DIRECT])
    result.add(_CONNECTED, {"ratio": (result.median(_CONNECTED, "mb_s") or 0) / (result.median(_DIRECT, "mb_s") or 1)})
    return result


@contextmanager
def _connected(endpoints: Endpoints, topics: Topics, directory: Path) -> Iterator[int]:
    files, port = Inbound(directory), ports.free_port()
    with (
        describe(endpoints, directory, settings={"api": files.api}, tls=Tls(ways.AUTHORITY.pem)) as process,
        process.api() as api,
        delay_line.running(port, files.port, _ROUND_TRIP_SECONDS),
    ):
        remote = v1.RemoteCluster(bootstrap_servers=[endpoints.source], connector_token_sha256=files.sha256)
        link = v1.Link(name=LINK, connection_mode="INBOUND", remote_cluster=remote)
        api.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=TIMEOUT)
        with files.connector(endpoints.source, link=LINK, engine=f"127.0.0.1:{port}"):
            get = partial(api.links.GetLink, v1.GetLinkRequest(name=LINK), timeout=TIMEOUT)
            pair.wait(lambda: bool(get().remote_cluster.cluster_id), "the connector has connected")
            create_mirrors(api, topics)
            yield process.pid
