"""Download a pinned Terraform for `make demo` and `make test`, unless Terraform or OpenTofu is on the path.

It prints the folder of the program, for the end of the path.
"""

import io
import platform
import sys
import tarfile
import zipfile
from hashlib import sha256
from http.client import HTTPException
from pathlib import Path
from urllib.request import urlopen

import cramjam

from clusterlink_engine.devkit import cache, terraform

VERSION = "1.15.5"
CHANNEL = "https://conda.anaconda.org/conda-forge"
PACKAGES = {
    "Linux x86_64": (
        f"linux-64/terraform-{VERSION}-h76a2195_0.conda",
        "d44ba975db5801a2e841c0aebfc1d6743c7010450ab38d196a259102e9cb7c1e",
    ),
}
"""File and SHA-256 checksum by kind of machine."""


def _download(program: Path) -> None:
    machine = f"{platform.system()} {platform.machine()}"
    if machine not in PACKAGES:
        raise ValueError(f"no package is pinned for {machine}")
    file, checksum = PACKAGES[machine]
    sys.stderr.write(f"Downloading Terraform {VERSION} from conda-forge to {program}\n")
    with urlopen(f"{CHANNEL}/{file}", timeout=60) as response:  # noqa: S310 - a constant
        package = response.read()
    if (found := sha256(package).hexdigest()) != checksum:
        raise ValueError(f"{file} has the SHA-256 checksum {found} instead of {checksum}")
    with zipfile.ZipFile(io.BytesIO(package)) as outer:
        files = cramjam.zstd.decompress(outer.read(f"pkg-{Path(file).stem}.tar.zst"))
    program.parent.mkdir(exist_ok=True)
    part = program.with_suffix(".part")
    with tarfile.open(fileobj=io.BytesIO(files)) as inner:
        part.write_bytes(inner.extractfile("bin/terraform").read())
    part.chmod(0o755)
    part.replace(program)


def folder() -> Path:
    """Return a folder that has Terraform or OpenTofu, or exit with a message that says what to install."""
    if found := terraform.find():
        return Path(found).parent
    try:
        program = cache.directory() / f"terraform-{VERSION}" / "terraform"
        with cache.locked("terraform"):
            if not program.exists():
                _download(program)
    except (OSError, ValueError, HTTPException) as error:
        sys.exit(
            f"Neither terraform nor tofu is on the PATH, and Terraform cannot be downloaded: {error}. Install Terraform "
            "(https://developer.hashicorp.com/terraform/install) or OpenTofu."
        )
    return program.parent


if __name__ == "__main__":
    sys.stdout.write(f"{folder()}\n")
