"""Plain names, marks, settings and fields, with fixed responses of the engine."""

import asyncio

import pytest
from selenium.webdriver.common.by import By

from clusterlink_engine.api.convert_problems import add_advice
from clusterlink_proto import v1
from tests.console.responses import LINK, showing, status_of
from tests.support.browser import DESKTOP, PHONE, Browser

pytestmark = pytest.mark.nightly


async def test_the_page_of_a_link(browser: Browser) -> None:
    code = "BOOTSTRAP_TCP_CONNECTION_FAILED_ERROR"
    problem = v1.Problem(code="SOURCE_DOWN", kind="link", name="dr", link="dr", reason=f"{code}: a:1 refused.")
    add_advice(problem)
    error = v1.TaskError(code="AUTHORIZATION_ERROR", message="Run `kafka-acls.sh`.")
    link = v1.Link(
        name="dr",
        is_managed_by_terraform=True,
        remote_cluster=v1.RemoteCluster(bootstrap_servers=["a:1"]),
        config={"request.timeout.ms": "20000"},
        acl_sync=v1.AclSync(enable=True, filters=[v1.AclFilter(principal="User:app", operation="ANY")]),
        tasks=[v1.LinkTask(name="AclSync", state=v1.TASK_STATE_IN_ERROR, errors=[error])],
    )
    topics = [v1.MirrorTopic(name="orders", link="dr", state=v1.MIRROR_TOPIC_STATE_ACTIVE)]
    summary = v1.LinkSummary(lag=v1.MirrorLag(), records_per_second=1200, bytes_per_second=1_540_000)
    summary.MergeFrom(LINK)

    status = status_of([summary], [problem])
    status.engine.repository_url = "https://git.example/files/"

    def look(address: str) -> None:
        browser.open(f"{address}/#/links/dr")
        for tab, text in (
            ("Topics", f"No connection. a:1 refused. {code}"),
            ("Topics", "1,200 records/s, 1.5 MB/s"),
            ("Topics", "Managed by\nTerraform"),
            ("Tasks", "Copy ACLs AclSync"),
            ("Tasks", "Permission missing. Run kafka-acls.sh. AUTHORIZATION_ERROR"),
            ("Settings", "Copied ACLs\nprincipal User:app\n"),
            ("Settings", "request.timeout.ms\n20000"),
        ):
            browser.open_tab(tab)
            browser.wait_for(text)
        runbook = browser.driver.find_element(By.PARTIAL_LINK_TEXT, "runbooks/").get_attribute("href")
        assert runbook == "https://git.example/files/docs/operations/runbooks/source-is-down.md"
        buttons = browser.driver.find_elements(By.TAG_NAME, "button")
        colours = {one.text.split()[0]: one.value_of_css_property("color") for one in buttons if one.text}
        assert colours["Delete"] != colours["Check"] == colours["Pause"]
        browser.open("about:blank")

    async with showing(
        GetStatus=status,
        GetLink=link,
        GetLinkReadiness=v1.LinkReadiness(),
        ListMirrorTopics=v1.ListMirrorTopicsResponse(mirror_topics=topics),
    ) as web:
        await asyncio.to_thread(look, web.server.address)


async def test_searching_a_thousand_mirror_topics(browser: Browser) -> None:
    topics = [
        v1.MirrorTopic(
            name=f"shop-{n:04}", link="dr", state=v1.MIRROR_TOPIC_STATE_ACTIVE, is_managed_by_terraform=n == 999
        )
        for n in range(1000)
    ]

    def look(address: str) -> None:
        browser.open(f"{address}/#/topics")
        browser.wait_for("1,000 of 1,000 mirror topics")
        browser.driver.find_element(By.CSS_SELECTOR, "[type=search]").send_keys("SHOP-099")
        browser.wait_for("10 of 1,000 mirror topics")
        assert browser.text.count("Terraform") == 1
        browser.resize(PHONE)
        try:
            assert browser.evaluate("return document.documentElement.scrollWidth") <= PHONE[0]
        finally:
            browser.resize(DESKTOP)
        browser.open("about:blank")

    listed = v1.ListMirrorTopicsResponse(mirror_topics=topics)
    async with showing(GetStatus=status_of([LINK]), ListMirrorTopics=listed) as web:
        await asyncio.to_thread(look, web.server.address)
