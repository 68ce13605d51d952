"""Write the Grafana dashboard and the Prometheus alert rules: `make docs` runs this.

The files are in the Helm chart, because Helm cannot read files outside of it.
A test compares the files with what this module makes.
"""

import re
from pathlib import Path
from textwrap import dedent

import yaml

from engine.deploy.monitoring import dashboard
from engine.deploy.monitoring.alerts import ALERTS, Alert

FOLDER = Path(__file__).resolve().parent.parent / "chart/files"
RUNBOOKS = "docs/operations/runbooks"

_SITE = FOLDER.parents[3] / "docs/conf.py"
_NOTE = "# Alert rules for Prometheus. Made by `make docs` from engine/deploy/monitoring; do not edit.\n"


class _Text(str):
    """Text that is written as a block of lines."""


class _Writer(yaml.SafeDumper):
    """Writer of YAML that keeps the lines of queries."""


_Writer.add_representer(_Text, lambda writer, text: writer.represent_scalar("tag:yaml.org,2002:str", text, style="|"))


def render() -> dict[str, str]:
    """Return the text of each file by its name."""
    rules = {"groups": [{"name": "clusterlink", "rules": [_rule(alert) for alert in ALERTS]}]}
    text = yaml.dump(rules, Dumper=_Writer, sort_keys=False, width=10_000, allow_unicode=True)
    return {"alerts.yaml": _NOTE + text, "dashboard.json": dashboard.render()}


def _rule(alert: Alert) -> dict[str, object]:
    expression = dedent(alert.expression).strip()
    return {
        "alert": alert.name,
        "expr": _Text(f"{expression}\n") if "\n" in expression else expression,
        "for": alert.lasts,
        "labels": {"severity": alert.severity},
        "annotations": {
            "summary": alert.summary,
            "description": alert.description,
            "runbook_url": f"{_repository()}{RUNBOOKS}/{alert.runbook}.md",
        },
    }


def _repository() -> str:
    """Return the address of the repository's files, or an empty text if the documentation does not know it yet."""
    found = re.search(r'^REPOSITORY = "(.*?)/?"', _SITE.read_text(encoding="utf-8"), re.MULTILINE)
    return f"{found[1]}/" if found is not None and found[1] else ""


if __name__ == "__main__":
    for name, content in render().items():
        (FOLDER / name).write_text(content, encoding="utf-8")
