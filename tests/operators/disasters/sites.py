"""Up to three clusters with Kafka's defaults, the networks between them, and an engine at each standby."""

import json
import shutil
from pathlib import Path
from tempfile import mkdtemp
from typing import NamedTuple

from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.operators import logs, shell
from tests.operators.snapshot import LOCAL, Mirror
from tests.operators.stage import AUTO_CREATE, SNAPSHOTS
from tests.support import topics
from tests.support.engine import EngineProcess
from tests.support.proxy import Proxy
from tests.support.waiting import MAX_WAIT, wait_until

SITES = EAST, WEST, NORTH = "east", "west", "north"
PAIR, CHAIN, TWO_STANDBYS = "pair", "chain", "two-standbys"
SCENES = {PAIR: {WEST: EAST}, CHAIN: {WEST: EAST, NORTH: WEST}, TWO_STANDBYS: {WEST: EAST, NORTH: EAST}}
"""Source of each standby, by scene. Production begins at east."""

_SETTINGS = AUTO_CREATE | SNAPSHOTS | {"log.retention.ms": 7 * 24 * 3600 * 1000}


class Flow(NamedTuple):
    """What an engine says about one mirror topic. Applications belong at its `home`."""

    topic: str
    source: str
    standby: str
    home: str
    is_stopped: bool
    is_pending: bool


class Sites:
    """Clusters for many plays, and engines for one play at a time. A context manager.

    Attributes:
        sources: Source of each standby of the present scene.
        engines: Engine of each standby.
    """

    def __init__(self, log_directory):
        self._log_directory = log_directory
        self._ports = {site: ports.free_port() for site in SITES}
        self._proxies = {}
        self._directory = None
        self.clusters, self.sources, self.engines = {}, {}, {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._end_play()
        for site, cluster in self.clusters.items():
            self.cut(site)
            cluster.close()

    def _end_play(self):
        for engine in self.engines.values():
            engine.close()
        self.engines = {}
        if self._directory is not None:
            shutil.rmtree(self._directory)
            self._directory = None

    def begin(self, scene):
        """Remove what the last play has left, and start new engines."""
        self._end_play()
        self.sources = SCENES[scene]
        new = [site for site in (EAST, *self.sources) if site not in self.clusters]
        for site in new:
            self.clusters[site] = KafkaCluster(
                settings=_SETTINGS, name=site, first_id=11 + 10 * SITES.index(site), log_directory=self._log_directory
            )
            self.clusters[site].launch()
        for site in new:
            self.clusters[site].wait_ready()
        for site, cluster in self.clusters.items():
            self.repair(site)
            _clear(cluster)
        self._directory = Path(mkdtemp(prefix="play-", dir=self._log_directory))
        for site in self.sources:
            self.engines[site] = EngineProcess(self.clusters[site].bootstrap_servers, self._log_directory)
            self.engines[site].launch()
        for engine in self.engines.values():
            engine.wait_ready()

    def is_running(self, site):
        return self.clusters[site].nodes[0].running

    def is_reachable(self, site):
        """Return whether the engines of other sites reach a site."""
        return self.is_running(site) and site in self._proxies

    def cut(self, site):
        """Cut a site off from the engines that mirror it. Its own clients still reach it."""
        if site in self._proxies:
            self._proxies.pop(site).__exit__(None, None, None)

    def repair(self, site):
        """Start the broker of a site if it was killed, and mend its network."""
        node = self.clusters[site].nodes[0]
        if not node.running:
            node.start()
        if site not in self._proxies:
            self._proxies[site] = Proxy(node.port, 0, own_port=self._ports[site]).__enter__()

    def restart_engine(self, site):
        self.engines[site].kill()
        self.engines[site].start()

    def run(self, site, words, seconds=MAX_WAIT):
        """Run a command against the engine of a site. In its output, the names of the sites replace their addresses."""
        addresses = {f"${each.upper()}": f"127.0.0.1:{port}" for each, port in self._ports.items()}
        arguments = [*(addresses.get(word, word) for word in words), "--engine", self.engines[site].endpoint]
        printed = shell.run(arguments, self._directory, seconds)
        return printed._replace(stdout=self._named(printed.stdout), stderr=self._named(printed.stderr))

    def _named(self, text):
        for site, cluster in self.clusters.items():
            text = text.replace(cluster.bootstrap_servers, site).replace(f"127.0.0.1:{self._ports[site]}", site)
        return text

    def status(self, site):
        """Return the exit code and the JSON of `clusterlink status`."""
        printed = self.run(site, ["status", "-o", "json"])
        return printed.code, json.loads(printed.stdout or "{}")

    def flows(self, site):
        """Return the mirror topics of the engine of a site."""
        request, service = v1.ListMirrorTopicsRequest(), self.engines[site].mirror_topics
        (listed,) = wait_until(lambda: [service.ListMirrorTopics(request, timeout=MAX_WAIT)], "the engine to respond")
        return [self._flow(site, Mirror(message)) for message in listed.mirror_topics]

    def _flow(self, site, mirror):
        source, standby = (site, self.sources[site]) if mirror.source.side == LOCAL else (self.sources[site], site)
        has_moved = mirror.is_stopped and not mirror.message.stop_options.drill
        return Flow(
            mirror.name, source, standby, standby if has_moved else source, mirror.is_stopped, mirror.is_pending
        )

    def logs(self, site):
        """Return the topics of a site by name."""
        return logs.read(self.clusters[site])


def _clear(cluster):
    """Remove the topics of the last play, which takes the offsets of its groups along."""
    admin = topics.admin(cluster.bootstrap_servers)

    def left():
        return [name for name in admin.list_topics(timeout=MAX_WAIT).topics if not name.startswith("__")]

    if names := left():
        for future in admin.delete_topics(names).values():
            future.result(MAX_WAIT)
        wait_until(lambda: not left(), "the topics of the last play to be gone")
