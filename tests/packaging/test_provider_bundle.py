"""The release of the provider, built with `make release`, and installed as from a registry."""

import hashlib
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.acceptance.provider_shell.test_faults import CONFIG, LINK
from tests.acceptance.terraform import Terraform, program
from tests.packaging import releases
from tests.support.fake_engine import FakeEngine
from tests.support.registry import Registry

_ROOT = Path(__file__).resolve().parents[2]
_ADDRESS = "clusterlink/clusterlink"


def _build(output: Path) -> Path:
    releases.python()
    subprocess.run(
        ["make", "release", f"ARGS=provider checksums --output {output}"],
        cwd=_ROOT,
        check=True,
        capture_output=True,
        timeout=900,
    )
    return output


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Provide the directory of a release."""
    return _build(tmp_path_factory.mktemp("release") / "dist")


def _checksums(directory: Path) -> dict[str, str]:
    return {path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in sorted(directory.iterdir())}


@pytest.mark.nightly
def test_release_is_reproducible(release: Path, tmp_path: Path) -> None:
    first = _checksums(release)
    assert _checksums(_build(tmp_path / "second")) == first
    (archive,) = release.glob("*.zip")
    sums = (release / "terraform-provider-clusterlink_0.6.0_SHA256SUMS").read_text()
    assert f"{first[archive.name]}  {archive.name}\n" in sums


@pytest.mark.nightly
def test_release_installs_from_a_directory(release: Path, tmp_path: Path, fake_engine: FakeEngine) -> None:
    """A filesystem mirror can contain the zips themselves."""
    place = tmp_path / "mirror" / program().registry / _ADDRESS
    place.mkdir(parents=True)
    for archive in release.glob("*.zip"):
        shutil.copy(archive, place)
    terraform = Terraform(tmp_path / "work", tmp_path / "mirror", fake_engine.endpoint)
    terraform.step(CONFIG % "1m", {LINK: "create"})
    terraform.destroy()
    assert fake_engine.links == {}
    # Errors need modules that are imported only at run time.
    terraform.write(CONFIG.replace("timeouts", 'config = { "no.such" = "1" }\n  timeouts') % "1m")
    assert terraform.plan().error("There is no property no.such", "UNKNOWN_PROPERTY")


@pytest.mark.nightly
@pytest.mark.needs("gpg")
def test_release_installs_from_a_registry(release: Path, tmp_path: Path, fake_engine: FakeEngine) -> None:
    """Terraform compares the signature, the checksums and the version of the protocol."""
    with Registry(release, tmp_path / "registry", _ADDRESS) as registry:
        terraform = Terraform(tmp_path / "work", Path(), fake_engine.endpoint)
        services = f'services = {{ "providers.v1" = "{registry.url}" }}'
        (terraform.directory / "terraform.rc").write_text(f'host "{program().registry}" {{\n  {services}\n}}\n')
        terraform.write(CONFIG % "1m")  # and init
        assert terraform.plan().code == 2
        shutil.rmtree(terraform.directory / ".terraform")
        (terraform.directory / ".terraform.lock.hcl").unlink()
        assert "signed, key ID" in terraform.run("init", "-no-color").output
        shutil.rmtree(terraform.directory / ".terraform")
        (archive,) = registry.folder.glob("*.zip")
        archive.write_bytes(archive.read_bytes() + b"changed")
        refused = terraform.run("init", "-no-color", check=False)
        assert refused.code == 1
        assert "checksum" in refused.output
