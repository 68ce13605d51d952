"""Names in the source have one meaning each. See docs/contributing/how-we-write.md."""

import ast
from functools import cache
from pathlib import Path

import pytest

_ROOT = Path(__file__).resolve().parent.parent.parent
_SOURCES = ("engine/src", "proto/src", "provider/src")

# Names that would fit many classes, and the only module that may use each of them.
_HOMES = {
    "Finding": "checks/finding.py",
    "Limits": "model/limits.py",
    "Refusal": "model/transition_table.py",
    "Step": "lifecycle/step.py",
}


@cache
def _nodes() -> list[tuple[Path, ast.AST]]:
    paths = [path for source in _SOURCES for path in (_ROOT / source).rglob("*.py") if "generated" not in path.parts]
    return [(path, node) for path in paths for node in ast.walk(ast.parse(path.read_text(encoding="utf-8")))]


@pytest.mark.parametrize(("name", "home"), _HOMES.items())
def test_a_general_name_belongs_to_one_class(name: str, home: str) -> None:
    found = [path for path, node in _nodes() if isinstance(node, ast.ClassDef) and node.name == name]
    assert found == [_ROOT / "engine/src/clusterlink_engine" / home], "give the other class a more specific name"


def test_a_variable_is_named_after_what_it_is() -> None:
    found = [
        f"{path}:{node.lineno}"
        for path, node in _nodes()
        if (isinstance(node, ast.Name) and node.id == "one") or (isinstance(node, ast.arg) and node.arg == "one")
    ]
    assert not found
