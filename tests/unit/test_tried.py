"""The table of supported versions has only versions that a test has passed with."""

import json
from pathlib import Path
from unittest.mock import Mock

from tests.support.tried import CLIENT, PREFIX, PROFILE, Recorder


def test_only_tests_that_have_passed_count(tmp_path: Path) -> None:
    file = tmp_path / "versions.json"
    file.write_text(json.dumps({"python": ["3.9"], "other": ["1"]}))
    recorder = Recorder(file)
    for version, passed, when in (("3.11", True, "call"), ("3.12", False, "call"), ("3.13", True, "setup")):
        properties = [(f"{PREFIX}python", version), ("unrelated", "7")]
        recorder.pytest_runtest_logreport(Mock(passed=passed, when=when, user_properties=properties))
    recorder.pytest_sessionfinish()
    assert json.loads(file.read_text()) == {"python": ["3.9", "3.11"], "other": ["1"]}


def test_only_profiles_that_have_passed_get_a_result(tmp_path: Path) -> None:
    recorder = Recorder(tmp_path / "versions.json")
    for name, passed in (("Some Service", True), ("Another", False)):
        properties = [(PROFILE, json.dumps({"name": name, "side": "local"}))]
        recorder.pytest_runtest_logreport(Mock(passed=passed, when="call", user_properties=properties))
    recorder.pytest_sessionfinish()
    assert [file.name for file in (tmp_path / "tried-profiles").iterdir()] == ["some-service-local.json"]


def test_a_client_that_has_passed_replaces_only_its_own_result(tmp_path: Path) -> None:
    file = tmp_path / "tried-clients.json"
    file.write_text(json.dumps({"a 1 switchover": "old", "b 1 switchover": "old"}))
    recorder = Recorder(tmp_path / "versions.json")
    rows = {name: {"name": name, "version": "1", "move": "switchover"} for name in "ab"}
    for name, row in rows.items():
        recorder.pytest_runtest_logreport(
            Mock(passed=name == "a", when="call", user_properties=[(CLIENT, json.dumps(row))])
        )
    recorder.pytest_sessionfinish()
    assert json.loads(file.read_text()) == {"a 1 switchover": rows["a"], "b 1 switchover": "old"}
