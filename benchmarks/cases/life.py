"""The life of a link with many small topics, nearby and far away: from its apply to its destroy."""

import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial

from benchmarks import clusters as pair
from benchmarks import delay_line, many_topics, measuring
from benchmarks.clusters import ClusterPair, Endpoints, Unfinished, wait
from benchmarks.contenders.engine import LINK, MeasuredEngine, describe
from benchmarks.results import Result
from benchmarks.running import Options, Rows, rounds
from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.settings import Listener
from tests.acceptance.terraform import Terraform, install_provider

_LISTENER, _LIMIT_SECONDS = "FAR", 900

# For more topics, the manual advises filters.
_MAX_RESOURCES = 500

_PROVIDER = 'failover_managed_by = "OPERATORS"\n'
_LINK = """
resource "clusterlink_link" "it" {
  name                      = "%s"
  remote_cluster            = { bootstrap_servers = ["%s"] }
  consumer_offset_sync      = { enable = true, group_filters = local.filters }
  auto_create_mirror_topics = { enable = %s, filters = local.filters }
}
locals {
  filters = [{ name = "life-", pattern_type = "PREFIXED", filter_type = "INCLUDE" }]
}
"""
_EACH = 'for_each = toset([for number in range(%d) : format("life-%%04d", number)])'
_MIRRORS = (
    'resource "clusterlink_mirror_topic" "it" {\n%s\nlink = clusterlink_link.it.name\nsource_topic = each.key\n}\n'
)
_DATA = 'resource "terraform_data" "it" {\n%s\ninput = each.key\n}\n'


def life(options: Options) -> Result:
    """Follow a link of many small topics through apply, verify, failover, failback, promote and destroy."""
    what = (
        f"topics of {many_topics.PARTITIONS} partitions and {many_topics.RECORDS} records, and a group for each tenth; up to "
        f"{_MAX_RESOURCES} topics as resources, more by a filter; seconds of each command, and CPU seconds of the engine"
    )
    result = options.result("life", "Many topics, far away", what)
    jobs = {
        f"{count:,} topics, {delay} ms": partial(_measure, options, count, delay)
        for count in options.sizes
        for delay in options.delays
    }
    rounds(result, options.runs, jobs)
    return result


def _measure(options: Options, count: int, delay_ms: int) -> Rows:
    port = ports.free_port()
    listeners = {_LISTENER: Listener("PLAINTEXT", advertised=f"127.0.0.1:{port}")}
    with (
        pair.running(options.kafka, listeners=listeners) as clusters,
        delay_line.running(port, clusters.source.nodes[0].ports[_LISTENER], delay_ms / 1000),
    ):
        engine = describe(Endpoints("", clusters.destination.bootstrap_servers), clusters.new_directory())
        engine.commit = options.baseline
        with engine:
            rows = _Life(clusters, engine, count).run(f"127.0.0.1:{port}")
    return {f"{count:,} topics, {delay_ms} ms: {step}": values for step, values in rows.items()}


class _Life:
    def __init__(self, clusters: ClusterPair, engine: MeasuredEngine, count: int) -> None:
        self._clusters, self._engine = clusters, engine
        self._names = many_topics.create(clusters.source.bootstrap_servers, "life-", count)
        self._rows: dict[str, dict[str, float]] = {}

    def run(self, remote: str) -> Rows:
        count, clusters = len(self._names), self._clusters
        has_resources = count <= _MAX_RESOURCES
        config = _LINK % (LINK, remote, str(not has_resources).lower())
        terraform = self._terraform(config + (_MIRRORS % (_EACH % count) if has_resources else ""))
        self._step("apply, until all is copied", terraform.apply, self._wait_equal)
        self._step("plan", partial(terraform.run, "plan", "-detailed-exitcode"))
        self._command("verify", "verify", LINK)
        self._command("failover", "failover", LINK, "--yes")
        many_topics.write(clusters.destination.bootstrap_servers, self._names, many_topics.PARTITIONS)
        self._command("preview of the failback", "failback", LINK, "--dry-run")
        with many_topics.blocks(clusters.destination.bootstrap_servers, self._names) as blocked:
            self._command("failback", "failback", LINK, "--yes", "--timeout", str(_LIMIT_SECONDS))
        self._rows["longest block in the failback"] = {"took_s": max(blocked.values())}
        self._wait_equal()
        self._command("promote", "mirror", "promote", "--link", LINK, "--all", "--yes", "--ignore-groups")
        self._step("destroy", partial(terraform.apply, "-destroy"))
        if has_resources:
            plain = self._terraform(_DATA % (_EACH % count))
            self._step("terraform_data: apply", plain.apply)
            self._step("terraform_data: plan", partial(plain.run, "plan"))
            self._step("terraform_data: destroy", partial(plain.apply, "-destroy"))
        return self._rows

    def _terraform(self, config: str) -> Terraform:
        place = self._clusters.new_directory()
        install_provider(place / "plugins")
        terraform = Terraform(place / "work", place / "plugins", self._engine.endpoint)
        terraform.provider_settings = _PROVIDER
        terraform.write(config)
        return terraform

    def _wait_equal(self) -> None:
        topics = dict.fromkeys(self._names, many_topics.PARTITIONS)
        ends = partial(self._clusters.ends, topics=topics)
        wanted = ends(self._clusters.source)
        wait(lambda: ends(self._clusters.destination) == wanted, "the copy", _LIMIT_SECONDS, len(topics) / 1000)

    def _command(self, name: str, *words: str) -> None:
        def run() -> None:
            command = [sys.executable, "-P", "-m", "clusterlink_engine", *words, "--engine", self._engine.endpoint]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            if done.returncode:
                raise Unfinished(f"{name}: {done.stdout[-2000:]}{done.stderr[-2000:]}")

        self._step(name, run)

    def _step(self, name: str, *parts: Callable[[], object]) -> None:
        began, before = time.monotonic(), measuring.usage(self._clusters, self._engine.pid)
        for part in parts:
            part()
        used = measuring.usage(self._clusters, self._engine.pid) - before
        self._rows[name] = {"took_s": time.monotonic() - began, "engine_cpu_s": used.copier}
        print(f"  {name}: {self._rows[name]}", file=sys.stderr, flush=True)
