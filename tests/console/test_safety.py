"""What the console does not allow: changes by viewers, and names that act as HTML."""

from collections.abc import Callable

import pytest
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import groups, produce, topics
from tests.support.browser import Browser
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

_HTML = "<img src=x onerror=document.title='hostile'><script>document.title='hostile'</script>"
_REVERSED = "<img\u202egnp"


@pytest.mark.nightly
def test_a_viewer_sees_everything_and_changes_nothing(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str, browser: Browser
) -> None:
    tokens = [{"name": f"the-{role}", "role": role, "sha256": hash_of(f"{role}-token")} for role in ("viewer", "admin")]
    engine = start_engine(settings={"api": {"tokens": tokens}}, token="admin-token")  # noqa: S106 - only for this engine
    topics.create(source_cluster.bootstrap_servers, topic_name)
    engine.create_link("from-primary", source_cluster.bootstrap_servers)
    engine.create_mirror("from-primary", topic_name)

    def sign_in(token: str) -> None:
        browser.wait_for("Sign in")
        browser.driver.find_element(By.ID, "token").send_keys(token, Keys.ENTER)

    browser.open(f"{engine.http_address}/#/links/from-primary/topics/{topic_name}")
    sign_in("wrong")
    browser.wait_for("The engine does not know this token")
    sign_in("viewer-token")
    browser.wait_for("You have the role viewer, so you can see everything and change nothing.")
    browser.wait_for("ACTIVE")
    assert not any(browser.offers(name) for name in ("Pause …", "Fail over …", "Delete …"))
    assert browser.evaluate("return [localStorage.length, document.cookie]") == [0, ""]

    browser.click("Sign out")
    sign_in("admin-token")
    browser.click("Pause …")
    browser.click("Pause 1 mirror topic")
    browser.wait_for("PAUSED")
    browser.click("Sign out")
    browser.wait_for("Sign in")
    assert browser.evaluate("return sessionStorage.length") == 0
    browser.errors()  # The browser reports the refused calls.


@pytest.mark.nightly
def test_names_with_html_do_no_harm(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str, browser: Browser
) -> None:
    engine = start_engine()
    topics.create(source_cluster.bootstrap_servers, topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(10))
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[v1.Filter(name="*")])
    engine.create_link("from-primary", source_cluster.bootstrap_servers, consumer_offset_sync=sync)
    engine.create_mirror("from-primary", topic_name)
    groups.commit(source_cluster.bootstrap_servers, _HTML, topic_name, {0: 5})
    groups.commit(source_cluster.bootstrap_servers, _REVERSED, topic_name, {0: 5})
    try:
        browser.open(f"{engine.http_address}/#/links/from-primary/topics/{topic_name}?groups.filter=%3Cimg")
        browser.wait_for(_HTML)
        browser.wait_for("<img\\u202egnp")
        assert "\u202e" not in browser.text
        assert browser.driver.title == f"{topic_name} · clusterlink"
        assert browser.driver.find_elements(By.CSS_SELECTOR, "img, #page script") == []
    finally:
        groups.delete(source_cluster.bootstrap_servers, _HTML)
        groups.delete(source_cluster.bootstrap_servers, _REVERSED)
    browser.open(f"{engine.http_address}/#/links/%3Cb%3Enone%3C%2Fb%3E")
    browser.wait_for('There is no link "<b>none</b>".')
    browser.errors()  # The browser reports the call for a link that does not exist.


@pytest.mark.nightly
def test_only_mirror_topics_that_were_previewed_are_changed(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str, browser: Browser
) -> None:
    """Another one can be created after the user has read the preview."""
    engine = start_engine()
    names = [f"{topic_name}-{number}" for number in range(3)]
    for name in names:
        topics.create(source_cluster.bootstrap_servers, name)
    engine.create_link("from-primary", source_cluster.bootstrap_servers)
    for name in names[:2]:
        engine.create_mirror("from-primary", name)
    for name in names[:2]:
        engine.wait_until_caught_up(name, source_cluster)
    browser.open(f"{engine.http_address}/#/links/from-primary")
    browser.click("Fail over all …")
    browser.wait_for("Fail over 2 mirror topics")
    browser.wait_for("consumers will not continue where they stopped")
    # The next previews do not arrive, as if the user had been faster.
    browser.evaluate(
        "const send = window.fetch; window.fetch = (address, options) => "
        "options.body.includes('\"validate_only\":true') ? new Promise(() => { window.waits = true; }) "
        ": send(address, options)"
    )
    wait_until(lambda: browser.evaluate("return window.waits"), "the next preview to be asked for")
    engine.create_mirror("from-primary", names[2])
    browser.click("Fail over 2 mirror topics")
    browser.wait_for("2 mirror topics are being failed over.")
    wait_until(lambda: [engine.state(name) for name in names] == ["STOPPED", "STOPPED", "ACTIVE"], "the failover")
