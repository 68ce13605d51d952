"""The compiled code: how it is built, that the engine is there without it, and what sanitizers say of it."""

import ast
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import zipfile
from itertools import pairwise
from pathlib import Path

import pytest
from packaging.requirements import Requirement

import clusterlink_engine
from clusterlink_engine.observability.build_info import MODULES
from tests.support import programs

pytestmark = pytest.mark.change


_ROOT = Path(__file__).parents[2]
_RECORD_CODE = "clusterlink_engine/wire/records/_native.abi3.so"

# In place of mypyc, which takes a minute. It generates one module that is empty.
_FAKE_MYPYC = """
import os, signal, sys
from setuptools import Extension

def mypycify(*_, target_dir, **__):
    result = "PyModule_Create(&module)"
    %s
    os.makedirs(target_dir)
    with open(f"{target_dir}/generated.c", "w") as source:
        print("#include <Python.h>", file=source)
        print('static PyModuleDef module = {PyModuleDef_HEAD_INIT, "partition"};', file=source)
        print("PyMODINIT_FUNC PyInit_partition(void) { return", result, "; }", file=source)
    return [Extension("clusterlink_engine.core.partition", [source.name])]
"""

# In place of the module that is installed.
_WITH_ANOTHER = """
import importlib.util, sys
import pytest
name = "clusterlink_engine.wire.records._native"
spec = importlib.util.spec_from_file_location(name, sys.argv[1])
sys.modules[name] = module = importlib.util.module_from_spec(spec)
spec.loader.exec_module(module)
from clusterlink_engine.wire.records import native
assert native.module is module
sys.exit(pytest.main(sys.argv[2:]))
"""


def _compile(target: Path, *flags: str, **environment: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(_ROOT / "engine/hatch_build.py"), str(target), *flags]
    return subprocess.run(command, check=False, capture_output=True, text=True, env={**os.environ, **environment})


@pytest.mark.needs("cc")
def test_the_compiler_has_nothing_to_say(tmp_path: Path) -> None:
    result = _compile(tmp_path / "made.so", "-Wall", "-Wextra", "-Wconversion", "-Wno-sign-conversion", "-Werror")
    assert result.returncode == 0, result.stderr
    assert not result.stdout + result.stderr
    assert (tmp_path / "made.so").exists()


def test_a_compiler_that_is_not_there_is_named() -> None:
    result = _compile(Path(os.devnull), CC="/nowhere/cc -shared")
    assert result.returncode == 1
    assert result.stderr.splitlines() == ["/nowhere/cc: No such file or directory"]


@pytest.mark.needs("cc")
def test_what_does_not_compile_is_said_in_one_line(tmp_path: Path) -> None:
    result = _compile(tmp_path / "made.so", "-DPyInit__native=1")
    assert result.returncode == 1
    assert "error" in result.stderr
    assert len(result.stderr.splitlines()) == 1


def _copy(tmp_path: Path) -> Path:
    """Return a copy of the engine's project, because the working copy has compiled code of its own."""
    shutil.copy(_ROOT / ".gitignore", tmp_path)
    return shutil.copytree(
        _ROOT / "engine", tmp_path / "engine", ignore=shutil.ignore_patterns("__pycache__", "*.so", "dist")
    )


def _backend(tmp_path: Path, code: str, **environment: str) -> str:
    """Run code with the hooks of the build backend, as an installer does, and return all output."""
    command = [sys.executable, "-c", f"from build_backend import *; {code}"]
    variables = {**os.environ, "CLUSTERLINK_BUILD": "", **environment}
    return subprocess.check_output(command, cwd=_copy(tmp_path), env=variables, stderr=subprocess.STDOUT, text=True)


def _wheel(tmp_path: Path, hook: str = "build_wheel", **environment: str) -> tuple[Path, str]:
    """Build the engine's wheel, and return it with the output of the build."""
    printed = _backend(tmp_path, f"{hook}('../wheels')", **environment)
    (wheel,) = (tmp_path / "wheels").iterdir()
    return wheel, printed


def _fake_mypyc(tmp_path: Path, statement: str = "pass") -> dict[str, str]:
    """Return the variables for a build with a fake of mypyc that first executes a statement."""
    package = tmp_path / "fake/mypyc"
    package.mkdir(parents=True)
    (package / "__init__.py").touch()
    (package / "build.py").write_text(_FAKE_MYPYC % statement)
    return {"PYTHONPATH": str(package.parent)}


def _libraries(wheel: Path) -> list[str]:
    with zipfile.ZipFile(wheel) as archive:
        return sorted(name for name in archive.namelist() if name.endswith(".so"))


def _version(wheel: Path) -> str:
    """Return what `clusterlink --version` says about the code of a wheel."""
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(wheel.parent / "installed")
    command = [sys.executable, "-m", "clusterlink_engine", "--version"]
    return subprocess.check_output(command, cwd=wheel.parent / "installed", text=True).partition("(")[2].rstrip(")\n")


@pytest.mark.needs("cc")
def test_by_default_a_wheel_has_compiled_modules_and_is_for_this_python(tmp_path: Path) -> None:
    wheel, _ = _wheel(tmp_path, **_fake_mypyc(tmp_path))
    version = f"cp{sys.version_info.major}{sys.version_info.minor}"
    assert f"-{version}-{version}-{sysconfig.get_platform().split('-')[0]}" in wheel.name
    module = f"clusterlink_engine/core/partition{sysconfig.get_config_var('EXT_SUFFIX')}"
    assert _libraries(wheel) == [module, _RECORD_CODE]


@pytest.mark.needs("cc")
def test_a_wheel_with_only_the_record_code_is_for_this_platform(tmp_path: Path) -> None:
    wheel, _ = _wheel(tmp_path, CLUSTERLINK_BUILD="compiled", **_fake_mypyc(tmp_path))
    assert f"-cp311-abi3-{sysconfig.get_platform().split('-')[0]}" in wheel.name
    assert _libraries(wheel) == [_RECORD_CODE]


@pytest.mark.needs("cc")
@pytest.mark.parametrize(
    ("statement", "reason"),
    [
        pytest.param("import missing_mypy", "No module named 'missing_mypy'", id="missing"),
        pytest.param("sys.exit('a.py:1: error: Unsupported')", "a.py:1: error: Unsupported", id="rejects"),
        pytest.param("os.kill(os.getpid(), signal.SIGKILL)", "mypyc was ended by signal 9", id="killed"),
        pytest.param("""os.environ['CC'] = 'sh -c "kill -9 $$"'""", "error: ", id="compiler-killed"),
        pytest.param("result = '(_exit(3), NULL)'", "the import of the compiled modules failed", id="miscompiles"),
    ],
)
def test_if_the_modules_cannot_be_compiled_the_wheel_has_the_record_code(
    tmp_path: Path, statement: str, reason: str
) -> None:
    wheel, printed = _wheel(tmp_path, **_fake_mypyc(tmp_path, statement))
    assert reason in printed.partition("so it will use slower Python modules: ")[2]
    assert "-cp311-abi3-" in wheel.name
    assert _libraries(wheel) == [_RECORD_CODE]
    assert _version(wheel) == "modules: not compiled, record code: compiled"


@pytest.mark.parametrize(
    "environment",
    [{"CC": "/nowhere/cc"}, {"CFLAGS": "'unclosed"}, {"CLUSTERLINK_BUILD": "pure"}],
    ids=["no-compiler", "invalid-flags", "pure"],
)
def test_a_wheel_without_compiled_code_is_for_all(tmp_path: Path, environment: dict[str, str]) -> None:
    wheel, _ = _wheel(tmp_path, **environment)
    assert wheel.name.endswith("-py3-none-any.whl")
    assert not _libraries(wheel)
    assert _version(wheel) == "modules: not compiled, record code: not compiled"


@pytest.mark.needs("cc")
@pytest.mark.parametrize(("wanted", "libraries"), [("compiled", [_RECORD_CODE]), ("pure", [])])
def test_a_wheel_neither_changes_the_sources_nor_takes_their_record_code(
    tmp_path: Path, wanted: str, libraries: list[str]
) -> None:
    """The sources may be read-only. Their times are compared, because permissions do not stop root."""
    engine = _copy(tmp_path)
    (tmp_path / ".gitignore").unlink()  # It would exclude the stale file too.
    (engine / "src" / _RECORD_CODE).write_bytes(b"stale")
    before = {path: path.stat().st_mtime_ns for path in engine.rglob("*")}
    command = [sys.executable, "-B", "-c", "from build_backend import *; build_wheel('../wheels')"]
    subprocess.run(command, check=True, cwd=engine, env={**os.environ, "CLUSTERLINK_BUILD": wanted})
    assert {path: path.stat().st_mtime_ns for path in engine.rglob("*")} == before
    (wheel,) = (tmp_path / "wheels").iterdir()
    assert _libraries(wheel) == libraries
    assert _version(wheel).endswith("record code: compiled" if libraries else "record code: not compiled")


@pytest.mark.needs("cc")
def test_an_editable_installation_neither_needs_nor_runs_mypyc(tmp_path: Path) -> None:
    hook = "print(get_requires_for_build_editable()); build_editable"
    wheel, printed = _wheel(tmp_path, hook, **_fake_mypyc(tmp_path))
    assert "mypy" not in printed
    assert not _libraries(wheel)
    assert list((tmp_path / "engine").rglob("*.so")) == [tmp_path / "engine/src" / _RECORD_CODE]


@pytest.mark.needs("cc")
def test_a_build_asks_for_the_series_of_mypy_that_is_locked(tmp_path: Path) -> None:
    """After `make lock` has moved to another series, change `MYPYC_REQUIREMENTS`."""
    mypy, _ = map(Requirement, _backend(tmp_path, "print(*get_requires_for_build_wheel())").split())
    for lock in ("dev", "build", "release"):
        text = (_ROOT / f"requirements/{lock}.txt").read_text()
        ((major, minor, patch),) = re.findall(r"^mypy==(\d+)\.(\d+)\.(\d+)", text, re.MULTILINE)
        assert f"{major}.{minor}.{patch}" in mypy.specifier
        assert f"{major}.{int(minor) + 1}" not in mypy.specifier


@pytest.mark.parametrize(
    ("machine", "environment"),
    [("x86_64", {"CC": "/nowhere/cc"}), ("x86_64", {"CLUSTERLINK_BUILD": "compiled"}), ("sparc64", {})],
    ids=["no-compiler", "skipped", "no-wheels"],
)
def test_a_build_does_not_ask_for_mypy_in_vain(tmp_path: Path, machine: str, environment: dict[str, str]) -> None:
    code = f"import platform; platform.machine = lambda: {machine!r}; print(get_requires_for_build_wheel())"
    assert _backend(tmp_path, code, **environment) == "[]\n"


@pytest.mark.needs("cc")
def test_a_release_does_not_fall_back_to_python_modules(tmp_path: Path) -> None:
    with pytest.raises(subprocess.CalledProcessError) as failed:
        _wheel(tmp_path, CLUSTERLINK_BUILD="mypyc", **_fake_mypyc(tmp_path, "sys.exit('error: Unsupported')"))
    assert "Cannot compile the modules of the engine: error: Unsupported" in failed.value.output


def test_a_release_does_not_leave_the_code_to_the_machine(tmp_path: Path) -> None:
    with pytest.raises(subprocess.CalledProcessError) as failed:
        _wheel(tmp_path, CLUSTERLINK_BUILD="compiled", CC="/nowhere/cc")
    assert "Cannot compile the C extension: /nowhere/cc: No such file or directory. Install" in failed.value.output


@pytest.mark.needs("cc")
def test_code_that_was_compiled_from_an_earlier_source_is_not_used(tmp_path: Path) -> None:
    records = tmp_path / "clusterlink_engine/wire/records"
    shutil.copytree(_ROOT / "engine/src/clusterlink_engine", tmp_path / "clusterlink_engine")
    assert _compile(records / "_native.abi3.so").returncode == 0
    asked = "from clusterlink_engine.wire.records.splitting import IS_COMPILED; print(IS_COMPILED)"

    def is_used() -> str:
        environment = {**os.environ, "PYTHONPATH": f"{tmp_path}:{os.environ.get('PYTHONPATH', '')}"}
        command = [sys.executable, "-c", asked]
        return subprocess.run(command, check=True, env=environment, capture_output=True, text=True).stdout

    assert is_used() == "True\n"
    with (records / "_splitting.c").open("a") as source:
        source.write("/* changed */")
    assert is_used() == "False\n"


def test_compiled_modules_do_not_hide_changes_of_their_sources(tmp_path: Path) -> None:
    """Python prefers a compiled module to its source. An editable installation would run the old one."""
    engine = _copy(tmp_path)
    result = subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", "wheel:editable"],
        check=False,
        cwd=engine,
        env={**os.environ, "CLUSTERLINK_BUILD": "mypyc"},
        capture_output=True,
        text=True,
    )
    assert result.returncode == 1
    assert "CLUSTERLINK_BUILD=mypyc cannot be used for an editable installation" in result.stdout + result.stderr
    assert not list(engine.rglob("*.so"))


@pytest.mark.needs("cc")
@pytest.mark.nightly
@pytest.mark.timeout(3600)  # It compiles, and runs three folders of tests in one process.
def test_compiled_modules_do_the_same_as_their_sources(tmp_path: Path) -> None:
    """The tests of the core, of its messages and of its records, with the modules of a compiled wheel."""
    wheel, _ = _wheel(tmp_path, CLUSTERLINK_BUILD="mypyc")
    version = f"cp{sys.version_info.major}{sys.version_info.minor}"
    assert f"-{version}-{version}-" in wheel.name
    zipfile.ZipFile(wheel).extractall(tmp_path / "installed")
    assert not list((tmp_path / "engine").rglob("*.cpython*.so")), "a compiled module is beside its source"
    _run_tests(str(tmp_path / "installed"), "compiled", "tests/transcript", "tests/property", "tests/fake_broker")


@pytest.mark.needs("cc")
@pytest.mark.skipif(
    "build/compiled" not in os.environ.get("PYTHONPATH", ""), reason="not applicable: the Python modules were chosen"
)
def test_these_tests_run_with_the_compiled_engine() -> None:
    assert MODULES == "compiled"


@pytest.mark.nightly
@pytest.mark.skipif(MODULES == "python", reason="not applicable: all tests run with the Python modules")
def test_the_python_modules_pass_the_tests_of_the_data_path() -> None:
    loops = ("connection", "marker_writer", "sink", "source", "source_sessions")
    _run_tests("", "python", "tests/transcript", *(f"tests/fake_broker/test_{name}.py" for name in loops))


def _compiled_nodes():
    modules = list(Path(clusterlink_engine.__file__).parent.rglob("*.cpython-*.so"))
    assert modules
    sources = (module.with_suffix("").with_suffix(".py") for module in modules)
    return [(source.name, node) for source in sources for node in ast.walk(ast.parse(source.read_text()))]


@pytest.mark.skipif(MODULES == "python", reason="not applicable: no module is compiled")
def test_compiled_modules_do_not_check_an_attribute_again_after_a_wait() -> None:
    """The first check narrows its type. A partition that had stopped meanwhile ended its whole link with a TypeError."""
    found = []
    for name, function in _compiled_nodes():
        nodes = list(ast.walk(function)) if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef) else []
        waits = [node.lineno for node in nodes if isinstance(node, ast.Await | ast.Yield | ast.YieldFrom)]
        checks = sorted(
            (ast.unparse(node.left), node.lineno)
            for node in nodes
            if isinstance(node, ast.Compare) and isinstance(node.ops[0], ast.Is | ast.IsNot)
            if isinstance(node.left, ast.Attribute)
        )
        found += [
            f"{name}:{later}"
            for (attribute, line), (again, later) in pairwise(checks)
            if attribute == again and any(line <= wait < later for wait in waits)
        ]
    assert not found


@pytest.mark.skipif(MODULES == "python", reason="not applicable: no module is compiled")
def test_compiled_modules_do_not_wait_while_they_handle_an_exception() -> None:
    """The exception stayed set for all other tasks, so the errors of an outage formed a chain that was never freed."""
    found = [
        f"{name}:{inner.lineno}"
        for name, node in _compiled_nodes()
        if isinstance(node, ast.Try)
        for block in (*node.handlers, *node.finalbody)
        for inner in ast.walk(block)
        if isinstance(inner, ast.Await | ast.AsyncWith | ast.AsyncFor)
    ]
    assert not found


def _run_tests(python_path: str, modules: str, *tests: str) -> None:
    """Check that a search path leads to the expected kind of modules, and that tests pass with them."""
    environment = {**os.environ, "PYTHONPATH": python_path}
    asked = "from clusterlink_engine.observability.build_info import MODULES; print(MODULES)"
    found = subprocess.run([sys.executable, "-c", asked], check=True, env=environment, capture_output=True, text=True)
    assert found.stdout == f"{modules}\n"
    command = [sys.executable, "-m", "pytest", "-q", "-m", "not nightly", *tests]
    result = subprocess.run(command, check=False, cwd=_ROOT, env=environment, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout[-5000:] + result.stderr


def _runtime(name: str) -> str:
    """Where the compiler has a library; empty if it has none."""
    command = [programs.require("cc"), f"-print-file-name={name}"]
    response = subprocess.run(command, check=False, capture_output=True, text=True)
    return response.stdout.strip() if Path(response.stdout.strip()).is_absolute() else ""


@pytest.mark.needs("cc")
@pytest.mark.nightly
def test_what_the_sanitizers_say(tmp_path: Path) -> None:
    """Every comparison with the Python code once more, each byte that is touched watched."""
    runtimes = [_runtime("libasan.so"), _runtime("libubsan.so")]
    if not all(runtimes):
        pytest.skip("the compiler has no sanitizers")
    target = tmp_path / "made.so"
    flags = ["-g", "-O1", "-fsanitize=address,undefined", "-fno-sanitize-recover=all", "-fno-omit-frame-pointer"]
    result = _compile(target, *flags)
    assert result.returncode == 0, result.stderr
    environment = {
        **os.environ,
        "LD_PRELOAD": " ".join(runtimes),
        "ASAN_OPTIONS": "detect_leaks=0",  # Python itself leaves some
        "PYTHONMALLOC": "malloc",  # else all memory of Python's is one piece for the sanitizer
    }
    command = [sys.executable, "-c", _WITH_ANOTHER, str(target), "-n", "0", "-q"]
    command += ["tests/property/test_splitting.py", "tests/property/test_encoding.py"]
    found = subprocess.run(command, check=False, cwd=_ROOT, env=environment, capture_output=True, text=True)
    assert found.returncode == 0, found.stdout + found.stderr
    assert "passed" in found.stdout
    assert "skipped" not in found.stdout
