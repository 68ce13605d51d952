"""The distribution at the root of the repository, installed as users install it, and run outside the checkout."""

import os
import re
import shutil
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest

from clusterlink_engine.devkit import kafka, prepared
from release.project import ROOT, copy_sources

_TOOLS = Path(sys.executable).parent
# Compiling the modules takes a minute, so each installer does it only once.
_SKIP_MODULES = {"CLUSTERLINK_BUILD": "compiled"}


def _run(*command, cwd, **variables):
    dropped = ("PYTHON", "VIRTUAL_ENV", "CLUSTERLINK_BUILD")
    kept = {name: value for name, value in os.environ.items() if not name.startswith(dropped)}
    result = subprocess.run(command, cwd=cwd, env={**kept, **variables}, check=False, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


@pytest.fixture(scope="module")
def sources(tmp_path_factory):
    """Provide a git repository with the files of the working copy."""
    folder = copy_sources(tmp_path_factory.mktemp("sources"))
    author = ("-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false")
    for arguments in (("init", "--quiet"), ("add", "--all"), (*author, "commit", "--quiet", "--message", "Test")):
        _run("git", *arguments, cwd=folder)
    return folder


@pytest.fixture(scope="module")
def locked(tmp_path_factory):
    """Provide variables that select the versions of the lock, so that a new release of a dependency fails no test."""
    file = tmp_path_factory.mktemp("lock") / "constraints.txt"
    file.write_text(
        "\n".join(re.findall(r"^([\w.-]+==[^\\\n]+)", (ROOT / "requirements/dev.txt").read_text(), re.MULTILINE))
    )
    return {
        "PIP_CONSTRAINT": str(file),
        "UV_CONSTRAINT": str(file),
        "UV_PYTHON": sys.executable,
        "UV_SYSTEM_CERTS": "1",
    }


@pytest.fixture(scope="module")
def built(sources, tmp_path_factory):
    """Provide the sdist, and the wheel that is built from it."""
    output = tmp_path_factory.mktemp("dist")
    _run(sys.executable, "-m", "build", "--no-isolation", "--outdir", output, cwd=sources, **_SKIP_MODULES)
    return {"sdist": next(output.glob("*.tar.gz")), "wheel": next(output.glob("*.whl"))}


def _install(tool, what, place, variables):
    """Install into a new environment, and return the folder with its commands."""
    commands = place / "environment/bin"
    if tool == "pip":
        _run(sys.executable, "-m", "venv", commands.parent, cwd=place)
        _run(commands / "pip", "install", what, cwd=place, **variables)
    elif tool == "pipx":
        own = {"PIPX_HOME": str(place / "pipx"), "PIPX_BIN_DIR": str(commands), "PIPX_MAN_DIR": str(place / "man")}
        own["PIPX_DEFAULT_BACKEND"] = "pip"  # It would prefer uv, if that is on the path.
        _run(_TOOLS / "pipx", "install", what, cwd=place, **own, **variables)
    else:
        own = {"UV_TOOL_DIR": str(place / "tools"), "UV_TOOL_BIN_DIR": str(commands)}
        _run(_TOOLS / "uv", "tool", "install", what, cwd=place, **own, **variables)
    assert [path.name.partition("-")[0] for path in place.rglob("clusterlink*.dist-info")][:1] == ["clusterlink"]
    assert not list(place.rglob("clusterlink_*.dist-info")), "a part was installed from an index"
    return commands


def _demo(commands, place, **variables):
    prepared.prepare(kafka.DEFAULT_VERSION)  # So the demo finds Kafka in the cache.
    (place / "elsewhere").mkdir()
    printed = _run(commands / "clusterlink", "demo", cwd=place / "elsewhere", **variables)
    assert re.search(r"all +100,000 +0\n +offset, key, value, headers and timestamp of each record are equal", printed)
    return printed


def _assert_version(commands, modules):
    assert _run(commands / "clusterlink", "--version", cwd=commands) == (
        f"clusterlink 0.6.0 (modules: {modules}, record code: compiled)\n"
    )


@pytest.mark.change
@pytest.mark.needs("cc")
def test_from_a_git_url_the_demo_mirrors_a_topic_without_terraform(sources, locked, tmp_path):
    temporary = tmp_path / ("too-long-for-a-socket-" * 5)
    temporary.mkdir()
    variables = {**locked, "TMPDIR": str(temporary)}
    # The pip that comes with Python 3.11 refuses a URL without a host.
    commands = _install("pip", f"clusterlink[demo] @ git+file://localhost{sources}", tmp_path, variables)
    assert _run(commands / "terraform-provider-clusterlink", "--version", cwd=tmp_path) == "0.6.0\n"
    _assert_version(commands, "compiled")
    # The same Java as the other tests, if they have one on the path. Otherwise that of the extra.
    java = shutil.which("java")
    path = tmp_path / "path"
    path.mkdir()
    if java:
        (path / "java").symlink_to(java)
    printed = _demo(commands, tmp_path, PATH=str(path), TMPDIR=str(temporary))
    assert "$ clusterlink mirror create orders --link from-primary" in printed
    assert "left out, because neither terraform nor tofu is on the PATH:\n   Drift:" in printed


@pytest.mark.nightly
@pytest.mark.needs("cc")
def test_from_a_wheel_the_demo_mirrors_a_topic_with_terraform(built, locked, tmp_path):
    printed = _demo(_install("pip", f"{built['wheel']}[demo]", tmp_path, locked), tmp_path)
    assert "Apply complete! Resources: 2 added" in printed
    assert "exit code 2 means drift" in printed
    assert "left out" not in printed


@pytest.mark.nightly
@pytest.mark.needs("cc")
@pytest.mark.parametrize(
    ("tool", "kind", "modules"),
    [
        # The demos above have pip with a git URL and a wheel, and `test_installation.py` has it with a path.
        ("pip", "sdist", "not compiled"),
        ("pipx", "path", "compiled"),
        ("pipx", "git", "not compiled"),
        ("uv", "path", "not compiled"),
        ("uv", "git", "compiled"),
    ],
)
def test_every_tool_installs_from_the_sources(tool, kind, modules, sources, built, locked, tmp_path):
    what = {**built, "path": sources, "git": f"git+{sources.as_uri()}"}[kind]
    commands = _install(tool, str(what), tmp_path, locked if modules == "compiled" else {**locked, **_SKIP_MODULES})
    _assert_version(commands, modules)
    provider, plugins = commands / "terraform-provider-clusterlink", ("--dir", tmp_path / "plugins")
    _run(provider, "install", *plugins, cwd=tmp_path)
    assert "no problems found" in _run(provider, "doctor", *plugins, cwd=tmp_path)


@pytest.mark.nightly
@pytest.mark.needs("cc")
def test_the_sdist_has_no_tests_and_its_wheel_has_all_files(built):
    with tarfile.open(built["sdist"]) as sdist:
        assert "clusterlink-0.6.0/engine/compile_modules.py" in sdist.getnames()
        assert not [name for name in sdist.getnames() if "/tests/" in name or name.endswith(".so")]
    with zipfile.ZipFile(built["wheel"]) as wheel:
        names = set(wheel.namelist())
    for part in ("engine", "proto", "provider"):
        assert set(_run("git", "ls-files", cwd=ROOT / part / "src").split()) <= names


@pytest.mark.nightly
@pytest.mark.parametrize("machine", ["x86_64", "aarch64"])
@pytest.mark.parametrize("python", ["3.11", "3.12", "3.13", "3.14"])
def test_the_dependencies_of_the_provider_have_wheels_for_alpine(machine, python, tmp_path):
    command = [_TOOLS / "uv", "pip", "install", "--dry-run", "--target", tmp_path, "--only-binary", ":all:"]
    command += ["--python-platform", f"{machine}-unknown-linux-musl", "--python-version", python, "--no-config"]
    _run(
        *command, "-r", ROOT / "requirements/provider.txt", cwd=tmp_path, UV_SYSTEM_CERTS="1", UV_PYTHON=sys.executable
    )
