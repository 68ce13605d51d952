"""Base image for the engine's image, made of Debian's packages, for machines that reach no image registry.

    python -m release.debian NAME [--mirror URL]

It is for the build only, and contains the CAs of this machine, because the build
may need them to reach its packages. The engine's image gets none of them.
"""

import argparse
import shutil
import tempfile
from pathlib import Path

from release.project import run

_RELEASE = "trixie"
_PACKAGES = "ca-certificates,libpython3-dev,python3-venv"
_CA_BUNDLE = Path("usr/local/share/ca-certificates")


def make_base(name: str, mirror: str) -> None:
    """Make the image in the local storage of buildah. This needs root.

    Raises:
        MissingToolError: debootstrap or buildah is not installed.
        ReleaseError: A package cannot be downloaded or installed.
    """
    with tempfile.TemporaryDirectory(prefix="clusterlink-base-") as directory:
        root = Path(directory)
        run("debootstrap", "--variant=minbase", f"--include={_PACKAGES}", _RELEASE, root, mirror)
        shutil.copytree(Path("/") / _CA_BUNDLE, root / _CA_BUNDLE, dirs_exist_ok=True)
        run("chroot", root, "update-ca-certificates")
        run("chroot", root, "apt-get", "clean")
        container = run("buildah", "from", "scratch").strip()
        try:
            run("buildah", "add", container, root, "/")
            run("buildah", "commit", container, name)
        finally:
            run("buildah", "rm", container)


def main() -> None:
    """Run the command."""
    parser = argparse.ArgumentParser(description="Makes a base image of Debian's packages.")
    parser.add_argument("name", help="name of the image, for example localhost/python")
    parser.add_argument("--mirror", default="http://deb.debian.org/debian", help="Debian mirror; default: %(default)s")
    options = parser.parse_args()
    make_base(options.name, options.mirror)


if __name__ == "__main__":
    main()
