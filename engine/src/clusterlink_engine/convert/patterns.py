"""Turn the regular expressions of MirrorMaker 2, which match whole names, into the simplest equivalent filters.

An expression with a placeholder stays one REGEX filter.
"""

import re
from collections.abc import Iterator

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.convert import placeholders
from clusterlink_engine.convert.draft import Setting
from clusterlink_engine.model.filters import Filter, make_filter
from clusterlink_engine.model.patterns import check_patterns
from clusterlink_proto.link.filters import ANY

_NAME = re.compile(r"\^?(?P<name>(?:[A-Za-z0-9_-]|\\[._-]|\[\.\])*)(?P<rest>\.\*)?\$?")
_GROUPING = re.compile(r"\(|\[[^\]]*\||\\[|Q]")
# RE2 has no lookahead. Its usual form, "everything but", is the same as an exclusion.
_ALL_BUT = re.compile(r"\^?\(\?!(?P<but>(?:[^()]|\([^()]*\))*)\)(?P<rest>[^|]*)")


def included(setting: Setting) -> list[Filter]:
    """Return the filters for a list of expressions that select names."""
    items = placeholders.split_list(setting.text)
    if len(items) == 1 and (found := _ALL_BUT.fullmatch(items[0])):
        return [*_filters(found["rest"], "INCLUDE", setting), *_filters(f"(?:{found['but']}).*", "EXCLUDE", setting)]
    return [entry for item in items for entry in _filters(item, "INCLUDE", setting)]


def excluded(setting: Setting) -> list[Filter]:
    """Return the filters for a list of expressions that exclude names."""
    return [entry for item in placeholders.split_list(setting.text) for entry in _filters(item, "EXCLUDE", setting)]


def _filters(expression: str, filter_type: str, setting: Setting) -> Iterator[Filter]:
    is_open = bool(placeholders.find(expression))
    for part in [expression] if is_open or _GROUPING.search(expression) else filter(None, expression.split("|")):
        try:
            check_patterns([placeholders.filled(part)], setting.name)
        except InvalidArgumentError as error:
            raise setting.error(str(error)) from error
        yield make_filter(*((part, "REGEX") if is_open else _simplest(part)), filter_type, setting.name)


def _simplest(expression: str) -> tuple[str, str]:
    """Return the name and the pattern type of a filter."""
    found = _NAME.fullmatch(expression)
    if found is None or not (found["name"] or found["rest"]):
        return expression, "REGEX"
    name = re.sub(r"[\\\[\]]", "", found["name"])
    return name or ANY, "PREFIXED" if name and found["rest"] else "LITERAL"
