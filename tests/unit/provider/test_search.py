"""Search, generated configuration and import, with the calls that Terraform 1.14 and newer send."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from clusterlink_proto import v1
from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import SetValue
from clusterlink_provider.resources.provider import ClusterlinkProvider
from tests.support.fake_engine import FakeEngine
from tests.support.fake_links import fill_link
from tests.support.provider_calls import ProviderCalls
from tests.support.terraform_core import Object, Plan, Stored, TerraformCore

_PROVIDER = ProviderCalls(ClusterlinkProvider({}))
# The engine keeps the secrets and never returns them.
_SASL = v1.Sasl(mechanism="PLAIN", username="u")
_OAUTH = v1.OAuth(token_endpoint_url="https://t/", client_id="c")  # noqa: S106 - not a secret


@pytest.fixture(scope="module")
def running() -> Iterator[FakeEngine]:
    engine = FakeEngine().start()
    yield engine
    engine.stop()


@pytest.fixture
def engine(running: FakeEngine) -> FakeEngine:
    for left in (running.links, running.topics, running.calls):
        left.clear()
    return running


def add_link(engine: FakeEngine, name: str, **settings: Any) -> v1.Link:
    link = v1.Link(name=name, link_id=f"id-of-{name}", **settings)
    link.remote_cluster.bootstrap_servers.append("broker-1:9092")
    link.remote_cluster.cluster_id = "remote-cluster"
    fill_link(link)
    engine.links[name] = link
    return link


def add_topic(engine: FakeEngine, name: str, **values: Any) -> v1.MirrorTopic:
    values = {"state": v1.MIRROR_TOPIC_STATE_ACTIVE, "link": "a", **values}
    topic = v1.MirrorTopic(name=name, source_topic=name, partition_count=1, replication_factor=3, **values)
    topic.direction = v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL
    engine.topics[name] = topic
    return topic


def configured(config: Object) -> Object:
    """Return what Terraform writes into a generated configuration."""
    parts = {name: configured(value) if isinstance(value, dict) else value for name, value in config.items()}
    return {name: value for name, value in parts.items() if value is not None}


def plan(engine: FakeEngine, type_name: str, change: Callable[[Object], Object] = lambda config: config) -> Plan:
    """Import the only object with its generated configuration, and plan. `change` edits the configuration."""
    core = TerraformCore(_PROVIDER, type_name, engine.endpoint)
    ((found, generated),) = core.search()
    config = change(generated)
    assert core.validate(config) == []
    return core.plan_change(found, config)


def find(engine: FakeEngine, **filters: Any) -> list[str]:
    """Return the names that a search for mirror topics displays, or the title of its message."""
    TerraformCore(_PROVIDER, "clusterlink_mirror_topic", engine.endpoint).begin_walk()
    schema = ClusterlinkProvider({}).list_resources["clusterlink_mirror_topic"].schema
    config = pb.DynamicValue(msgpack=cty.encode(schema.type, dict.fromkeys(schema.attributes) | filters))
    request = {"type_name": "clusterlink_mirror_topic", "config": config}
    if mistakes := _PROVIDER.call("ValidateListResourceConfig", **request).diagnostics:
        return [item.summary for item in mistakes]
    events = _PROVIDER.stream("ListResource", **request, limit=100)
    return [event.display_name or event.diagnostic[0].summary for event in events]


SECURITY: dict[str, tuple[dict[str, Any], Object]] = {
    "PLAINTEXT": ({}, {}),
    "SASL_SSL": ({"sasl": _SASL}, {"sasl": {"mechanism": "PLAIN", "username": "u"}}),
    "SASL_PLAINTEXT": (
        {"sasl": v1.Sasl(mechanism="OAUTHBEARER", oauth=_OAUTH)},
        {"sasl": {"mechanism": "OAUTHBEARER", "oauth": {"token_endpoint_url": "https://t/", "client_id": "c"}}},
    ),
    "SSL": ({"tls": v1.Tls(certificate_pem="c")}, {"tls": {"certificate_pem": "c"}}),
}


@pytest.mark.parametrize("protocol", SECURITY)
def test_links_are_imported_without_their_secrets(engine: FakeEngine, protocol: str) -> None:
    given, written = SECURITY[protocol]
    add_link(engine, "a", remote_cluster=v1.RemoteCluster(security_protocol=protocol, **given))
    ((_, config),) = TerraformCore(_PROVIDER, "clusterlink_link", engine.endpoint).search()
    remote: Object = {"bootstrap_servers": SetValue(["broker-1:9092"]), **written}
    if protocol != "PLAINTEXT":
        remote["security_protocol"] = protocol
    assert configured(config) == {"name": "a", "remote_cluster": remote}
    assert plan(engine, "clusterlink_link").action == "no-op"


def test_own_list_of_synced_settings_is_written_and_the_default_list_is_not(engine: FakeEngine) -> None:
    """A written default list would miss the additions of later versions."""
    link = add_link(engine, "a", topic_config_sync=v1.TopicConfigSync(include=["retention.ms"]))
    ((_, config),) = TerraformCore(_PROVIDER, "clusterlink_link", engine.endpoint).search()
    assert configured(config)["topic_config_sync"] == {"include": SetValue(["retention.ms"])}
    assert plan(engine, "clusterlink_link").action == "no-op"
    assert plan(engine, "clusterlink_link", lambda config: config | {"topic_config_sync": None}).action == "update"
    link.topic_config_sync.include_is_default = True
    ((_, config),) = TerraformCore(_PROVIDER, "clusterlink_link", engine.endpoint).search()
    assert "topic_config_sync" not in configured(config)


STATES: dict[str, dict[str, Any]] = {
    "ACTIVE": {},
    "PAUSED": {"state": v1.MIRROR_TOPIC_STATE_PAUSED, "paused": True},
    "FAILED": {"state": v1.MIRROR_TOPIC_STATE_FAILED, "error": "FOREIGN_WRITE"},
    "PROMOTED": {"state": v1.MIRROR_TOPIC_STATE_STOPPED, "stop": v1.MIRROR_TOPIC_STOP_PROMOTE},
    "FAILED_OVER": {"state": v1.MIRROR_TOPIC_STATE_STOPPED, "stop": v1.MIRROR_TOPIC_STOP_FAILOVER},
}


@pytest.mark.parametrize("status", STATES)
def test_mirror_topics_in_every_status_are_imported_as_they_are(engine: FakeEngine, status: str) -> None:
    add_link(engine, "a")
    add_topic(engine, "orders", config={"segment.bytes": "1048576"}, **STATES[status])
    ((_, config),) = TerraformCore(_PROVIDER, "clusterlink_mirror_topic", engine.endpoint).search()
    written = configured(config)
    assert written.pop("status", "ACTIVE") == status
    if status not in ("PROMOTED", "FAILED_OVER"):  # the settings of a normal topic belong to its user
        assert written.pop("config") == {"segment.bytes": "1048576"}
    assert written == {"link": "a", "source_topic": "orders"}
    planned = plan(engine, "clusterlink_mirror_topic")
    assert planned.action == "no-op"
    assert [item.summary for item in planned.diagnostics] == ["Mirror topic has failed"] * (status == "FAILED")


@pytest.mark.parametrize(
    ("prefix", "name", "written"),
    [("", "old.orders", "old.orders"), ("old.", "old.orders", None), ("old.", "orders", "orders")],
)
def test_a_name_is_written_unless_it_is_the_default(
    engine: FakeEngine, prefix: str, name: str, written: str | None
) -> None:
    add_link(engine, "a", topic_prefix=prefix)
    add_topic(engine, name).source_topic = "orders"
    ((_, generated),) = TerraformCore(_PROVIDER, "clusterlink_mirror_topic", engine.endpoint).search()
    assert generated["name"] == written
    assert plan(engine, "clusterlink_mirror_topic").action == "no-op"


def test_accepted_failure(engine: FakeEngine) -> None:
    """Other changes are applied, and nothing changes after the mirror topic has recovered."""
    add_link(engine, "a")
    topic = add_topic(engine, "orders", **STATES["FAILED"])
    core = TerraformCore(_PROVIDER, "clusterlink_mirror_topic", engine.endpoint)
    ((found, config),) = core.search()
    config |= {"on_destroy": "DELETE_TOPIC"}
    stored, messages = core.apply(core.plan_change(found, config), config)
    assert messages == []
    assert stored.value is not None
    assert (stored.value["status"], stored.value["on_destroy"]) == ("FAILED", "DELETE_TOPIC")
    topic.state, topic.error = v1.MIRROR_TOPIC_STATE_ACTIVE, ""
    planned = core.plan(stored, config)
    assert planned.action == "no-op"
    assert [item.summary for item in planned.diagnostics] == ["Mirror topic has not failed"]
    changed = config | {"on_destroy": None}
    stored, messages = core.apply(core.plan(stored, changed), changed)
    assert messages == []
    assert stored.value is not None
    assert (stored.value["status"], stored.value["on_destroy"]) == ("ACTIVE", "KEEP_TOPIC")
    refused = core.plan_change(Stored(), config)
    assert [item.summary for item in refused.diagnostics] == ["Mirror topic already exists"]


def test_filters(engine: FakeEngine) -> None:
    add_link(engine, "a")
    add_link(engine, "b")
    for name, status in (("one", "ACTIVE"), ("two", "PAUSED"), ("three", "FAILED")):
        add_topic(engine, name, automatic=name != "one", **STATES[status])
    add_topic(engine, "four", link="b", automatic=True)
    assert find(engine) == ["a/one", "a/three", "a/two", "b/four"]
    assert find(engine, link="b") == ["b/four"]
    assert find(engine, automatic=True) == ["a/three", "a/two", "b/four"]
    assert find(engine, automatic=False) == ["a/one"]
    assert find(engine, status=SetValue(["PAUSED", "FAILED"])) == ["a/three", "a/two"]
    assert find(engine, exclude=SetValue(["a/one", "b/four", "a/gone"]), automatic=True) == ["a/three", "a/two"]
    assert find(engine, link="c") == ["Link not found"]


def test_mistakes_in_filters_are_reported(engine: FakeEngine) -> None:
    assert find(engine, status=SetValue(["BROKEN"])) == ["Invalid value"]
