"""Promote, failover and failback in the console, with what they mean for applications."""

import json
from collections.abc import Callable

import pytest
from selenium.webdriver.common.by import By

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import aging, groups, produce, set_aside, topics
from tests.support.browser import Browser
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

_RECORDS = 40


def _mirror(engine: EngineProcess, source: KafkaCluster, names: list[str], group: str = "none") -> None:
    """Create the link "dr" with mirror topics that have all records, and end at `_RECORDS`."""
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[v1.Filter(name=group)])
    engine.create_link("dr", source.bootstrap_servers, consumer_offset_sync=sync)
    for name in names:
        topics.create(source.bootstrap_servers, name)
        engine.create_mirror("dr", name)
        produce.write(source.bootstrap_servers, name, produce.varied(_RECORDS - aging.LOG_END))
        engine.wait_until_caught_up(name, source)


def _tick(browser: Browser, label: str) -> None:
    browser.driver.find_element(By.XPATH, f"//label[starts-with(normalize-space(), '{label}')]").click()


@pytest.mark.nightly
def test_a_promote_names_the_groups_and_blocks_the_producers(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str, browser: Browser
) -> None:
    engine, group = start_engine(), f"{topic_name}-group"
    _mirror(engine, source_cluster, [topic_name], group)
    groups.commit(source_cluster.bootstrap_servers, group, topic_name, {0: 25})
    with groups.member(source_cluster.bootstrap_servers, group, topic_name):
        browser.open(f"{engine.http_address}/#/links/dr/topics/{topic_name}")
        browser.click("Promote …")
        browser.wait_for(f"{group} has 15 records left; the operation waits for it")
        browser.wait_for("The last write to the source was")
        _tick(browser, "Block the producers")
        browser.click("More options")
        browser.fill("Wait until the source is quiet for", "soon")
        browser.wait_for('a duration like 500ms, 30s, 1h30m or 7d, but found "soon"')
        assert not browser.offers("Promote 1 mirror topic")
        browser.fill("Wait until the source is quiet for", "500ms")
        _tick(browser, "Do not wait for consumer groups")
        browser.wait_for("it is not waited for")
        browser.click("Promote 1 mirror topic")
        browser.click("Unblock producers …")
    wanted = v1.StopOptions(quiet_for_ms=500, block_producers=True, ignore_groups=True)
    assert engine.mirror(topic_name).stop_options == wanted
    browser.wait_for("Producers of the source\nblocked")
    browser.click("Unblock the producers of 1 mirror topic")
    browser.wait_until_gone("Producers of the source\nblocked")
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(1))


@pytest.mark.nightly
def test_a_failover_and_a_failback_that_sets_records_aside(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    browser: Browser,
) -> None:
    engine, group, source = start_engine(), f"{topic_name}-group", source_cluster.bootstrap_servers
    names = [f"{topic_name}-a", f"{topic_name}-b"]
    _mirror(engine, source_cluster, names, group)
    groups.commit(source, group, names[0], {0: 25})
    wait_until(
        lambda: groups.committed(destination_cluster.bootstrap_servers, group, names[0], 1) == {0: 25}, "the group"
    )
    # A group without members at the source repeats nothing.
    with groups.member(source, group, names[0]):
        browser.open(f"{engine.http_address}/#/links/dr")
        browser.open_tab("Consumer groups")
        browser.wait_for(" s old")
        browser.evaluate("window.scrollTo(0, 9999)")
        browser.click("Fail over all …")
        browser.wait_for(f"{group} has offsets that are")
        browser.wait_for("and repeats what it has read since")
    browser.wait_for("A failback needs clusterlink link update dr --mode BIDIRECTIONAL")
    # The engine reports these only while an output or a coordinator is stuck, so they are put into its responses.
    unknown = {"code": "GROUPS_UNKNOWN", "text": "Not all consumer groups are known: no coordinator"}
    added = json.dumps(unknown)
    browser.evaluate(
        "const send = window.fetch; window.fetch = async (...call) => { const found = await send(...call); "
        """const text = (await found.text()).replaceAll('"may_skip_records":false', '"may_skip_records":true')"""
        f""".replace('"applications":[', '"applications":[{added},'); return new Response(text, found); }}"""
    )
    browser.wait_for("Not all consumer groups are known: no coordinator")
    browser.wait_for(" s old may skip records")
    browser.click("Fail over 2 mirror topics")
    wait_until(lambda: {engine.state(name) for name in names} == {"STOPPED"}, "the failover")
    browser.open(f"{engine.http_address}/#/links/dr")
    browser.wait_for("STOPPED")
    assert not browser.offers("Restore all …")
    browser.click("Allow failback …")
    browser.click("Change the mode")

    produce.write(source, names[0], produce.random_bytes(2500))
    produce.write(source, names[1], produce.varied(3))
    browser.click("Restore all …")
    browser.click("Preview")
    browser.wait_for("2,503 records will be set aside")
    browser.click("2 partitions")
    produce.write(source, names[1], produce.varied(1))
    browser.wait_for("2,504 records will be set aside")
    wait_until(lambda: browser.offers("Restore 2 mirror topics"), "the producer to count as stopped")
    browser.click("Restore 2 mirror topics")
    browser.wait_for("2 mirror topics are being restored.")
    wait_until(lambda: {engine.state(name) for name in names} == {"ACTIVE"}, "the restore")
    assert [len(set_aside.aside(engine, destination_cluster, name)) for name in names] == [2500, 4]

    browser.open(f"{engine.http_address}/#/links/dr")
    browser.wait_for(names[1])
    browser.driver.find_element(By.CSS_SELECTOR, "thead input[type=checkbox]").click()
    browser.click("Reverse …")
    _tick(browser, "The remote topic")
    _tick(browser, "Change all topics at one moment")
    browser.click("More options")
    _tick(browser, "Go on if the engine cannot see open transactions")
    browser.wait_for("last write to the source")
    browser.wait_for("One that still writes gets a final error, and loses that record")
    assert "nothing is lost" not in browser.text
    browser.click("Reverse 2 mirror topics")
    browser.wait_for("2 mirror topics are being reversed.")
    wait_until(
        lambda: {engine.mirror(name).direction for name in names} == {v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL},
        "the reverse",
    )


@pytest.mark.nightly
def test_an_operator_restores_but_cannot_download(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str, browser: Browser
) -> None:
    tokens = [{"name": role, "role": role, "sha256": hash_of(f"{role}-token")} for role in ("operator", "admin")]
    engine = start_engine(settings={"api": {"tokens": tokens}}, token="admin-token")  # noqa: S106 - only for this engine
    topics.create(source_cluster.bootstrap_servers, topic_name)
    engine.create_link("dr", source_cluster.bootstrap_servers, mode=v1.LINK_MODE_BIDIRECTIONAL)
    engine.create_mirror("dr", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    browser.open(f"{engine.http_address}/#/links/dr/topics/{topic_name}")
    browser.wait_for("Sign in")
    browser.driver.find_element(By.ID, "token").send_keys("operator-token\n")
    browser.click("Fail over …")
    browser.wait_for("checks passed")
    browser.click(browser.driver.find_element(By.XPATH, "//dialog//summary[contains(., 'checks passed')]").text)
    browser.wait_for("The link is BIDIRECTIONAL, and no permission is known to be missing.")
    browser.click("Fail over 1 mirror topic")
    browser.click("Truncate and restore …")
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(3))
    browser.click("Preview")
    browser.wait_for("3 records will be set aside")
    browser.click("Restore 1 mirror topic")
    browser.wait_for("1 mirror topic is being restored.")
    browser.click("Overview")
    browser.wait_for("Former source")
    assert not browser.offers("Download …")
    browser.errors()  # The browser reports the calls before the sign-in.


@pytest.mark.nightly
def test_a_command_without_effect_says_so_and_a_link_detaches_its_automatic_mirror_topics(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    browser: Browser,
) -> None:
    engine = start_engine()
    topics.create(source_cluster.bootstrap_servers, topic_name)
    automatic = v1.AutoCreateMirrorTopics(enable=True, filters=[v1.Filter(name=topic_name)])
    engine.create_link("dr", source_cluster.bootstrap_servers, auto_create_mirror_topics=automatic)
    engine.wait_until_caught_up(topic_name, source_cluster)
    browser.open(f"{engine.http_address}/#/links/dr/topics/{topic_name}")
    browser.click("Pause …")
    browser.wait_for("Pause 1 mirror topic")
    engine.pause(topic_name)
    browser.wait_for(f"{topic_name}: it was paused already.")
    assert not browser.offers("Pause 1 mirror topic")
    browser.click("Close")

    browser.open(f"{engine.http_address}/#/links/dr")
    browser.click("Delete …")
    browser.wait_for("retention.ms=-1")
    browser.click("Detach 1 mirror topic and delete the link")
    browser.wait_for("There is no link yet.")
    assert topics.exists(destination_cluster.bootstrap_servers, topic_name)
    browser.errors()  # The browser reports the calls for the link that was deleted.


@pytest.mark.nightly
def test_a_failback_takes_one_button(source_cluster, destination_cluster, start_engine, topic_name, browser):
    engine, source = start_engine(), source_cluster.bootstrap_servers
    _mirror(engine, source_cluster, [topic_name], f"{topic_name}-group")
    engine.run("failover", "dr", "--yes")
    produce.write(source, topic_name, produce.varied(3))
    browser.open(engine.http_address)
    browser.click("Fail back …")
    browser.wait_for("has 3 records that only the remote cluster has")
    browser.click("Fail back")
    browser.wait_for("Now: ")
    browser.click("Stop watching")

    browser.click("Fail back …")
    wait_until(lambda: browser.offers("Fail back"), "the preview")
    browser.click("Fail back")
    wait_until(lambda: "has failed back" in browser.text, "the failback")
    assert len(set_aside.aside(engine, destination_cluster, topic_name)) == 3
    assert engine.mirror(topic_name).direction == v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL
