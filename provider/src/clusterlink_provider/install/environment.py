"""The Python environment of the launcher: its link, its byte code, and the platform."""

import compileall
import importlib.util
import os
import platform
import subprocess
import sys
from pathlib import Path
from typing import Final

from clusterlink_provider import __version__
from clusterlink_provider.install.launcher import LINK

# Packages that the plugin imports. If they were not compiled and their directory is read-only, each
# start would take about a second longer, three times for each plan.
_PACKAGES: Final = ("clusterlink_provider", "clusterlink_proto", "grpc", "google.protobuf", "msgpack", "cryptography")
_MACHINES: Final = {"x86_64": "amd64", "amd64": "amd64", "aarch64": "arm64", "arm64": "arm64", "i686": "386"}


def terraform_platform() -> str:
    """Return the platform in Terraform's notation, for example `linux_amd64`."""
    machine = platform.machine().lower()
    return f"{platform.system().lower()}_{_MACHINES.get(machine, machine)}"


def default_root() -> Path:
    """Return the directory that Terraform and OpenTofu search by default."""
    return Path.home() / ".terraform.d/plugins"


def user_link() -> Path:
    """Return the user's link. A copied package uses it, because there is no link beside the copy."""
    data = os.environ.get("XDG_DATA_HOME") or str(Path.home() / ".local/share")
    return Path(data) / "clusterlink/terraform" / LINK


def set_link(link: Path) -> None:
    """Point a link to this Python environment.

    The link is replaced atomically, so a running plan finds the old or the new one.
    """
    link.parent.mkdir(parents=True, exist_ok=True)
    fresh = link.with_name(f"{link.name}.{os.getpid()}")
    fresh.symlink_to(sys.prefix)
    fresh.replace(link)


def compile_byte_code() -> list[str]:
    """Compile the packages that the plugin imports, and return the names of those that failed."""
    return [
        name
        for name in _PACKAGES
        if not all(compileall.compile_dir(place, quiet=2) for place in _package_directories(name))
    ]


def uncompiled_packages() -> list[str]:
    """Return the names of packages with a module that has no valid byte code."""
    return [
        name
        for name in _PACKAGES
        if any(not _is_compiled(source) for place in _package_directories(name) for source in Path(place).rglob("*.py"))
    ]


def _is_compiled(source: Path) -> bool:
    try:
        written = Path(importlib.util.cache_from_source(str(source))).read_bytes()[:16]
        moment = int(source.stat().st_mtime) & 0xFFFFFFFF
    except OSError:
        return False
    # Bytes 4 to 8 are 1 or 3 if the byte code is checked by a hash. Otherwise bytes 8 to 12 contain
    # the time of the source.
    return written[4:8] != b"\0\0\0\0" or int.from_bytes(written[8:12], "little") == moment


def _package_directories(package: str) -> list[str]:
    spec = importlib.util.find_spec(package)
    return list(spec.submodule_search_locations or []) if spec else []


def check_python(python: Path) -> str | None:
    """Return why an interpreter cannot run this version of the plugin, or None if it can."""
    code = "import clusterlink_provider, grpc, msgpack, cryptography; print(clusterlink_provider.__version__)"
    try:
        # Use -I as the launcher does, so that neither the environment nor the current directory
        # matters.
        result = subprocess.run([python, "-I", "-c", code], capture_output=True, text=True, check=False, timeout=60)
    except OSError as error:
        return f"{python}: {error.strerror}"
    if result.returncode:
        last = result.stderr.strip().splitlines()[-1:] or ["no message"]
        return f"{python}: {last[0]}"
    found = result.stdout.strip()
    return None if found == __version__ else f"{python} has version {found} of the provider, not {__version__}"
