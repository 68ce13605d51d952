"""Build the compiled engine of this checkout, for the tests and the benchmarks.

    python engine/compile_checkout.py build/compiled

The directory gets the compiled modules, and links to all other files of the package. Programs that have
it in $PYTHONPATH use the compiled engine. Nothing is compiled again unless the generated C code has changed.
"""

import shutil
import sys
from pathlib import Path

from hatch_build import CannotCompileError, compile_modules, compile_to

_PACKAGE = Path(__file__).resolve().parent / "src/clusterlink_engine"


def main(target: Path) -> None:
    """Replace the content of a directory. Leave it empty if this machine has no C compiler.

    Raises:
        CannotCompileError: mypyc does not accept the code.
    """
    work = target.with_name(f"{target.name}-work")
    shutil.rmtree(target, ignore_errors=True)
    target.mkdir(parents=True)
    work.mkdir(exist_ok=True)
    try:
        compile_to(work / "trial.so")
    except CannotCompileError as error:
        print(f"Cannot compile the engine, so its Python modules are used: {error}", file=sys.stderr)
        print(
            "If a C compiler or the headers of Python are missing, install them and run `make clean`.", file=sys.stderr
        )
        return
    print("Compiling the engine with mypyc. The first time, this takes a few minutes.", file=sys.stderr)
    compile_modules(target, work)
    shutil.copytree(
        _PACKAGE,
        target / _PACKAGE.name,
        ignore=shutil.ignore_patterns("__pycache__"),
        copy_function=lambda source, link: Path(link).symlink_to(source),
        dirs_exist_ok=True,
    )


if __name__ == "__main__":
    try:
        main(Path(sys.argv[1]).resolve())
    except CannotCompileError as error:
        sys.exit(f"Cannot compile the engine: {error}")
