"""Kroxylicious without filters, so that it passes produce requests and fetch responses without decoding them."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.contenders.proxy import HOST, Proxy, serving
from clusterlink_engine.devkit import jars, java, ports

VERSION = "0.12.0"

HEAP_MB = 256
"""Limit of its heap. By default Java may take a quarter of the machine's memory, which would favor the gateway."""

_MAIN = Path(__file__).with_name("StartKroxylicious.java")


@contextmanager
def kroxylicious(broker: str, directory: Path) -> Iterator[Proxy]:
    """Run it in front of a broker, with its files in a scratch directory."""
    port, _ = ports.free_ports(2)
    addresses = {"bootstrapAddress": f"{HOST}:{port}", "nodeIdRanges": [{"name": "brokers", "start": 1, "end": 1}]}
    cluster = {
        "name": "benchmark",
        "targetCluster": {"bootstrapServers": broker},
        "gateways": [{"name": "plain", "portIdentifiesNode": addresses}],
    }
    settings = directory / "kroxylicious.yaml"
    settings.write_text(json.dumps({"virtualClusters": [cluster]}))
    runtime, libraries = java.find().command, jars.class_path(VERSION, "kroxylicious-runtime", "io.kroxylicious")
    # Started from its source, the process would have the compiler in its memory.
    subprocess.run(
        [runtime, "com.sun.tools.javac.Main", "-proc:none", "-cp", libraries, "-d", directory, _MAIN], check=True
    )
    options = [f"-Xmx{HEAP_MB}m", "-Dio.netty.leakDetection.level=disabled", "-Dslf4j.internal.verbosity=ERROR"]
    with serving([str(runtime), *options, "-cp", f"{directory}:{libraries}", _MAIN.stem, str(settings)], port) as proxy:
        yield proxy
