"""The compiled record code: how it is built, that the engine is there without it, and what sanitizers say of it."""

import ast
import os
import shutil
import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path

import pytest

import clusterlink_engine
from clusterlink_engine.build_info import MODULES

_ROOT = Path(__file__).parents[2]
_COMPILER = shutil.which((os.environ.get("CC") or sysconfig.get_config_var("LDSHARED") or "cc").split()[0])

needs_compiler = pytest.mark.skipif(
    _COMPILER is None or not Path(sysconfig.get_path("include"), "Python.h").exists(),
    reason="there is no C compiler, or no Python.h",
)

# In place of the module that is installed.
_WITH_ANOTHER = """
import importlib.util, sys
import pytest
name = "clusterlink_engine.wire.records._splitting"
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


@needs_compiler
def test_the_compiler_has_nothing_to_say(tmp_path: Path) -> None:
    result = _compile(tmp_path / "made.so", "-Wall", "-Wextra", "-Wconversion", "-Wno-sign-conversion", "-Werror")
    assert result.returncode == 0, result.stderr
    assert not result.stdout + result.stderr
    assert (tmp_path / "made.so").exists()


def test_a_compiler_that_is_not_there_is_named() -> None:
    result = _compile(Path(os.devnull), CC="/nowhere/cc -shared")
    assert result.returncode == 1
    assert result.stderr.splitlines() == ["/nowhere/cc: No such file or directory"]


@needs_compiler
def test_what_does_not_compile_is_said_in_one_line(tmp_path: Path) -> None:
    result = _compile(tmp_path / "made.so", "-DPyInit__splitting=1")
    assert result.returncode == 1
    assert "error" in result.stderr
    assert len(result.stderr.splitlines()) == 1


def _wheel(tmp_path: Path, **environment: str) -> Path:
    """Build the engine's wheel as an image does, from a copy: the working copy has compiled code of its own."""
    engine = tmp_path / "engine"
    shutil.copytree(_ROOT / "engine", engine, ignore=shutil.ignore_patterns("__pycache__", "*.so", "dist"))
    shutil.copy(_ROOT / ".gitignore", tmp_path)
    command = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-index", "--no-build-isolation", "--no-deps"]
    command += ["--wheel-dir", str(tmp_path / "wheels"), str(engine)]
    subprocess.run(
        command,
        check=True,
        env={**os.environ, **environment},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    (wheel,) = (tmp_path / "wheels").iterdir()
    return wheel


@needs_compiler
def test_a_wheel_with_compiled_code_is_for_this_platform(tmp_path: Path) -> None:
    wheel = _wheel(tmp_path)
    assert "-cp311-abi3-" in wheel.name
    assert sysconfig.get_platform().split("-")[0] in wheel.name
    assert [name for name in zipfile.ZipFile(wheel).namelist() if name.endswith(".so")] == [
        "clusterlink_engine/wire/records/_splitting.abi3.so"
    ]


def test_a_wheel_without_a_compiler_is_for_all(tmp_path: Path) -> None:
    wheel = _wheel(tmp_path, CC="/nowhere/cc")
    assert wheel.name.endswith("-py3-none-any.whl")
    assert not [name for name in zipfile.ZipFile(wheel).namelist() if name.endswith(".so")]


def test_a_release_does_not_leave_the_code_to_the_machine(tmp_path: Path) -> None:
    with pytest.raises(subprocess.CalledProcessError) as failed:
        _wheel(tmp_path, CLUSTERLINK_BUILD="compiled", CC="/nowhere/cc")
    assert "Cannot compile the record code: /nowhere/cc: No such file or directory. Install" in failed.value.output


@needs_compiler
def test_code_that_was_compiled_from_an_earlier_source_is_not_used(tmp_path: Path) -> None:
    records = tmp_path / "clusterlink_engine/wire/records"
    shutil.copytree(_ROOT / "engine/src/clusterlink_engine", tmp_path / "clusterlink_engine")
    assert _compile(records / "_splitting.abi3.so").returncode == 0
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
    engine = tmp_path / "engine"
    shutil.copytree(_ROOT / "engine", engine, ignore=shutil.ignore_patterns("__pycache__", "*.so", "dist"))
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


@needs_compiler
@pytest.mark.slow
def test_compiled_modules_do_the_same_as_their_sources(tmp_path: Path) -> None:
    """The tests of the core, of its messages and of its records, with the modules of a compiled wheel."""
    wheel = _wheel(tmp_path, CLUSTERLINK_BUILD="mypyc")
    version = f"cp{sys.version_info.major}{sys.version_info.minor}"
    assert f"-{version}-{version}-" in wheel.name
    zipfile.ZipFile(wheel).extractall(tmp_path / "installed")
    assert not list((tmp_path / "engine").rglob("*.cpython*.so")), "a compiled module is beside its source"
    _run_tests(str(tmp_path / "installed"), "compiled", "tests/transcript", "tests/property", "tests/fake_broker")


@needs_compiler
@pytest.mark.skipif("build/compiled" not in os.environ.get("PYTHONPATH", ""), reason="the Python modules were chosen")
def test_these_tests_run_with_the_compiled_engine() -> None:
    assert MODULES == "compiled"


@pytest.mark.slow
@pytest.mark.skipif(MODULES == "python", reason="all tests run with the Python modules")
def test_the_python_modules_pass_the_tests_of_the_data_path() -> None:
    loops = ("connection", "marker_writer", "sink", "source", "source_sessions")
    _run_tests("", "python", "tests/transcript", *(f"tests/fake_broker/test_{name}.py" for name in loops))


@pytest.mark.skipif(MODULES == "python", reason="no module is compiled")
def test_compiled_modules_do_not_wait_while_they_handle_an_exception() -> None:
    """The exception stayed set for all other tasks, so the errors of an outage formed a chain that was never freed."""
    modules = list(Path(clusterlink_engine.__file__).parent.rglob("*.cpython-*.so"))
    assert modules
    found = [
        f"{source.name}:{inner.lineno}"
        for source in (module.with_suffix("").with_suffix(".py") for module in modules)
        for node in ast.walk(ast.parse(source.read_text()))
        if isinstance(node, ast.Try)
        for block in (*node.handlers, *node.finalbody)
        for inner in ast.walk(block)
        if isinstance(inner, ast.Await | ast.AsyncWith | ast.AsyncFor)
    ]
    assert not found


def _run_tests(python_path: str, modules: str, *tests: str) -> None:
    """Check that a search path leads to the expected kind of modules, and that tests pass with them."""
    environment = {**os.environ, "PYTHONPATH": python_path}
    asked = "from clusterlink_engine.build_info import MODULES; print(MODULES)"
    found = subprocess.run([sys.executable, "-c", asked], check=True, env=environment, capture_output=True, text=True)
    assert found.stdout == f"{modules}\n"
    command = [sys.executable, "-m", "pytest", "-q", "-m", "not slow", *tests]
    result = subprocess.run(command, check=False, cwd=_ROOT, env=environment, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout[-5000:] + result.stderr


def _runtime(name: str) -> str:
    """Where the compiler has a library; empty if it has none."""
    assert _COMPILER is not None
    response = subprocess.run([_COMPILER, f"-print-file-name={name}"], check=False, capture_output=True, text=True)
    return response.stdout.strip() if Path(response.stdout.strip()).is_absolute() else ""


@needs_compiler
@pytest.mark.slow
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
    command = [sys.executable, "-c", _WITH_ANOTHER, str(target), "-n", "0", "-q", "tests/property/test_splitting.py"]
    found = subprocess.run(command, check=False, cwd=_ROOT, env=environment, capture_output=True, text=True)
    assert found.returncode == 0, found.stdout + found.stderr
    assert "passed" in found.stdout
    assert "skipped" not in found.stdout
