"""`make demo` and `make test` get Terraform by themselves, or say what to install. The channel here is a folder."""

import io
import platform
import subprocess
import tarfile
import zipfile
from hashlib import sha256

import cramjam
import pytest

from tests.support import get_terraform


@pytest.fixture
def package(tmp_path, monkeypatch):
    """Provide the pinned package, on a machine with an empty path and an empty cache."""
    script, files, package = tmp_path / "script", io.BytesIO(), tmp_path / "terraform-1.conda"
    script.write_text("#!/bin/sh\necho pinned\n")
    with tarfile.open(fileobj=files, mode="w") as inner:
        inner.add(script, "bin/terraform")
    with zipfile.ZipFile(package, "w") as outer:
        outer.writestr("pkg-terraform-1.tar.zst", bytes(cramjam.zstd.compress(files.getvalue())))
    pinned = {f"{platform.system()} {platform.machine()}": (package.name, sha256(package.read_bytes()).hexdigest())}
    monkeypatch.setattr(get_terraform, "PACKAGES", pinned)
    monkeypatch.setattr(get_terraform, "CHANNEL", tmp_path.as_uri())
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("PATH", str(tmp_path))
    return package


def test_it_is_downloaded_once(package):
    folder = get_terraform.folder()
    package.unlink()
    assert get_terraform.folder() == folder
    assert subprocess.check_output([folder / "terraform"]) == b"pinned\n"


@pytest.mark.parametrize("name", ["terraform", "tofu"])
def test_a_program_on_the_path_is_preferred(package, tmp_path, name):
    (tmp_path / name).touch(0o755)
    assert get_terraform.folder() == tmp_path
    assert not (tmp_path / "cache").exists()


@pytest.mark.parametrize(
    ("damage", "reason"),
    [
        (lambda package: package.write_bytes(package.read_bytes() + b"x"), "SHA-256"),
        (lambda package: package.unlink(), "No such file"),
        (lambda _: get_terraform.PACKAGES.clear(), "no package is pinned"),
    ],
)
def test_a_failure_says_what_to_install_and_leaves_no_program(package, tmp_path, damage, reason):
    damage(package)
    with pytest.raises(SystemExit, match=f"{reason}.*Install Terraform"):
        get_terraform.folder()
    assert not list(tmp_path.rglob("terraform"))
