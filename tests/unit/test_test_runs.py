"""The machinery that decides which tests run: tiers, programs, skips, parts, promises, and the workflows that use them."""

import json
import os
import re
import subprocess
import sys
from argparse import ArgumentTypeError
from collections import Counter
from pathlib import Path

import pytest
import yaml

from tests.promises import PROMISES
from tests.support import install_programs, programs, shards

ROOT = Path(__file__).parents[2]
_SUPPORT = ("tiers", "skips", "programs", "durations", "shards", "whole_machine")
_PLUGINS = ("xdist.plugin", *(f"tests.support.{name}" for name in _SUPPORT))


def _pytest(directory, *arguments):
    """Run pytest with our plugins on the files of a folder, on a machine without the programs of conda-forge."""
    (directory / "pytest.ini").write_text("[pytest]\nmarkers =\n  whole_machine\n")
    environment = {
        "PYTHONPATH": str(ROOT),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "XDG_CACHE_HOME": str(directory / "cache"),
        "COLUMNS": "200",
    }
    command = [sys.executable, "-m", "pytest", "-rA", *(f"-p{name}" for name in _PLUGINS), *arguments]
    return subprocess.run(command, cwd=directory, env=environment, check=False, capture_output=True, text=True)


def _named(outcome, result):
    return re.findall(rf"(?m)^(?:{outcome}) (\S+)", result.stdout)


_SKIPS = """
import pytest

@pytest.mark.needs("tofu")
def test_program(): pass

@pytest.mark.skipif(True, reason="only root can do this")
def test_privilege(): pass

def test_library(): pytest.importorskip("no_such_library")

def test_not_applicable(): pytest.skip("not applicable: this version lacks it")

@pytest.mark.skip(reason="not applicable: this version lacks it")
def test_marked_not_applicable(): pass

@pytest.mark.xfail
def test_known_fault(): assert False
"""


def test_if_programs_are_required_only_tests_that_are_not_applicable_are_skipped(tmp_path):
    (tmp_path / "test_a.py").write_text(_SKIPS)
    (tmp_path / "test_b.py").write_text("import pytest\npytest.importorskip('no_such_library')\n")
    lenient = _pytest(tmp_path)
    assert lenient.returncode == 0
    assert "6 skipped, 1 xfailed" in lenient.stdout
    assert "tofu is not installed; run make test-tools" in lenient.stdout

    strict = _pytest(tmp_path, "--require-programs", "--continue-on-collection-errors")
    assert strict.returncode == 1
    failed = {"test_a.py::test_program", "test_a.py::test_privilege", "test_a.py::test_library", "test_b.py"}
    assert set(_named("FAILED|ERROR", strict)) == failed
    assert "2 skipped, 1 xfailed" in strict.stdout


@pytest.fixture
def empty_machine(tmp_path, monkeypatch):
    """Provide the only folder on the path, with an empty cache."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("PATH", str(tmp_path))
    return tmp_path


def test_without_micromamba_the_installation_says_so(empty_machine):
    with pytest.raises(SystemExit, match="micromamba is not on the path"):
        install_programs.install_from_conda_forge("helm", programs.PROGRAMS["helm"])


def test_other_versions_of_terraform_and_python_stay_off_the_path(empty_machine):
    names = ("helm", "python3.12", "terraform-with-actions", "tofu")
    for name in names:
        source = programs.PROGRAMS[name]
        source.executable(name).parent.mkdir(parents=True)
        source.executable(name).touch()
        assert programs.find(name) is None, "an installation that was interrupted does not count"
        source.stamp.touch()
        install_programs.install_from_conda_forge(name, source)
        assert Path(programs.require(name)).exists()
    assert [link.name for link in programs.links().iterdir()] == ["helm"]


def test_programs_of_conda_forge_are_on_the_path_of_tests():
    assert os.get_exec_path()[0] == str(programs.links())


@pytest.mark.parametrize("text", ["0/16", "17/16", "x", "2", "1/0", "-1/4", "1/2/3"])
def test_an_invalid_shard_is_named(text):
    with pytest.raises(ArgumentTypeError, match=f'invalid shard "{text}"'):
        shards.parse(text)


@pytest.mark.parametrize("parts", [1, 2, 16, 100, 1000])
def test_parts_differ_by_at_most_one_file_in_whichever_order_files_are_found(parts):
    weights = {f"file-{number}": 1 + number % 7 * 50 for number in range(100)}
    dealt = shards.deal(weights, parts)
    assert dealt == shards.deal(dict(reversed(weights.items())), parts)
    loads = Counter()
    for file, weight in weights.items():
        loads[dealt[file]] += weight
    assert set(loads) == set(range(1, min(parts, 100) + 1))
    assert max(loads.values()) - min(loads.values()) <= max(weights.values())


def test_the_parts_together_run_each_test_once(tmp_path):
    for name, marker in (("a", ""), ("b", "@pytest.mark.nightly\n")):
        (tmp_path / f"test_{name}.py").write_text(f"import pytest\n{marker}def test_1(): pass\ndef test_2(): pass\n")
    results = [_pytest(tmp_path, "-n1", f"--shard={part}/3") for part in (1, 2, 3)]
    assert [result.returncode for result in results] == [0, 0, 0]
    assert [sorted(_named("PASSED", result)) for result in results] == [
        ["test_b.py::test_1", "test_b.py::test_2"],
        ["test_a.py::test_1", "test_a.py::test_2"],
        [],
    ]


def test_recorded_durations_divide_the_parts(tmp_path):
    (tests := tmp_path / "tests").mkdir()
    for name in "abc":
        (tests / f"test_{name}.py").write_text(
            f"import pytest\n@pytest.mark.nightly\ndef test_1(): assert {name != 'c'}\n"
        )
    earlier = {f"tests/test_{name}.py::test_1": 1200 for name in ("a", "c", "removed")}
    (tests / "durations.json").write_text(json.dumps(earlier))
    _pytest(tmp_path, "--record-durations")
    recorded = json.loads((tests / "durations.json").read_text())
    assert {test[11]: seconds == 1200 for test, seconds in recorded.items()} == {"a": False, "b": False, "c": True}
    first = _pytest(tmp_path, "--shard=1/2", "--collect-only", "-q").stdout
    assert re.findall(r"test_(.)\.py", first) == ["c"]
    assert "expected time on two cores: 5.0 minutes" in first


_TIERS = """
import pytest

def test_fast(): pass

@pytest.mark.change
def test_change(): pass

@pytest.mark.change
@pytest.mark.nightly(but="short")
@pytest.mark.parametrize("_", ["short", "long"])
def test_forms(_): pass

@pytest.mark.nightly(effort=2)
def test_longest(): pass
"""


@pytest.mark.parametrize(
    ("tier", "expected"),
    [("fast", ["test_fast"]), ("change", ["test_change", "test_forms[short]"]), ("nightly", ["test_forms[long]"])],
)
def test_each_test_is_in_one_tier(tmp_path, tier, expected):
    (tmp_path / "test_a.py").write_text(_TIERS)
    assert _named("PASSED", _pytest(tmp_path, "--tier", tier)) == [f"test_a.py::{name}" for name in expected]


def test_every_promise_is_in_the_readme():
    readme = " ".join((ROOT / "README.md").read_text().split())
    assert [words for words in PROMISES if words not in readme] == []


@pytest.mark.change
def test_every_promise_has_a_test_that_runs_with_each_change():
    command = [sys.executable, "-m", "pytest", "--collect-only", "--tier", "nightly", *PROMISES.values()]
    result = subprocess.run(command, cwd=ROOT, check=False, capture_output=True, text=True)
    assert f"no tests collected ({len(PROMISES)} deselected)" in result.stdout, result.stdout + result.stderr


def _jobs(workflow):
    return yaml.safe_load((ROOT / ".github/workflows" / workflow).read_text())["jobs"]


def test_the_nightly_workflow_runs_all_parts_without_skips():
    job = _jobs("nightly.yml")["test"]
    parts = job["strategy"]["matrix"]["part"]
    assert parts == list(range(1, len(parts) + 1))
    command = f"make test-all REQUIRE_PROGRAMS=1 SHARD=${{{{ matrix.part }}}}/{len(parts)}"
    assert command in [step.get("run") for step in job["steps"]]


def test_the_gateway_is_tested_on_the_oldest_and_the_newest_python():
    row = re.search(r"(?m)^\| Python \|.*", (ROOT / "docs/reference/supported-versions.md").read_text())[0]
    oldest, *_, newest = sorted(re.findall(r"3\.\d\d", row))
    assert _jobs("check.yml")["gateway"]["strategy"]["matrix"]["python"] == [oldest, newest]
    assert f" python={newest}\n" in (ROOT / ".ci/run").read_text()


def test_a_release_is_published_only_after_all_tests():
    jobs = _jobs("release.yml")
    assert "./.github/workflows/nightly.yml" in [jobs[name].get("uses") for name in jobs["publish"]["needs"]]
    assert "if" not in jobs["publish"]


_SIDE_BY_SIDE = """
import pathlib, time, pytest

@pytest.mark.parametrize("name", [*"abc", pytest.param("whole", marks=pytest.mark.whole_machine), *"defg"])
def test_it(name):
    began = time.time()
    time.sleep(0.3)  # Stands for the work of a test, so that tests would overlap without the lock.
    pathlib.Path(f"{name}.span").write_text(f"{began} {time.time()}")
"""


def test_no_test_runs_beside_one_that_needs_the_whole_machine(tmp_path):
    (tmp_path / "test_a.py").write_text(_SIDE_BY_SIDE)
    assert _pytest(tmp_path, "-n2").returncode == 0
    spans = {file.stem: [float(at) for at in file.read_text().split()] for file in tmp_path.glob("*.span")}
    began, ended = spans.pop("whole")
    assert len(spans) == 7
    assert all(last < began or ended < first for first, last in spans.values())
