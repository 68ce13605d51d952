"""Upgrade from each released commit to which a rollback is promised, under load and one process at a time, and roll back.

`released/` has the sources of these commits, because a checkout may be shallow. They run with the packages of this
environment, so this does not show that a release works with its own. To add one:

    git archive COMMIT engine/src proto/src | xz -9 > tests/faults/released/COMMIT.tar.xz
"""

import compileall
import json
import os
import re
import subprocess
import sys
import tarfile
from contextlib import ExitStack
from pathlib import Path

import pytest

import clusterlink_engine
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.state import records
from clusterlink_proto import v1
from clusterlink_proto.channel import Tls
from tests.support import cutover, groups, set_aside, topics, ways
from tests.support.compare import compare_compacted
from tests.support.connectors import Inbound
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal, caught_up
from tests.support.load import Load
from tests.support.waiting import wait_until

_RELEASED = Path(__file__).with_name("released")
_COMMITS = sorted(file.name.partition(".")[0] for file in _RELEASED.glob("*.tar.xz"))
_PROCESSES = 3

# Several commits report the same version, so each process logs from where it has imported its code.
_MAIN = """
import runpy, clusterlink_engine
print("code:", clusterlink_engine.__path__[0], flush=True)
runpy.run_module("clusterlink_engine", run_name="__main__", alter_sys=True)
"""


class _Release:
    """Starts engine processes of one release, all with the same state."""

    def __init__(self, cluster: KafkaCluster, directory: Path, state_topic: str, packages: Path | None) -> None:
        self._start = (cluster.bootstrap_servers, directory)
        self._state_topic = state_topic
        self._packages = packages

    def process(self, **options) -> "_Process":
        """Return a process that has not been started."""
        return _Process(*self._start, self._state_topic, self._packages, **options)


class _Process(EngineProcess):
    def __init__(self, bootstrap: str, directory: Path, state_topic: str, packages: Path | None, **options) -> None:
        super().__init__(bootstrap, directory, state_topic=state_topic, **options)
        self._packages = packages

    @property
    def command(self) -> list[str]:
        """The command line. The packages of a release come before those that are installed."""
        python, *usual = super().command
        command = [python, "-P", "-c", _MAIN, *usual[usual.index("serve") :]]
        if self._packages is None:
            return command
        return ["/usr/bin/env", f"PYTHONPATH={os.pathsep.join(map(str, self._packages.glob('*/src')))}", *command]

    @property
    def code(self) -> Path:
        """Folder of the package that the process runs."""
        return Path(re.findall(r"^code: (.+)$", self.log(), re.MULTILINE)[-1])


def _unpack(commit: str, directory: Path) -> Path:
    """Unpack a released commit, and return the folder of the engine's package."""
    with tarfile.open(_RELEASED / f"{commit}.tar.xz") as packed:
        assert packed.pax_headers["comment"].startswith(commit)  # Git stores the commit there.
        packed.extractall(directory, filter="data")
    return directory / "engine/src/clusterlink_engine"


def _state_version(package: Path) -> int:
    """Return the newest version of the state that an engine can read."""
    (state,) = re.findall(r"^VERSION = (\d+)$", (package / "state/records.py").read_text(), re.MULTILINE)
    return int(state)


def _replace(running: list[_Process], release: _Release, stack: ExitStack) -> None:
    """Replace one process after the other, each when the one before is ready, as Kubernetes does it."""
    for number, old in enumerate(running):
        assert old.stop() == 0
        new = release.process()
        stack.callback(new.close)
        new.start()
        wait_until(lambda: new.http("/readyz")[0] == 200, "the new process to be ready")  # noqa: B023 - called here
        running[number] = new
    running[0].wait_for_shares(*running[1:])


def _compare(source: KafkaCluster, destination: KafkaCluster, load: Load) -> None:
    for topic in load.topics:
        if topic in load.compacted:
            wait_until(lambda: caught_up(source, destination, topic), f"{topic} to be mirrored")  # noqa: B023
            assert not compare_compacted(source.bootstrap_servers, destination.bootstrap_servers, topic)
        else:
            assert_becomes_equal(source, destination, topic, raw=False)


def _work_as_usual(engine: _Process, source: KafkaCluster, prefix: str) -> dict[str, str]:
    """Let an engine store what the oldest release could also do, and return the states of the new mirror topics."""
    states = {f"{prefix}-added": "ACTIVE", f"{prefix}-promoted": "STOPPED", f"{prefix}-failed-over": "STOPPED"}
    topics.create_many(source.bootstrap_servers, states)
    for name in states:
        wait_until(lambda: topics.exists(source.bootstrap_servers, name), name)  # noqa: B023 - called here
        cutover.add_records(source, name, 10)
        groups.commit(source.bootstrap_servers, f"{prefix}-group", name, {0: 5})
        engine.create_mirror("link", name)
        engine.wait_until_caught_up(name, source)
    engine.promote(f"{prefix}-promoted")
    engine.failover(f"{prefix}-failed-over")
    wait_until(lambda: {name: engine.state(name) for name in states} == states, "the mirror topics to stop")
    return states


def _commands(engine: _Process) -> set[str]:
    """Return the methods of the commands in the history."""
    with engine.api() as api:
        return {event.method for event in api.engine.ListEvents(v1.ListEventsRequest(), timeout=60).events}


@pytest.mark.slow
@pytest.mark.parametrize("commit", _COMMITS)
def test_a_rolling_upgrade_under_load_and_the_rollback(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    log_directory: Path,
    topic_name: str,
    tmp_path: Path,
    commit: str,
) -> None:
    old_code, new_code = _unpack(commit, tmp_path), Path(clusterlink_engine.__path__[0])
    compileall.compile_dir(tmp_path, quiet=1)  # as an installation does it
    previous, current = (
        _Release(destination_cluster, log_directory, f"_state-{topic_name}", packages) for packages in (tmp_path, None)
    )
    with ExitStack() as stack:
        load = stack.enter_context(Load(source_cluster.bootstrap_servers, topic_name, 1))
        running = [previous.process() for _ in range(_PROCESSES)]
        for engine in running:
            stack.callback(engine.close)
            engine.start()
        assert {engine.code for engine in running} == {old_code}
        own_groups = [v1.Filter(name=topic_name, pattern_type="PREFIXED")]
        sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=own_groups)
        running[0].create_link("link", source_cluster.bootstrap_servers, consumer_offset_sync=sync)
        for topic in load.topics:
            running[0].create_mirror("link", topic)
        running[0].wait_for_shares(*running[1:])
        states = dict.fromkeys(load.topics, "ACTIVE")
        for release, code in ((current, new_code), (previous, old_code)):
            load.start()
            _replace(running, release, stack)
            assert {engine.code for engine in running} == {code}
            load.stop()
            _compare(source_cluster, destination_cluster, load)
            if release is current:
                states |= _work_as_usual(running[0], source_cluster, topic_name)
            assert {topic: running[0].state(topic) for topic in states} == states
            wait_until(lambda: _commands(running[0]) >= {"CreateLink", "PromoteMirrorTopic"}, "events of both")


@pytest.mark.parametrize("commit", _COMMITS)
def test_a_released_commit_can_read_the_state(commit: str, tmp_path: Path) -> None:
    """Otherwise there is no rollback to it, not even for users of nothing new.

    If that cannot be avoided, write "no rollback" into the new section of CHANGELOG.md, and remove the commit's sources.
    """
    assert _state_version(_unpack(commit, tmp_path)) >= records.PLAIN_VERSION


@pytest.mark.slow
@pytest.mark.parametrize("commit", ["709aa223", "d2a9bcc9", "7bcb20bb"])
def test_a_release_can_fail_over_and_back_and_read_the_state_afterwards(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    log_directory: Path,
    topic_name: str,
    tmp_path: Path,
    commit: str,
) -> None:
    _unpack(commit, tmp_path)
    old, new = (_Release(destination_cluster, log_directory, f"_{topic_name}", code) for code in (tmp_path, None))
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(map(str, tmp_path.glob("*/src")))}
    with ExitStack() as stack:
        stack.callback((engine := new.process()).close)
        engine.start()
        cutover.linked(source_cluster, engine, topic_name, [topic_name])
        for verb, state in (("failover", "STOPPED"), ("failback", "ACTIVE")):
            command = [sys.executable, "-P", "-c", _MAIN, verb, "link", "--yes", "--engine", engine.endpoint]
            printed = subprocess.run(command, env=environment, capture_output=True, text=True, check=True, timeout=120)
            assert printed.stdout.startswith(f"code: {tmp_path}")
            assert engine.state(topic_name) == state
        engine.run("failover", "link", "--yes")
        engine.run("failback", "link", "--yes")
        assert engine.stop() == 0
        stack.callback((engine := old.process()).close)
        engine.start()
        assert engine.code.is_relative_to(tmp_path)
        cutover.add_records(source_cluster, topic_name, 5)
        engine.wait_until_caught_up(topic_name, source_cluster)


@pytest.mark.slow
def test_an_upgrade_secures_a_range_and_a_deletion_that_the_last_release_has_begun(
    source_cluster, destination_cluster, log_directory, topic_name, tmp_path
):
    _unpack("d2a9bcc9", tmp_path)
    old, new = (_Release(destination_cluster, log_directory, f"_{topic_name}", code) for code in (tmp_path, None))
    kept, cleared = names = [f"{topic_name}-kept", f"{topic_name}-cleared"]
    with ExitStack() as stack:
        stack.callback((engine := old.process()).close)
        engine.start()
        cutover.linked(source_cluster, engine, topic_name, names, mode=v1.LINK_MODE_BIDIRECTIONAL)
        engine.run("failover", "link", "--yes")
        for name in names:
            cutover.add_records(source_cluster, name, 3)
        engine.restore(kept, keep_diverged=True)
        cutover.wait_for_state(engine, [kept], "DEGRADED")
        producer = cutover.transactional(source_cluster, cleared)
        producer.begin_transaction()
        producer.produce(cleared, b"shown")
        producer.flush()
        engine.restore(cleared)  # It waits for the transaction.
        engine.kill()
        producer.produce(cleared, b"later")
        producer.commit_transaction()

        stack.callback((engine := new.process()).close)
        engine.start()
        cutover.wait_for_state(engine, [cleared], "ACTIVE")
        wait_until(lambda: len(engine.status().record_sets) == 2, "both sets")
        assert [len(set_aside.aside(engine, destination_cluster, name)) for name in names] == [3, 5]


@pytest.mark.slow
def test_an_upgrade_goes_on_with_a_failback_that_waits(
    source_cluster, destination_cluster, log_directory, topic_name, tmp_path
):
    _unpack("d2a9bcc9", tmp_path)
    old, new = (_Release(destination_cluster, log_directory, f"_{topic_name}", code) for code in (tmp_path, None))
    here = destination_cluster.bootstrap_servers
    with ExitStack() as stack:
        stack.callback((engine := old.process()).close)
        engine.start()
        cutover.linked(source_cluster, engine, topic_name, [topic_name], mode=v1.LINK_MODE_BIDIRECTIONAL)
        engine.run("failover", "link", "--yes")
        cutover.add_records(source_cluster, topic_name, 3)
        cutover.add_records(destination_cluster, topic_name, 5)
        with groups.member(here, f"{topic_name}-group", topic_name):
            engine.run("failback", "link", "--keep-diverged", "--yes", code=3)
            engine.kill()
        groups.delete(here, f"{topic_name}-group")

        stack.callback((engine := new.process()).close)
        engine.start()
        wait_until(lambda: [each.kind for each in engine.status().operations] == ["FAILBACK"], "the stored failback")
        engine.run("failback", "link", "--keep-diverged", "--yes")
        assert engine.mirror(topic_name).direction == v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL
        assert sorted(each.records for each in engine.status().record_sets) == [3, 3]
        assert not cutover.logged_errors(engine)


def _lose_records_of_an_inbound_link(engine, inbound, source, name):
    """Fail over without three records, and fail back. Return these records, which now wait for their replay."""
    servers = source.bootstrap_servers
    topics.create(servers, name, is_empty=True)
    cutover.add_records(source, name, 20)
    settings = ("--config", "connection.mode=INBOUND", "--config", f"connector.token.sha256={inbound.sha256}")
    engine.run("link", "create", "link", "--remote-bootstrap-server", servers, "--mode", "BIDIRECTIONAL", *settings)
    wait_until(lambda: '"cluster_id": ""' not in engine.run("link", "describe", "link", "-o", "json").stdout, "contact")
    engine.create_mirror("link", name)
    engine.wait_until_caught_up(name, source)
    engine.pause(name)
    cutover.add_records(source, name, 3)
    lost = sorted(set_aside.in_topic(source, name))[-3:]
    engine.run("failover", "link", "--yes")
    engine.run("failback", "link", "--yes")
    return lost


def _mirror_the_other_site(engine, site, other_site, other_cluster, name):
    """Mirror a topic of the other site, and let the group of the same name move between the sites."""
    moving = v1.Filter(name=name, remote_prefix=f"{site}.")
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[moving])
    servers = other_cluster.bootstrap_servers
    engine.create_link("sites", servers, topic_prefix=f"{other_site}.", consumer_offset_sync=sync)
    engine.create_mirror("sites", name)
    engine.wait_until_caught_up(f"{other_site}.{name}", other_cluster)


def _has_agreements(cluster, state_topic):
    return any(b'"agreements"' in (record.value or b"") for record in set_aside.in_topic(cluster, state_topic))


def _commit_and_wait_for_the_other_site(clusters, site, other_site, name, offset):
    """Commit an offset for a site's own topic and for its mirror topic."""
    for topic in (name, f"{other_site}.{name}"):
        groups.commit(clusters[site].bootstrap_servers, name, topic, {0: offset})
    expected = {(name, 0): offset, (f"{site}.{name}", 0): offset}
    wait_until(lambda: groups.offsets(clusters[other_site].bootstrap_servers, name) == expected, "the copied offsets")


@pytest.mark.slow
def test_an_upgrade_keeps_a_set_to_replay_an_inbound_link_and_a_group_at_two_sites(
    source_cluster, destination_cluster, log_directory, topic_name, tmp_path, monkeypatch
):
    code = tmp_path / "release"
    old_code = _unpack("7bcb20bb", code)
    inbound = Inbound(tmp_path)
    monkeypatch.setenv("CLUSTERLINK_CA_FILE", str(tmp_path / "ca.pem"))
    clusters = {"east": source_cluster, "west": destination_cluster}
    options = {"east": {}, "west": {"settings": {"api": inbound.api}, "tls": Tls(ways.AUTHORITY.pem)}}
    orders, clicks = f"{topic_name}-orders", f"{topic_name}-clicks"
    with ExitStack() as stack:

        def start(site, packages):
            engine = _Release(clusters[site], log_directory, f"_{topic_name}", packages).process(**options[site])
            stack.callback(engine.close)
            engine.start()
            return engine

        east, west = start("east", code), start("west", code)
        assert east.code == west.code == old_code
        with monkeypatch.context() as patch:  # The connector is not upgraded, because it runs in another network.
            patch.setenv("PYTHONPATH", os.pathsep.join(map(str, code.glob("*/src"))))
            stack.enter_context(inbound.connector(source_cluster.bootstrap_servers))
            lost = _lose_records_of_an_inbound_link(west, inbound, source_cluster, orders)
        for cluster in clusters.values():
            topics.create(cluster.bootstrap_servers, clicks, is_empty=True)
            cutover.add_records(cluster, clicks, 20)
        _mirror_the_other_site(east, "east", "west", destination_cluster, clicks)
        _mirror_the_other_site(west, "west", "east", source_cluster, clicks)
        _commit_and_wait_for_the_other_site(clusters, "east", "west", clicks, 5)
        _commit_and_wait_for_the_other_site(clusters, "west", "east", clicks, 10)
        assert (east.stop(), west.stop()) == (0, 0)

        east, west = start("east", None), start("west", None)
        # 0.4.0 has not stored on which offsets the sites agree. Until that is known, a commit counts as a conflict.
        wait_until(lambda: all(_has_agreements(each, f"_{topic_name}") for each in clusters.values()), "the first sync")
        _commit_and_wait_for_the_other_site(clusters, "east", "west", clicks, 15)
        cutover.add_records(source_cluster, orders, 5)
        west.wait_until_caught_up(orders, source_cluster)
        west.run("replay", "link", "--topic", orders, "--yes")
        assert set_aside.replayed(source_cluster, orders) == lost
        assert_becomes_equal(source_cluster, destination_cluster, orders, raw=False)
        assert not cutover.logged_errors(east) + cutover.logged_errors(west)


def _records_of_format(version, cluster, state_topic):
    """Return the keys of the state's present records that have a format."""
    latest = {record.key: record.value for record in sorted(set_aside.in_topic(cluster, state_topic))}
    return {key.decode() for key, value in latest.items() if value and json.loads(value)["version"] == version}


@pytest.mark.slow
def test_the_steps_of_the_manual_allow_a_rollback_to_the_last_release_after_disasters(
    source_cluster, destination_cluster, log_directory, topic_name, tmp_path
):
    """The numbers are those of the steps in `docs/operations/upgrade.md`."""
    _unpack("7bcb20bb", tmp_path)
    state_topic = f"_{topic_name}"
    old, new = (_Release(destination_cluster, log_directory, state_topic, code) for code in (tmp_path, None))
    restored, drilled, blocked = (f"{topic_name}-{name}" for name in ("restored", "drilled", "blocked"))
    servers = source_cluster.bootstrap_servers
    for name in (restored, blocked):
        topics.create(servers, name, config={"max.message.bytes": "2000000"})
    with ExitStack() as stack:
        stack.callback((engine := new.process()).close)
        engine.start()
        cutover.linked(source_cluster, engine, topic_name, [restored], mode=v1.LINK_MODE_BIDIRECTIONAL)
        engine.run("failover", "link", "--yes")
        cutover.add_records(source_cluster, restored, 3)
        engine.run("failback", "link", "--yes")
        engine.create_link("other", servers)
        topics.create(servers, drilled)
        for link, name in (("other", drilled), ("link", blocked)):
            engine.create_mirror(link, name)
            engine.wait_until_caught_up(name, source_cluster)
        engine.run("failover", "other", "--drill", "--yes")
        cutover.add_records(destination_cluster, drilled, 2)
        engine.run("failover", "other", "--yes")
        engine.run("mirror", "promote", blocked, "--block-producers", "--yes")
        newest = _records_of_format(15, destination_cluster, state_topic)
        assert newest >= {f"mirror/{drilled}", f"mirror/{blocked}"}
        kept = {name: set_aside.in_topic(destination_cluster, name) for name in (drilled, blocked)}

        engine.run("replay", "link", "--yes")  # 5
        engine.wait_until_caught_up(restored, source_cluster)
        engine.run("set-aside", "drop", "link", "--all", "--yes")
        engine.run("mirror", "delete", restored)  # 6
        engine.run("mirror", "create", restored, "--link", "link")
        engine.run("mirror", "delete", drilled, blocked)  # 7
        assert engine.stop() == 0
        assert not _records_of_format(15, destination_cluster, state_topic)

        stack.callback((engine := old.process()).close)
        engine.start()
        assert engine.code.is_relative_to(tmp_path)
        cutover.add_records(source_cluster, restored, 5)
        assert_becomes_equal(source_cluster, destination_cluster, restored, raw=False)
        assert {name: set_aside.in_topic(destination_cluster, name) for name in kept} == kept
