"""The engine and the provider with other versions of Python, Terraform and OpenTofu than all other tests."""

import json
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from release.project import copy_sources
from tests.acceptance.engine import Engine
from tests.acceptance.terraform import Terraform, install_provider
from tests.support import produce, programs, topics
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal

_ROOT = Path(__file__).parents[2]
# Paths of further programs, separated as in PATH.
_PROGRAMS = [
    "terraform",
    "terraform-oldest",
    "tofu",
    *filter(None, os.environ.get("CLUSTERLINK_TEST_TERRAFORM", "").split(os.pathsep)),
]

_CONFIG = """
resource "clusterlink_link" "x" {
  name           = "x"
  remote_cluster = { bootstrap_servers = ["%s"] }
}
resource "clusterlink_mirror_topic" "x" {
  link         = clusterlink_link.x.name
  source_topic = "%s"
  %s
}
"""
_LINK, _MIRROR = "clusterlink_link.x", "clusterlink_mirror_topic.x"


def _life(terraform: Terraform, servers: str, topic: str) -> None:
    """Create, change and destroy a link and a mirror topic, with an empty plan after each step."""
    terraform.step(_CONFIG % (servers, topic, ""), {_LINK: "create", _MIRROR: "create"})
    terraform.step(_CONFIG % (servers, topic, 'status = "PAUSED"'), {_MIRROR: "update"})
    terraform.step(_CONFIG % (servers, topic, ""), {_MIRROR: "update"})


@pytest.mark.change
@pytest.mark.nightly(but="terraform-oldest$")
@pytest.mark.parametrize("program", _PROGRAMS)
def test_terraform_and_opentofu(
    tmp_path: Path, plugins: Path, engine: Engine, tried: Callable[..., None], program: str
) -> None:
    if program in programs.PROGRAMS:
        program = programs.require(program)
    about = subprocess.run([program, "version", "-json"], check=True, capture_output=True, text=True, cwd=tmp_path)
    is_tofu = Path(program).name == "tofu"
    tried(**{"opentofu" if is_tofu else "terraform": json.loads(about.stdout)["terraform_version"]})
    engine.create_source_topic("orders")
    terraform = Terraform(tmp_path / "work", plugins, engine.endpoint, binary=program)
    _life(terraform, engine.remote_bootstrap, "orders")
    terraform.destroy()


class _Engine(EngineProcess):
    """An engine with another Python."""

    python: str

    @property
    def command(self) -> list[str]:
        """The command line, which ignores the packages of this environment."""
        return [self.python, "-I", *super().command[1:]]


def _install(python: str, place: Path) -> str:
    """Install engine and provider as the documentation says it, and return the Python of the new environment."""
    subprocess.run([python, "-m", "venv", place / "venv"], check=True)
    own = str(place / "venv/bin/python")
    locks = [word for name in ("engine", "provider") for word in ("-r", f"requirements/{name}.txt")]
    hashed = ["--require-hashes", "--no-deps", "--only-binary", ":all:"]
    subprocess.run([own, "-m", "pip", "install", "--quiet", *hashed, *locks], check=True, cwd=_ROOT)
    sources = copy_sources(place / "sources")  # A build in the working copy would replace its compiled code.
    build = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-index", "--no-build-isolation", "--no-deps"]
    projects = [str(sources / name) for name in ("proto", "engine", "provider")]
    # Compiled modules would work only with the Python that builds them.
    environment = {**os.environ, "CLUSTERLINK_BUILD": "compiled"}
    subprocess.run([*build, "--wheel-dir", place / "wheels", *projects], check=True, env=environment)
    wheels = sorted((place / "wheels").iterdir())
    subprocess.run([own, "-m", "pip", "install", "--quiet", "--no-index", "--no-deps", *wheels], check=True)
    return own


@pytest.mark.nightly
@pytest.mark.needs("cc")
@pytest.mark.parametrize("version", ["3.12", "3.13"])
def test_python(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    log_directory: Path,
    tmp_path: Path,
    topic_name: str,
    tried: Callable[..., None],
    version: str,
) -> None:
    python = _install(programs.require(f"python{version}"), tmp_path)
    tried(python=version)
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=3)
    produce.write_every_kind(source_cluster.bootstrap_servers, topic_name, 2_000, partitions=3, seed=1)
    engine = _Engine(destination_cluster.bootstrap_servers, log_directory)
    engine.python = python
    try:
        engine.start()
        install_provider(tmp_path / "mirror", python)
        terraform = Terraform(tmp_path / "work", tmp_path / "mirror", engine.endpoint)
        _life(terraform, source_cluster.bootstrap_servers, topic_name)
        assert_becomes_equal(source_cluster, destination_cluster, topic_name)
        assert f'python="{version}.' in engine.metrics()
        terraform.destroy()
        assert engine.stop() == 0
    finally:
        engine.close()
