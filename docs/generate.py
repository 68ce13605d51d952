"""Write the pages of docs/ that are made from the code: `make docs` runs this.

Each fact has one place, the code. A test compares the pages with what this module makes of it.
"""

import argparse
import asyncio
import json
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import yaml

from clusterlink_engine.aio import CallerTurns
from clusterlink_engine.checks.permissions import RIGHTS
from clusterlink_engine.cli import main
from clusterlink_engine.cli.shared.examples import EXAMPLES
from clusterlink_engine.cli.shared.parser import GLOBAL, Parser
from clusterlink_engine.gateway import metrics as gateway_metrics
from clusterlink_engine.gateway.server import Gateway
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.model import topic_settings
from clusterlink_engine.model.properties import ATTRIBUTES, PROPERTIES
from clusterlink_engine.observability import metrics
from clusterlink_engine.observability.former_sources import former_source_metrics
from clusterlink_engine.observability.problems import problem_metric
from clusterlink_engine.observability.routes import route_metrics
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.settings import Settings
from clusterlink_engine.state.store import StateStore
from clusterlink_provider.resources.provider import ClusterlinkProvider
from generator import clients, errors, gateway, rest, rules, versions
from generator.markdown import name_list, paragraph, table_head, table_row
from generator.settings import sections
from generator.sources import DOCS, ROOT

_NOTE = "<!-- Made by `make docs` from the code; do not edit. -->"


def render() -> dict[str, str]:
    """Return the text of each page, by its path below docs/."""
    return {path: _page(*make()) for path, make in _PAGES.items()}


def _page(title: str, lines: list[str]) -> str:
    text = "\n".join([_NOTE, "", f"# {title}", "", *lines])
    return re.sub(r"\n{3,}", "\n\n", text).rstrip() + "\n"


def _settings() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        `clusterlink serve --config clusterlink.toml` reads these settings. An environment variable overrides the file:
        its name is `CLUSTERLINK_`, the section, two underscores, and the key, for example
        `CLUSTERLINK_LOCAL_CLUSTER__BOOTSTRAP_SERVERS='["broker-1:9092"]'`. A flag of the command overrides both. The
        engine refuses to start if it does not know a key.
        """
    )
    return "Settings of the engine", [*lines, *sections(Settings)]


def _helm_values() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        Values of the Helm chart in `engine/deploy/chart`. Helm refuses values that it does not know.
        [Kubernetes](../operations/kubernetes.md) describes how to use them.
        """
    )
    chart = ROOT / "engine/deploy/chart"
    schema = json.loads((chart / "values.schema.json").read_text(encoding="utf-8"))
    defaults = yaml.safe_load((chart / "values.yaml").read_text(encoding="utf-8"))
    return "Values of the Helm chart", [*lines, *table_head("value", "default", "meaning"), *_values(schema, defaults)]


def _values(schema: Mapping[str, Any], defaults: Mapping[str, Any], above: str = "") -> Iterator[str]:
    """Yield the row of each value, and below a section those of its values."""
    for name, default in defaults.items():
        entry = schema["properties"][name]
        is_section = "properties" in entry and isinstance(default, dict) and bool(default)
        shown = "" if is_section or default in ("", [], {}) else f"`{json.dumps(default)}`"
        yield table_row(f"`{above}{name}`", shown, entry["description"])
        if is_section:
            yield from _values(entry, default, f"{above}{name}.")


def _link_properties() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        Properties have the names that Cluster Linking gives them. On the command line set them with
        `clusterlink link update LINK --config NAME=VALUE`, and list them with
        `clusterlink link configuration list LINK`. A name without a value sets the default.
        """
    )
    lines += ["## Properties in `config`", "", *paragraph("In Terraform these are keys of `config` of the link.")]
    lines += table_head("property", "default", "allowed", "meaning")
    lines += [
        table_row(f"`{entry.name}`", f"{entry.default}", f"{entry.minimum} to {entry.maximum}", entry.meaning)
        for entry in PROPERTIES.values()
    ]
    lines += ["", "## Properties with an attribute", ""]
    lines += paragraph(
        """
        In Terraform and in the API these are attributes of the link, and `config` refuses them. On the command line,
        secrets are not properties: see [rotate passwords](../how-to/rotate-passwords.md).
        """
    )
    lines += table_head("property", "attribute")
    return "Properties of a link", lines + [table_row(f"`{k}`", f"`{v}`") for k, v in sorted(ATTRIBUTES.items())]


def _topic_settings() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        A mirror topic has the settings of its source topic, except where this page says otherwise. What happens if the
        cluster refuses a setting, or if another client changes it, is in
        [manage the settings of mirror topics](../how-to/manage-topic-settings.md).
        """
    )
    lines += [
        "## Forced while mirroring",
        "",
        *paragraph(
            """
        A promote or failover restores the source's values. The three limits of timestamps are a little lower than shown:
        they carry the retention of the source, so that a mirror of this mirror gets it, too. `retention.ms` differs if the
        mirror has [its own retention](../how-to/manage-topic-settings.md#keep-records-longer-or-shorter).
        """
        ),
    ]
    lines += [
        *table_head("setting", "value"),
        *(table_row(f"`{k}`", f"`{v}`") for k, v in topic_settings.FORCED.items()),
        "",
    ]
    lines += ["## Always synced", "", *name_list(topic_settings.ALWAYS)]
    lines += ["## Synced unless the link excludes them", ""]
    lines += paragraph(
        """
        The link syncs these if `topic_config_sync.include` names them, or if it names none. A setting that is not
        synced can be set in `config` of the mirror topic.
        """
    )
    return "Settings of mirror topics", [*lines, *name_list(topic_settings.CONFIGURABLE)]


def _permissions() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        The local cluster gives these permissions to the user of the engine, and the remote cluster gives them to the
        user of the link. READ, WRITE, DELETE and ALTER include DESCRIBE, and ALTER_CONFIGS includes DESCRIBE_CONFIGS.
        `clusterlink link check` finds those that are missing: see [least permissions](../how-to/least-permissions.md).
        It does not check DESCRIBE on the destination cluster, without which a backlog cannot be
        [throttled for clients](../how-to/limit-bandwidth.md#clients-first). A
        [switchover](../how-to/migrate-without-downtime.md) also needs all permissions of a reverse. `link check` tests
        those of a switchover once the link has a route: on the groups with offsets on its topics, and on the groups and
        transactional ids that its gateways have seen.
        """
    )
    rows: dict[tuple[str, str, str], list[str]] = {}
    for right in RIGHTS:
        text = f"`{right.operation.name}`" + (f" ({right.why})" if right.why else "")
        rows.setdefault((right.side, right.scope, right.feature), []).append(text)
    lines += table_head("cluster", "resource", "operations", "needed for")
    return "Permissions", lines + [
        table_row(side, on, ", ".join(rights), why) for (side, on, why), rights in rows.items()
    ]


def _command_line() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        Every command prints this information with `--help`. Commands end with exit code 0 if they succeed, 2 if
        arguments or settings are wrong, and 1 if something else fails. `clusterlink verify` has
        [exit codes of its own](../how-to/verify.md). Commands that change several mirror topics end with 1 if one of
        them failed, and with 3 if some are still waiting when `--timeout` ends. Ctrl-C ends the waiting of a
        command, and the engine continues what the command has started.
        """
    )
    root = main.make_parser()
    lines += ["## Options of all commands that ask an engine", ""]
    lines += paragraph("They can stand anywhere: before, between and after the words of the command.")
    lines += [*_arguments(root, keep=GLOBAL), ""]
    for name, parser in _commands(root):
        parser.format_help()  # adds the arguments
        lines += [f"## `clusterlink {name}`", "", *paragraph(parser.description), *_arguments(parser), ""]
        lines += ["```console", *(f"$ {example}" for example in EXAMPLES[name]), "```", ""]
    return "Command line", lines


def _commands(parser: Parser, path: str = "") -> Iterator[tuple[str, Parser]]:
    """Yield every command that has no commands below it."""
    for name, below in parser.commands.items():
        if below.commands:
            yield from _commands(below, f"{path}{name} ")
        else:
            yield f"{path}{name}", below


def _arguments(parser: Parser, keep: tuple[str, ...] = ()) -> list[str]:
    shared = GLOBAL if set(GLOBAL) <= parser.accepted else ()
    rows = []
    for action in parser._actions:
        is_wanted = action.dest in keep if keep else action.dest not in ("help", *shared)
        if action.help == argparse.SUPPRESS or not is_wanted:
            continue
        value = action.metavar or "|".join(map(str, action.choices or ())) or action.dest.upper()
        shown = ", ".join(action.option_strings) + (f" {value}" if action.nargs != 0 else "")
        text = (action.help or "").replace("%%", "%")
        rows.append(table_row(f"`{shown.strip()}`".replace("|", "\\|"), text))
    return [*table_head("argument", "meaning"), *rows] if rows else []


def _metrics() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        Every process serves its metrics in the text format of Prometheus at `/metrics` of `http.listen`. A process
        reports the partitions that it copies, so scrape all processes and add up.
        [Monitoring](../operations/monitoring.md) says which metrics to watch and which alerts to set. With `--workers`
        there is one address for all workers, and every series has the label `worker`. On Linux each process also has
        the usual metrics `process_cpu_seconds_total`, `process_resident_memory_bytes`, `process_start_time_seconds`,
        `process_open_fds`, `process_max_fds` and `process_virtual_memory_bytes`.
        """
    )
    lines += _metric_table(asyncio.run(_families()))
    lines += ["", "## Gateway", ""]
    lines += paragraph(
        """
        A [gateway](../operations/gateways.md) serves these metrics at its own `http.listen`, with the same label `worker`
        and the same metrics of the process.
        """
    )
    return "Metrics", [*lines, *_metric_table(_gateway_families())]


def _gateway_families() -> list[Any]:
    settings = GatewaySettings(route="apps", listen="127.0.0.1:9192")
    return gateway_metrics.describe(Gateway(settings), settings, hears_engine=False)


def _metric_table(families: list[Any]) -> list[str]:
    lines = [*table_head("metric", "type", "labels", "meaning")]
    for family in families:
        name = family.name + ("_total" if family.type == "counter" else "")
        labels = ", ".join(f"`{label}`" for label in family._labelnames)
        lines.append(table_row(f"`{name}`", family.type, labels, family.documentation))
    return lines


def _alerts() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        `engine/deploy/chart/files/alerts.yaml` has these alerts for Prometheus.
        [Monitoring](../operations/monitoring.md#dashboard-and-alerts) describes how to install them. An alert fires when its
        condition has lasted for the time in the third column.
        """
    )
    lines += table_head("alert", "severity", "after", "meaning", "runbook")
    rules = yaml.safe_load((ROOT / "engine/deploy/chart/files/alerts.yaml").read_text(encoding="utf-8"))
    for rule in rules["groups"][0]["rules"]:
        notes = rule["annotations"]
        summary, description = (
            re.sub(r"{{ \$labels\.(\w+) }}", lambda label: label[1].upper(), notes[name])
            for name in ("summary", "description")
        )
        summary = re.sub(r"{{ with .*? end }}", "", re.sub(r"{{ \$value.*? }}", "N", summary))
        page = Path(notes["runbook_url"]).name
        title = (DOCS / "operations/runbooks" / page).read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")
        link = f"[{title}](../operations/runbooks/{page})"
        lines.append(
            table_row(f"`{rule['alert']}`", rule["labels"]["severity"], rule["for"], f"{summary} {description}", link)
        )
    return "Alerts", lines


async def _families() -> list[Any]:
    """Return the metrics of a process that leads and has no links: each is there, without series."""
    view = Mock(spec=StateStore, links={}, mirrors={}, problem="")
    worker = Mock(view=view, leads=True)
    for method in (worker.statuses, worker.written, worker.heard_at, worker.failed):
        method.return_value = {}
    local = Mock(destination=Mock(paused_seconds=0.0), budget=Budget(0))
    states = Mock(losses=Mock(return_value={}))
    return [
        *await metrics.describe(worker, local, states, {}, CallerTurns()),
        *former_source_metrics([]),
        *route_metrics([], Mock()),
        problem_metric([]),
    ]


def _terraform() -> tuple[str, list[str]]:
    provider = ClusterlinkProvider({})
    lines = paragraph(
        """
        These pages are made from the schemas of the provider. A registry shows them too.
        [Terraform](../concepts/terraform.md) explains how plan, apply and destroy behave.
        """
    )
    lines += [*table_head("page", "contents"), table_row("[provider](../index.md)", provider.schema.description)]
    for folder, kind, found in (
        ("resources", "resource", provider.resources),
        ("data-sources", "data source", provider.data_sources),
        ("list-resources", "list resource", provider.list_resources),
        ("actions", "action", provider.actions),
    ):
        for name, one in found.items():
            link = f"[`{name}`](../{folder}/{name.removeprefix('clusterlink_')}.md) ({kind})"
            lines.append(table_row(link, one.schema.description))
    return "Terraform", lines


_PAGES: Mapping[str, Callable[[], tuple[str, list[str]]]] = {
    "reference/settings.md": _settings,
    "reference/gateway.md": gateway.page,
    "reference/clients.md": clients.page,
    "reference/helm-values.md": _helm_values,
    "reference/link-properties.md": _link_properties,
    "reference/topic-settings.md": _topic_settings,
    "reference/permissions.md": _permissions,
    "reference/command-line.md": _command_line,
    "reference/metrics.md": _metrics,
    "reference/alerts.md": _alerts,
    "reference/rules.md": rules.page,
    "reference/errors.md": errors.page,
    "reference/terraform.md": _terraform,
    "reference/rest-v3.md": rest.page,
    "reference/supported-versions.md": versions.page,
}

if __name__ == "__main__":
    for path, text in render().items():
        (DOCS / path).write_text(text, encoding="utf-8")
