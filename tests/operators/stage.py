"""Real parts of a play: two clusters, the network between them, engines, a connector, a gateway and Terraform."""

import os
import re
import shutil
from contextlib import ExitStack
from pathlib import Path
from tempfile import mkdtemp
from unittest.mock import patch

from clusterlink_engine.configs import link_properties
from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.settings import SASL
from clusterlink_proto import v1
from clusterlink_proto.channel import Tls
from tests.acceptance.resident import ResidentProvider
from tests.acceptance.terraform import Terraform
from tests.operators import logs, other_team, scenes, shell
from tests.operators.scenes import ENGINE_USER, INBOUND, LINK_USER, PASSWORD, REMOTE_PREFIX, TWO_SITES, Scene
from tests.operators.schemas import Registries
from tests.operators.snapshot import LINK, LOCAL, REMOTE, ROUTE, Mirror, Place, Snapshot
from tests.support import clusters, rights, set_aside, topics, ways
from tests.support.connectors import Inbound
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
SNAPSHOTS = {"metadata.log.max.snapshot.interval.ms": 1000}
AUTO_CREATE = {"auto.create.topics.enable": True}  # Kafka's default, which the other test clusters lack.
_GATEWAY_PORTS = 8

# The second site mirrors this topic of the local cluster. Like that of the other team, no step of a play touches it.
_OWN_TOPIC = "site-orders"
_BYSTANDERS = (other_team.TOPIC, _OWN_TOPIC, REMOTE_PREFIX + _OWN_TOPIC)

SYNC_MS = 200
"""Interval of the offset sync, where a play has to wait for it."""
_ROUNDS = re.compile(r'clusterlink_task_rounds_total\{.*"ConsumerOffsetSync".*\} (\d+)')


class Stage:
    """Clusters for many plays, and the other parts for one play at a time. A context manager.

    The clusters are its own, because plays kill and replace them, and use the same names of topics.
    """

    def __init__(self, log_directory):
        self._log_directory = log_directory
        self._port = ports.free_port()
        self._proxy = self._gateway = self._inbound = None
        self._stack, self._of_play = ExitStack(), ExitStack()
        self._teams = {}
        self.registries = None
        self.scene = Scene()
        self.clusters = {}
        self.engine = self.second_engine = self.terraform = self.directory = None
        self.addresses = {}

    def __enter__(self):
        with ExitStack() as stack:
            stack.callback(self._close)
            self._provider = stack.enter_context(ResidentProvider())
            self._launch(LOCAL, clusters.DESTINATION)
            self.build_remote()
            self.clusters[LOCAL].wait_ready()
            self._teams[LOCAL] = other_team.OtherTeam(self.clusters[LOCAL])
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def _close(self):
        self._end_play()
        self.cut()
        for side in list(self.clusters):
            self._close_cluster(side)

    def _close_cluster(self, side):
        if side in self._teams:
            self._start(side)
            self._teams.pop(side).close()
        self.clusters.pop(side).close()

    def _launch(self, side, past):
        # With users, a cluster has an authorizer. Clients without a password are super users.
        self.clusters[side] = clusters.AgedCluster(
            settings=_PROMPT | SNAPSHOTS | AUTO_CREATE,
            past=past,
            users={ENGINE_USER: PASSWORD, LINK_USER: PASSWORD},
            name=f"play-{side}",
            log_directory=self._log_directory,
        )
        self.clusters[side].launch()

    def _end_play(self):
        self.stop_gateway()
        self._stop_second_site()
        self._of_play.close()
        self.engine = self.terraform = self.directory = self._inbound = self.registries = None

    def begin(self, scene):
        """Remove what the last play has left, and start new engines."""
        self._end_play()
        self.scene = scene
        self.start_remote()
        self.cut()  # The listener may be another one.
        self.mend()
        self.set_quotas(None)
        for cluster in self.clusters.values():
            _clear(cluster)
        self.directory = Path(mkdtemp(prefix="play-", dir=self._log_directory))
        self._of_play.callback(shutil.rmtree, self.directory)
        (self.directory / "password").write_text(PASSWORD)
        gateway = ports.free_ports(_GATEWAY_PORTS).start
        self.addresses = {
            "$REMOTE": f"127.0.0.1:{self._port}",
            "$LOCAL": self._servers(LOCAL),
            "$GATEWAY": f"127.0.0.1:{gateway}",
        }
        self._inbound = Inbound(self.directory) if scene.connection == INBOUND else None
        self.registries = Registries(self._of_play) if scene.schemas == scenes.REGISTRIES else None
        self.engine = self._new_engine(LOCAL, self._inbound)
        self._of_play.callback(self.engine.close)
        self._grant(LINK_USER, REMOTE, "remote")
        self.engine.launch()
        self._start_second_site()
        self.engine.wait_ready()

    def _servers(self, side):
        """Return the address at which the users of the scene reach a cluster."""
        cluster = self.clusters[side]
        return cluster.sasl_bootstrap_servers if self.scene.has_login else cluster.bootstrap_servers

    def _new_engine(self, side, inbound=None):
        settings = {"limits": {"min_sync_interval_ms": SYNC_MS}}
        settings |= ways.plain_text(ENGINE_USER, PASSWORD, "PLAIN").settings() if self.scene.has_login else {}
        settings |= {"api": inbound.api} if inbound else {}
        tls = Tls(ways.AUTHORITY.pem) if inbound else None
        engine = EngineProcess(self._servers(side), self._log_directory, settings=settings, tls=tls)
        self._grant(ENGINE_USER, side, "local", engine.state_topic)
        return engine

    def _grant(self, user, side, role, state_topic=""):
        if self.scene.has_login:
            rights.grant(self.clusters[side].bootstrap_servers, user, self.scene.granted(role, state_topic))

    def grant_optional_rights(self):
        """Give the engine all permissions that the manual lists for the local cluster."""
        granted = self.scene._replace(permissions=scenes.LISTED).granted("local", self.engine.state_topic)
        rights.grant(self.clusters[LOCAL].bootstrap_servers, ENGINE_USER, granted)

    def _start_second_site(self):
        """Start the engine of the remote cluster, with a link to the local one, if both sites are active."""
        if self.scene.layout != TWO_SITES:
            return
        local = self.clusters[LOCAL].bootstrap_servers
        if not topics.exists(local, _OWN_TOPIC):
            topics.create(local, _OWN_TOPIC, 1, is_empty=True)
        self._grant(LINK_USER, LOCAL, "remote")
        self.second_engine = self._new_engine(REMOTE)
        self.second_engine.start()
        chosen = {"cluster.link.prefix": REMOTE_PREFIX, "consumer.offset.sync.ms": SYNC_MS}
        flags = [*_configured(chosen | scenes.moving_groups(self.scene.prefix)), *self.login_flags()]
        self.second_engine.run("link", "create", "back", "--remote-bootstrap-server", self._servers(LOCAL), *flags)
        self.second_engine.run("mirror", "create", _OWN_TOPIC, "--link", "back")

    def _stop_second_site(self):
        if self.second_engine is not None:
            self.second_engine.close()
            self.second_engine = None

    def login_flags(self):
        """Return the flags with which a link logs in."""
        if not self.scene.has_login:
            return []
        chosen = _configured({"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"})
        return [*chosen, "--username", LINK_USER, "--password-file", str(self.directory / "password")]

    def link_flags(self):
        """Return the flags that `link create` needs in the scene."""
        token_sha256 = self._inbound.sha256 if self._inbound else ""
        of_registries = self.registries.link_properties(SYNC_MS) if self.registries else {}
        return [*_configured(self.scene.link_properties(token_sha256) | of_registries), *self.login_flags()]

    def start_connector(self):
        """Let the source open the connections of an inbound link, until the play ends."""
        if self._inbound is not None:
            allowed = f"{self.addresses['$REMOTE']},{self.addresses['$LOCAL']}"
            allowed += f",127.0.0.1:{self.registries.servers[REMOTE].port}" if self.registries else ""
            self._of_play.enter_context(self._inbound.connector(allowed, link=LINK))

    def wait_for_offsets(self):
        """Wait as the manual says before a group moves. An offset may need a run of each engine, in either order."""
        for engine in filter(None, (self.engine, self.second_engine)):
            enough = _rounds(engine) + 2  # The first may have begun too early.
            wait_until(lambda engine=engine, enough=enough: _rounds(engine) >= enough, "the offset sync", pause=0.05)

    def check_other_teams(self):
        """Raise a violation if a topic of the other team has changed."""
        for team in self._teams.values():
            team.check()

    def cut(self):
        """Break the network between the engine and the remote cluster. Its own clients still reach it."""
        if self.registries is not None:
            self.registries.servers[REMOTE].stop()
        if self._proxy is not None:
            self._proxy.__exit__(None, None, None)
            self._proxy = None

    def mend(self):
        """Repair the network."""
        if self.registries is not None:
            self.registries.servers[REMOTE].start()
        if self._proxy is None:
            node = self.clusters[REMOTE].nodes[0]
            port = node.ports[SASL] if self.scene.has_login else node.port
            self._proxy = Proxy(port, 0, own_port=self._port).__enter__()

    def set_quotas(self, rate):
        """Limit the engine's fetches from the remote cluster and its writes to the local one, in bytes per second."""
        for side, key in ((REMOTE, "consumer_byte_rate"), (LOCAL, "producer_byte_rate")):
            if self.clusters[side].nodes[0].running:
                set_quota(self.clusters[side], key, rate)

    def start_remote(self):
        """Start the remote broker again if it was killed."""
        self._start(REMOTE)
        if self.second_engine is not None and not self.second_engine.running:
            self.second_engine.start()

    def _start(self, side):
        if not self.clusters[side].nodes[0].running:
            self.clusters[side].nodes[0].start()

    def build_remote(self):
        """Put an empty cluster with a new id at the remote address."""
        self.cut()
        self._stop_second_site()
        if REMOTE in self.clusters:
            self._close_cluster(REMOTE)
        self._launch(REMOTE, clusters.SOURCE)
        self.clusters[REMOTE].wait_ready()
        self._teams[REMOTE] = other_team.OtherTeam(self.clusters[REMOTE])
        if self.engine is not None:
            self._grant(LINK_USER, REMOTE, "remote")
            self._start_second_site()
        self.mend()

    @property
    def has_gateway(self):
        return self._gateway is not None

    def start_gateway(self):
        """Serve the route."""
        self._gateway = GatewayProcess(ROUTE, "gateway", self.addresses["$GATEWAY"], self.engine, self.directory)
        with self._trusting():
            self._gateway.start()

    def _trusting(self):
        """Return a context in which clients trust the certificate of the engine, if it has one."""
        return patch.dict(os.environ, {"CLUSTERLINK_CA_FILE": str(self.directory / "ca.pem")} if self._inbound else {})

    def stop_gateway(self, *, properly=False):
        """End the gateway, if there is one."""
        if self._gateway is not None:
            self._gateway.stop() if properly and self._gateway.running else self._gateway.kill()
            self._gateway = None

    def import_into_terraform(self, snapshot):
        """Let Terraform generate a configuration of the link and its mirror topics, and import them."""
        directory = Path(mkdtemp(dir=self.directory))
        terraform = Terraform(directory, directory / "none", self.engine.endpoint, self._provider.reattach)
        if self._inbound is not None:
            terraform.provider_settings = f'tls = {{ ca_pem = file("{self.directory}/ca.pem") }}\n'
        ids = {f"clusterlink_link.{LINK}": LINK}
        ids |= {f"clusterlink_mirror_topic.{name.replace('.', '_')}": f"{LINK}/{name}" for name in snapshot.mirrors}
        ids |= {f"clusterlink_route.{ROUTE}": ROUTE} if snapshot.route else {}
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
        with self._trusting():
            return shell.run(arguments, self.directory, seconds)

    def read_set_aside(self):
        """Return the records that the engine has set aside."""
        found = set_aside.with_places(self.clusters[LOCAL], set_aside.topic_of(self.engine))
        return {logs.Record(one.partition, one.offset, one.key, one.value, one.timestamp) for _, one in found}

    def look(self):
        """Return the present snapshot."""
        running = {side for side, cluster in self.clusters.items() if cluster.nodes[0].running}
        found = {
            Place(name, side): log
            for side in running
            for name, log in logs.read(self.clusters[side]).items()
            if name not in _BYSTANDERS
        }
        # The engine is asked last, so that it already shows the operation that has changed a log.
        link, mirrors, route = wait_until(self._ask_engine, "the engine to respond")
        properties = {entry.name: entry.value for entry in link_properties.read(link)} if link else {}
        ids = (self.clusters[side].cluster_id for side in (REMOTE, LOCAL))
        return Snapshot(link, properties, mirrors, route, found, running, self._proxy is None, *ids)

    def _ask_engine(self):
        links = self.engine.links.ListLinks(v1.ListLinksRequest(), timeout=MAX_WAIT).links
        listed = self.engine.mirror_topics.ListMirrorTopics(v1.ListMirrorTopicsRequest(), timeout=MAX_WAIT)
        mirrors = {message.name: Mirror(message) for message in listed.mirror_topics}
        return next(iter(links), None), mirrors, next(iter(self.engine.status().routes), None)


def _clear(cluster):
    """Remove the topics of the last play, which takes their offsets along, and its permissions."""
    servers = cluster.bootstrap_servers
    admin = topics.admin(servers)
    for name in admin.list_topics(timeout=MAX_WAIT).topics:
        if not name.startswith("__") and name != other_team.TOPIC:
            topics.delete(servers, name)
    for user in (ENGINE_USER, LINK_USER, "*"):  # The last one has the write guards of an engine that was killed.
        rights.take_all_away(servers, user)


def _configured(properties):
    return [word for name, value in properties.items() for word in ("--config", f"{name}={value}")]


def _rounds(engine):
    return sum(map(int, _ROUNDS.findall(engine.metrics())))
