"""Undo, repair, trim and adoption in the console."""

import pytest
from selenium.webdriver.common.by import By

from tests.support import produce
from tests.support.cutover import RECORDS, linked, wait_for_state
from tests.support.ranges import assert_differ_as_stored


@pytest.mark.nightly
def test_a_topic_continues_in_each_use(source_cluster, destination_cluster, start_engine, topic_name, browser):
    old, new, name = source_cluster, destination_cluster, topic_name
    engine = linked(old, start_engine(), name, [name])
    topic_id, page = engine.mirror(name).topic_id, f"{engine.http_address}/#/links/link"

    def write(cluster, count):
        produce.write(cluster.bootstrap_servers, name, produce.random_bytes(count, 100, 1, count))

    engine.run("failover", "link", "--yes")
    write(new, 3)
    browser.open(f"{page}/topics/{name}")
    browser.click("Undo the failover …")
    browser.wait_for("3 records will be set aside")
    browser.wait_for("It is deleted on the local cluster and copied again")
    browser.driver.find_element(By.XPATH, "//label[starts-with(normalize-space(), 'Keep records')]").click()
    browser.wait_for("Then 3 offsets differ between the clusters")
    browser.click("Undo the failover of 1 mirror topic")
    write(old, 10)
    assert assert_differ_as_stored(engine, old, new, name) == [(0, RECORDS, RECORDS + 3)]

    write(new, 1)
    wait_for_state(engine, [name], "FAILED")
    browser.click("Repair …")
    browser.wait_for("It is deleted on the local cluster and copied again")
    browser.driver.find_element(By.XPATH, "//label[starts-with(normalize-space(), 'Keep records')]").click()
    browser.wait_for("differs between the clusters")
    browser.click("Repair 1 mirror topic")
    write(old, 11)
    assert len(assert_differ_as_stored(engine, old, new, name)) == 2

    browser.click("Trim …")
    browser.wait_for(f"The mirror loses all records of {name}-0 below offset {RECORDS + 11}")
    browser.click("Trim 1 mirror topic")
    wait_for_state(engine, [name], "ACTIVE")
    assert assert_differ_as_stored(engine, old, new, name) == []

    browser.driver.get("about:blank")
    engine.close()
    engine = start_engine()
    engine.create_link("link", old.bootstrap_servers)
    engine.run("link", "update", "link", "--include-topics", name)
    browser.open(f"{engine.http_address}/#/links/link")
    browser.click("Adopt topics …")
    browser.click("Adopt 1 mirror topic")
    browser.wait_for("ACTIVE")
    assert (assert_differ_as_stored(engine, old, new, name), engine.mirror(name).topic_id) == ([], topic_id)
