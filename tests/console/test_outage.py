"""An outage as an operator sees it in the console: a failed mirror topic, a silent source, and a failover of everything.

With CLUSTERLINK_TEST_WRITE_PICTURES=1 the test writes the pictures of docs/operations/monitoring.md.
"""

from collections.abc import Callable

import pytest
from selenium.webdriver.common.by import By

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.console.pictures import WRITES_PICTURES, picture
from tests.support import groups, produce, topics
from tests.support.browser import Browser
from tests.support.clusters import DESTINATION
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

_TOPICS = ["shop.customers", "shop.inventory", "shop.orders", "shop.payments", "shop.returns"]
_ADDRESS = "kafka.standby.example:9092"

_MEASUREMENTS = 8  # in the charts of the pictures


def _fill_charts(source: KafkaCluster, engine: EngineProcess) -> None:
    """Write records until the charts have something to show."""
    if not WRITES_PICTURES:
        return
    writer = produce.Writer(source.bootstrap_servers, "shop.payments", 2, b"payment %d")

    def is_filled() -> bool:
        with engine.api() as api:
            history: v1.History = api.engine.GetHistory(v1.GetHistoryRequest(), timeout=30)
        return len([entry for entry in history.measurements if entry.records_per_second > 0]) >= _MEASUREMENTS

    try:
        wait_until(is_filled, "the charts to have enough measurements", pause=1)
    finally:
        writer.stop()


@pytest.mark.change
def test_an_outage(start_cluster: Callable[..., KafkaCluster], start_engine: StartEngine, browser: Browser) -> None:
    source, destination = start_cluster(), start_cluster(past=DESTINATION)
    local = {"name": "standby", "client_servers": [_ADDRESS]}
    engine = start_engine(destination.bootstrap_servers, settings={"local_cluster": local})
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[v1.Filter(name="*")])
    engine.create_link("from-primary", source.bootstrap_servers, consumer_offset_sync=sync)
    for name in _TOPICS:
        topics.create(source.bootstrap_servers, name, partitions=2)
        produce.write(source.bootstrap_servers, name, produce.varied(2000, 2))
        engine.create_mirror("from-primary", name)
    groups.commit(source.bootstrap_servers, "billing", "shop.orders", {0: 400, 1: 500})
    for name in _TOPICS:
        engine.wait_until_caught_up(name, source)

    _fill_charts(source, engine)
    browser.open(engine.http_address)
    browser.wait_for("No problems\n1 link. Mirror topics: 5 ACTIVE.")
    browser.wait_for("0\nrecords of lag")
    picture(browser, "healthy")
    browser.click("from-primary")
    browser.open_tab("Consumer groups")
    browser.wait_for("billing")
    browser.wait_for("Covers\n5 mirror topics, 1 group")
    browser.open_tab("Readiness")
    browser.wait_for("which you can also run afterwards")
    browser.click("Overview")
    browser.click("from-primary")
    browser.wait_for("Covers\n5 mirror topics, 1 group")
    browser.wait_for("shop.returns")
    browser.wait_until_gone("unknown")
    picture(browser, "link", has_phone=False)

    # Another client writes to a mirror topic.
    browser.open(engine.http_address)
    produce.write(destination.bootstrap_servers, "shop.returns", [produce.Record(b"k", b"v")])
    produce.write(source.bootstrap_servers, "shop.returns", produce.varied(500, 2))
    browser.wait_for("Mirror topic shop.returns has failed")
    browser.wait_for("FOREIGN_WRITE")
    picture(browser, "mirror-failed")
    browser.click("Repair …")
    browser.wait_for("It is deleted on the local cluster and copied again")
    browser.click("Repair 1 mirror topic")
    browser.wait_for("Failed mirror")
    engine.wait_until_caught_up("shop.returns", source)
    browser.click("Drop …")
    browser.click("Drop them for good")
    browser.wait_for("No problems")

    # The source hangs while a mirror topic is paused, so records are missing.
    engine.pause("shop.orders")
    produce.write(source.bootstrap_servers, "shop.orders", produce.varied(1234, 2))
    wait_until(lambda: engine.mirror("shop.orders").lag.records == 1234, "the backlog to be known")
    source.nodes[0].suspend()
    browser.wait_for("The source of from-primary does not respond")
    browser.wait_for("1,234\nrecords not copied yet")
    picture(browser, "source-down")

    browser.click("Fail over all …")
    browser.wait_for("About 1,234 records will be lost")
    assert "1,234 records of 2 partitions are missing as of" in browser.text
    dialog = browser.driver.find_element(By.ID, "dialog").text
    for text in ("standby", "This cannot be undone", "shop.orders lacks 1,234", "billing has offsets that", *_TOPICS):
        assert text in dialog
    picture(browser, "failover", has_phone=False)
    assert {engine.state(name) for name in _TOPICS}.isdisjoint({"PENDING_STOPPED", "STOPPED"})
    browser.click("Fail over 5 mirror topics")
    wait_until(lambda: {engine.state(name) for name in _TOPICS} == {"STOPPED"}, "the failover of all mirror topics")
    browser.wait_for("5 STOPPED")
    browser.wait_for("from-primary: FAILED OVER to standby")
    for text in (_ADDRESS, "clusterlink failback", "about 1,234 records of shop.orders, and any written after"):
        browser.wait_for(text)
    assert not browser.offers("Fail over all …")
    browser.wait_until_gone("are being failed over.")
    picture(browser, "next-steps", has_phone=False)
    browser.click("Events")
    browser.wait_for("1,234 records lost.")

    # The source returns with the records that were not copied.
    source.nodes[0].resume()
    browser.click("Overview")
    browser.wait_for("Set aside\n1,234 records of shop.orders")
    browser.wait_for("Applications of link from-primary lack records")
    browser.open(f"{engine.http_address}/#/links/from-primary/topics/shop.orders")
    browser.wait_for("Former source\n1,234 records that this topic lacks")
    browser.click("Acknowledge …")
    browser.wait_for("shop.orders 1,234 records")
    browser.click("Acknowledge 1 mirror topic")
    browser.wait_for(", acknowledged")
    assert not browser.offers("Acknowledge …")
    browser.click("Overview")
    browser.wait_until_gone("lack records")
