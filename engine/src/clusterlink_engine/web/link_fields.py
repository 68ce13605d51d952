"""Module of the console that describes the fields of a link's form. It is made from their table."""

import json
from typing import Any

from clusterlink_proto.link.field import Field, Kind
from clusterlink_proto.link.table import FIELDS, mask_of

PATH = "commands/link_fields.js"

# Fields whose values decide which other fields of their group are used.
_CHOICES = {"remote_cluster": "security_protocol", "remote_cluster.sasl": "mechanism"}


def module() -> str:
    """Return the JavaScript module."""
    entries = [_entry(path, field) for path, field in FIELDS.items() if field.label]
    return f"export const LINK_FIELDS = {json.dumps(entries)};\n"


def _entry(path: str, field: Field) -> dict[str, Any]:
    """Describe a field for `fields.js`. It is shown if the fields in `when` have these values, and none in `unless` is set."""
    group = path.rpartition(".")[0]
    above = ((at.rpartition(".")[0], FIELDS[at]) for at in FIELDS if f"{path}.".startswith(f"{at}."))
    return {
        "name": path,
        "path": f"link.{path}",
        "label": field.label,
        "help": field.hint,
        "kind": _kind(field),
        "options": [(choice, choice) for choice in field.choices],
        "isList": field.kind is Kind.TEXTS,
        "mask": mask_of(path) if field.mutable else None,
        "when": [(f"{at}.{_CHOICES[at]}", level.used_with) for at, level in above if level.used_with],
        "unless": [
            at for at, other in FIELDS.items() if field.name in other.replaces and at == f"{group}.{other.name}"
        ],
    }


def _kind(field: Field) -> str:
    if field.choices:
        return "select"
    if field.name.endswith("_pem"):
        return "lines"
    return "password" if field.secret else "checkbox" if field.kind is Kind.FLAG else "text"
