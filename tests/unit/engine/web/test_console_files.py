"""Files of the web console: nothing that the security policy forbids, and imports that exist.

There is no build step that would find such errors.
"""

import re
from pathlib import Path

import pytest

import clusterlink_engine.web
from clusterlink_engine.model.routes import IRREVERSIBLE, RoutePhase
from clusterlink_engine.web import link_fields, operation_table

_CONSOLE = Path(clusterlink_engine.web.__file__).resolve().parent / "console"
_MODULES = sorted(_CONSOLE.rglob("*.js"))
_STYLES = sorted(_CONSOLE.rglob("*.css"))

_IMPORT = re.compile(r'import \{([^}]*)\} from "([^"]+)"')
_EXPORT = re.compile(r"^export (?:async )?(?:function|class|const) (\w+)", re.MULTILINE)

# Text of other systems must never be parsed as HTML or run as code. Browsers also refuse inline styles.
_FORBIDDEN = re.compile(
    r"\b(innerHTML|outerHTML|insertAdjacentHTML|createContextualFragment|DOMParser|document\.write|eval|new Function"
    r"|importScripts|localStorage|javascript:)|[\"'`]style[\"'`]"
)
_ADDRESS = re.compile(r"(?:https?:)?//(?!www\.w3\.org/2000/svg)[\w-]+\.\w")

_MADE = {made.PATH: made.module for made in (link_fields, operation_table)}


def _name(path: Path) -> str:
    return path.relative_to(_CONSOLE).as_posix()


@pytest.mark.parametrize("module", _MODULES, ids=_name)
def test_imports_exist_and_are_used(module: Path) -> None:
    text = module.read_text()
    for names, source in _IMPORT.findall(text):
        path = (module.parent / source).resolve()
        exported = set(_EXPORT.findall(_MADE[_name(path)]() if _name(path) in _MADE else path.read_text()))
        for name in (entry.strip() for entry in names.split(",") if entry.strip()):
            assert name in exported, f"{source} does not export {name}"
            assert len(re.findall(rf"\b{name}\b", text)) > 1, f"{name} is imported and not used"
    assert text.count("\nimport ") + text.startswith("import ") == len(_IMPORT.findall(text))


@pytest.mark.parametrize("path", [*_MODULES, *_STYLES, _CONSOLE / "index.html"], ids=_name)
def test_a_file_is_short_and_safe(path: Path) -> None:
    text = path.read_text()
    lines = text.splitlines()
    assert len(lines) <= 500
    assert [line for line in lines if len(line) > 120] == []
    assert [line for line in lines if _FORBIDDEN.search(line) or _ADDRESS.search(line)] == []


def test_the_progress_of_a_switchover_has_the_phases_of_the_engine() -> None:
    text = (_CONSOLE / "views/switchover.js").read_text()
    before, after = (re.findall(r"^  ([A-Z_]+): \[", part, re.MULTILINE) for part in text.split("const IRREVERSIBLE"))
    assert before + after == [one for one in RoutePhase if one not in (RoutePhase.READY, RoutePhase.ROLLING_BACK)]
    assert set(after) == IRREVERSIBLE


def test_the_page_has_no_inline_code() -> None:
    page = (_CONSOLE / "index.html").read_text()
    assert re.findall(r"<script(?![^>]* src=)|<style|\son\w+=|\sstyle=", page) == []
    for path in re.findall(r'(?:src|href)="([^"]+)"', page):
        assert (_CONSOLE / path).is_file()
