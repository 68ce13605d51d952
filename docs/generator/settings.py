"""Lists of settings, from the models that read them."""

import re
from collections.abc import Iterator
from typing import get_args

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from generator.markdown import Entry, definitions, paragraph


def sections(model: type[BaseModel]) -> list[str]:
    """Return a list for each section of a file, and one for the keys at its top."""
    lines: list[str] = []
    plain: list[Entry] = []
    listed: set[type] = set()
    for name, field in model.model_fields.items():
        section = field.annotation
        if isinstance(section, type) and issubclass(section, BaseModel):
            entries = [entry for key, inner in section.model_fields.items() for entry in _setting(key, inner, listed)]
            lines += [f"## `[{name}]`", "", *paragraph(section.__doc__), *definitions(entries)]
        else:
            plain += _setting(name, field, listed)
    return [*lines, "## Top of the file", "", *definitions(plain)]


def _setting(name: str, field: FieldInfo, listed: set[type]) -> Iterator[Entry]:
    """Yield a key, and the keys below it unless an earlier key has the same ones."""
    default = "required" if field.is_required() else "" if field.default in (None, "", (), {}) else f"`{field.default}`"
    said_twice = rf" Default:? (none|{re.escape(str(field.default))})\.(?= |$)"
    yield Entry(name, re.sub(said_twice, "", field.description or ""), default)
    for kind in get_args(field.annotation):
        if isinstance(kind, type) and issubclass(kind, BaseModel) and kind not in listed:
            listed.add(kind)
            for key, inner in kind.model_fields.items():
                yield from _setting(f"{name}.{key}", inner, listed)
