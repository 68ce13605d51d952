"""Tables of settings, from the models that read them."""

from typing import get_args

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from generator.markdown import paragraph, table_head, table_row


def sections(model: type[BaseModel]) -> list[str]:
    """Return a table for each section of a file, and one for the keys at its top."""
    lines: list[str] = []
    plain = []
    for name, field in model.model_fields.items():
        section = field.annotation
        if isinstance(section, type) and issubclass(section, BaseModel):
            lines += [f"## `[{name}]`", "", *paragraph(section.__doc__), *table_head("key", "default", "meaning")]
            lines += [row for key, entry in section.model_fields.items() for row in _setting(key, entry)] + [""]
        else:
            plain += _setting(name, field)
    return [*lines, "## Top of the file", "", *table_head("key", "default", "meaning"), *plain]


def _setting(name: str, field: FieldInfo) -> list[str]:
    """Return the row of a key, and those of the keys below it."""
    default = "required" if field.is_required() else "" if field.default in (None, "", ()) else f"`{field.default}`"
    rows = [table_row(f"`{name}`", default, field.description)]
    for kind in get_args(field.annotation):
        if isinstance(kind, type) and issubclass(kind, BaseModel):
            rows += [row for key, entry in kind.model_fields.items() for row in _setting(f"{name}.{key}", entry)]
    return rows
