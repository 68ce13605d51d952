"""The web console in a real browser, with a real engine and real brokers."""

from collections.abc import Callable

import pytest
from selenium.webdriver.common.keys import Keys

from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.support import produce, topics
from tests.support.browser import Browser
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]


@pytest.mark.change
def test_looking_and_failing_over_by_keyboard(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str, browser: Browser
) -> None:
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=2)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(100, 2))
    engine = start_engine()
    engine.create_link("from-primary", source_cluster.bootstrap_servers)
    engine.create_mirror("from-primary", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    engine.pause(topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, [produce.Record(b"k", b"v", partition=1)] * 7)

    browser.open(engine.http_address)
    browser.wait_for("No problems")
    browser.wait_for("from-primary")
    browser.open(f"{engine.http_address}/#/links/from-primary/topics/{topic_name}")
    browser.wait_for("7 records")

    def is_at_failover() -> bool:
        browser.press(Keys.TAB)
        return browser.focused.text.startswith("Fail over")

    wait_until(is_at_failover, "the focus to reach the button")
    browser.press(Keys.ENTER)
    browser.wait_for("About 7 records will be lost")
    browser.press(Keys.ESCAPE)
    browser.wait_until_gone("About 7 records will be lost")
    assert browser.focused.text.startswith("Fail over")
    browser.press(Keys.ENTER)
    browser.wait_for("About 7 records will be lost")
    assert engine.state(topic_name) == "PAUSED"
    assert browser.focused.text == "Cancel"
    browser.press(Keys.TAB, Keys.ENTER)
    wait_until(lambda: engine.state(topic_name) == "STOPPED", "the mirror topic to be failed over")
    browser.wait_for("STOPPED")

    engine.kill()
    browser.wait_for("The engine does not respond.")
    browser.wait_for("What you see is from")
    browser.open("about:blank")  # Otherwise the page keeps calling.
    browser.errors()  # The browser reports the calls that have failed.
