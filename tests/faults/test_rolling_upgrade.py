"""Upgrade from the previous release under load, one process after the other, and the rollback.

`previous_release/` has the wheels of the previous release. After a release, replace them with those in `dist/`. They run
with the packages of this environment, so this does not show that the previous release works with its own.

Nothing has been published yet. Until then the wheels are a snapshot: `make release ARGS=wheels` built them from the commit
200eeabd6376fcea405d51ae8232e41283491fdf, with the version 0.1.0.dev1 instead of 0.1.0.
"""

import compileall
import re
import zipfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.state import records
from clusterlink_proto import v1
from tests.support.compare import compare_compacted
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal, caught_up
from tests.support.load import Load
from tests.support.waiting import wait_until

_WHEELS = sorted(Path(__file__).with_name("previous_release").glob("*.whl"))
_PROCESSES = 3


class _Release:
    """Starts engine processes of one release, all with the same state."""

    def __init__(self, cluster: KafkaCluster, directory: Path, state_topic: str, packages: Path | None) -> None:
        self._start = (cluster.bootstrap_servers, directory)
        self._state_topic = state_topic
        self._packages = packages

    def process(self) -> "_Process":
        """Return a process that has not been started."""
        return _Process(*self._start, self._state_topic, self._packages)


class _Process(EngineProcess):
    def __init__(self, bootstrap: str, directory: Path, state_topic: str, packages: Path | None) -> None:
        super().__init__(bootstrap, directory, state_topic=state_topic)
        self._packages = packages

    @property
    def command(self) -> list[str]:
        """The command line. The packages of a release come before those that are installed."""
        return [*(["/usr/bin/env", f"PYTHONPATH={self._packages}"] if self._packages else []), *super().command]

    @property
    def version(self) -> str:
        """Version that the process reports."""
        with self.api() as api:
            found: str = api.engine.GetEngine(v1.GetEngineRequest(), timeout=30).version
            return found


@pytest.fixture(scope="module")
def previous_packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("previous")
    for wheel in _WHEELS:
        with zipfile.ZipFile(wheel) as packed:
            packed.extractall(directory)
    compileall.compile_dir(directory, quiet=1)  # as an installation does it
    return directory


def _replace(running: list[_Process], release: _Release, stack: ExitStack) -> None:
    """Replace one process after the other, each when the one before is ready, as Kubernetes does it."""
    for number, old in enumerate(running):
        assert old.stop() == 0
        new = release.process()
        stack.callback(new.close)
        new.start()
        wait_until(lambda: new.http("/readyz")[0] == 200, 60, "the new process to be ready")  # noqa: B023 - called here
        running[number] = new
    running[0].wait_for_shares(*running[1:])


def _compare(source: KafkaCluster, destination: KafkaCluster, load: Load) -> None:
    for topic in load.topics:
        if topic in load.compacted:
            wait_until(lambda: caught_up(source, destination, topic), 60, f"{topic} to be mirrored")  # noqa: B023
            assert not compare_compacted(source.bootstrap_servers, destination.bootstrap_servers, topic)
        else:
            assert_becomes_equal(source, destination, topic, raw=False)


@pytest.mark.slow
def test_a_rolling_upgrade_under_load_and_the_rollback(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    log_directory: Path,
    topic_name: str,
    previous_packages: Path,
) -> None:
    previous, current = (
        _Release(destination_cluster, log_directory, f"_state-{topic_name}", packages)
        for packages in (previous_packages, None)
    )
    with ExitStack() as stack:
        load = stack.enter_context(Load(source_cluster.bootstrap_servers, topic_name, 1))
        running = [previous.process() for _ in range(_PROCESSES)]
        for engine in running:
            stack.callback(engine.close)
            engine.start()
        first_version = running[0].version
        running[0].create_link("link", source_cluster.bootstrap_servers)
        for topic in load.topics:
            running[0].create_mirror("link", topic)
        running[0].wait_for_shares(*running[1:])
        versions = []
        for release in (current, previous):
            load.start()
            _replace(running, release, stack)
            versions.append({engine.version for engine in running})
            load.stop()
            _compare(source_cluster, destination_cluster, load)
            states = {running[0].state(topic) for topic in load.topics}
            assert states == {"ACTIVE"}
        assert versions[0] != versions[1] == {first_version}


def _constant(wheels: Sequence[Path], module: str, name: str) -> Iterator[str]:
    for wheel in wheels:
        with zipfile.ZipFile(wheel) as packed:
            if module in packed.namelist():
                yield from re.findall(rf"^{name} = (.+)$", packed.read(module).decode(), re.MULTILINE)


def test_the_previous_release_can_read_the_state() -> None:
    """Otherwise there is no rollback after an upgrade, not even for users of nothing new.

    If that cannot be avoided, write "no rollback" into its section of CHANGELOG.md, and let the test above expect it. Before
    the first release, replace the snapshot by a new one.
    """
    assert list(_constant(_WHEELS, "clusterlink_engine/state/records.py", "VERSION")) == [str(records.PLAIN_VERSION)]
