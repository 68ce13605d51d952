"""Real parts of a play: two clusters, the network between them, an engine, a gateway and Terraform."""

import io
import re
import shutil
import sys
import threading
import time
from contextlib import ExitStack, chdir, redirect_stderr, redirect_stdout
from pathlib import Path
from tempfile import mkdtemp
from typing import NamedTuple
from unittest.mock import patch

from clusterlink_engine.cli import main
from clusterlink_engine.configs import link_properties
from clusterlink_engine.devkit import ports
from clusterlink_proto import v1
from tests.acceptance.resident import ResidentProvider
from tests.acceptance.terraform import Terraform
from tests.operators import logs
from tests.operators.scene import LINK, LOCAL, REMOTE, ROUTE, Mirror, Place, Scene
from tests.support import clusters, set_aside, topics
from tests.support.engine import EngineProcess
from tests.support.proxy import Proxy
from tests.support.quotas import set_quota
from tests.support.waiting import MAX_WAIT, wait_until
from tests.switchover.gateway import GatewayProcess

# Retention and compaction act within the step that causes them.
_PROMPT = {
    "log.initial.task.delay.ms": 500,
    "log.retention.check.interval.ms": 500,
    "log.flush.start.offset.checkpoint.interval.ms": 300,
    "log.cleaner.backoff.ms": 200,
}
# A broker that restarts gives a topic the settings of a deleted one of the same name, unless a snapshot lies between.
_SNAPSHOTS = {"metadata.log.max.snapshot.interval.ms": 1000}
_GATEWAY_PORTS = 8


class Printed(NamedTuple):
    """Outcome of a command. It `was_interrupted` if the operator stopped waiting for it with Ctrl-C."""

    code: int
    stdout: str
    stderr: str
    was_interrupted: bool


class Stage:
    """Clusters for many plays, and the other parts for one play at a time. A context manager.

    The clusters are its own, because plays kill and replace them, and use the same names of topics.
    """

    def __init__(self, log_directory):
        self._log_directory = log_directory
        self._port = ports.free_port()
        self._proxy = self._gateway = None
        self._stack = ExitStack()
        self.clusters = {}
        self.engine = self.terraform = self.directory = None
        self.addresses = {}

    def __enter__(self):
        with ExitStack() as stack:
            stack.callback(self._close)
            self._provider = stack.enter_context(ResidentProvider())
            self._launch(LOCAL, clusters.DESTINATION)
            self.build_remote()
            self.clusters[LOCAL].wait_ready()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def _close(self):
        self._end_play()
        self.cut()
        for cluster in self.clusters.values():
            cluster.close()

    def _launch(self, side, past):
        # With a user, a cluster has an authorizer, which ACL sync needs.
        self.clusters[side] = clusters.AgedCluster(
            settings=_PROMPT | _SNAPSHOTS,
            past=past,
            users={"alice": "s"},
            name=f"play-{side}",
            log_directory=self._log_directory,
        )
        self.clusters[side].launch()

    def _end_play(self):
        self.stop_gateway()
        if self.engine is not None:
            self.engine.close()
        if self.directory is not None:
            shutil.rmtree(self.directory)
        self.engine = self.terraform = self.directory = None

    def begin(self):
        """Remove what the last play has left, and start a new engine."""
        self._end_play()
        self.start_remote()
        self.mend()
        self.set_quotas(None)
        for cluster in self.clusters.values():
            for name in topics.admin(cluster.bootstrap_servers).list_topics(timeout=MAX_WAIT).topics:
                if not name.startswith("__"):
                    topics.delete(cluster.bootstrap_servers, name)
        self.directory = Path(mkdtemp(prefix="play-", dir=self._log_directory))
        gateway = ports.free_ports(_GATEWAY_PORTS).start
        self.addresses = {"$REMOTE": f"127.0.0.1:{self._port}", "$GATEWAY": f"127.0.0.1:{gateway}"}
        self.engine = EngineProcess(self.clusters[LOCAL].bootstrap_servers, self._log_directory)
        self.engine.start()

    def cut(self):
        """Break the network between the engine and the remote cluster. Its own clients still reach it."""
        if self._proxy is not None:
            self._proxy.__exit__(None, None, None)
            self._proxy = None

    def mend(self):
        """Repair the network."""
        if self._proxy is None:
            self._proxy = Proxy(self.clusters[REMOTE].nodes[0].port, 0, own_port=self._port).__enter__()

    def set_quotas(self, rate):
        """Limit the engine's fetches from the remote cluster and its writes to the local one, in bytes per second."""
        for side, key in ((REMOTE, "consumer_byte_rate"), (LOCAL, "producer_byte_rate")):
            if self.clusters[side].nodes[0].running:
                set_quota(self.clusters[side], key, rate)

    def start_remote(self):
        """Start the remote broker again if it was killed."""
        if not self.clusters[REMOTE].nodes[0].running:
            self.clusters[REMOTE].nodes[0].start()

    def build_remote(self):
        """Put an empty cluster with a new id at the remote address."""
        self.cut()
        if REMOTE in self.clusters:
            self.clusters[REMOTE].close()
        self._launch(REMOTE, clusters.SOURCE)
        self.clusters[REMOTE].wait_ready()
        self.mend()

    @property
    def has_gateway(self):
        return self._gateway is not None

    def start_gateway(self):
        """Serve the route."""
        self._gateway = GatewayProcess(ROUTE, "gateway", self.addresses["$GATEWAY"], self.engine, self.directory)
        self._gateway.start()

    def stop_gateway(self, *, properly=False):
        """End the gateway, if there is one."""
        if self._gateway is not None:
            self._gateway.stop() if properly and self._gateway.running else self._gateway.kill()
            self._gateway = None

    def import_into_terraform(self, scene):
        """Let Terraform generate a configuration of the link and its mirror topics, and import them."""
        directory = Path(mkdtemp(dir=self.directory))
        terraform = Terraform(directory, directory / "none", self.engine.endpoint, self._provider.reattach)
        ids = {f"clusterlink_link.{LINK}": LINK}
        ids |= {f"clusterlink_mirror_topic.{name.replace('.', '_')}": f"{LINK}/{name}" for name in scene.mirrors}
        ids |= {f"clusterlink_route.{ROUTE}": ROUTE} if scene.route else {}
        terraform.write("".join(f'import {{\n  to = {to}\n  id = "{name}"\n}}\n' for to, name in ids.items()))
        if terraform.run("plan", "-input=false", "-generate-config-out=generated.tf", check=False).code:
            return
        generated = directory / "generated.tf"
        # As users write it: with a reference to the link. Short timeouts end an apply that cannot succeed.
        text = re.sub(rf'(?m)^( +link +=) "{LINK}"', rf"\1 clusterlink_link.{LINK}.name", generated.read_text())
        limits = '{ create = "10s", update = "10s", delete = "10s" }'
        generated.write_text(re.sub(r"(?m)^( +timeouts +=) null", rf"\1 {limits}", text))
        terraform.apply(check=False)
        terraform.write("")
        self.terraform = terraform

    def run(self, words, seconds):
        """Run a command in this process, and press Ctrl-C if it still waits after some seconds."""
        known = self.addresses | {"$REMOTE_ID": self.clusters[REMOTE].cluster_id}
        arguments = [*(known.get(word, word) for word in words), "--engine", self.engine.endpoint]
        sleep, own, end = time.sleep, threading.current_thread(), time.monotonic() + seconds
        interrupts = []

        def sleep_or_interrupt(pause):
            if threading.current_thread() is own and time.monotonic() > end:
                interrupts.append(pause)
                raise KeyboardInterrupt
            sleep(pause)

        out, err = io.StringIO(), io.StringIO()
        with (
            redirect_stdout(out),
            redirect_stderr(err),
            patch.object(sys, "stdin", io.StringIO()),
            patch.object(time, "sleep", sleep_or_interrupt),
            chdir(self.directory),
        ):
            code = main.main(arguments)
        return Printed(code, out.getvalue(), err.getvalue(), bool(interrupts))

    def read_set_aside(self):
        """Return the records that the engine has set aside."""
        found = set_aside.with_places(self.clusters[LOCAL], set_aside.topic_of(self.engine))
        return {logs.Record(one.partition, one.offset, one.key, one.value, one.timestamp) for _, one in found}

    def look(self):
        """Return the present scene."""
        running = {side for side, cluster in self.clusters.items() if cluster.nodes[0].running}
        found = {Place(name, side): log for side in running for name, log in logs.read(self.clusters[side]).items()}
        # The engine is asked last, so that it already shows the operation that has changed a log.
        link, mirrors, route = wait_until(self._ask_engine, "the engine to respond")
        properties = {entry.name: entry.value for entry in link_properties.read(link)} if link else {}
        is_cut, remote_id = self._proxy is None, self.clusters[REMOTE].cluster_id
        return Scene(link, properties, mirrors, route, found, running, is_cut, remote_id)

    def _ask_engine(self):
        links = self.engine.links.ListLinks(v1.ListLinksRequest(), timeout=MAX_WAIT).links
        listed = self.engine.mirror_topics.ListMirrorTopics(v1.ListMirrorTopicsRequest(), timeout=MAX_WAIT)
        mirrors = {message.name: Mirror(message) for message in listed.mirror_topics}
        return next(iter(links), None), mirrors, next(iter(self.engine.status().routes), None)
