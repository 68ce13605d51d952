"""Links and mirror topics that are created, changed and deleted with the forms of the console."""

import json
from collections.abc import Callable

import pytest
from selenium.webdriver.common.by import By

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.console.pictures import picture
from tests.support import produce, topics
from tests.support.browser import Browser
from tests.support.engine import EngineProcess
from tests.support.fake_registry import FakeRegistry
from tests.support.tunnel_proxy import TunnelProxy
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]


@pytest.mark.nightly
def test_the_life_of_a_link(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str, browser: Browser
) -> None:
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=3)
    engine = start_engine()

    def link() -> v1.Link:
        found: v1.Link = engine.links.GetLink(v1.GetLinkRequest(name="made-by-hand"), timeout=30)
        return found

    browser.open(engine.http_address)
    browser.click("Create a link …")
    browser.fill("Name of the link", "made-by-hand")
    browser.fill("Bootstrap servers of the remote cluster", "127.0.0.1:1")
    browser.click("Preview")
    browser.wait_for("problem")
    assert not browser.offers("Create the link")
    browser.fill("Bootstrap servers of the remote cluster", source_cluster.bootstrap_servers)
    browser.fill("Consumer groups whose offsets are copied", "billing*\n!billing-test\nregex:tax-[0-9]*")
    browser.click("Preview")
    browser.click("Create the link")
    browser.wait_for("Link made-by-hand")
    assert [
        (entry.name, entry.pattern_type, entry.filter_type) for entry in link().consumer_offset_sync.group_filters
    ] == [
        ("billing", "PREFIXED", "INCLUDE"),
        ("billing-test", "LITERAL", "EXCLUDE"),
        ("tax-[0-9]*", "REGEX", "INCLUDE"),
    ]

    browser.click("Change …")
    further = {
        "config": {"request.timeout.ms": "20000"},
        "acl_sync": {"interval_ms": 9000},
        "topic_config_sync": {"include": ["retention.ms"]},
    }
    browser.fill("Further settings (JSON)", json.dumps(further))
    browser.click("Preview")
    browser.wait_for("acl_sync")
    browser.click("Change the link")
    browser.wait_for("The link made-by-hand is changed.")
    assert dict(link().config) == {"request.timeout.ms": "20000"}
    assert link().acl_sync.interval_ms == 9000
    assert len(link().consumer_offset_sync.group_filters) == 3

    browser.click("Create mirror topics …")
    browser.fill("Source topics", "none")
    browser.click("Preview")
    browser.wait_for('"none"')
    browser.fill("Source topics", topic_name)
    browser.fill("Name on this cluster", "made-by-hand.copy")
    browser.click("Preview")
    browser.wait_for("The topic made-by-hand.copy is created")
    browser.fill("Name on this cluster", topic_name)
    browser.click("Preview")
    browser.wait_for("3 partitions")
    browser.click("Create the mirror topic")
    engine.wait_until_caught_up(topic_name, source_cluster)
    browser.click(topic_name)
    browser.click("Change settings …")
    browser.fill("Own settings of the topic", "segment.ms=7200000")
    browser.click("Preview")
    browser.click("Change the settings")
    browser.wait_for(f"The settings of {topic_name} are changed.")
    assert dict(engine.mirror(topic_name).config) == {"segment.ms": "7200000"}

    browser.click("Link made-by-hand")
    browser.click("Pause …")
    browser.click("Pause the link")
    browser.wait_for("LINK PAUSED")
    browser.click("Resume …")
    browser.click("Resume the link")
    browser.wait_for("ACTIVE")
    browser.click("Delete …")
    browser.wait_for("Stop or delete them first.")
    browser.click("Close")

    browser.click(topic_name)
    browser.click("Delete …")
    browser.click("Delete 1 mirror topic")
    browser.wait_for("No mirror topics.")
    browser.click("Delete …")
    browser.click("Delete the link")
    browser.wait_for("There is no link yet.")
    browser.errors()  # The browser reports the calls that the engine has refused.


@pytest.mark.nightly
def test_picking_topics_acl_fields_and_events(
    source_cluster: KafkaCluster, start_engine: StartEngine, browser: Browser
) -> None:
    source, names = source_cluster.bootstrap_servers, ["web.carts", "web.clicks", "web.searches", "web.sessions"]
    topics.create_many(source, [*names, "warehouse.stock"], partitions=2)
    engine = start_engine(settings={"local_cluster": {"name": "standby"}})
    engine.run("link", "check", "planned", "--remote-bootstrap-server", source)
    engine.run("link", "create", "from-primary", "--remote-bootstrap-server", source)
    assert (
        "Nothing was created"
        in engine.run("mirror", "create", *names[:2], "typo", "--link", "from-primary", code=1).stderr
    )
    engine.run("mirror", "create", names[0], "warehouse.stock", "--link", "from-primary")
    assert 'Did you mean "web.carts"?' in engine.run("mirror", "describe", "web.crts", code=1).stderr

    browser.open(f"{engine.http_address}/#/links/from-primary")
    browser.wait_for("warehouse.stock")
    browser.click("Create mirror topics …")
    browser.fill("Source topics", "WEB.")
    browser.click("Select all 3")
    browser.click("Preview")
    browser.wait_for("web.sessions, 2 partitions")
    picture(browser, "picker", has_phone=False)
    browser.click("Create 3 mirror topics")
    browser.wait_for("3 topics are being copied.")
    assert {engine.mirror(name).link for name in names} == {"from-primary"}

    def has_bytes() -> bool:
        produce.write(source, names[1], [produce.Record(b"k", b"v")])
        link = engine.status().links[0]
        return link.bytes_per_second > 60 * link.records_per_second > 0  # Each record has a batch header of 61 bytes.

    wait_until(has_bytes, "the throughput in bytes")

    browser.click("Change …")
    browser.driver.find_element(By.ID, "field-acls").send_keys(" ")
    browser.fill("Resource type", "TOPIC")
    browser.fill("Principal", "User:app")
    browser.click("Add a filter")
    browser.driver.find_element(By.ID, "field-acl-1-resource_type").send_keys("GROUP")
    browser.fill("Interval of the ACL sync (ms)", "9 s")
    browser.click("Preview")
    browser.wait_for('"9 s" is not an interval')
    browser.fill("Interval of the ACL sync (ms)", "9000")
    browser.click("Preview")
    browser.click("Change the link")
    browser.wait_for("The link from-primary is changed.")
    browser.open_tab("Settings")
    browser.wait_for("resource type GROUP; resource type TOPIC, principal User:app (every 9 s)")
    browser.wait_for('The task "Copy ACLs" (AclSync) of the link from-primary has errors')

    browser.click("Mirror topics")
    browser.wait_for("5 of 5 mirror topics")
    browser.wait_until_gone("is changed.")
    picture(browser, "topics", has_phone=False)

    browser.click("Events")
    browser.wait_for("Created the link. By 127.0.0.1 (command line).")
    browser.wait_for("acl_sync. By 127.0.0.1 (console).")
    assert "planned" not in browser.text
    browser.click("Show connection tests and dry runs")
    browser.wait_for("planned")
    assert not browser.offers("planned")
    assert "planned" not in engine.run("events").stdout
    assert "(command line): Tested the connection" in engine.run("events", "--checks").stdout
    assert "planned" in engine.run("events", "-o", "json").stdout


@pytest.mark.nightly
def test_a_proxy_a_role_and_a_keytab(source_cluster: KafkaCluster, start_engine: StartEngine, browser: Browser) -> None:
    engine, port = start_engine(), source_cluster.nodes[0].port
    with TunnelProxy({("127.0.0.1", port): port}, "tunnel", "word") as proxy:
        browser.open(engine.http_address)
        browser.click("Create a link …")
        browser.fill("Name of the link", "proxied")
        browser.fill("Bootstrap servers of the remote cluster", source_cluster.bootstrap_servers)
        browser.fill("Proxy", proxy.url("http"))
        browser.fill("Login for the proxy", "tunnel")
        browser.fill("Password for the proxy", "word")
        browser.click("Preview")
        browser.click("Create the link")
        browser.wait_for("Link proxied")
        assert proxy.asked

        browser.click("Change …")
        browser.fill("Security protocol", "SASL_SSL")
        browser.fill("Mechanism", "AWS_MSK_IAM")
        browser.fill("AWS region", "eu-central-1")
        browser.fill("AWS role (ARN)", "arn:aws:iam::111122223333:role/mirror")
        browser.click("Preview")
        browser.wait_for("limits.aws_role_arns")
        browser.fill("Mechanism", "GSSAPI")
        browser.fill("User name", "mirror")
        browser.fill("Keytab (base64)", "BQI=")
        browser.click("Preview")
        browser.wait_for("The engine accepts the change.")
    browser.errors()  # The browser reports the calls that the engine has refused.


@pytest.mark.nightly
def test_a_schema_sync_is_added_changed_and_removed(source_cluster, start_engine, browser):
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)

    def change(values):
        browser.click("Change …")
        for label, value in values.items():
            browser.fill(label, value)
        browser.click("Preview")
        browser.click("Change the link")
        browser.wait_for("The link link is changed.")
        return engine.links.GetLink(v1.GetLinkRequest(name="link"), timeout=30)

    with FakeRegistry("me:s3cret") as east, FakeRegistry() as west:
        browser.open(engine.http_address)
        browser.click("link")
        urls = {"URL of the remote schema registry": east.url, "URL of the local schema registry": west.url}
        change(urls | {"Login of the remote schema registry": "me", "Password of the remote schema registry": "s3cret"})
        browser.click("Settings")
        browser.wait_for(f"all subjects, from {east.url} to {west.url}")
        (only,) = change({"Subjects whose schemas are copied": "orders*"}).schema_sync.subject_filters
        browser.wait_for(f"orders*, from {east.url}")
        number = east.schemas.register("orders-value", {"schema": '"string"'})["id"]
        wait_until(lambda: west.schemas.by_id(number), "the schema, with the stored password")
        assert only.pattern_type == "PREFIXED"
        change(dict.fromkeys(urls, " "))  # The driver reports no input for an empty text.
        wait_until(lambda: west.schemas.mode_of("") == "READWRITE", "the unlock")
