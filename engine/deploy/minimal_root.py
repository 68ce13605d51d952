"""Collect what the engine's image needs of its base: Python, the shared libraries, and CAs.

The image has no shell, no package manager and no compiler, so it is small and an intruder finds no
tools. The Containerfile runs this with the engine's Python:

    python minimal_root.py TARGET

CAs that were added to the base are left out: only those of Debian's package get
into the image.
"""

import compileall
import os
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Iterable, Iterator
from importlib.util import cache_from_source
from pathlib import Path
from py_compile import PycInvalidationMode

# Parts of the standard library that the engine does not use. Some need large libraries.
_UNUSED = shutil.ignore_patterns(
    *("__pycache__", "site-packages", "dist-packages", "config-*", "test", "tests", "ensurepip", "idlelib"),
    *("lib2to3", "pydoc_data", "sqlite3", "tkinter", "turtle*", "curses"),
    *("unittest", "doctest.py", "pdb.py", "pydoc.py", "_pyrepl", "venv", "xmlrpc", "_pydecimal.py"),
    *("_test*", "_ctypes_test*", "_sqlite3*", "_tkinter*", "_curses*", "readline*", "_dbm*", "_gdbm*"),
    # Code pages, because the image has no locales and files are in Unicode, Latin-1 or cp1252. zipfile needs cp437.
    *(
        "cp[0235-9]*.py",
        "cp1[01]*.py",
        "cp125[013-8].py",
        "mac_*.py",
        "iso8859_*.py",
        "koi8_*.py",
        "_codecs_*",
        "_multibytecodec*",
    ),
    *("big5*.py", "euc_*.py", "gb*.py", "iso2022_*.py", "shift_jis*.py"),
)
# Loaded at run time, so no program names it: glibc needs it to end a thread.
_LOADED_LATER = ("libgcc_s.so.1",)
# Of all services of AWS, only these can give the engine an identity for Amazon MSK.
_AWS_SERVICES = ("sts", "sso", "sso-oidc")
# Parts of the engine's libraries that it never loads. PyYAML uses its C extension only on request, and
# cryptography needs only the C extension of cffi.
_UNUSED_IN_LIBRARIES = (
    *("confluent_kafka/schema_registry", "confluent_kafka/avro", "confluent_kafka/aio"),
    *("kafka/cli", "kafka/benchmarks", "pydantic/v1", "pydantic/mypy.py", "cffi", "pycparser"),
    *("boto3/data", "google/api", "google/type", "google/**/*.proto", "yaml/_yaml.*.so", "**/*.pyi"),
    *("httpx2/websockets", "httpx2/_main.py", "tzdata/zoneinfo"),
)
_CA_BUNDLE = "etc/ssl/certs/ca-certificates.crt"
_USER = "65532"
_FILES = {
    "etc/passwd": f"root:x:0:0::/:/sbin/nologin\nclusterlink:x:{_USER}:{_USER}::/:/sbin/nologin\n",
    "etc/group": f"root:x:0:\nclusterlink:x:{_USER}:\n",
    "etc/nsswitch.conf": "hosts: files dns\n",
}


class Root:
    """File system that is put together from files of this one."""

    def __init__(self, target: Path) -> None:
        """Set the directory, which must not exist."""
        self._target = target
        self.originals: set[Path] = set()
        target.mkdir(parents=True)

    def add(self, path: Path) -> None:
        """Copy a file to the same place, with all symbolic links on the way to it."""
        here = Path("/")
        parts = list(path.parts[1:])
        while parts:
            here /= parts.pop(0)
            copy = self._target / here.relative_to("/")
            if here.is_symlink():
                link = here.readlink()
                if not copy.is_symlink():
                    copy.symlink_to(link)
                found = Path(os.path.normpath(here.parent / link))
                here, parts = Path("/"), [*found.parts[1:], *parts]
            elif here.is_dir():
                copy.mkdir(exist_ok=True)
            elif not copy.exists():
                shutil.copy2(here, copy)
                self.originals.add(here)

    def add_tree(self, path: Path) -> None:
        """Copy a directory without the unused parts."""
        self.add(path / "os.py")  # With the directories above it, and as one of its package.
        shutil.copytree(path, self._target / path.relative_to("/"), symlinks=True, ignore=_UNUSED, dirs_exist_ok=True)

    def write(self, name: str, text: str) -> None:
        """Write a new file."""
        path = self._target / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def _libraries(programs: Iterable[Path]) -> Iterator[Path]:
    """Yield the shared libraries of programs and extension modules, and the dynamic linker."""
    for program in programs:
        listed = subprocess.run(["ldd", program], check=False, capture_output=True, text=True).stdout  # noqa: S603, S607
        if "not found" in listed:
            sys.exit(f"{program} needs a library that the base image does not have:\n{listed}")
        yield from (Path(word) for word in listed.split() if word.startswith("/") and not word.endswith(":"))


def _ca_bundle() -> str:
    """Return the CAs of Debian's package. Those that were added on this machine are not there."""
    folder = Path("/usr/share/ca-certificates/mozilla")
    texts = [path.read_text() for path in sorted(folder.glob("*.crt"))]
    if not texts:
        sys.exit(f"{folder} is empty; use a base image with Debian's package ca-certificates")
    return "".join(texts)


def _describe_packages(root: Root) -> None:
    """Add the description and the licence of each Debian package with a file in the image, as scanners look for them."""
    names = set()
    for path in root.originals:
        # A package can own a file by the name that it had before /lib was moved to /usr/lib.
        for known in (path, Path("/", *path.parts[2:])):
            found = subprocess.run(["dpkg-query", "--search", known], check=False, capture_output=True, text=True)  # noqa: S603, S607
            if found.returncode == 0:
                names.add(found.stdout.partition(":")[0])
                break
    for name in sorted({*names, "ca-certificates"}):
        about = subprocess.run(["dpkg-query", "--status", name], check=True, capture_output=True, text=True)  # noqa: S603, S607
        root.write(f"var/lib/dpkg/status.d/{name}", about.stdout)
        root.add(Path("/usr/share/doc", name, "copyright"))


def _remove_unused_services() -> None:
    """Remove the descriptions of other services of AWS from the engine's environment: 25 MB."""
    for service in Path(sysconfig.get_path("purelib"), "botocore/data").iterdir():
        if service.is_dir() and service.name not in _AWS_SERVICES:
            shutil.rmtree(service)


def _remove_unused_parts() -> None:
    """Remove the parts of libraries that the engine does not use."""
    packages = Path(sysconfig.get_path("purelib"))
    for path in [path for pattern in _UNUSED_IN_LIBRARIES for path in packages.glob(pattern)]:
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)


def _remove_shadowed_bytecode() -> None:
    """Remove the bytecode of the modules that mypyc has compiled, because Python loads their extension modules."""
    for module in Path(sysconfig.get_path("purelib"), "clusterlink_engine").rglob("*.so"):
        source = module.with_name(f"{module.name.partition('.')[0]}.py")
        Path(cache_from_source(str(source))).unlink(missing_ok=True)


def main(target: Path) -> None:
    """Create the root file system, and remove from the engine's environment what it does not use."""
    _remove_unused_services()
    _remove_unused_parts()
    root = Root(target)
    standard = Path(sysconfig.get_path("stdlib"))
    root.add(Path(sys.executable))  # A chain of links. Those of the engine's environment point to the base's Python.
    root.add_tree(standard)
    copied = target / standard.relative_to("/")
    modules = [*copied.rglob("*.so"), *Path(sys.prefix).rglob("*.so*")]
    for library in _libraries([Path(sys.executable).resolve(), *modules]):
        if not library.is_relative_to(sys.prefix):
            root.add(library)
            for name in _LOADED_LATER:
                beside = library.with_name(name)
                if beside.exists():
                    root.add(beside)
    for name in (
        "os-release",
        "ld.so.conf",
        *(f"ld.so.conf.d/{path.name}" for path in Path("/etc/ld.so.conf.d").iterdir()),
    ):
        root.add(Path("/etc", name))
    for name, text in {**_FILES, _CA_BUNDLE: _ca_bundle()}.items():
        root.write(name, text)
    _describe_packages(root)
    (target / "tmp").mkdir()
    (target / "tmp").chmod(0o1777)
    subprocess.run(["/sbin/ldconfig", "-X", "-r", target], check=True)  # noqa: S603
    # Nothing can be written there, so Python must find everything compiled. The date of a file in an
    # image says nothing about its contents.
    for folder in (copied, Path(sys.prefix)):
        compileall.compile_dir(
            folder,
            quiet=1,
            force=True,
            stripdir=str(target) if folder is copied else None,
            prependdir="/" if folder is copied else None,
            invalidation_mode=PycInvalidationMode.UNCHECKED_HASH,
        )
    _remove_shadowed_bytecode()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
