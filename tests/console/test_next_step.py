"""On a laptop, the console shows the numbers of `clusterlink status` and the next step without scrolling."""

import pytest

from clusterlink_proto import v1
from tests.support import produce
from tests.support.cutover import linked, wait_for_state

pytestmark = pytest.mark.nightly

_LAPTOP = (1366, 768)
_STEP_BOTTOM = "return document.querySelector('.next-steps .step').getBoundingClientRect().bottom + scrollY"


def _shows(browser, engine, button, code):
    """Check the overview and the page of the link, and stay on the latter."""
    for page in ("", "/#/links/link"):
        browser.open(engine.http_address + page)
        browser.wait_for(f"{button} …")
        assert browser.evaluate(_STEP_BOTTOM) <= _LAPTOP[1], browser.text
    return " ".join(engine.run("status", code=code).stdout.split())


def test_a_drill_and_a_disaster(source_cluster, destination_cluster, start_engine, topic_name, browser):
    names = [f"{topic_name}-{number}" for number in range(3)]
    engine = linked(source_cluster, start_engine(), topic_name, names, mode=v1.LINK_MODE_BIDIRECTIONAL)
    browser.resize(_LAPTOP)
    browser.open(f"{engine.http_address}/#/links/link")
    browser.click("Fail over all …")
    browser.wait_for("This is only a drill")
    browser.evaluate(
        "[...document.querySelectorAll('label')].find((one) => /only a drill/.test(one.innerText)).click()"
    )
    browser.click("Start the drill")
    wait_for_state(engine, names, "STOPPED")
    produce.write(destination_cluster.bootstrap_servers, names[0], produce.varied(7))
    browser.wait_for("7 records of")
    assert "link: DRILL since" in _shows(browser, engine, "End the drill", code=1)
    browser.click("End the drill …")
    browser.click("Undo the failover of 3 mirror topics")
    wait_for_state(engine, names, "ACTIVE")

    for name in names:
        engine.wait_until_caught_up(name, source_cluster)
        engine.pause(name)
        produce.write(source_cluster.bootstrap_servers, name, produce.varied(11))
    engine.run("failover", "link", "--yes")
    browser.wait_for("Set aside\n33 records of 3 topics")
    assert "Set aside 33 records of 3 topics" in _shows(browser, engine, "Fail back", code=1)
    engine.run("failback", "link", "--yes")
    browser.wait_for("33 records are set aside.")
    assert "33 records are set aside." in _shows(browser, engine, "Replay", code=1)
    browser.click("Replay …")
    browser.click("Replay the records")
    browser.wait_for("Replayed: 33 records of 3 topics.")
    browser.wait_until_gone("are set aside.")
    assert not browser.errors()
