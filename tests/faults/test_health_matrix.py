"""Whichever request fails in whichever way, either all work gets done, or `status` names the cause. Afterwards it heals.

The cells come from the engine's list of requests. Each has its own engine and proxies, and several run at a time,
because they mostly wait. `--log-cli-level=INFO` shows what `status` said in each.
"""

import logging
import re
import secrets
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import grpc
import pytest

import clusterlink_engine
from clusterlink_engine.devkit.engine import ChangeRefusedError
from clusterlink_engine.wire.protocol.api_names import API_NAMES
from clusterlink_proto import v1
from tests.support import aging, compare, cutover, groups, rights, topics
from tests.support.engine import EngineProcess
from tests.support.request_faults import ERROR_NAME, NO_EFFECT, FaultyProxy, faults_of
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


log = logging.getLogger(__name__)

_BOUND_SECONDS = 60
_AT_ONCE = 10

# The work moves the log start here, which is after the one that the source topic has from its past.
_LOG_START = aging.LOG_END + 5

# What the engine sees of some requests that are acknowledged without effect.
_EFFECTS = {"Produce": "lost records", "AddPartitionsToTxn": "Cannot write the state"}

_SHORT = ("local", "OffsetCommit", "no-effect")
_SIDE_BY_SIDE = [pytest.mark.nightly, pytest.mark.whole_machine]
_CELLS = [
    pytest.param((side, name, fault), id=f"{side}-{name}-{fault}", marks=_SIDE_BY_SIDE)
    for side in ("remote", "local")
    for name in API_NAMES.values()
    for fault in faults_of(name)
    if (side, name, fault) != _SHORT
] + [pytest.param(_SHORT, id="-".join(_SHORT))]


class _Scene:
    """A link with all syncs, and a change at the source for each kind of work."""

    def __init__(self, clusters, directory, stack):
        self.source, destination = clusters
        self.here, self.there = self.source.bootstrap_servers, destination.bootstrap_servers
        self.proxies = {
            side: stack.enter_context(FaultyProxy(cluster.nodes[0].port))
            for side, cluster in zip(("remote", "local"), clusters, strict=True)
        }
        self.name = f"cell-{secrets.token_hex(4)}"
        self.busy, self.new, self.promoted, self.deleted = (
            f"{self.name}{end}" for end in (".busy", ".new", "-p", "-d")
        )
        self.old_acl, self.new_acl = (rights.acl(self.busy, f"User:{user}") for user in ("old", "new"))
        settings = {"replication": {"session_ms": 10_000, "watch_interval_ms": 2000}}
        self.engine = EngineProcess(self.proxies["local"].bootstrap_servers, directory, settings=settings)
        stack.callback(self._remove_topics)
        stack.callback(self.engine.close)
        self.refusals = {}
        self.may_lose_records = False
        self._is_over = threading.Event()
        stack.callback(self._is_over.set)

    def _remove_topics(self):
        for bootstrap in (self.here, self.there):
            names = [
                name for name in topics.admin(bootstrap).list_topics(timeout=60).topics if name.startswith(self.name)
            ]
            for name in names + [self.engine.state_topic, f"{self.engine.state_topic}-events"] * (
                bootstrap == self.there
            ):
                topics.delete(bootstrap, name)

    def start(self):
        self.engine.start()
        cutover.linked(
            self.source,
            self.engine,
            self.name,
            [self.busy, self.promoted, self.deleted],
            bootstrap=self.proxies["remote"].bootstrap_servers,
            topic_config_sync=v1.TopicConfigSync(interval_ms=2000),
            acl_sync=v1.AclSync(enable=True, interval_ms=2000, filters=[v1.AclFilter(resource_name=self.busy)]),
            auto_create_mirror_topics=v1.AutoCreateMirrorTopics(enable=True, filters=[v1.Filter(name=self.new)]),
        )
        rights.create(self.here, self.old_acl)
        wait_until(lambda: self.old_acl in rights.present(self.there, self.busy), "the first ACL", pause=1)
        wait_until(lambda: not self.problems(), "a healthy start", pause=1)

    def work(self):
        for command in (self.engine.promote, self.engine.delete_mirror):
            name = self.promoted if command == self.engine.promote else self.deleted
            threading.Thread(target=self._insist, args=(command, name), daemon=True).start()
        producer = cutover.transactional(self.source, self.name)
        producer.begin_transaction()
        producer.produce(self.busy, b"followed by a gap")
        producer.commit_transaction(60)
        cutover.add_records(self.source, self.busy, 10)
        topics.delete_records(self.here, self.busy, {0: _LOG_START})
        topics.alter(self.here, self.busy, {"delete.retention.ms": "77777777"})
        topics.grow(self.here, self.busy, 2)
        groups.commit(self.here, self.name, self.busy, {0: 50})
        topics.create(self.here, self.new)
        cutover.add_records(self.source, self.new, 10)
        rights.create(self.here, self.new_acl)
        rights.delete(self.here, self.old_acl)

    def _insist(self, command, name):
        """Repeat a command until the engine has accepted it, as an operator would."""
        while not self._is_over.is_set():
            try:
                command(name)
            except ChangeRefusedError as error:
                self.refusals[name] = error.result.message
                if error.result.reason not in ("MIRROR_TOPIC_NOT_FOUND", "LINK_NOT_FOUND"):
                    self._is_over.wait(5)
                    continue
            except grpc.RpcError as error:
                self.refusals[name] = error.details()
                if error.code() is not grpc.StatusCode.NOT_FOUND:
                    self._is_over.wait(5)
                    continue
            except ValueError:  # The channel is closed.
                pass
            self.refusals.pop(name, None)
            return

    def undone(self):
        """Return the first part of the work that has not arrived, as the brokers see it."""
        here, there = self.here, self.there
        checks = {
            "records": lambda: topics.log_ends(there, self.busy) == topics.log_ends(here, self.busy),
            "new topic": lambda: (
                topics.exists(there, self.new) and topics.log_ends(there, self.new) == {0: aging.LOG_END + 10}
            ),
            "log start": lambda: topics.log_starts(there, self.busy)[0] == _LOG_START,
            "setting": lambda: topics.settings(there, self.busy)["delete.retention.ms"] == "77777777",
            "ACLs": lambda: rights.present(there, self.busy) & {self.old_acl, self.new_acl} == {self.new_acl},
            "offsets": lambda: groups.committed(there, self.name, self.busy, 1) == {0: 50},
            "deletion": lambda: not topics.exists(there, self.deleted),
            "promote": lambda: self.engine.state(self.promoted) == "STOPPED",
        }
        return next((name for name, holds in checks.items() if not holds()), "")

    def has_recovered(self):
        """Return whether all is well again, after the steps that need an operator."""
        for problem in self.engine.status().problems:
            if (problem.code, problem.name) == ("MAY_DIFFER", self.promoted):  # It was promoted during the fault.
                self.engine.run("mirror", "clear-warnings", self.promoted)
            elif problem.code == "MIRROR_CHANGED" and self.may_lose_records:
                self.engine.rebuild(problem.name)
        return not (self.problems() or self.undone())

    def problems(self):
        try:
            return [f"{problem.code} {problem.name}: {problem.reason}" for problem in self.engine.status().problems]
        except grpc.RpcError as error:  # `status` prints this, and exits with 2.
            return [f"NO STATUS: {error.details()}"]


def _run(clusters, directory, cell):
    """Return what `status` said, or the requests by side if there is no cell."""
    side, name, fault = cell or ("local", "", "")
    with ExitStack() as stack:
        scene = _Scene(clusters, directory, stack)
        scene.may_lose_records = (name, fault) == ("Produce", NO_EFFECT)
        scene.start()
        for at, proxy in scene.proxies.items():
            if at == side or not cell:
                proxy.break_requests(name, fault)
                proxy.cut_connections()
        began = time.monotonic()
        scene.work()
        said = _watch(scene, name, began)
        scene.proxies[side].heal()
        with suppress(AssertionError):
            wait_until(scene.has_recovered, "the recovery", pause=2, deadline=150)
        assert (scene.problems(), scene.undone()) == ([], ""), f"after {said}; see {scene.engine.log_file}"
        compare.assert_mirrors(scene.here, scene.there, scene.busy, raw=False)
        return said if cell else {at: set(proxy.seen) for at, proxy in scene.proxies.items()}


def _watch(scene, name, began):
    while True:
        is_late = time.monotonic() - began > _BOUND_SECONDS
        problems = scene.problems()
        cause = rf"\b({name}|{ERROR_NAME}|{_EFFECTS.get(name, name)})\b"
        # A command that is refused has changed nothing, and tells its caller why.
        if named := [
            one for one in (*problems, scene.refusals.get(scene.deleted, "")) if name and re.search(cause, one)
        ]:
            return f"{time.monotonic() - began:.0f} s: {named[0]}"
        with suppress(grpc.RpcError):
            if not (undone := scene.undone()):
                return "all work was done"
            assert not is_late, f"{undone} not done; status: {problems}; {scene.refusals}; see {scene.engine.log_file}"
        assert not is_late, f"status: {problems}; see {scene.engine.log_file}"
        time.sleep(2)


@pytest.fixture(scope="module")
def results(request, _secured_clusters, log_directory):
    """Start all selected cells. Of many, those are left out whose request the engine does not send in this scene."""
    cells = [
        item.callspec.params["cell"] for item in request.session.items if "cell" in getattr(item, "fixturenames", ())
    ]
    sent = _run(_secured_clusters, log_directory, None) if len(cells) > _AT_ONCE else None
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        wanted = [cell for cell in cells if sent is None or cell[1] in sent[cell[0]]]
        yield {cell: pool.submit(_run, _secured_clusters, log_directory, cell) for cell in wanted}
        pool.shutdown(cancel_futures=True)


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("cell", _CELLS)
def test_work_gets_done_or_status_names_the_cause(results, cell):
    if cell not in results:
        pytest.skip("not applicable: the engine does not send this request to this cluster in this scene")
    log.info("%s: %s", "-".join(cell), results[cell].result())


def test_the_list_has_every_request_of_the_engine():
    package = Path(clusterlink_engine.__file__).parent
    code = "\n".join(path.read_text() for folder in ("admin", "wire") for path in (package / folder).rglob("*.py"))
    assert set(re.findall(r"\b([A-Z]\w+)Response\b", code)) & set(re.findall(r"\b([A-Z]\w+)Request\b", code)) <= set(
        API_NAMES.values()
    )
    assert {int(key) for key in re.findall(r"^API_KEY = (\d+)", code, re.MULTILINE)} <= API_NAMES.keys()
