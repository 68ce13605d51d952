"""A tuned copier on franz-go, the client library of Go tools such as Redpanda's Migrator."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.clusters import ClusterPair, Endpoints, Topics
from benchmarks.contenders import Copier
from tests.applications import programs

_VERSION = "1.22.4"
_PACKAGES = " ".join(f"github.com/twmb/franz-go/pkg/{name}@v{_VERSION}" for name in ("kgo", "sasl/scram"))


def franz_go(clusters: ClusterPair, codec: str) -> Copier:
    """Build the program, and return the copier; see `Copier`. It compresses with `codec`."""
    program = programs.built(Path(__file__).with_name("franz_copier"), _PACKAGES)

    @contextmanager
    def copier(endpoints: Endpoints, topics: Topics, _: Path) -> Iterator[int]:
        clusters.create(clusters.destination, topics, replicas=endpoints.replicas)
        user, password = endpoints.scram or ("", "")
        environment = os.environ | {"CA_PEM": endpoints.ca_pem, "SCRAM_USER": user, "SCRAM_PASSWORD": password}
        flags = ["-source", endpoints.source, "-destination", endpoints.destination, "-codec", codec]
        with subprocess.Popen([program, *flags, *topics], env=environment) as process:
            try:
                yield process.pid
            finally:
                process.kill()

    return copier
