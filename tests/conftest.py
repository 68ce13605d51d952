"""Kafka for the tests: two old and unlike clusters for the session, further ones on demand, logs kept when something failed."""

import gc
import os
import re
import secrets
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from hypothesis import HealthCheck
from hypothesis import settings as hypothesis

from clusterlink_engine.devkit import guard, kafka, ports
from clusterlink_engine.observability.build_info import MODULES
from tests.support import clusters, durations, offline, registries, rights, seed, topics
from tests.support import tried as tried_versions
from tests.support.engine import EngineProcess
from tests.support.fake_engine import FakeEngine

_LOGS = Path(__file__).parent.parent / "test-logs"

# Retention is applied at once, so a mirror topic that inherits it loses its old records while the test looks.
_DESTINATION_SETTINGS: dict[str, str | int | bool] = {
    "log.initial.task.delay.ms": 1000,
    "log.retention.check.interval.ms": 2000,
    # A mirror that retention overtook is SEEDING until the new log start is on disk: a minute by default.
    "log.flush.start.offset.checkpoint.interval.ms": 1000,
}

# Compaction within moments.
_SOURCE_SETTINGS: dict[str, str | int | bool] = {"log.cleaner.backoff.ms": 200}

# Others use the processor as well: how long an example takes says nothing.
hypothesis.register_profile("unhurried", deadline=None, suppress_health_check=[HealthCheck.too_slow])
hypothesis.load_profile("unhurried")


def pytest_configure(config: pytest.Config) -> None:
    """Keep the tests on loopback, and give each worker ports of its own."""
    offline.install()
    worker = os.environ.get("PYTEST_XDIST_WORKER", "")
    if worker:
        # While a broker is stopped, any process can take its port.
        ports.keep_to_share(int(worker.removeprefix("gw")), int(os.environ["PYTEST_XDIST_WORKER_COUNT"]))
    elif os.environ.get(tried_versions.VARIABLE):
        config.pluginmanager.register(tried_versions.Recorder())


def pytest_report_header() -> str:
    """Say whether the tests run with the compiled engine, and what the random tests play."""
    return f"engine modules: {MODULES}, CLUSTERLINK_TEST_SEED={seed.SEED}, CLUSTERLINK_TEST_EFFORT={seed.EFFORT}"


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Iterator[None]:
    """Order the files for parallel workers.

    A worker runs whole files. The longest come first, so that the short ones keep all workers busy until the end.
    """
    yield  # Other hooks leave tests out.
    seconds = durations.of_files(config, items)
    items.sort(key=lambda item: -seconds[item.path])


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Keep the garbage collector away from the modules and tests, which are millions of objects that stay."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(20_000)
        gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Apply the marker `empty_topics`, also to the topics that the fixtures of the test create."""
    topics.are_empty = item.get_closest_marker("empty_topics") is not None


@pytest.fixture(scope="session")
def log_directory(request: pytest.FixtureRequest) -> Iterator[Path]:
    """Return a directory for log files of this session. It is removed at the end if no test failed."""
    directory = _LOGS / f"{time.strftime('%Y%m%d-%H%M%S')}-{os.getpid()}"
    directory.mkdir(parents=True)
    guard.watch(directory, remove=False)  # engines have their settings there, and end with a worker that is killed
    yield directory
    if not request.session.testsfailed:
        shutil.rmtree(directory)


@pytest.fixture(scope="session")
def _clusters(log_directory: Path) -> Iterator[tuple[kafka.KafkaCluster, kafka.KafkaCluster]]:
    source, destination = (
        clusters.AgedCluster(
            os.environ.get(f"CLUSTERLINK_TEST_{role.upper()}_VERSION", kafka.DEFAULT_VERSION),
            settings=settings,
            past=past,
            name=role,
            log_directory=log_directory,
        )
        for role, past, settings in (
            ("source", clusters.SOURCE, _SOURCE_SETTINGS),
            ("destination", clusters.DESTINATION, _DESTINATION_SETTINGS),
        )
    )
    with kafka.running(source, destination):
        yield source, destination


@pytest.fixture(scope="session")
def source_cluster(_clusters: tuple[kafka.KafkaCluster, kafka.KafkaCluster]) -> kafka.KafkaCluster:
    """Provide the source cluster of the session: one node. A test that stops it must start it again."""
    return _clusters[0]


@pytest.fixture(scope="session")
def destination_cluster(_clusters: tuple[kafka.KafkaCluster, kafka.KafkaCluster]) -> kafka.KafkaCluster:
    """Provide the cluster with the mirrors for the session: one node. A test that stops it must start it again."""
    return _clusters[1]


@pytest.fixture(scope="session")
def _secured_clusters(log_directory: Path) -> Iterator[tuple[kafka.KafkaCluster, kafka.KafkaCluster]]:
    source, destination = clusters.pair(users={"alice": "s"}, name="secured", log_directory=log_directory)
    with kafka.running(source, destination):
        yield source, destination


@pytest.fixture
def secured_clusters(
    _secured_clusters: tuple[kafka.KafkaCluster, kafka.KafkaCluster],
) -> tuple[kafka.KafkaCluster, kafka.KafkaCluster]:
    """Provide a source and a destination with authorizers. Clients without a password are super users.

    The user "alice" has no permissions, even if an earlier test granted her some.
    """
    for cluster in _secured_clusters:
        rights.take_all_away(cluster.bootstrap_servers, "alice")
    return _secured_clusters


@pytest.fixture
def start_cluster(log_directory: Path) -> Iterator[Callable[..., kafka.KafkaCluster]]:
    """Start further clusters for one test, with the arguments of `clusters.AgedCluster`: sources, unless `past` is given."""
    with ExitStack() as stack:

        def start(*arguments: object, **options: object) -> kafka.KafkaCluster:
            options = {"name": f"extra-{secrets.token_hex(3)}", "log_directory": log_directory, **options}
            return stack.enter_context(clusters.AgedCluster(*arguments, **options))  # type: ignore[arg-type]

        yield start


@pytest.fixture
def fake_engine() -> Iterator[FakeEngine]:
    """Provide an engine in memory, for injected faults."""
    engine = FakeEngine().start()
    yield engine
    engine.stop()


@pytest.fixture
def tried(record_property: Callable[[str, object], None]) -> Callable[..., None]:
    """Return a function that notes the versions of programs, by name, that a test runs with. See `tests.support.tried`."""

    def note(**versions: str) -> None:
        for program, version in versions.items():
            record_property(f"{tried_versions.PREFIX}{program.replace('_', ' ')}", version)

    return note


@pytest.fixture
def topic_name(request: pytest.FixtureRequest) -> str:
    """Return a topic name that only this test uses."""
    name = re.sub(r"[^a-zA-Z0-9]+", "-", request.node.name.removeprefix("test_")).strip("-")
    return f"{name[:60]}-{secrets.token_hex(4)}"


@pytest.fixture
def start_registry(request: pytest.FixtureRequest) -> Iterator[Callable[[], registries.Api]]:
    """Start schema registries for one test: fakes, or real ones if `tests/support/registries.py` is told of a program."""
    with ExitStack() as stack:
        yield lambda: stack.enter_context(
            registries.registry(lambda: request.getfixturevalue("destination_cluster").bootstrap_servers)
        )


@pytest.fixture
def start_engine(
    destination_cluster: kafka.KafkaCluster, log_directory: Path
) -> Iterator[Callable[..., EngineProcess]]:
    """Start engines for one test: on the destination, unless it gives another `local_bootstrap`."""
    with ExitStack() as stack:

        def start(local_bootstrap: str = "", *, wait: bool = True, **options: object) -> EngineProcess:
            bootstrap = local_bootstrap or destination_cluster.bootstrap_servers
            engine = EngineProcess(bootstrap, log_directory, **options)  # type: ignore[arg-type]
            stack.callback(engine.close)
            engine.launch()
            if wait:
                engine.wait_ready()
            return engine

        yield start
