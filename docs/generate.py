"""Write the pages of docs/ that are made from the code: `make docs` runs this.

Each fact has one place, the code. A test compares the pages with what this module makes of it.
"""

import asyncio
import json
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import yaml

from clusterlink_engine.base.aio import CallerTurns
from clusterlink_engine.checks.permissions import RIGHTS
from clusterlink_engine.gateway import metrics as gateway_metrics
from clusterlink_engine.gateway.server import Gateway
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.model import topic_settings
from clusterlink_engine.model.properties import ATTRIBUTES, PROPERTIES, Property, TextProperty
from clusterlink_engine.observability import metrics
from clusterlink_engine.observability.certificates import certificate_metric
from clusterlink_engine.observability.former_sources import former_source_metrics
from clusterlink_engine.observability.problems import problem_metric
from clusterlink_engine.observability.routes import protection_metric, route_metrics
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.settings import Settings
from clusterlink_engine.state.store import StateStore
from clusterlink_provider.resources.provider import ClusterlinkProvider
from generator import api, clients, commands, errors, gateway, operations, phases, rest, rules, versions
from generator.markdown import Entry, definitions, name_list, paragraph
from generator.settings import sections
from generator.sources import DOCS, ROOT

_NOTE = "<!-- Made by `make docs`. -->"


def render() -> dict[str, str]:
    """Return the text of each page, by its path below docs/."""
    return {path: _page(*make()) for path, make in _PAGES.items()}


def _page(title: str, lines: list[str]) -> str:
    text = "\n".join([_NOTE, "", f"# {title}", "", *lines])
    return re.sub(r"\n{3,}", "\n\n", text).rstrip() + "\n"


def _settings() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        `clusterlink serve --config clusterlink.toml` reads these settings. Defaults are in parentheses.
        An environment variable overrides the file:
        its name is `CLUSTERLINK_`, the section, two underscores, and the key, for example
        `CLUSTERLINK_LOCAL_CLUSTER__BOOTSTRAP_SERVERS='["broker-1:9092"]'`. A flag of the command overrides both. The
        engine refuses to start if it does not know a key.
        """
    )
    return "Settings of the engine", [*lines, *sections(Settings)]


def _helm_values() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        Values of `engine/deploy/chart`, with their defaults. Helm refuses others.
        [Kubernetes](../operations/kubernetes.md) describes how to use them.
        """
    )
    chart = ROOT / "engine/deploy/chart"
    schema = json.loads((chart / "values.schema.json").read_text(encoding="utf-8"))
    defaults = yaml.safe_load((chart / "values.yaml").read_text(encoding="utf-8"))
    return "Values of the Helm chart", [*lines, *definitions(_values(schema, defaults))]


def _values(schema: Mapping[str, Any], defaults: Mapping[str, Any], above: str = "") -> Iterator[Entry]:
    """Yield each value, and after a section its values."""
    for name, default in defaults.items():
        entry = schema["properties"][name]
        is_section = "properties" in entry and isinstance(default, dict) and bool(default)
        shown = "" if is_section or default in ("", [], {}) else f"`{json.dumps(default)}`"
        yield Entry(f"{above}{name}", entry["description"], shown)
        if is_section:
            yield from _values(entry, default, f"{above}{name}.")


def _default_and_range(entry: Property | TextProperty) -> str:
    return f"{entry.default}; {entry.minimum} to {entry.maximum}" if isinstance(entry, Property) else "none; text"


def _link_properties() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        Properties have the names that Cluster Linking gives them. On the command line set them with
        `clusterlink link update LINK --config NAME=VALUE`, and list them with
        `clusterlink link configuration list LINK`. A name without a value sets the default.
        """
    )
    lines += ["## Properties in `config`", ""]
    lines += paragraph("In Terraform these are keys of `config` of the link. Default and range are in parentheses.")
    lines += definitions(Entry(entry.name, entry.meaning, _default_and_range(entry)) for entry in PROPERTIES.values())
    lines += ["", "## Properties with an attribute", ""]
    lines += paragraph(
        """
        In Terraform and in the API these are attributes of the link, and `config` refuses them. On the command line,
        secrets are not properties: see
        [rotate passwords](../how-to/connect-securely.md#rotate-passwords-certificates-and-keys).
        """
    )
    return "Properties of a link", lines + definitions(Entry(k, f"`{v}`") for k, v in sorted(ATTRIBUTES.items()))


def _topic_settings() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        A mirror topic has the settings of its source, except for these. See
        [manage the settings of mirror topics](../how-to/choose-topics.md#topic-configs).
        """
    )
    lines += [
        "## Forced while mirroring",
        "",
        *paragraph(
            """
        A promote or failover restores the source's values. The three limits of timestamps are a little lower than shown:
        they carry the retention of the source, so that a mirror of this mirror gets it, too. `retention.ms` differs if the
        mirror has [its own retention](../how-to/choose-topics.md#keep-records-longer-or-shorter).
        """
        ),
    ]
    lines += definitions(Entry(name, f"`{value}`") for name, value in topic_settings.FORCED.items())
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
        `clusterlink link check` finds those that are missing: see [least permissions](../how-to/permissions.md).
        It does not check DESCRIBE on the destination cluster, without which a backlog cannot be
        [throttled for clients](../operations/sizing.md#clients-first), and the console shows no sizes. A
        [switchover](../how-to/migrate-without-downtime.md) also needs all permissions of a reverse. `link check` tests
        those of a switchover once the link has a route: on the groups with offsets on its topics, and on the groups and
        transactional ids that its gateways have seen.
        """
    )
    lines += paragraph(
        """
        Unless you rename them, the state topic is `_clusterlink`, the events topic is `_clusterlink-events`, and the
        set-aside topic is `_clusterlink-set-aside`. The engine's group and transactional ids always begin with
        `clusterlink-`, so grant them with a prefixed ACL. For markers, `CLUSTER_ACTION` can take the place of `ALTER` on
        the cluster, and **before Kafka 3.8 only `CLUSTER_ACTION` works**. Read
        [what both allow](../how-to/permissions.md#what-alter-and-cluster_action-on-the-cluster-allow) before you grant one.
        """
    )
    needs: dict[tuple[str, str], dict[str, list[str]]] = {}
    for right in RIGHTS:
        text = f"`{right.operation.name}`" + (f" ({right.why})" if right.why else "")
        needs.setdefault((right.feature, right.scope), {}).setdefault(right.side, []).append(text)
    items: dict[str, list[str]] = {}
    for (feature, scope), sides in needs.items():
        is_alike = len(sides) > 1 and len({tuple(rights) for rights in sides.values()}) == 1
        for side, rights in ({"both": next(iter(sides.values()))} if is_alike else sides).items():
            items.setdefault(feature, []).append(f"  * {side}, on {scope}: {', '.join(rights)}")
    return "Permissions", lines + [
        line for feature, below in items.items() for line in (f"* For **{feature}**", *below)
    ]


def _metrics() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        Every process serves its metrics in the text format of Prometheus at `/metrics` of `http.listen`. A process
        reports the partitions that it copies, so scrape all processes and add up.
        [Monitoring](../operations/monitoring.md) says what to watch. With `--workers`, one address serves all workers, and
        every series has the label `worker`. On Linux there are also the usual `process_*` metrics. Names that end with
        `_total` are counters, and the others are gauges unless noted. Labels are in braces.
        """
    )
    lines += _metric_list(asyncio.run(_families()))
    lines += ["", "## Gateway", ""]
    lines += paragraph(
        """
        A [gateway](../how-to/migrate-without-downtime.md#run-gateways-in-production) serves these metrics at its own
        `http.listen`, with the same label `worker`
        and the same metrics of the process.
        """
    )
    return "Metrics", [*lines, *_metric_list(_gateway_families())]


def _gateway_families() -> list[Any]:
    settings = GatewaySettings(route="apps", listen="127.0.0.1:9192")
    return gateway_metrics.describe(Gateway(settings), settings, hears_engine=False)


def _metric_list(families: list[Any]) -> list[str]:
    entries = []
    for family in families:
        name = family.name + ("_total" if family.type == "counter" else "")
        labels = f"{{{','.join(family._labelnames)}}}" if family._labelnames else ""
        kind = "" if family.type in ("counter", "gauge") else family.type
        entries.append(Entry(name + labels, family.documentation, kind))
    return definitions(entries)


def _alerts() -> tuple[str, list[str]]:
    lines = paragraph(
        """
        `engine/deploy/chart/files/alerts.yaml` has these
        [alerts for Prometheus](../operations/monitoring.md#dashboard-and-alerts),
        listed by runbook. In parentheses are the severity, and the time for which the condition must last.
        """
    )
    by_runbook: dict[str, list[Entry]] = {}
    rules = yaml.safe_load((ROOT / "engine/deploy/chart/files/alerts.yaml").read_text(encoding="utf-8"))
    for rule in rules["groups"][0]["rules"]:
        notes = rule["annotations"]
        summary = re.sub(r"{{ \$labels\.(\w+) }}", lambda label: label[1].upper(), notes["summary"])
        summary = re.sub(r"{{ with .*? end }}", "", re.sub(r"{{ \$value.*? }}", "N", summary))
        entry = Entry(rule["alert"], summary, f"{rule['labels']['severity']}, {rule['for']}")
        by_runbook.setdefault(Path(notes["runbook_url"]).name, []).append(entry)
    for page, entries in by_runbook.items():
        title = (DOCS / "operations/runbooks" / page).read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")
        lines += [f"## [{title}](../operations/runbooks/{page})", "", *definitions(entries)]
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
        protection_metric([], Mock()),
        problem_metric([]),
        certificate_metric({}),
    ]


def _terraform() -> tuple[str, list[str]]:
    provider = ClusterlinkProvider({})
    lines = paragraph(
        """
        Schemas of the [provider](../index.md). [Terraform](../how-to/terraform-in-a-team.md) explains how plan, apply
        and destroy behave.
        """
    )
    for folder, kind, found in (
        ("resources", "Resources", provider.resources),
        ("data-sources", "Data sources", provider.data_sources),
        ("list-resources", "List resources", provider.list_resources),
        ("actions", "Actions", provider.actions),
    ):
        links = (f"[`{name}`](../{folder}/{name.removeprefix('clusterlink_')}.md)" for name in found)
        lines.append(f"* **{kind}:** {', '.join(links)}")
    return "Terraform", lines


_PAGES: Mapping[str, Callable[[], tuple[str, list[str]]]] = {
    "reference/settings.md": _settings,
    "reference/gateway.md": gateway.page,
    "reference/clients.md": clients.page,
    "reference/helm-values.md": _helm_values,
    "reference/link-properties.md": _link_properties,
    "reference/topic-settings.md": _topic_settings,
    "reference/permissions.md": _permissions,
    "reference/command-line.md": commands.page,
    "reference/operations.md": operations.page,
    "reference/metrics.md": _metrics,
    "reference/alerts.md": _alerts,
    "reference/rules.md": rules.page,
    "reference/errors.md": errors.page,
    "reference/terraform.md": _terraform,
    "reference/api.md": api.page,
    "reference/rest-v3.md": rest.page,
    "reference/supported-versions.md": versions.page,
    "contributing/phases.md": phases.page,
}

if __name__ == "__main__":
    for path, text in render().items():
        (DOCS / path).write_text(text, encoding="utf-8")
