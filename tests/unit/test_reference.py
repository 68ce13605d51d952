"""The generated pages are what the code says."""

import ast
import re
from collections import defaultdict
from importlib import import_module
from pathlib import Path

import pytest

from clusterlink_engine.model.states import LinkState, MirrorTopicState
from clusterlink_provider.resources.provider import ClusterlinkProvider

_ROOT = Path(__file__).resolve().parent.parent.parent
_DOCS = _ROOT / "docs"


def test_the_generated_pages_are_up_to_date() -> None:
    """`make docs` would change nothing, and every page of the reference but two is generated."""
    pages = import_module("generate").render()
    written = {"reference/recovery.md", "reference/states.md"}
    assert {f"reference/{path.name}" for path in (_DOCS / "reference").iterdir()} - written == {
        name for name in pages if name.startswith("reference/")
    }
    old = [name for name, text in pages.items() if (_DOCS / name).read_text(encoding="utf-8") != text]
    assert not old, "run `make docs`, or python docs/generate.py"


def test_the_mocked_values_are_up_to_date() -> None:
    mocks = import_module("generate_mocks")
    assert mocks.OUTPUT.read_text(encoding="utf-8") == mocks.render(), (
        "run `make docs`, or python docs/generate_mocks.py"
    )


def test_every_state_is_explained() -> None:
    text = (_DOCS / "reference/states.md").read_text(encoding="utf-8")
    explained = set(re.findall(r"^\| ([A-Z_]+) \|", text, re.MULTILINE))
    assert set(MirrorTopicState) | set(LinkState) <= explained


def _class_bodies(sources: list[Path]) -> dict[str, list[set[str]]]:
    """Return the words in the body of each class, by its name."""
    bodies: dict[str, list[set[str]]] = defaultdict(list)
    for path in sources:
        text = path.read_text(encoding="utf-8")
        for node in ast.walk(ast.parse(text)):
            if isinstance(node, ast.ClassDef):
                bodies[node.name].append(set(re.findall(r"\w+", ast.get_source_segment(text, node) or "")))
    return bodies


def test_the_design_names_what_exists() -> None:
    """Classes, functions and files that the page names can be found in the code."""
    text = (_DOCS / "contributing/design.md").read_text(encoding="utf-8")
    sources = [path for part in ("engine", "provider") for path in (_ROOT / part / "src").rglob("*.py")]
    words = {word for path in sources for word in re.findall(r"\w+", path.read_text(encoding="utf-8"))}
    files = [str(path) for path in sources]
    bodies = _class_bodies(sources)
    for name in re.findall(r"`([A-Z_]\w+(?:\.\w+)?)`", text):
        owner, _, member = name.partition(".")
        exists = any(member in found for found in bodies[owner]) if member else owner in words
        assert exists, f"{name} is not in the code any more: correct docs/contributing/design.md"
    for name in re.findall(r"`([a-z]\w*/[\w/]+\.py)`", text):
        assert any(path.endswith(f"/{name}") for path in files) or (_ROOT / name).exists(), name


def test_the_design_lists_every_package() -> None:
    text = (_DOCS / "contributing/design.md").read_text(encoding="utf-8")
    packages = [path for part in ("engine", "provider") for path in (_ROOT / part / "src").glob("*/*/__init__.py")]
    assert {path.parent.name for path in packages} == set(re.findall(r"^\| `(\w+)/` \|", text, re.MULTILINE))


def test_the_pages_of_registries_are_up_to_date() -> None:
    """`make docs` would change nothing, and leave none behind."""
    module = import_module("generate_registry")
    there = [_DOCS / "index.md", *(path for folder in module.FOLDERS for path in (_DOCS / folder).glob("*"))]
    assert {str(path.relative_to(_DOCS)): path.read_text(encoding="utf-8") for path in there} == module.render()
    site = (_DOCS / "conf.py").read_text()
    assert all(f'"{folder}/*"' in site for folder in module.FOLDERS), "the navigation of the site lacks a folder"


@pytest.mark.parametrize("resource", ClusterlinkProvider({}).resources.values(), ids=lambda item: item.type_name)
def test_the_example_of_an_import_by_identity_names_its_parts(resource: object) -> None:
    """The terraform that validates the other examples may be too old for it."""
    name, identity = resource.type_name, resource.identity  # type: ignore[attr-defined]
    text = (_ROOT / "examples/resources" / name / "import-by-identity.tf").read_text()
    given = set(re.findall(r"^    (\w+)\s*=", text, re.MULTILINE))
    required = {key for key, part in identity.attributes.items() if part.required}
    assert required <= given <= set(identity.attributes)
