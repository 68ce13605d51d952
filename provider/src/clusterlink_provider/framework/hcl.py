"""Values as they are written in a configuration, for messages."""

import json
from collections.abc import Mapping

from clusterlink_provider.framework.cty import SetValue, Unknown, Value
from clusterlink_provider.framework.schema import Attribute


def expression(value: Value, attribute: Attribute | None = None) -> str:
    """Return a value on one line, without the secrets among its nested attributes. Equal values have equal texts."""
    if isinstance(value, Unknown):
        return "(known after apply)"
    if isinstance(value, list | SetValue):
        return f"[{', '.join(expression(element, attribute) for element in value)}]"
    if not isinstance(value, dict):
        return json.dumps(value, ensure_ascii=False, default=float).replace("${", "$${").replace("%{", "%%{")
    if attribute is None or attribute.nested is None:
        parts = [f"{expression(key)} = {expression(inner)}" for key, inner in sorted(value.items())]
    else:
        parts = [
            f"{name} = {expression(value[name], part)}"
            for name, part in attribute.nested.items()
            if value.get(name) is not None and not (part.sensitive or part.write_only)
        ]
    return f"{{ {', '.join(parts)} }}" if parts else "{}"


def assignments(expressions: Mapping[tuple[str, ...], str], indent: str = "    ") -> str:
    """Return the lines that set the attributes at some paths. Terraform does not wrap indented lines."""
    lines = []
    for name in dict.fromkeys(path[0] for path in expressions):
        inner = {path[1:]: text for path, text in expressions.items() if path[0] == name}
        value = inner.get(()) or f"{{\n{assignments(inner, f'{indent}  ')}\n{indent}}}"
        lines.append(f"{indent}{name} = {value}")
    return "\n".join(lines)
