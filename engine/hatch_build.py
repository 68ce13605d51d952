"""Build hook that compiles as much of the engine as this machine can.

The C extension needs a compiler and Python's headers, is built with the command with which Python
itself was compiled, and respects $CC and $CFLAGS. The modules that every record passes also need mypyc
(`compile_modules.py`), and then work only with the present version of Python. For a part that cannot be
compiled, the engine uses Python code. An editable installation never has compiled modules.

$CLUSTERLINK_BUILD selects the result, and the build fails if that is not possible: `mypyc` compiles both
parts, `compiled` only the C extension, and `pure` nothing.

Run as a program, this module only compiles:

    python hatch_build.py TARGET [FLAG ...]
"""

import os
import platform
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
_SOURCES = sorted(_RECORDS.glob("_*.[ch]"))
TARGET = _RECORDS / "_native.abi3.so"

# Minimum Python version of the stable ABI, in the name of a wheel.
_MIN_PYTHON = "cp311"

# Only the series of the locks, because the tests have not run with the code that another one generates.
MYPYC_REQUIREMENTS = ("mypy>=2.4.1,<2.5", "setuptools>=80")
# mypy depends on packages in C and Rust, which have wheels for these machines and up to this Python.
_MYPYC_MACHINES = ("x86_64", "aarch64", "arm64")
_MYPYC_MAX_PYTHON = (3, 15)

# Loads the library that has the code of all compiled modules, and initializes those of the core. The others
# import the engine's dependencies, which are not installed during a build.
_IMPORT_CHECK = """
import importlib, pathlib, sys
sys.path[:0] = sys.argv[1:]
from clusterlink_engine import core
compiled = pathlib.Path(sys.argv[1], "clusterlink_engine/core")
core.__path__.insert(0, str(compiled))
for path in sorted(compiled.iterdir()):
    importlib.import_module(f"{core.__name__}.{path.name.partition('.')[0]}")
"""


class CannotCompileError(Exception):
    """The code could not be compiled. The message is one line."""


def _run(name: str, command: list[str], **options: Any) -> None:
    """Run a step of the build, or raise CannotCompileError with the first error that it printed."""
    try:
        result = subprocess.run(  # noqa: S603 - the compiler, or a program of this project
            command, check=False, capture_output=True, text=True, errors="replace", **options
        )
    except OSError as error:
        raise CannotCompileError(f"{command[0]}: {error.strerror}") from error
    if result.returncode < 0:
        raise CannotCompileError(f"{name} was ended by signal {-result.returncode}")
    if result.returncode:
        lines = [line for line in f"{result.stdout}\n{result.stderr}".splitlines() if line.strip()]
        errors = [line for line in lines if "error:" in line.lower()]
        raise CannotCompileError((errors[:1] or lines[-1:] or [f"{name} failed"])[0])


def compile_to(target: Path, *flags: str) -> None:
    """Compile the C extension.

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
        f"-DSOURCE_CRC={crc32(b''.join(path.read_bytes() for path in _SOURCES))}u",
        *flags,
        *(str(path) for path in _SOURCES if path.suffix == ".c"),
        *("-o", str(target)),
    ]
    _run(command[0], command)


def compile_modules(target: Path, work: Path) -> list[Path]:
    """Compile the Python modules that every record passes into a directory, and return the extension modules.

    Intermediate files go to the directory `work`.

    Raises:
        CannotCompileError: mypyc or the C compiler is missing or fails, or the result cannot be imported.
    """
    sources = _ENGINE / "src"
    _run(
        "mypyc",
        [sys.executable, str(_ENGINE / "compile_modules.py"), str(target), str(work)],
        cwd=sources,
        env={**os.environ, "MYPYPATH": str(sources)},  # mypy looks for the other modules there
    )
    check = [sys.executable, "-I", "-S", "-B", "-c", _IMPORT_CHECK, str(target), str(sources)]
    _run("the import of the compiled modules", check)
    return sorted(target.rglob(f"*{sysconfig.get_config_var('EXT_SUFFIX')}"))


def module_build_requirements() -> list[str]:
    """Return the packages that compile the modules, or none if a wheel will not have compiled modules.

    The installer fails if it cannot install one of them, and no hook can prevent that. So by default they are
    requested only for platforms that have wheels of them.
    """
    if wanted := os.environ.get("CLUSTERLINK_BUILD"):
        return list(MYPYC_REQUIREMENTS) if wanted == "mypyc" else []
    has_wheels = (
        sys.platform in ("linux", "darwin")
        and platform.machine() in _MYPYC_MACHINES
        and sys.maxsize > 2**32  # A Python with 32 bits reports the machine of the kernel.
        and sys.version_info[:2] <= _MYPYC_MAX_PYTHON
    )
    if not has_wheels:
        return []
    try:
        with tempfile.TemporaryDirectory() as directory:
            compile_to(Path(directory, TARGET.name))
    except Exception:  # The hook meets the same failure, and reports it.
        return []
    return list(MYPYC_REQUIREMENTS)


class CustomBuildHook(BuildHookInterface[Any]):
    """Creates a wheel for this platform if code could be compiled, otherwise one for all platforms."""

    _compiled: tempfile.TemporaryDirectory[str] | None = None

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile the C extension and the modules, as far as they are wanted and possible."""
        wanted = os.environ.get("CLUSTERLINK_BUILD", "")
        if wanted not in ("", "compiled", "mypyc", "pure"):
            self.app.abort(f'CLUSTERLINK_BUILD is "{wanted}"; set it to compiled, mypyc or pure, or remove it')
        if wanted == "mypyc" and version == "editable":
            self.app.abort(
                "CLUSTERLINK_BUILD=mypyc cannot be used for an editable installation, because changes of compiled "
                "modules would have no effect. Remove it, or build a wheel."
            )
        is_editable = version == "editable"
        if is_editable:
            TARGET.unlink(missing_ok=True)
        if wanted == "pure":
            return
        try:
            self._add_c_extension(build_data, is_editable=is_editable)
        except Exception as error:  # An installation must survive every kind of failure.
            if is_editable:
                TARGET.unlink(missing_ok=True)  # A compiler that was killed can leave a part of it.
            if wanted:
                self.app.abort(
                    f"Cannot compile the C extension: {error}. Install a C compiler and the headers of Python, or remove "
                    f"CLUSTERLINK_BUILD={wanted} to use slower Python code."
                )
            self.app.display_warning(
                f"Cannot compile the C extension, so the engine will use slower Python code: {error}"
            )
            return
        if wanted == "compiled" or is_editable:
            return
        try:
            self._add_modules(build_data)
        except Exception as error:
            if wanted:
                self.app.abort(f"Cannot compile the modules of the engine: {error}")
            self.app.display_warning(
                f"Cannot compile the modules of the engine, so it will use slower Python modules: {error}"
            )

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:  # noqa: ARG002 - interface
        """Remove the compiled code, which is in the wheel now."""
        if self._compiled is not None:
            self._compiled.cleanup()

    def _output(self) -> Path:
        """Return the directory for the compiled code of a wheel. It is temporary, because the sources may be read-only."""
        self._compiled = self._compiled or tempfile.TemporaryDirectory(prefix="clusterlink-compiled-")
        return Path(self._compiled.name)

    def _add_c_extension(self, build_data: dict[str, Any], *, is_editable: bool) -> None:
        if is_editable:
            compile_to(TARGET)  # In the source folder, where an editable installation looks for it.
        else:
            compiled = self._output() / TARGET.name
            compile_to(compiled)
            build_data["force_include"][str(compiled)] = TARGET.relative_to(_ENGINE / "src").as_posix()
        build_data["pure_python"] = False
        build_data["tag"] = f"{_MIN_PYTHON}-abi3-{_platform_tag()}"

    def _add_modules(self, build_data: dict[str, Any]) -> None:
        self.app.display_info("Compiling the modules of the engine. CLUSTERLINK_BUILD=compiled skips this step.")
        directory = self._output() / "modules"
        # The intermediate files are removed at once, because a full disk may be the reason for a failure.
        with tempfile.TemporaryDirectory(prefix="clusterlink-work-") as work:
            modules = compile_modules(directory, Path(work))
        for path in modules:
            build_data["force_include"][str(path)] = path.relative_to(directory).as_posix()
        python = f"cp{sys.version_info.major}{sys.version_info.minor}"
        build_data["tag"] = f"{python}-{python}-{_platform_tag()}"


def _platform_tag() -> str:
    return sysconfig.get_platform().replace("-", "_").replace(".", "_")


if __name__ == "__main__":
    try:
        compile_to(Path(sys.argv[1]), *sys.argv[2:])
    except CannotCompileError as error:
        sys.exit(str(error))
