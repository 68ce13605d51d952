"""The console with a thousand mirror topics: it is quick, and costs the engine little while someone looks."""

import logging
import time
from collections.abc import Callable

import psutil
import pytest
from selenium.webdriver.common.by import By

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import topics
from tests.support.browser import DESKTOP, PHONE, Browser
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

log = logging.getLogger(__name__)

_COUNT = 1000
_SECONDS = 30.0
_MAX_OF_A_CORE = 0.05


def _use(process: psutil.Process) -> float:
    """Return the part of a core that a process uses within some time."""
    return process.cpu_percent(interval=_SECONDS) / 100


@pytest.mark.nightly
@pytest.mark.whole_machine  # The changing load of other tests distorts the three measurements.
def test_a_thousand_mirror_topics(
    source_cluster: KafkaCluster, start_engine: Callable[..., EngineProcess], topic_name: str, browser: Browser
) -> None:
    names = [f"{topic_name}-{number:04}" for number in range(_COUNT)]
    topics.create_many(source_cluster.bootstrap_servers, names)
    engine = start_engine()
    auto = v1.AutoCreateMirrorTopics(enable=True, filters=[v1.Filter(name=topic_name, pattern_type="PREFIXED")])
    engine.create_link("shop", source_cluster.bootstrap_servers, auto_create_mirror_topics=auto)
    browser.open(engine.http_address)
    wait_until(lambda: f"{_COUNT:,} ACTIVE" in browser.text, "all topics to be mirrored", pause=1, deadline=300)
    process = psutil.Process(engine.pid)

    browser.open("about:blank")
    alone = _use(process)
    began = time.monotonic()
    browser.open(engine.http_address)
    browser.wait_for("No problems")
    opened = time.monotonic() - began
    overview = _use(process)
    began = time.monotonic()
    browser.click("shop")
    browser.wait_for(names[0])
    clicked = time.monotonic() - began
    link = _use(process)
    log.warning(
        "the overview was shown after %.1f s, the link after %.1f s; the engine used %.1f %% of a core without the console, "
        "%.1f %% with the overview, and %.1f %% with the link",
        opened,
        clicked,
        100 * alone,
        100 * overview,
        100 * link,
    )
    assert max(overview, link) - alone < _MAX_OF_A_CORE
    assert browser.errors() == []

    topics.create_many(source_cluster.bootstrap_servers, [f"new-{name}" for name in names[:20]])
    browser.click("Create mirror topics …")
    browser.fill("Source topics", f"new-{topic_name}")
    browser.click("Select all 20")
    browser.click("Preview")
    browser.click("Create 20 mirror topics")
    browser.wait_for("20 topics are being copied.")
    browser.click("Mirror topics")
    browser.wait_for("1,020 of 1,020 mirror topics")
    browser.driver.find_element(By.CSS_SELECTOR, "[type=search]").send_keys(names[990][:-1])
    browser.wait_for("10 of 1,020 mirror topics")
    browser.resize(PHONE)
    try:
        assert browser.evaluate("return document.documentElement.scrollWidth") <= PHONE[0]
    finally:
        browser.resize(DESKTOP)
    browser.click(names[999])
    browser.wait_for("automatically, by its link")
    browser.errors()  # The engine may have limited the rate of calls, which the browser reports.
    browser.open("about:blank")
    assert engine.stop() == 0
