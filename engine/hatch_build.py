"""Build hook that compiles the engine's record code if there is a C compiler.

Without a compiler, the engine uses Python code instead. The hook needs only a compiler and Python's
headers. It uses the command with which Python itself was compiled, and respects $CC and $CFLAGS.

Releases do not leave the result to the machine. With $CLUSTERLINK_BUILD=compiled the build fails if the
code cannot be compiled, and with $CLUSTERLINK_BUILD=pure it is not compiled. $CLUSTERLINK_BUILD=mypyc also
compiles the Python modules that every record passes (`compile_modules.py`), for the present version of
Python.

Run as a program, this module only compiles:

    python hatch_build.py TARGET [FLAG ...]
"""

import os
import shlex
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path
from typing import Any
from zlib import crc32

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

_ENGINE = Path(__file__).resolve().parent
_RECORDS = _ENGINE / "src/clusterlink_engine/wire/records"
SOURCE = _RECORDS / "_splitting.c"
TARGET = _RECORDS / "_splitting.abi3.so"

# Minimum Python version of the stable ABI, in the name of a wheel.
_MIN_PYTHON = "cp311"


class CannotCompileError(Exception):
    """The record code could not be compiled. The message is one line."""


def compile_to(target: Path, *flags: str) -> None:
    """Compile the record code.

    Raises:
        CannotCompileError: The compiler or Python.h is missing or unsuitable.
    """
    if os.name != "posix" or sys.implementation.name != "cpython":
        raise CannotCompileError("only CPython on a POSIX system is supported")
    linker = shlex.split(sysconfig.get_config_var("LDSHARED") or "cc -shared")
    if "CC" in os.environ:
        linker[:1] = shlex.split(os.environ["CC"])
    headers = {sysconfig.get_path("include"), sysconfig.get_path("platinclude")}
    command = [
        *linker,
        *("-std=c11", "-O2", "-fPIC", "-fvisibility=hidden", *(f"-I{path}" for path in sorted(headers))),
        *shlex.split(os.environ.get("CFLAGS", "")),
        f"-DSOURCE_CRC={crc32(SOURCE.read_bytes())}u",
        *flags,
        *(str(SOURCE), "-o", str(target)),
    ]
    try:
        result = subprocess.run(command, check=False, capture_output=True, text=True)  # noqa: S603 - the command that compiled Python
    except OSError as error:
        raise CannotCompileError(f"{command[0]}: {error.strerror}") from error
    if result.returncode:
        lines = result.stderr.splitlines()
        raise CannotCompileError(next((line for line in lines if "error" in line), f"{command[0]} failed"))


def compile_modules(target: Path, work: Path) -> list[Path]:
    """Compile the Python modules that every record passes into a directory, and return the extension modules.

    Intermediate files go to the directory `work`.

    Raises:
        CannotCompileError: mypyc or the C compiler is missing, or does not accept the code.
    """
    sources = _ENGINE / "src"
    result = subprocess.run(  # noqa: S603 - a program of this project
        [sys.executable, str(_ENGINE / "compile_modules.py"), str(target), str(work)],
        check=False,
        capture_output=True,
        text=True,
        cwd=sources,
        env={**os.environ, "MYPYPATH": str(sources)},  # mypy looks for the other modules there
    )
    if result.returncode:
        lines = [line for line in f"{result.stdout}\n{result.stderr}".splitlines() if line.strip()]
        raise CannotCompileError(next((line for line in lines if "error" in line.lower()), lines[-1]))
    return sorted(target.rglob(f"*{sysconfig.get_config_var('EXT_SUFFIX')}"))


class CustomBuildHook(BuildHookInterface[Any]):
    """Creates a wheel for this platform if the code could be compiled, otherwise one for all platforms."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile the record code into the source folder, where an editable installation looks for it."""
        wanted = os.environ.get("CLUSTERLINK_BUILD", "")
        if wanted not in ("", "compiled", "mypyc", "pure"):
            self.app.abort(f'CLUSTERLINK_BUILD is "{wanted}"; set it to compiled, mypyc or pure, or remove it')
        if wanted == "mypyc" and version == "editable":
            self.app.abort(
                "CLUSTERLINK_BUILD=mypyc cannot be used for an editable installation, because changes of compiled "
                "modules would have no effect. Remove it, or build a wheel."
            )
        TARGET.unlink(missing_ok=True)
        if wanted == "pure":
            return
        try:
            compile_to(TARGET)
        except CannotCompileError as error:
            if wanted:
                self.app.abort(
                    f"Cannot compile the record code: {error}. Install a C compiler and the headers of Python, or remove "
                    "CLUSTERLINK_BUILD=compiled to use slower Python code."
                )
            self.app.display_warning(
                f"Cannot compile the record code, so the engine will use slower Python code: {error}"
            )
            return
        platform = sysconfig.get_platform().replace("-", "_").replace(".", "_")
        build_data["pure_python"] = False
        build_data["tag"] = f"{_MIN_PYTHON}-abi3-{platform}"
        build_data["artifacts"].append(TARGET.relative_to(self.root).as_posix())
        if wanted == "mypyc":
            self._compile_modules(build_data)

    def dependencies(self) -> list[str]:
        """Return what the build needs in addition to hatchling."""
        return ["mypy>=1.15", "setuptools>=80"] if os.environ.get("CLUSTERLINK_BUILD") == "mypyc" else []

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:  # noqa: ARG002 - interface
        """Remove the compiled modules, which are in the wheel now."""
        if self._modules is not None:
            self._modules.cleanup()

    _modules: tempfile.TemporaryDirectory[str] | None = None

    def _compile_modules(self, build_data: dict[str, Any]) -> None:
        self._modules = tempfile.TemporaryDirectory(prefix="clusterlink-modules-")
        directory = Path(self._modules.name, "modules")
        try:
            modules = compile_modules(directory, directory.with_name("work"))
        except CannotCompileError as error:
            self.app.abort(f"Cannot compile the modules of the engine: {error}")
        for path in modules:
            build_data["force_include"][str(path)] = path.relative_to(directory).as_posix()
        build_data["tag"] = (
            f"cp{sys.version_info.major}{sys.version_info.minor}-" * 2 + build_data["tag"].split("-")[-1]
        )


if __name__ == "__main__":
    try:
        compile_to(Path(sys.argv[1]), *sys.argv[2:])
    except CannotCompileError as error:
        sys.exit(str(error))
