"""The programs that tests need, and the package of each. `make test-tools` installs them.

A test names them with `@pytest.mark.needs("helm", "go")`, or gets a path from `require("go")`.
"""

import importlib.util
import os
import shutil
from dataclasses import dataclass
from pathlib import Path

import pytest

from clusterlink_engine.devkit import cache


@dataclass(frozen=True)
class Debian:
    """Packages of Debian, separated by spaces. They are installed only if the machine lacks the program."""

    packages: str


@dataclass(frozen=True)
class Conda:
    """Package of conda-forge, in a prefix of its own.

    Attributes:
        package: Name of the package.
        version: Its exact version.
        alternative_to: Program of the machine that this one must not replace. It is then kept off the path.
        file: Name of the executable, if the table has another name for it.
    """

    package: str
    version: str
    alternative_to: str = ""
    file: str = ""

    @property
    def prefix(self) -> Path:
        """Folder in which the package is installed."""
        return cache.directory() / "programs" / f"{self.package}-{self.version}"

    @property
    def stamp(self) -> Path:
        """File that exists once the installation is complete."""
        return self.prefix / ".ready"

    def executable(self, name: str) -> Path:
        """Return the path of a program of this package."""
        return self.prefix / "bin" / (self.file or name)


@dataclass(frozen=True)
class Library:
    """Requirements for pip, separated by spaces. They are in no lock, because they must be compiled."""

    requirements: str


PROGRAMS: dict[str, Debian | Conda | Library] = {
    "buildah": Debian("buildah"),
    "cc": Debian("gcc libc6-dev python3-dev"),
    "chromedriver": Debian("chromium-driver"),
    "chromium": Debian("chromium"),
    "curl": Debian("curl"),
    "debootstrap": Debian("debootstrap"),
    "gpg": Debian("gnupg"),
    "ip": Debian("iproute2"),
    "java": Debian("default-jre-headless"),
    "kadmin.local": Debian("krb5-admin-server"),
    "kdb5_util": Debian("krb5-kdc"),
    "krb5-config": Debian("libkrb5-dev"),
    "krb5kdc": Debian("krb5-kdc"),
    "nft": Debian("nftables"),
    "openssl": Debian("openssl"),
    "prometheus": Debian("prometheus"),
    "promtool": Debian("prometheus"),
    "ps": Debian("procps"),
    "systemd-analyze": Debian("systemd"),
    "conftest": Conda("conftest", "0.68.0"),
    "docker-compose": Conda("docker-compose", "5.5.1"),
    "etcd": Conda("etcd", "3.4.16"),
    "go": Conda("go-nocgo", "1.26.3"),
    "helm": Conda("kubernetes-helm", "4.2.0"),
    "kube-apiserver": Conda("kubernetes-server", "1.34.3"),
    "kubectl": Conda("kubernetes-client", "1.34.3"),
    "node": Conda("nodejs", "22.22.3"),
    "npm": Conda("nodejs", "22.22.3"),
    "opa": Conda("opa", "1.17.0"),
    "python3.10": Conda("python", "3.10.22", alternative_to="python"),
    "python3.12": Conda("python", "3.12.15", alternative_to="python"),
    "python3.13": Conda("python", "3.13.16", alternative_to="python"),
    "terraform-oldest": Conda("terraform", "1.3.9", alternative_to="terraform", file="terraform"),
    "terraform-with-actions": Conda("terraform", "1.15.5", alternative_to="terraform", file="terraform"),
    "tofu": Conda("opentofu", "1.11.5", alternative_to="terraform"),
    "gssapi": Library("gssapi==1.12.0 decorator==5.3.2"),
}


def links() -> Path:
    """Return the folder that puts the programs of conda-forge on the path, without the rest of their prefixes."""
    return cache.directory() / "programs" / "bin"


def find(name: str) -> str | None:
    """Return the path of a program of the table, or None if it is not installed."""
    source = PROGRAMS[name]
    if isinstance(source, Library):
        module = importlib.util.find_spec(name)
        return module.origin if module else None
    if isinstance(source, Conda) and source.stamp.exists():
        return str(source.executable(name))
    if isinstance(source, Conda) and source.alternative_to:
        return None
    # Debian keeps servers in a folder that is only on the path of root.
    return shutil.which(name) or shutil.which(name, path="/usr/sbin")


def require(name: str) -> str:
    """Return the path of a program of the table, or skip the test."""
    __tracebackhide__ = True
    return find(name) or pytest.skip(f"{name} is not installed; run make test-tools")


def pytest_configure(config: pytest.Config) -> None:
    """Declare the marker, and let tests and the processes that they start call the programs by name."""
    config.addinivalue_line("markers", "needs(*programs): skipped without these programs of tests/support/programs.py")
    os.environ["PATH"] = os.pathsep.join(dict.fromkeys([str(links()), *os.get_exec_path()]))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip a test that lacks a program, before its fixtures start."""
    for marker in item.iter_markers("needs"):
        for name in marker.args:
            require(name)
