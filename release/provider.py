"""Bundle of the Terraform provider for a registry or a mirror. `provider/release.py` builds it."""

import re
import shutil
import sys
import zipfile
from pathlib import Path

from clusterlink_provider.install import launcher
from release.project import ROOT, ReleaseError, run

# That of RHEL 8, Debian 10 and manylinux_2_28. Amazon Linux 2023 and RHEL 9 have 2.34.
_OLDEST_GLIBC = (2, 28)


def bundle(output: Path, *, is_published: bool) -> Path:
    """Build the bundle for this platform and return its zip.

    Raises:
        ReleaseError: A bundle that is published would not start on older Linux distributions.
    """
    run(sys.executable, ROOT / "provider/release.py", "--output", output)
    archive = max(output.glob("terraform-provider-clusterlink_*.zip"), key=lambda path: path.stat().st_mtime)
    needed = required_glibc(archive)
    if is_published and needed > _OLDEST_GLIBC:
        raise ReleaseError(
            f"{archive.name} needs glibc {needed[0]}.{needed[1]}, but must run with {_OLDEST_GLIBC[0]}.{_OLDEST_GLIBC[1]}; "
            "build it on such a system, for example in the image almalinux:8"
        )
    return archive


def add_to_mirror(archive: Path, root: Path) -> None:
    """Copy a bundle into a filesystem mirror, for Terraform and OpenTofu. Other versions and platforms stay.

    Raises:
        ReleaseError: The mirror cannot be written.
    """
    for host in launcher.HOSTS:
        directory = root.expanduser().joinpath(host, *launcher.ADDRESS)
        try:
            directory.mkdir(parents=True, exist_ok=True)
            shutil.copy(archive, directory)
        except OSError as error:
            raise ReleaseError(f"cannot write to {directory}: {error.strerror}; choose another --mirror") from error


def required_glibc(archive: Path) -> tuple[int, int]:
    """Return the newest version of glibc whose symbols a program or library in a zip uses. (0, 0) if there is none."""
    with zipfile.ZipFile(archive) as files:
        binaries = (data for data in map(files.read, files.namelist()) if data.startswith(b"\x7fELF"))
        versions = (found for data in binaries for found in re.findall(rb"\0GLIBC_(\d+)\.(\d+)", data))
        return max(((int(major), int(minor)) for major, minor in versions), default=(0, 0))


def write_checksums(output: Path) -> None:
    """Write the checksums that a registry reads, for the zips of all platforms in the directory."""
    run(sys.executable, ROOT / "provider/release.py", "--sums", "--output", output)
