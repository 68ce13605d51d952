"""The engine's image: built with `make release`, and started without rights on a file system that it cannot write to.

The build takes some minutes. `CLUSTERLINK_TEST_IMAGE` is the path of an image that exists already.
"""

import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.packaging import releases
from tests.support import produce, programs, topics
from tests.support.container import ContainerEngine, Image, can_start
from tests.support.equality import assert_becomes_equal

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(3600)]

_ROOT = Path(__file__).parents[2]
_BASE = "localhost/clusterlink-test-base"
_MEGABYTE = 1_000_000
_OWN_CA_BUNDLE = Path("/usr/local/share/ca-certificates")
# A runtime kills a container that needs longer.
_STOP_SECONDS = 10.0


def _run(*command: str, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command, cwd=_ROOT, check=False, capture_output=True, text=True, env={**os.environ, **environment}
    )


def _built(output: Path) -> Path:
    """Build the image as a release does, on a base of Debian's packages."""
    for program in ("buildah", "debootstrap"):
        programs.require(program)
    python = releases.python()
    storage = {"STORAGE_DRIVER": os.environ.get("STORAGE_DRIVER", "vfs")}
    if _run("buildah", "inspect", "--type", "image", _BASE, **storage).returncode:
        sites = _run("apt-get", "indextargets", "--format", "$(SITE)", "Created-By: Packages").stdout.split()
        mirror = ["--mirror", sites[0]] if sites else []
        made = _run(str(python), "-m", "release.debian", _BASE, *mirror, **storage)
        assert made.returncode == 0, made.stderr
    built = _run("make", "release", f"ARGS=image --complete --base {_BASE} --output {output}", **storage)
    assert built.returncode == 0, built.stdout + built.stderr
    (archive,) = output.glob("*.oci.tar")
    return archive


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Image]:
    if not can_start():
        pytest.skip("starting a container needs root and the right to mount file systems")
    directory = tmp_path_factory.mktemp("image")
    given = os.environ.get("CLUSTERLINK_TEST_IMAGE")
    yield Image(Path(given) if given else _built(directory / "dist"), directory / "root")
    shutil.rmtree(directory)


def test_the_image_is_small(image: Image) -> None:
    assert image.size() < 150 * _MEGABYTE


def test_the_image_has_what_the_engine_needs_and_nothing_else(image: Image) -> None:
    assert image.config["User"] == "65532:65532"
    assert image.config["Labels"]["org.opencontainers.image.base.digest"].startswith("sha256:")
    programs = {path.name for path in image.root.rglob("*") if path.is_file() and os.access(path, os.X_OK)}
    assert programs.isdisjoint({"sh", "bash", "dash", "gcc", "cc", "ld", "pip", "apt", "apt-get", "dpkg", "perl"})
    assert [path for path in image.root.rglob("*") if path.lstat().st_uid != 0] == []
    cas = (image.root / "etc/ssl/certs/ca-certificates.crt").read_text()
    assert cas.count("BEGIN CERTIFICATE") > 50
    # CAs of the machine that built it must not be trusted anywhere else.
    for own in _OWN_CA_BUNDLE.glob("*.crt"):
        key = max(own.read_text().split(), key=len)
        assert key not in cas, own


def test_every_module_of_the_engine_can_be_imported_in_the_image(image):
    """The image leaves out parts of Python and of libraries."""
    program = (
        "import clusterlink_engine as engine, importlib, pkgutil\n"
        "names = [module.name for module in pkgutil.walk_packages(engine.__path__, 'clusterlink_engine.')]\n"
        "print(len([importlib.import_module(name) for name in names if not name.endswith('__main__')]))"
    )
    imported = _run(*image.command("python", "-c", program))
    assert imported.returncode == 0, imported.stderr
    assert int(imported.stdout) > 300


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "cp1252"])
def test_the_image_has_the_encodings_of_properties_files(image: Image, encoding: str) -> None:
    data = "a=ä€".encode(encoding)
    program = (
        f"from clusterlink_engine.base.decoding import decode_properties; print(ascii(decode_properties({data!r})))"
    )
    decoded = _run(*image.command("python", "-c", program))
    assert decoded.stdout.strip() == ascii("a=ä€"), decoded.stderr


def test_the_image_can_sign_tokens_for_amazon_msk(image: Image) -> None:
    program = "from clusterlink_engine.security.msk_iam import sign; print(sign('eu-central-1', 'id', 'secret')[0])"
    signed = _run(*image.command("python", "-c", program))
    assert signed.returncode == 0, signed.stderr
    assert len(signed.stdout) > 100


def test_a_container_mirrors_a_topic_and_stops_in_time(
    image: Image,
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    log_directory: Path,
    topic_name: str,
) -> None:
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=3)
    produce.write_every_kind(source_cluster.bootstrap_servers, topic_name, 5_000, partitions=3, seed=1)
    engine = ContainerEngine(image, destination_cluster.bootstrap_servers, log_directory)
    try:
        engine.start()
        process = psutil.Process(engine.pid)
        assert (set(process.uids()), set(process.gids())) == ({65532}, {65532})
        about = Path(f"/proc/{engine.pid}")
        assert "CapEff:\t0000000000000000" in (about / "status").read_text()
        (options,) = (
            line.split()[5] for line in (about / "mountinfo").read_text().splitlines() if line.split()[4] == "/"
        )
        assert options.startswith("ro")
        assert "record code: compiled" in engine.log()
        assert "modules: compiled" in engine.log()
        engine.create_link("link", source_cluster.bootstrap_servers)
        engine.create_mirror("link", topic_name)
        assert_becomes_equal(source_cluster, destination_cluster, topic_name)
        # As a probe of Kubernetes does it: by a command in the container, and over HTTP.
        probe = _run(*image.command("clusterlink", "health", CLUSTERLINK_ENDPOINT=engine.endpoint))
        assert (probe.returncode, probe.stdout) == (0, "SERVING\n"), probe.stderr
        assert engine.http("/readyz") == (200, "ok\n")
        began = time.monotonic()
        assert engine.stop() == 0
        assert time.monotonic() - began < _STOP_SECONDS
    finally:
        engine.close()
