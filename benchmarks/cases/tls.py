"""W8: the cost of TLS on both sides, for batches of three sizes."""

import shutil
import subprocess
from functools import partial

from benchmarks import clusters as pair
from benchmarks.backlog import SourceTopic
from benchmarks.cases.throughput import measure_copy
from benchmarks.clusters import Endpoints
from benchmarks.contenders.engine import engine
from benchmarks.results import ENGINE, Result
from benchmarks.running import Job, Options, Rows, rounds
from benchmarks.writing import Backlog
from clusterlink_engine.devkit.settings import Listener
from tests.support.certificates import Authority

_LISTENER = "TLS"
_BATCH_BYTES = (16_384, 65_536, 1_000_000)
_COMPARED = 65_536
_PARTITIONS = 8
_PART = 0.3
_PLAIN = "without TLS"
_CIPHER = "aes-256-gcm"  # Brokers choose it.
_OPENSSL = "`openssl speed`: decrypt and encrypt"
_KEYS = ("mb_s", "copier_cpu_gb", "source_cpu_gb", "destination_cpu_gb")


def tls(options: Options) -> Result:
    """Measure the engine with and without TLS, and for one batch size all other copiers with TLS (W8)."""
    authority = Authority("benchmark")
    broker = authority.issue("broker", "127.0.0.1")
    listeners = {_LISTENER: Listener("SSL", broker.certificate, broker.key)}
    count = int(options.gigabytes * _PART * 1e6)
    result = options.result(
        "w8", "W8: TLS", f"{count:,} records of 1000 B in {_PARTITIONS} partitions, TLS 1.3 on both sides"
    )
    with pair.running(options.kafka, listeners=listeners) as clusters:
        endpoints = Endpoints(
            clusters.source.servers(_LISTENER), clusters.destination.servers(_LISTENER), authority.pem
        )
        for batch_bytes in _BATCH_BYTES:
            source_topic = SourceTopic(clusters, _PARTITIONS, Backlog(count, batch_bytes=batch_bytes))
            group = f"{source_topic.size / source_topic.batches / 1000:.0f} KB"
            plain = f"{group}: {ENGINE}, {_PLAIN}"
            jobs: dict[str, Job] = {
                plain: partial(measure_copy, plain, source_topic, engine, clusters.endpoints, _KEYS)
            }
            copiers = options.copiers() if batch_bytes == _COMPARED else {ENGINE: engine}
            for name, copier in copiers.items():
                row = f"{group}: {name}"
                jobs[row] = partial(measure_copy, row, source_topic, copier, endpoints, _KEYS)
            if batch_bytes == _COMPARED and shutil.which("openssl"):
                jobs[_OPENSSL] = _cipher_alone
            rounds(result, options.runs, jobs, warm_up=(plain, f"{group}: {ENGINE}"))
            source_topic.delete()
            if _OPENSSL in jobs:
                result.notes += _compare_with_cipher(result, group, plain)
    return result


def _cipher_alone() -> Rows:
    """Return the CPU time in which OpenSSL decrypts and encrypts a GB, in pieces of the size of a TLS record."""
    seconds = 0.0
    for direction in (["-decrypt"], []):
        command = ["openssl", "speed", "-mr", "-seconds", "1", "-bytes", "16384", *direction, "-evp", _CIPHER]
        output = subprocess.check_output(command, stderr=subprocess.DEVNULL, text=True)
        seconds += 1e9 / float(output.rpartition(":")[2])  # The last figure is bytes for each CPU second.
    return {_OPENSSL: {"copier_cpu_gb": seconds}}


def _compare_with_cipher(result: Result, group: str, plain: str) -> list[str]:
    """Return a note that compares the CPU time that TLS adds with that of the cipher, if all three were measured."""
    secure, without, cipher = (result.median(row, "copier_cpu_gb") for row in (f"{group}: {ENGINE}", plain, _OPENSSL))
    if secure is None or without is None or cipher is None:
        return []
    return [
        f"With batches of {group}, TLS adds {(secure - without) / cipher:.2f} times the CPU time that "
        f"`openssl speed` needs for {_CIPHER.upper()}."
    ]
