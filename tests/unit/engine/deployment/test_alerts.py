"""Alert rules, evaluated by Prometheus itself: each alert fires when it should, and not before."""

import re
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import yaml

from engine.deploy.monitoring import generate

_RULES = generate.FOLDER / "alerts.yaml"

_EACH = 'job="clusterlink",instance="%s"'
_LINK = _EACH + ',link="shop"'
_GATEWAY = 'job="gateways",instance="g",worker="2"'
_PARTITION = _LINK + ',topic="orders",partition="0"'

# Two processes, of which the first leads and copies. The values come every 15 seconds, for 45 minutes.
_HEALTHY = {
    f"up{{{_EACH}}}" % "a": "1x180",
    f"up{{{_EACH}}}" % "b": "1x180",
    f"clusterlink_leads{{{_EACH}}}" % "a": "1x180",
    f"clusterlink_leads{{{_EACH}}}" % "b": "0x180",
    'clusterlink_leads{job="other",instance="o"}': "",
    f"clusterlink_state_writable{{{_EACH}}}" % "a": "1x180",
    f"clusterlink_buffer_used_bytes{{{_EACH}}}" % "a": "50x180",
    f"clusterlink_buffer_limit_bytes{{{_EACH}}}" % "a": "100x180",
    f"clusterlink_link_up{{{_LINK}}}" % "a": "1x180",
    f"clusterlink_link_paused{{{_LINK}}}" % "a": "0x180",
    f"clusterlink_link_last_heard_seconds{{{_LINK}}}" % "a": "0x180",
    f'clusterlink_mirror_topics{{{_LINK},state="DEGRADED"}}' % "a": "0x180",
    f'clusterlink_task_errors{{{_LINK},task="AclSync"}}' % "a": "0x180",
    f"clusterlink_mirror_failed{{{_PARTITION}}}" % "a": "0x180",
    f"clusterlink_mirror_lag_seconds{{{_PARTITION}}}" % "a": "0x180",
    f"clusterlink_mirror_lag_offsets{{{_PARTITION}}}" % "a": "0x180",
    f"clusterlink_mirror_log_end_offset{{{_PARTITION}}}" % "a": "100+10x180",
    f"clusterlink_mirror_offsets_lost_total{{{_PARTITION}}}" % "a": "7x180",
    f'clusterlink_route_silent_gateways{{{_LINK},route="apps"}}' % "a": "0x180",
    f'clusterlink_route_phase{{{_LINK},route="apps",phase="REVERSING"}}' % "a": "_x180",
    f'clusterlink_problems{{{_LINK},code="RETRYING"}}' % "a": "_x180",
    f'clusterlink_former_source_unacknowledged_offsets{{{_LINK},topic="orders"}}' % "a": "0x180",
    f'clusterlink_mirror_offsets_lost_recently{{{_LINK},topic="orders"}}' % "a": "_x180",
    f'clusterlink_gateway_info{{{_GATEWAY},route="apps"}}': "1x180",
    f'clusterlink_gateway_cluster_up{{{_GATEWAY},route="apps",cluster="active"}}': "1x180",
    f'clusterlink_gateway_sync_wait_seconds{{{_GATEWAY},route="apps"}}': "0x180",
    f'clusterlink_gateway_released{{{_GATEWAY},route="apps"}}': "0x180",
    f'clusterlink_gateway_errors_total{{{_GATEWAY},route="apps",reason="connection_limit"}}': "3x180",
    f'clusterlink_certificate_expiry_timestamp_seconds{{{_LINK},use="u",subject="CN=a"}}' % "a": "1900000x180",
    f'clusterlink_gateway_certificate_expiry_timestamp_seconds{{{_GATEWAY},use="u",subject="CN=a"}}': "1900000x180",
    f"process_cpu_seconds_total{{{_GATEWAY}}}": "0+7x180",
    f"process_cpu_seconds_total{{{_EACH}}}" % "a": "0+15x180",
}


@dataclass(frozen=True)
class _Case:
    """What Prometheus sees, and the alert that follows.

    Attributes:
        changes: Values that differ from those of a healthy engine, by metric and process. An empty text: no series.
        alert: Name of the alert.
        quiet_at: Last time at which it does not fire.
        fires_at: Time at which it does.
        summary: Its summary.
        labels: Its labels, without its severity.
    """

    changes: Mapping[str, str]
    alert: str
    quiet_at: str
    fires_at: str
    summary: str
    labels: Mapping[str, str] = field(default_factory=lambda: {"job": "clusterlink", "link": "shop"})


_OF_TOPIC = {"job": "clusterlink", "link": "shop", "topic": "orders"}
_OF_ENGINE = {"job": "clusterlink"}
_OF_PROCESS = {"job": "clusterlink", "instance": "a"}

_OF_ROUTE = {"job": "clusterlink", "link": "shop", "route": "apps"}

_OF_GATEWAYS = {"job": "gateways", "route": "apps"}

_CASES = [
    *(
        _Case(
            {series: f"{21 * 86400 + 600}x180"},
            "ClusterlinkCertificateExpires",
            "15m",
            "16m",
            "The certificate CN=a for u is valid until 1970-01-22 00:10:00 +0000 UTC.",
            {**labels, "use": "u", "subject": "CN=a"},
        )
        for series, labels in (
            ("clusterlink_certificate_expiry_timestamp_seconds a", {"job": "clusterlink", "link": "shop"}),
            ("clusterlink_gateway_certificate_expiry_timestamp_seconds g", {"job": "gateways"}),
        )
    ),
    _Case(
        {"clusterlink_gateway_sync_wait_seconds g": "0x3 15+15x177"},
        "ClusterlinkClientsWaitForStandby",
        "1m15s",
        "1m30s",
        "Clients of route apps keep waiting for the standby.",
        _OF_GATEWAYS,
    ),
    _Case(
        {"clusterlink_gateway_released g": "0x3 1x177"},
        "ClusterlinkRouteDegraded",
        "2m45s",
        "3m",
        "The synchronous route apps is DEGRADED.",
        _OF_GATEWAYS,
    ),
    _Case(
        {"clusterlink_gateway_cluster_up g": "1x3 0x177"},
        "ClusterlinkGatewayCannotReachCluster",
        "1m45s",
        "2m",
        "Gateways of route apps that cannot connect to the active cluster: 1.",
        _OF_GATEWAYS,
    ),
    _Case(
        {"clusterlink_gateway_errors_total g": "3x3 4+1x177"},
        "ClusterlinkGatewayAtLimit",
        "3m45s",
        "4m",
        "Gateways of route apps keep closing connections at their connection_limit.",
        {**_OF_GATEWAYS, "reason": "connection_limit"},
    ),
    _Case(
        {"process_cpu_seconds_total g": "0+15x180"},
        "ClusterlinkGatewayOverloaded",
        "10m",
        "12m",
        "A process of gateway g uses 100% of its CPU core.",
        {**_OF_GATEWAYS, "instance": "g"},
    ),
    _Case(
        {"clusterlink_route_silent_gateways a": "0x3 1x177"},
        "ClusterlinkGatewaySilent",
        "2m45s",
        "3m",
        "Silent gateways of route apps: 1.",
        _OF_ROUTE,
    ),
    _Case(
        {"clusterlink_route_phase a": "_x4 1x177"},
        "ClusterlinkSwitchoverHoldsClients",
        "1m15s",
        "1m30s",
        "A switchover of route apps keeps holding its clients.",
        _OF_ROUTE,
    ),
    _Case(
        {f'clusterlink_problems{{{_LINK},code="NO_SECOND_COPY"}}' % "a": "_x3 1x177"},
        "ClusterlinkNoSecondCopy",
        "5m30s",
        "6m",
        "Topics of the link shop were failed over long ago, and nothing copies them.",
        {"job": "clusterlink", "link": "shop"},
    ),
    _Case(
        {"clusterlink_problems a": "_x3 1x177"},
        "ClusterlinkWorkIsStuck",
        "2m30s",
        "3m",
        "Some work keeps failing, or does not continue.",
        {"job": "clusterlink", "link": "shop"},
    ),
    _Case(
        {"clusterlink_former_source_unacknowledged_offsets a": "0x3 7073x177", "clusterlink_link_paused a": "1x180"},
        "ClusterlinkFormerSourceHasRecords",
        "1m45s",
        "2m",
        "The former source of topic orders of link shop has 7073 offsets that are not here.",
        _OF_TOPIC,
    ),
    _Case(
        {"clusterlink_link_last_heard_seconds a": "0x3 15+15x177"},  # silent after the first minute
        "ClusterlinkSourceSilent",
        "1m",
        "1m30s",
        "The source of link shop has not responded for 45s.",
    ),
    _Case(
        {"clusterlink_link_up a": "1x3 0x177"},
        "ClusterlinkLinkDown",
        "1m45s",
        "2m",
        "Link shop cannot use its remote cluster.",
    ),
    _Case(
        {"clusterlink_mirror_failed a": "0x3 1x177"},
        "ClusterlinkMirrorFailed",
        "1m15s",
        "1m30s",
        "Failed partitions of mirror topic orders of link shop: 1.",
        _OF_TOPIC,
    ),
    _Case(
        {"clusterlink_mirror_offsets_lost_total a": "7x120 1007x60"},
        "ClusterlinkRecordsLost",
        "30m",
        "32m",
        "Mirror topic orders of link shop lacks about 1000 offsets.",
        _OF_TOPIC,
    ),
    _Case(
        {  # The source deleted the records while the mirror topic was paused.
            "clusterlink_mirror_offsets_lost_total a": "_x120 1007x60",
            "clusterlink_mirror_offsets_lost_recently a": "_x120 1000x60",
        },
        "ClusterlinkRecordsLost",
        "30m",
        "32m",
        "Mirror topic orders of link shop lacks about 1000 offsets.",
        _OF_TOPIC,
    ),
    _Case(
        {  # Its lag grows for ever, but that is the same problem.
            "clusterlink_mirror_failed a": "0x3 1x177",
            "clusterlink_mirror_lag_seconds a": "0+15x180",
            "clusterlink_mirror_lag_offsets a": "0+10x180",
        },
        "ClusterlinkMirrorFailed",
        "1m15s",
        "20m",
        "Failed partitions of mirror topic orders of link shop: 1.",
        _OF_TOPIC,
    ),
    _Case(
        {"clusterlink_mirror_lag_seconds a": "0+15x180", "clusterlink_mirror_lag_offsets a": "0+10x180"},
        "ClusterlinkLagGrows",
        "10m",
        "10m15s",
        "Mirror topics of link shop are up to 10m 15s behind, and do not catch up.",
    ),
    _Case(
        {"clusterlink_buffer_used_bytes a": "50x3 95x177"},
        "ClusterlinkBufferFull",
        "15m45s",
        "16m",
        "The buffer of a is 95% full.",
        _OF_PROCESS,
    ),
    _Case(
        {"clusterlink_mirror_topics a": "0x3 2x177"},
        "ClusterlinkMirrorDegraded",
        "5m45s",
        "6m",
        "Mirror topics of link shop that may differ from their sources: 2.",
    ),
    _Case(
        {"clusterlink_task_errors a": "0x3 3x177"},
        "ClusterlinkSyncErrors",
        "10m45s",
        "11m",
        "Errors of AclSync of link shop: 3.",
        {"job": "clusterlink", "link": "shop", "task": "AclSync"},
    ),
    _Case(
        {
            "up a": "1x3 0x177",
            "up b": "1x3 0x177",
            "clusterlink_leads a": "1x3 stale",
            "clusterlink_leads b": "0x3 stale",
        },
        "ClusterlinkEngineDown",
        "1m45s",
        "2m",
        "No engine process responds in job clusterlink.",
        _OF_ENGINE,
    ),
    _Case(
        {"clusterlink_leads o": "1x3 stale"},  # Another release loses all pods, so its targets vanish.
        "ClusterlinkEngineDown",
        "1m45s",
        "2m",
        "No engine process responds in job other.",
        {"job": "other"},
    ),
    _Case(
        {name.partition("{")[0] + " " + process: "" for name in _HEALTHY for process in "ab"},
        "ClusterlinkEngineDown",
        "45s",
        "1m",
        "No engine process responds.",
        {},
    ),
    _Case(
        {"up a": "1x3 0x177", "clusterlink_leads a": "1x3 stale", "clusterlink_leads b": "0x3 1x177"},
        "ClusterlinkProcessDown",
        "5m45s",
        "6m",
        "Engine process a does not respond.",
        _OF_PROCESS,
    ),
    _Case(
        {"clusterlink_leads a": "1x3 0x177"},
        "ClusterlinkNotOneLeader",
        "1m45s",
        "2m",
        "Leaders of the engine in job clusterlink: 0 instead of 1.",
        _OF_ENGINE,
    ),
    _Case(
        {"clusterlink_leads b": "0x3 1x177"},
        "ClusterlinkNotOneLeader",
        "1m45s",
        "2m",
        "Leaders of the engine in job clusterlink: 2 instead of 1.",
        _OF_ENGINE,
    ),
    _Case(
        {"clusterlink_state_writable a": "1x3 0x177"},
        "ClusterlinkStateNotWritable",
        "1m45s",
        "2m",
        "The engine in job clusterlink cannot write to its state topic.",
        _OF_ENGINE,
    ),
]

_PARTITIONS = (
    "mirror_failed",
    "mirror_lag_seconds",
    "mirror_lag_offsets",
    "mirror_log_end_offset",
    "mirror_offsets_lost_total",
)
_ORDINARY = {
    "nothing happens": {},
    "the leader restarts": {
        "up a": "1x3 0x2 1x175",
        "clusterlink_leads a": "1x3 stale _ 0x175",
        "clusterlink_leads b": "0x4 1x176",
        **{f"clusterlink_{name} a": "0x3 stale _ 0x175" for name in _PARTITIONS},
    },
    "the only process restarts": {
        "up b": "",
        "clusterlink_leads b": "",
        "up a": "1x3 0x2 1x175",
        **{f"{name} a": "1x3 stale _ 1x175" for name in ("clusterlink_leads", "clusterlink_state_writable")},
    },
    "a link is paused while its source is repaired": {
        "clusterlink_link_paused a": "1x180",
        "clusterlink_link_up a": "1x3 0x177",
        "clusterlink_link_last_heard_seconds a": "",
        "clusterlink_mirror_log_end_offset a": "0x3 stale",
        "clusterlink_mirror_lag_seconds a": "0+15x180",
        "clusterlink_mirror_lag_offsets a": "0+10x180",
    },
    "a mirror topic is promoted": {f"clusterlink_{name} a": "0x40 stale" for name in _PARTITIONS},
    "a large topic is copied for the first time": {
        "clusterlink_mirror_lag_seconds a": "0+15x180",
        "clusterlink_mirror_lag_offsets a": "1000000-100x180",
    },
    "all clients of a gateway reconnect at once": {"clusterlink_gateway_errors_total g": "3x3 500x177"},
    "the only broker that a gateway tries restarts": {"clusterlink_gateway_cluster_up g": "1x3 0x2 1x175"},
    "a broker of the source restarts": {"clusterlink_link_last_heard_seconds a": "0x3 5 20 0x175"},
}


def _series(changes: Mapping[str, str]) -> list[dict[str, str]]:
    """Return the series of a healthy engine with changes. A change names metric and process, or a series."""
    found = []
    known = set()
    for series, values in _HEALTHY.items():
        key = f"{series.partition('{')[0]} {re.findall('instance=.(.)', series)[0]}"
        known.add(key)
        if changes.get(key, values):
            found.append({"series": series, "values": changes.get(key, values)})
    added = {key: values for key, values in changes.items() if "{" in key}
    assert {key for key in changes if changes[key]} <= known | added.keys()
    return found + [{"series": series, "values": values} for series, values in added.items()]


def _annotations(case: _Case) -> dict[str, str]:
    """Return the annotations of the alert, with the labels in the place of their names."""
    (rule,) = [rule for rule in _rules() if rule["alert"] == case.alert]
    texts: dict[str, str] = rule["annotations"]
    filled = {name: re.sub(r"{{ \$labels\.(\w+) }}", lambda m: case.labels[m[1]], text) for name, text in texts.items()}
    return {**filled, "summary": case.summary}


def _rules() -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = yaml.safe_load(_RULES.read_text())["groups"][0]["rules"]
    return found


def _test(case: _Case) -> dict[str, Any]:
    severity = next(rule["labels"]["severity"] for rule in _rules() if rule["alert"] == case.alert)
    expected = {"exp_labels": {**case.labels, "severity": severity}, "exp_annotations": _annotations(case)}
    firing = 'count by (alertname) (ALERTS{alertstate="firing"})'
    return {
        "name": case.summary,
        "interval": "15s",
        "input_series": _series(case.changes),
        "alert_rule_test": [
            {"eval_time": case.quiet_at, "alertname": case.alert, "exp_alerts": []},
            {"eval_time": case.fires_at, "alertname": case.alert, "exp_alerts": [expected]},
        ],
        # Only this alert fires: one problem is one call.
        "promql_expr_test": [
            {
                "expr": firing,
                "eval_time": case.fires_at,
                "exp_samples": [{"labels": f'{{alertname="{case.alert}"}}', "value": 1}],
            }
        ],
    }


def _quiet(name: str, changes: Mapping[str, str]) -> dict[str, Any]:
    firing = 'ALERTS{alertstate="firing"}'
    return {
        "name": name,
        "interval": "15s",
        "input_series": _series(changes),
        "promql_expr_test": [{"expr": firing, "eval_time": f"{minute}m", "exp_samples": []} for minute in range(1, 45)],
    }


def test_the_files_are_up_to_date() -> None:
    for name, text in generate.render().items():
        assert (generate.FOLDER / name).read_text() == text, "run `make docs`"


def test_every_alert_has_a_case() -> None:
    assert {case.alert for case in _CASES} == {rule["alert"] for rule in _rules()}


@pytest.mark.change
@pytest.mark.needs("promtool")
def test_every_alert_fires_when_it_should_and_not_before(tmp_path: Path) -> None:
    tests = [*map(_test, _CASES), *(_quiet(name, changes) for name, changes in _ORDINARY.items())]
    file = tmp_path / "tests.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [str(_RULES)], "evaluation_interval": "15s", "tests": tests}))
    for command in (["check", "rules", str(_RULES)], ["test", "rules", str(file)]):
        done = subprocess.run(["promtool", *command], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
