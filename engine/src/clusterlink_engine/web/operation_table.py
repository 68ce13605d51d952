"""Module of the console that describes operations and the fields of their dialogs. It is made from their table."""

import json
from typing import Any

from clusterlink_proto.operations.options import DIFFERENCES, STOP_OPTIONS, Clients, Option, OptionType
from clusterlink_proto.operations.table import OPERATIONS, OperationSpec, Planning

PATH = "commands/operation_table.js"

_KINDS = {OptionType.FLAG: "checkbox", OptionType.CHOICE: "choice"}


def module() -> str:
    """Return the JavaScript module."""
    rows = {verb: _row(row) for verb, row in OPERATIONS.items()}
    return f"export const OPERATIONS = {json.dumps(rows)};\n"


def _row(row: OperationSpec) -> dict[str, Any]:
    options = row.offered(Clients.CONSOLE)
    defaults = {option.name: option.values[0] for option in options if option.choices}
    return {
        "label": row.label or row.noun,
        "done": row.done,
        "purpose": row.effect,
        "all": row.of_all,
        "role": "admin" if row.needs_admin else "operator",
        "isOperation": row.planning is not Planning.NONE,
        "fields": [_field(row, option) for option in options],
        "values": defaults | ({DIFFERENCES.name: row.differences} if row.differences else {}),
    }


def _field(row: OperationSpec, option: Option) -> dict[str, Any]:
    """Describe a field for `fields.js`. The labels of a choice say enough."""
    is_nested = option in STOP_OPTIONS and not row.is_for_link
    return {
        "name": option.name,
        "label": option.label,
        "help": "" if option.choices else row.text_of(option).replace("`", ""),
        "kind": _KINDS.get(option.type, "text"),
        "type": option.type,
        "options": option.choices,
        "path": f"options.{option.field}" if is_nested else option.field,
        "isRare": option.is_rare,
    }
