"""The header, the picture of the links, and states and ages that agree with each other."""

import asyncio
import time

import pytest
from google.protobuf.timestamp_pb2 import Timestamp
from selenium.webdriver.common.by import By

from clusterlink_engine.api.convert_problems import add_advice
from clusterlink_proto import v1
from tests.console.responses import LINK, showing, status_of
from tests.support.browser import DESKTOP, PHONE, Browser

pytestmark = pytest.mark.nightly


def _ago(seconds: int) -> Timestamp:
    return Timestamp(seconds=int(time.time()) - seconds)


def _link(name: str, state: str = "ACTIVE", records: int = 0, **directions: int) -> v1.LinkSummary:
    age = 57 if state == "SILENT" else 0
    return v1.LinkSummary(
        name=name,
        state=v1.LINK_STATE_ACTIVE,
        shown_state=state,
        mirror_topics={"ACTIVE": sum(directions.values())},
        directions=directions,
        bootstrap_servers=[f"kafka-{number}.{name}.example:9092" for number in range(3)],
        lag=v1.MirrorLag(records=records, partitions=min(records, 2), as_of=_ago(age), age_ms=age * 1000),
        records_per_second=0 if age else 1200,
    )


def _silent(name: str) -> v1.Problem:
    problem = v1.Problem(
        code="SOURCE_DOWN", severity=v1.SEVERITY_SILENT, kind="link", name=name, link=name, state="SILENT"
    )
    add_advice(problem)
    return problem


def _texts(browser: Browser, selector: str) -> list[str]:
    return [one.text for one in browser.driver.find_elements(By.CSS_SELECTOR, selector)]


async def test_production_and_staging_do_not_look_alike(browser: Browser) -> None:
    def colour(address: str, name: str) -> str:
        browser.open(address)
        browser.wait_for("No problems")
        assert browser.driver.title == f"{name} · Overview · clusterlink"
        assert {"clusterlink", name} <= set(_texts(browser, "header")[0].split())
        found: str = browser.evaluate("return getComputedStyle(document.querySelector('header')).borderTopColor")
        browser.open("about:blank")
        return found

    colours = set()
    for name in ("production", "staging"):
        async with showing(GetStatus=status_of([LINK], name=name)) as web:
            colours.add(await asyncio.to_thread(colour, web.server.address, name))
    assert len(colours) == 2


async def test_a_copy_in_progress_is_not_a_problem(browser: Browser) -> None:
    def look(address: str) -> None:
        browser.open(address)
        browser.wait_for("No problems")
        browser.wait_for("shop, 1 mirror topic: 25 % of 1,000 offsets copied.")
        browser.open("about:blank")

    link = _link("shop", records=750, REMOTE_TO_LOCAL=1)
    link.copy_progress.text = "1 mirror topic: 25 % of 1,000 offsets copied."
    async with showing(GetStatus=status_of([link])) as web:
        await asyncio.to_thread(look, web.server.address)


async def test_ten_links_with_the_one_that_lacks_records_first(browser: Browser) -> None:
    links = [
        _link("a-busy", records=9000, REMOTE_TO_LOCAL=40),
        _link("b-reversed", LOCAL_TO_REMOTE=2),
        _link("c-both", REMOTE_TO_LOCAL=3, LOCAL_TO_REMOTE=1),
        _link("d-silent", "SILENT", REMOTE_TO_LOCAL=1),
        _link("e-lacking", "SILENT", 50, REMOTE_TO_LOCAL=1),
        _link("f-paused", "PAUSED", REMOTE_TO_LOCAL=7),
        _link("g-" + "long-name-" * 5, REMOTE_TO_LOCAL=1),
        *(_link(name, REMOTE_TO_LOCAL=12) for name in ("h-east", "i-west", "j-north")),
    ]

    def look(address: str) -> None:
        browser.open(address)
        browser.wait_for("50\nrecords not copied yet")
        assert _texts(browser, ".verdict h2") == ["The source of e-lacking does not respond"]
        assert _texts(browser, ".topology a")[:5] == ["e-lacking", "d-silent", "a-busy", "b-reversed", "c-both"]
        first = _texts(browser, ".topology li")[0]
        assert "SILENT" in first
        assert "50 records missing as of" in first
        arrows = browser.driver.find_elements(By.CSS_SELECTOR, ".topology [role=img]")
        assert [one.accessible_name for one in arrows[2:5]] == [
            "Copies 40 topics to this cluster",
            "Copies 2 topics to the remote cluster",
            "Copies 3 topics to this cluster and 1 topic to the remote cluster",
        ]
        browser.resize(PHONE)
        try:
            assert browser.evaluate("return document.documentElement.scrollWidth") <= PHONE[0]
        finally:
            browser.resize(DESKTOP)
        browser.open("about:blank")

    problems = [_silent("e-lacking"), _silent("d-silent")]  # The engine ranks problems, and the console the links.
    async with showing(GetStatus=status_of(links, problems, "production")) as web:
        await asyncio.to_thread(look, web.server.address)


async def test_partitions_have_the_state_of_their_topic_and_ages_grow(browser: Browser) -> None:
    """The responses never change, so only the page can keep the age true."""
    heard = _ago(57)
    topic = v1.MirrorTopic(
        name="orders",
        link="dr",
        state=v1.MIRROR_TOPIC_STATE_SOURCE_UNAVAILABLE,
        lag=v1.MirrorLag(as_of=heard, age_ms=57_000),
        partitions=[v1.MirrorPartition(state="COPYING", log_start_offset=-1, log_end_offset=-1, source_heard_at=heard)],
    )

    def look(address: str) -> None:
        browser.open(f"{address}/#/links/dr/topics/orders")
        browser.wait_for("The source of dr does not respond")
        browser.wait_for("Source ends at")
        assert _texts(browser, "tbody .state") == ["SOURCE UNAVAILABLE"]
        assert "unknown to unknown" not in browser.text
        # The page would correct its clock by the Date header of a response that is still in flight.
        browser.evaluate("Headers.prototype.get = () => null")
        browser.evaluate(
            "window.fetch = () => new Promise(() => {}); const real = Date.now; Date.now = () => real() + 570000"
        )
        browser.wait_for("0 records, 10 min ago")
        browser.open("about:blank")

    status = status_of([_link("dr", "SILENT", REMOTE_TO_LOCAL=1)], [_silent("dr")])
    async with showing(GetStatus=status, GetMirrorTopic=topic) as web:
        await asyncio.to_thread(look, web.server.address)
