"""The page of a link: its tabs, the columns of its topics, and the progress of a first copy."""

import asyncio
import re
from collections.abc import Callable

import pytest
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

from clusterlink_engine.api.convert_problems import add_advice
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.console.pictures import WRITES_PICTURES, picture
from tests.console.responses import LINK, showing, status_of
from tests.support import produce, topics
from tests.support.browser import DESKTOP, PHONE, Browser
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

_LIMIT = "cluster.link.io.max.bytes.per.second"
_TABS = {
    "Topics": "Partitions",
    "Readiness": "passed",
    "Charts": "Bytes copied",
    "Consumer groups": "no offsets of consumer groups",
    "Tasks": "ConsumerOffsetSync",
    "Settings": "Mode\nDESTINATION",
}


def _cells(browser: Browser, title: str) -> list[str]:
    script = f"""return [...document.querySelectorAll('td[data-title="{title}"]')].map((cell) => cell.innerText)"""
    return list(browser.evaluate(script))


def _wait_for_tab(browser: Browser, name: str) -> None:
    script = "return document.querySelector('.tabs [aria-current]')?.firstChild.data"
    wait_until(lambda: browser.evaluate(script) == name, f"the tab {name}")


def _share(browser: Browser) -> float:
    return float(browser.evaluate("return document.querySelector('progress').position"))


def _assert_fits(browser: Browser, size: tuple[int, int] = PHONE) -> None:
    browser.resize(size)
    try:
        assert browser.evaluate("return document.documentElement.scrollWidth") <= size[0]
    finally:
        browser.resize(DESKTOP)


@pytest.mark.change
def test_a_first_copy_and_the_tabs(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str, browser: Browser
) -> None:
    source, engine = source_cluster.bootstrap_servers, start_engine(settings={"local_cluster": {"name": "standby"}})
    names = ["shop.orders", "shop.returns"] if WRITES_PICTURES else [topic_name, f"{topic_name}-idle"]
    topics.create(source, names[0], partitions=3, is_empty=True)
    topics.create(source, names[1], is_empty=True)
    produce.write(source, names[0], produce.random_bytes(4000, partitions=3), settings={"batch.num.messages": 5})
    engine.create_link("dr", source, config={_LIMIT: "40000"})
    for name in names:
        engine.create_mirror("dr", name)

    browser.open(f"{engine.http_address}/#/links/dr")
    wait_until(lambda: re.search(r"% of 4,000 offsets copied, about \d+ \w+ left", browser.text), "the time left")
    first = _share(browser)
    assert 0 < first < 1

    def has_the_rate_of_the_limit() -> bool:
        busy, idle = _cells(browser, "Throughput")
        return busy.endswith(" kB/s") and 10 < float(busy.split()[0]) < 60 and idle == "0 B/s"

    wait_until(has_the_rate_of_the_limit, "the throughput")
    wait_until(lambda: _share(browser) > first, "the bar to grow")
    assert _cells(browser, "Partitions") == ["3", "1"]
    picture(browser, "first-copy", has_phone=False)

    for name, text in _TABS.items():
        browser.click(name)
        browser.wait_for(text)
        assert [other for other in _TABS.values() if other in browser.text] == [text]
        assert "Could I fail over now?" in browser.text
        assert browser.offers("Fail over all …")
        _assert_fits(browser)
    browser.driver.refresh()
    _wait_for_tab(browser, "Settings")
    browser.driver.back()
    _wait_for_tab(browser, "Tasks")
    browser.press(Keys.TAB, Keys.ENTER)
    _wait_for_tab(browser, "Settings")

    browser.click("Pause …")
    engine.run("link", "update", "dr", "--config", f"{_LIMIT}=0")
    browser.wait_until_gone("Copy in progress")
    assert browser.offers("Pause the link"), "new data must not close the dialog"
    browser.press(Keys.ESCAPE)
    _wait_for_tab(browser, "Settings")
    browser.open_tab("Topics")
    wait_until(lambda: _cells(browser, "Size") == ["4.1 MB", "0 B"], "the size of 4,000 records of 1 kB")


@pytest.mark.nightly
async def test_addresses_unknown_values_and_many_topics(browser: Browser) -> None:
    mirrors = [
        v1.MirrorTopic(name=f"shop-{n:03}", link="dr", state=v1.MIRROR_TOPIC_STATE_ACTIVE, partition_count=2)
        for n in range(200)
    ]
    mirrors[7].MergeFrom(v1.MirrorTopic(size_bytes=2_500_000_000, bytes_per_second=0, state_detail="It waits."))
    problems = [
        v1.Problem(code=code, kind="link", name="dr", link="dr", reason=f"Reason of {code}.")
        for code in ("LINK_RETRYING", "TASK_FAILING")
    ]
    for problem in problems:
        add_advice(problem)
    summary = v1.LinkSummary(
        copy_progress=v1.CopyProgress(text="Fillers.", fillers_written=1, fillers_left=3, offsets_left=9)
    )
    summary.MergeFrom(LINK)

    def look(address: str) -> None:
        page = f"{address}/#/links/dr"
        for query, tab in (("groups.filter=a", "Consumer groups"), ("minutes=5", "Charts"), ("tab=typo", "Topics")):
            browser.open(f"{page}?{query}")
            _wait_for_tab(browser, tab)

        browser.open(f"{page}?topics.sort=-Size")
        browser.wait_for("200 of 200 mirror topics")
        assert _cells(browser, "Size")[:2] == ["2.5 GB", "unknown"]
        assert _cells(browser, "Throughput")[:2] == ["0 B/s", "unknown"]
        assert "It waits." in browser.text
        browser.wait_for("Fillers. The time left is unknown.")
        assert _share(browser) == 0.25
        _assert_fits(browser)
        _assert_fits(browser, (720, 1000))

        browser.driver.find_element(By.CSS_SELECTOR, "[type=search]").send_keys("shop-01")
        browser.wait_for("10 of 200 mirror topics")
        assert "Reason of LINK_RETRYING." in browser.text
        assert "Reason of TASK_FAILING." not in browser.text
        browser.click("What to do")
        browser.click("Show the tasks")
        _wait_for_tab(browser, "Tasks")
        assert browser.focused.text == "Tasks"
        browser.open_tab("Topics")
        browser.wait_for("10 of 200 mirror topics")
        assert "Reason of TASK_FAILING." in browser.text
        browser.open("about:blank")

    async with showing(
        GetStatus=status_of([summary], problems),
        GetLink=v1.Link(name="dr", remote_cluster=v1.RemoteCluster()),
        GetLinkReadiness=v1.LinkReadiness(),
        ListMirrorTopics=v1.ListMirrorTopicsResponse(mirror_topics=mirrors),
    ) as web:
        await asyncio.to_thread(look, web.server.address)
    assert len(web.asked) < len(mirrors) / 2, "rows must not cost requests"
