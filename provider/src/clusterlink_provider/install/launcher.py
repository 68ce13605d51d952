"""The package that Terraform installs: a small shell script, identical on every machine.

Terraform's lock file contains a hash of the package, so the script must not contain anything
specific to a machine. It finds the interpreter through a link beside the packages, and changes only
with the version. The hash covers the script, but not the Python code.
"""

import base64
import hashlib
from pathlib import Path
from typing import Final

from clusterlink_provider import __version__

# OpenTofu resolves the same source address to its own registry.
HOSTS: Final = ("registry.terraform.io", "registry.opentofu.org")
ADDRESS: Final = ("clusterlink", "clusterlink")
EXECUTABLE: Final = "terraform-provider-clusterlink"
PYTHON_VARIABLE: Final = "CLUSTERLINK_TERRAFORM_PYTHON"
LINK: Final = f".clusterlink-{__version__}"

# The package is five directories below the directory with the link: host, namespace, type, version,
# platform. Terraform starts the script through a link, so `-P` is needed. A copied package (plugin
# cache, zip) finds the user's link instead.
LAUNCHER: Final = f"""#!/bin/sh
# clusterlink provider {__version__}: starts the Python code that `{EXECUTABLE} install` linked.
here=$(CDPATH= cd -P -- "${{0%/*}}" && pwd -P)
for python in "${PYTHON_VARIABLE}" \\
  "$here/../../../../../{LINK}/bin/python3" \\
  "${{XDG_DATA_HOME:-$HOME/.local/share}}/clusterlink/terraform/{LINK}/bin/python3"
do
  if [ -x "$python" ]; then exec "$python" -I -m clusterlink_provider "$@"; fi
done
echo "clusterlink provider {__version__} is not set up on this machine; run: {EXECUTABLE} install"
exit 1
"""


def package_hash() -> str:
    """Return the hash by which a lock file knows the package. It is a hash of the list of files and their hashes."""
    listing = f"{hashlib.sha256(LAUNCHER.encode()).hexdigest()}  {EXECUTABLE}\n"
    return f"h1:{base64.b64encode(hashlib.sha256(listing.encode()).digest()).decode()}"


def package_directory(root: Path, host: str, platform: str) -> Path:
    """Return the directory of the package below the root of a filesystem mirror."""
    return root.joinpath(host, *ADDRESS, __version__, platform)


def write(root: Path, platform: str) -> list[Path]:
    """Write the packages for all hosts, and return the scripts."""
    scripts = []
    for host in HOSTS:
        directory = package_directory(root, host, platform)
        directory.mkdir(parents=True, exist_ok=True)
        script = directory / EXECUTABLE
        script.write_text(LAUNCHER)
        script.chmod(0o755)
        scripts.append(script)
    return scripts


def remove(root: Path) -> list[Path]:
    """Remove the packages for all platforms, and return their directories."""
    removed = []
    for host in HOSTS:
        for script in root.joinpath(host, *ADDRESS, __version__).glob(f"*/{EXECUTABLE}"):
            script.unlink()
            _remove_empty(script.parent, root)
            removed.append(script.parent)
    return removed


def _remove_empty(directory: Path, root: Path) -> None:
    while directory != root and not any(directory.iterdir()):
        directory.rmdir()
        directory = directory.parent
