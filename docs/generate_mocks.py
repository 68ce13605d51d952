"""Write the values of a mocked provider for `terraform test` from the provider's schemas.

Without them, Terraform invents texts such as "eu5i1nd5" for all attributes that the provider fills in,
so no test could check a `status`.
"""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from clusterlink_provider.framework.schema import Attribute, Nesting
from clusterlink_provider.resources.provider import ClusterlinkProvider

OUTPUT = Path(__file__).resolve().parent.parent / "examples/terraform/testing/mocks/clusterlink.tfmock.hcl"

# Values of a healthy engine, link, mirror topic and route, for attributes without a default.
_HEALTHY: Mapping[str, Any] = {
    "status": "ACTIVE",
    "state": "ACTIVE",
    "observed_status": "ACTIVE",
    "direction": "REMOTE_TO_LOCAL",
    "active": "REMOTE",
    "phase": "READY",
    "to": "REMOTE",
    "result": "COMPLETED",
    "error": None,
    "state_detail": None,
    "max_links": 10,
    "min_sync_interval_ms": 1000,
}
_EMPTY: Mapping[str, Any] = {"number": 1, "bool": False, "map": {}, "list": [], "set": []}


def render() -> str:
    """Return the text of the file, formatted as `terraform fmt` does it."""
    provider = ClusterlinkProvider({})
    lines = ["# Made by `make docs` from the schemas of the provider; do not edit."]
    for kind, types in (("resource", provider.resources), ("data", provider.data_sources)):
        for name, found in types.items():
            # A data source shows an object as the resource with all defaults would be.
            resource = provider.resources[name].schema.attributes if name in provider.resources else {}
            values = _values(found.schema.attributes, resource)
            width = max(map(len, values))
            lines += ["", f'mock_{kind} "{name}" {{', "  defaults = {"]
            lines += [f"    {key:<{width}} = {_text(value)}" for key, value in sorted(values.items())]
            lines += ["  }", "}"]
    return "\n".join(lines) + "\n"


def _values(attributes: Mapping[str, Attribute], resource: Mapping[str, Attribute]) -> dict[str, Any]:
    """Return the values of the attributes that the provider fills in."""
    values: dict[str, Any] = {}
    for name, attribute in attributes.items():
        twin = resource.get(name, attribute)
        if (twin.nested is None) != (attribute.nested is None):
            twin = attribute
        if attribute.nested is None or attribute.nesting is not Nesting.SINGLE:
            if attribute.computed:
                values[name] = _value(name, twin)
        elif attribute.computed and twin.optional and not twin.computed:
            values[name] = None
        elif inner := _values(attribute.nested, twin.nested or {}):
            values[name] = inner
    return values


def _value(name: str, attribute: Attribute) -> Any:
    if attribute.has_default:
        return attribute.default
    if name in _HEALTHY:
        return _HEALTHY[name]
    if attribute.optional and not attribute.computed:
        return None
    if attribute.nested is not None:
        return []
    return _EMPTY.get(attribute.cty_type().name, f"mock-{name.replace('_', '-')}")


def _text(value: Any) -> str:
    if isinstance(value, dict) and value:
        return f"{{ {', '.join(f'{key} = {_text(inner)}' for key, inner in value.items())} }}"
    return json.dumps(value)


if __name__ == "__main__":
    OUTPUT.write_text(render(), encoding="utf-8")
