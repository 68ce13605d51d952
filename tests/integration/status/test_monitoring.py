"""Dashboard and alert rules with a real Prometheus that scrapes a real engine and a real gateway."""

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from confluent_kafka import Producer

from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from engine.deploy.monitoring import generate
from tests.support import groups, produce, topics
from tests.support.engine import EngineProcess
from tests.support.prometheus import Prometheus, needs_prometheus, scraping
from tests.support.waiting import wait_until
from tests.switchover.gateway import GatewayProcess

StartEngine = Callable[..., EngineProcess]

_VARIABLES = {"$__rate_interval": "30s", "$__range": "1h"} | dict.fromkeys(
    ("$job", "$link", "$gateways", "$route"), ".*"
)


def _panels() -> Iterator[tuple[str, list[str]]]:
    """Yield title and queries of each panel."""
    row = ""
    for panel in json.loads((generate.FOLDER / "dashboard.json").read_text())["panels"]:
        if panel["type"] == "row":
            row = panel["title"]
            continue
        queries = [target["expr"] for target in panel["targets"]]
        for name, value in _VARIABLES.items():
            queries = [query.replace(name, value) for query in queries]
        assert queries
        assert not any("$" in query for query in queries), queries
        yield f"{row}: {panel['title']}", queries


def _wait_for_data(prometheus: Prometheus) -> None:
    def empty() -> list[str]:
        return [f"{title}: {query}" for title, queries in _panels() for query in queries if not prometheus.query(query)]

    def all_have_data() -> bool:
        missing = empty()
        assert not missing, missing
        return True

    wait_until(all_have_data, "data for every query of the dashboard", pause=1)


@pytest.mark.change
@needs_prometheus
def test_every_panel_has_data_and_a_silent_source_is_an_alert(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    tmp_path: Path,
    request: pytest.FixtureRequest,
) -> None:
    source = source_cluster.bootstrap_servers
    good, failed, late = (f"{topic_name}-{name}" for name in ("good", "failed", "late"))
    for name in (good, failed, late):
        topics.create(source, name, partitions=1)
        produce.write(source, name, produce.varied(50))
    groups.commit(source, f"{topic_name}-group", good, {0: 7})
    engine = start_engine()
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[v1.Filter(name=f"{topic_name}-group")])
    engine.create_link("link", source, consumer_offset_sync=sync, mode=v1.LINK_MODE_BIDIRECTIONAL)
    for name in (good, failed, late):
        engine.create_mirror("link", name)
        engine.wait_until_caught_up(name, source_cluster)
    route = f"127.0.0.1:{ports.free_ports(3).start}"
    engine.run("route", "create", "apps", "--link", "link", "--advertise", route, "--topic", good)
    gateway = GatewayProcess("apps", "gateway", route, engine, tmp_path)
    request.addfinalizer(gateway.kill)
    gateway.start()

    # The alerts of the installation, which need not last here.
    rules = tmp_path / "alerts.yaml"
    rules.write_text(re.sub(r"(?m)^(    for:) .*", r"\1 1s", (generate.FOLDER / "alerts.yaml").read_text()))
    address = engine.http_address.removeprefix("http://")
    with scraping([address, gateway.http_address], rules, tmp_path) as prometheus:
        wait_until(
            lambda: prometheus.query("clusterlink_leads") and prometheus.alerts() == {}, "the metrics, without alerts"
        )

        # A mirror topic that fails, one whose source deletes records before they are copied, and one that is blocked.
        writer = Producer({"bootstrap.servers": route, "transactional.id": topic_name})
        writer.init_transactions(30)
        writer.begin_transaction()
        writer.produce(good, b"not yet")
        writer.flush(30)
        produce.write(destination_cluster.bootstrap_servers, failed, produce.varied(1))
        engine.pause(late)
        produce.write(source, late, produce.varied(50))
        topics.delete_records(source, late, {0: 80})
        engine.resume(late)
        expected = {"ClusterlinkMirrorFailed": "firing", "ClusterlinkRecordsLost": "firing"}
        wait_until(lambda: prometheus.alerts() == expected, "both alerts")
        _wait_for_data(prometheus)
        writer.abort_transaction(30)
        gateway.stop()

        (broker,) = source_cluster.nodes
        broker.suspend()
        try:
            wait_until(lambda: "ClusterlinkSourceSilent" in prometheus.alerts(), "the alert")
            wait_until(lambda: prometheus.query("max(clusterlink_mirror_lag_seconds) > 15"), "the lag to grow")
        finally:
            broker.resume()
        wait_until(lambda: prometheus.alerts() == expected, "the source to respond again")
