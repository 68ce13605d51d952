"""Compile the Python modules that every record passes, with mypyc.

`hatch_build.py` runs this program in the directory of the sources:

    MYPYPATH=. python ../compile_modules.py TARGET WORK

The extension modules go to the directory TARGET and never beside their sources: Python prefers an
extension module to the source of the same name, so a change of the source would have no effect.
The directory WORK gets intermediate files, with which a later run can skip the C compiler.
"""

import os
import shutil
import sys
import sysconfig
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from mypyc.build import mypycify
from setuptools import setup
from setuptools.command.build_ext import build_ext

_PACKAGE = "clusterlink_engine"

# Modules by folder of the package. A class can only be compiled together with its subclasses.
_MODULES = {
    "core": "*",
    "gateway": "clients connection connection_states exchange holds patching pipeline pool response_epochs sequences "
    "stream traffic witness",
    "gateway/rules": "produce reads requests",
    "replication": "broker_writer cursor cursor_parts encoding_job enqueue fetch_sizes fetch_state follower_source "
    "gap_writers intake lag lease memory_budget merging probe_schedule produce_loop recent_batches remote_reads "
    "roles sink source throttle write_queue write_refusal write_state",
    "wire": "arrivals connection frames framing output validation",
    "wire/protocol": "*",
    "wire/records": "batch layout portions splitting transactions",
}

# Files that stay Python. `key_set.py` runs long loops in a thread. Compiled code would keep the interpreter lock,
# and so block the event loop.
_LEFT_OUT = ("__init__.py", "key_set.py")

# With more optimization, compiling takes several times as long, and the engine is not measurably faster.
_OPTIMIZATION = "1"

# A container can see many more cores than it has CPU time and memory for.
_MAX_COMPILERS = 8


class _ParallelBuild(build_ext):
    """Runs a C compiler on each core. setuptools itself compiles the files of one extension one after another."""

    def build_extensions(self) -> None:
        compile_files = self.compiler.compile
        self.parallel = min(os.cpu_count() or 1, _MAX_COMPILERS)
        with ThreadPoolExecutor(self.parallel) as pool:

            def compile_in_pool(sources: list[str], **options: Any) -> list[str]:
                return list(pool.map(lambda source: compile_files([source], **options)[0], sources))

            self.compiler.compile = compile_in_pool
            super().build_extensions()


def _sources() -> list[str]:
    found: list[Path] = []
    for folder, names in _MODULES.items():
        for name in names.split():
            paths = sorted(Path(_PACKAGE, folder).glob(f"{name}.py"))
            found += paths or sys.exit(f"error: {folder}/{name}.py does not exist; correct the list in {__file__}")
    return [str(path) for path in found if path.name not in _LEFT_OUT]


def main(target: Path, work: Path) -> None:
    """Compile the modules into the directory `target`. mypyc ends the process if it does not accept the code."""
    # The result must not depend on settings or packages of this machine. A release is built without the
    # engine's dependencies.
    flags = ["--config-file=", "--no-site-packages", "--ignore-missing-imports"]
    flags += ["--namespace-packages", "--explicit-package-bases"]
    extensions = mypycify(
        [*flags, f"--cache-dir={work}/cache", *_sources()],
        opt_level=_OPTIMIZATION,
        debug_level="0",
        multi_file=True,  # One C file for each module. They still form one library, and call each other directly.
        group_name=_PACKAGE,
        target_dir=f"{work}/c",
    )
    commands = ["--quiet", "build_ext", "--build-lib", f"{work}/modules", "--build-temp", f"{work}/objects"]
    setup(name=_PACKAGE, ext_modules=extensions, script_args=commands, cmdclass={"build_ext": _ParallelBuild})
    for extension in extensions:  # The work directory can have others, from an earlier list of modules.
        name = extension.name.replace(".", "/") + sysconfig.get_config_var("EXT_SUFFIX")
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(work / "modules" / name, target / name)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
