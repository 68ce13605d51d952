"""`make test-tools`: install what is missing of the table in `programs.py`."""

import os
import shutil
import subprocess
import sys

from clusterlink_engine.devkit import cache
from tests.support import programs
from tests.support.programs import PROGRAMS, Conda, Debian, Library

# Debian starts a server when it is installed, unless policy-rc.d exits with 101. Tests start their own servers.
_APT = r"""
policy=/usr/sbin/policy-rc.d
if [ ! -e $policy ]; then
    trap 'rm -f $policy' EXIT
    trap 'exit 1' HUP INT TERM
    printf '#!/bin/sh\nexit 101\n' > $policy
    chmod 755 $policy
fi
export DEBIAN_FRONTEND=noninteractive
apt="apt-get -qq -o DPkg::Lock::Timeout=120 -o Acquire::Retries=2"
$apt update
$apt install --yes --no-install-recommends "$@"
"""


def _run(what: str, *command: str | os.PathLike[str]) -> None:
    sys.stderr.write(f"Installing {what}\n")
    if subprocess.run(command, check=False, stdin=subprocess.DEVNULL).returncode:
        sys.exit(f"Cannot install {what}. Correct the error above, and run make test-tools again.")


def _missing(kind):
    return [source for name, source in PROGRAMS.items() if isinstance(source, kind) and not programs.find(name)]


def install_from_debian() -> None:
    """Install the packages of the programs that the machine lacks."""
    packages = sorted({package for source in _missing(Debian) for package in source.packages.split()})
    if not packages:
        return
    sudo = ["sudo"] if os.geteuid() else []
    for tool in ("apt-get", *sudo):
        if not shutil.which(tool):
            sys.exit(f"{tool} is not on the path. Install these packages of Debian yourself: {' '.join(packages)}")
    _run(" ".join(packages), *sudo, "sh", "-ec", _APT, "sh", *packages)


def install_from_conda_forge(name: str, source: Conda) -> None:
    """Install the pinned version of a program, and link it into the folder that tests put on the path."""
    if not source.stamp.exists():
        if not shutil.which("micromamba"):
            sys.exit(
                f"Cannot install {source.package}, because micromamba is not on the path. "
                "Install it (https://mamba.readthedocs.io), and run make test-tools again."
            )
        shutil.rmtree(source.prefix, ignore_errors=True)  # An interrupted installation leaves a part.
        wanted = f"{source.package}=={source.version}"
        options = ["--yes", "--quiet", "--override-channels", "--channel", "conda-forge", "--prefix", source.prefix]
        _run(wanted, "micromamba", "create", *options, wanted)
        source.stamp.touch()
    link = programs.links() / name
    if not source.alternative_to and link.resolve() != source.executable(name).resolve():
        link.parent.mkdir(exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(source.executable(name))


def main() -> None:
    """Install everything.

    conda-forge comes first, because it also serves systems other than Debian. Libraries follow Debian's packages, because
    they are compiled against them.
    """
    with cache.locked("programs"):
        for name, source in PROGRAMS.items():
            if isinstance(source, Conda):
                install_from_conda_forge(name, source)
        install_from_debian()
        for library in _missing(Library):
            pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps"]
            _run(library.requirements, *pip, *library.requirements.split())


if __name__ == "__main__":
    main()
