"""With many mirror topics, some of them failed, the console shows one card for each cause, and a dead source first."""

import pytest
from selenium.webdriver.common.by import By

from tests.support import topics
from tests.support.clusters import DESTINATION
from tests.support.cutover import add_records, wait_for_state
from tests.support.waiting import wait_until


@pytest.mark.nightly
def test_a_dead_source_comes_before_two_failed_topics_of_200(start_cluster, start_engine, browser):
    source, destination = start_cluster(), start_cluster(past=DESTINATION)
    topics.create_many(source.bootstrap_servers, [f"shop.t{number}" for number in range(200)])
    engine = start_engine(destination.bootstrap_servers)
    engine.run(
        *("link", "create", "shop", "--remote-bootstrap-server", source.bootstrap_servers),
        *("--include-topics", "shop.*", "--config", "cluster.link.retry.timeout.ms=45000"),
    )
    browser.open(engine.http_address)
    browser.wait_for("200 ACTIVE")
    add_records(destination, "shop.t190", 500)
    topics.delete(source.bootstrap_servers, "shop.t191")

    def has_failed():
        causes = engine.status().causes
        if len(causes) > 2:
            pytest.fail(f"Two causes make more cards: {[(cause.code, cause.reason) for cause in causes]}")
        return engine.state("shop.t191") == "FAILED"

    wait_for_state(engine, ["shop.t190"], "FAILED")
    add_records(source, "shop.t190", 300)
    wait_until(has_failed, "the deleted source to be confirmed", pause=1)
    browser.wait_for("Not ready for a failover")
    assert "not copied yet" not in browser.text

    source.nodes[0].kill()
    browser.wait_for("The source of shop does not respond")
    verdict = browser.driver.find_element(By.CLASS_NAME, "verdict").text
    assert verdict.startswith("The source of shop does not respond")
    assert "300 records of 2 failed mirror topics" in verdict
    cards = [card.text for card in browser.driver.find_elements(By.CLASS_NAME, "problem")]
    assert len(cards) == 2
    assert "rebuild" not in cards[0].lower()
    lag = engine.status().links[0].lag
    assert lag.as_of.seconds - lag.failed_as_of.seconds > 30
