"""Fixtures with the real terraform, and with a real engine, except in `provider_shell`."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.engine import Engine, RealEngine
from tests.acceptance.resident import ResidentProvider
from tests.acceptance.terraform import Terraform, find_binary, install_provider
from tests.support.engine import EngineProcess
from tests.support.fake_engine import FakeEngine


@pytest.fixture(scope="session")
def plugins(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Provide a filesystem mirror with the provider."""
    root = tmp_path_factory.mktemp("plugins") / "mirror"
    install_provider(root)
    return root


@pytest.fixture(scope="session")
def _real_engine(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, log_directory: Path
) -> Iterator[RealEngine]:
    local, remote = destination_cluster.bootstrap_servers, source_cluster.bootstrap_servers
    process = EngineProcess(local, log_directory)
    try:
        process.start()
        yield RealEngine(process.endpoint, local, remote)
    finally:
        process.close()


@pytest.fixture
def engine(_real_engine: RealEngine) -> Iterator[Engine]:
    """Provide an engine process between real clusters. It has no links at the start of each test."""
    yield _real_engine
    _real_engine.clean_up()


@pytest.fixture
def client(engine: Engine) -> EngineClient:
    """Provide a client of the engine's API, for changes that Terraform does not know about."""
    return EngineClient(engine.endpoint)


@pytest.fixture(scope="session")
def resident() -> Iterator[ResidentProvider]:
    """Run the provider in the test process, which makes each Terraform command four times as fast."""
    with ResidentProvider() as provider:
        yield provider


@pytest.fixture(scope="session")
def binary() -> str:
    """Return the path of a Terraform with actions and `terraform query`."""
    return find_binary((1, 14))


@pytest.fixture
def terraform(tmp_path: Path, engine: Engine, resident: ResidentProvider) -> Terraform:
    """Provide Terraform with the resident provider, configured for the engine."""
    return Terraform(tmp_path / "work", tmp_path / "no-plugins", engine.endpoint, resident.reattach)


@pytest.fixture
def terraform_of_fake(tmp_path: Path, fake_engine: FakeEngine, resident: ResidentProvider) -> Terraform:
    """Provide Terraform with the resident provider, configured for the engine in memory."""
    return Terraform(tmp_path / "work-of-fake", tmp_path / "no-plugins", fake_engine.endpoint, resident.reattach)


@pytest.fixture
def shell_terraform(tmp_path: Path, plugins: Path, engine: Engine) -> Terraform:
    """Provide Terraform with an installed provider, which it starts for each command as it does for users."""
    return Terraform(tmp_path / "work", plugins, engine.endpoint)
