"""Write the generated files of the Helm chart: `make docs` runs this.

A test compares the files with what this module makes. The templates are written by hand.
"""

import json
import re
import textwrap
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import yaml
from pydantic import BaseModel

from clusterlink_engine import __version__
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.settings import Settings
from engine.deploy.kubernetes.values import Chart
from engine.deploy.monitoring import generate as monitoring

CHART = Path(__file__).resolve().parent.parent / "chart"

_DESCRIPTION = "Engine that keeps mirror topics on Apache Kafka byte-identical and offset-exact"
_NOTE = "Made by `make docs` from engine/deploy/kubernetes; do not edit."
_WIDTH = 100

# Helm adds these to the values of a chart that is a dependency of another one.
_ADDED_BY_HELM = {
    "global": {"type": "object", "description": "Values of the parent chart."},
    "enabled": {"type": "boolean", "description": "Whether the parent chart uses this one."},
}


def render() -> dict[str, str]:
    """Return the text of each file by its path in the chart."""
    return {
        "Chart.yaml": _chart(),
        "values.yaml": "\n".join([f"# {_NOTE}", *_values(Chart(), 0)]) + "\n",
        "values.schema.json": json.dumps(schema(), indent=2, ensure_ascii=False) + "\n",
        **{f"files/{name}": text for name, text in monitoring.render().items()},
    }


def _chart() -> str:
    return textwrap.dedent(
        f"""\
        # {_NOTE}
        apiVersion: v2
        name: clusterlink
        description: {_DESCRIPTION}
        type: application
        version: {__version__}
        appVersion: {__version__}
        kubeVersion: ">=1.25.0-0"
        keywords: [kafka, mirror, replication, disaster-recovery, strimzi]
        """
    )


def _values(section: BaseModel, depth: int) -> Iterator[str]:
    """Yield the lines of a section, each value below its description."""
    indent = "  " * depth
    for name, field in type(section).model_fields.items():
        value = getattr(section, name)
        is_section = isinstance(value, BaseModel)
        text = type(value).__doc__ if is_section else field.description
        if depth == 0:
            yield ""
        yield from _comment(text or "", indent)
        if is_section:
            yield f"{indent}{field.alias}:"
            yield from _values(value, depth + 1)
        else:
            plain = list(value) if isinstance(value, tuple) else value
            written = yaml.safe_dump({field.alias: plain}, sort_keys=False, default_flow_style=False)
            yield from textwrap.indent(written.replace("''", '""').rstrip(), indent).split("\n")


def _comment(text: str, indent: str) -> Iterator[str]:
    """Yield a text as lines of comments. Code is not divided."""
    for number, paragraph in enumerate(text.split("\n\n")):
        if number:
            yield f"{indent}#"
        whole = re.sub(r"`[^`]+`", lambda code: code[0].replace(" ", "\0"), " ".join(paragraph.split()))
        lines = textwrap.wrap(whole, _WIDTH - len(indent) - 2, break_long_words=False, break_on_hyphens=False)
        yield from (f"{indent}# {line}".replace("\0", " ") for line in lines)


def schema() -> dict[str, Any]:
    """Return the JSON schema of the values. Its draft is the newest one that every Helm 3 knows."""
    found = _inlined(Chart.model_json_schema())
    values = found["properties"]
    for section, model in (
        (found, Settings),
        (values["gatewayDefaults"], GatewaySettings),
        (values["gateways"]["additionalProperties"], GatewaySettings),
    ):
        described = {"description": section["properties"]["settings"]["description"]}
        section["properties"]["settings"] = _partial(_inlined(model.model_json_schema())) | described
    found["properties"] |= _ADDED_BY_HELM
    return {"$schema": "http://json-schema.org/draft-07/schema#", **found}


def _inlined(whole: Mapping[str, Any]) -> dict[str, Any]:
    """Return a schema without references, titles and null, which make the messages of Helm hard to read."""

    def clean(part: Any) -> Any:
        if isinstance(part, list):
            return [clean(entry) for entry in part]
        if not isinstance(part, dict):
            return part
        if "$ref" in part:
            part = {**whole["$defs"][part["$ref"].rpartition("/")[2]], **part}
        if "properties" in part:
            part = {**part, "properties": {name: clean(entry) for name, entry in part["properties"].items()}}
        choices = [choice for choice in part.get("anyOf", ()) if choice != {"type": "null"}]
        if len(choices) == 1:
            part = {**clean(choices[0]), **part}
        dropped = {"$ref", "$defs", "title", "default", "format", *(("anyOf",) if len(choices) == 1 else ())}
        kept = {key: value for key, value in part.items() if key not in dropped}
        if "description" in kept:
            kept["description"] = " ".join(kept["description"].split())
        return {key: value if key == "properties" else clean(value) for key, value in kept.items()}

    found: dict[str, Any] = clean(dict(whole))
    return found


def _partial(section: Mapping[str, Any]) -> dict[str, Any]:
    """Return a schema in which no key is required, because the chart sets others. Lists have complete entries."""
    found = {key: value for key, value in section.items() if key != "required"}
    if "properties" in found:
        found["properties"] = {name: _partial(entry) for name, entry in found["properties"].items()}
    return found


if __name__ == "__main__":
    for path, content in render().items():
        (CHART / path).write_text(content, encoding="utf-8")
