"""Every attribute of all resources: changes, imports and generated configurations.

The tables are compared with the schemas, so that no attribute is forgotten.
"""

import copy
import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from clusterlink_provider.framework.schema import Attribute, Nesting
from clusterlink_provider.resources.link import convert as link_convert
from clusterlink_provider.resources.link import schema as link_schema
from clusterlink_provider.resources.mirror_topic import convert as mirror_topic_convert
from clusterlink_provider.resources.mirror_topic import schema as mirror_topic_schema
from clusterlink_provider.resources.route import schema as route_schema
from tests.acceptance.engine import Engine, RealEngine
from tests.acceptance.terraform import Terraform, blamed, require_generated_configuration
from tests.support.fake_engine import FakeEngine
from tests.support.fake_routes import FakeRoutes

pytestmark = pytest.mark.change


Values = dict[str, Any]
LINK, ORDERS = "clusterlink_link.x", "clusterlink_mirror_topic.x"
ROUTE = "clusterlink_route.x"

_EVERY = {"name": "*", "pattern_type": "LITERAL", "filter_type": "INCLUDE"}
_SOME = {"name": "made-up-", "pattern_type": "PREFIXED", "filter_type": "INCLUDE"}
_ACL = {
    "resource_type": "TOPIC",
    "resource_name": "orders",
    "pattern_type": "ANY",
    "principal": "",
    "host": "*",
    "operation": "READ",
    "permission_type": "ANY",
}
# The order matters, because an enabled sync needs filters first.
LINK_UPDATES: Values = {
    "paused": True,
    "topic_config_sync.interval_ms": 7000,
    "topic_config_sync.include": ["retention.ms"],
    "consumer_offset_sync.group_filters": [_EVERY | {"remote_prefix": None}],
    "consumer_offset_sync.enable": False,
    "consumer_offset_sync.interval_ms": 9000,
    "acl_sync.filters": [_ACL],
    "acl_sync.enable": True,
    "acl_sync.interval_ms": 6000,
    "auto_create_mirror_topics.filters": [_SOME],
    "auto_create_mirror_topics.enable": True,
    "config": {"replica.fetch.max.bytes": "5242880"},
    "retention_ms": -1,
    "on_destroy": "FAILOVER",
    "timeouts.create": "3m",
    "timeouts.update": "4m",
    "timeouts.delete": "5m",
}
# The test finds the second address itself. The other attributes need `topic_prefix`.
LINK_UPDATES_APART = ("remote_cluster.bootstrap_servers", "consumer_offset_sync.group_prefix")
# Only a cluster with users and certificates shows their effect (test_security.py). Here they are
# only tested in Terraform.
SECURITY_UPDATES: Values = {
    "remote_cluster.security_protocol": "SASL_SSL",
    "remote_cluster.sasl.mechanism": "AWS_MSK_IAM",
    "remote_cluster.sasl.aws_region": "eu-central-1",
    "remote_cluster.sasl.username": "other",
    "remote_cluster.sasl.password": "changed",
    "remote_cluster.tls.ca_pem": "ca",
    "remote_cluster.tls.certificate_pem": "certificate",
    "remote_cluster.tls.key_pem": "key",
    "remote_cluster.tls.accept_any_server_name": True,
}
# Attributes that the next one requires.
_TOGETHER = ("remote_cluster.sasl.mechanism", "remote_cluster.tls.certificate_pem")
# Attributes of `oauth`. The order matters, because a map must not be empty.
OAUTH_UPDATES: Values = {
    "remote_cluster.sasl.oauth.token_endpoint_url": "https://tokens.example.com/other",
    "remote_cluster.sasl.oauth.client_id": "other",
    "remote_cluster.sasl.oauth.client_secret": "changed",
    "remote_cluster.sasl.oauth.scope": "kafka",
    "remote_cluster.sasl.oauth.parameters": {"audience": "kafka"},
    "remote_cluster.sasl.oauth.extensions": {"logicalCluster": "lkc-1"},
    "remote_cluster.sasl.oauth.ca_pem": "ca",
}
# Attributes of other ways to connect, each with the `remote_cluster` in which it changes.
_ROLE = {"sasl": {"mechanism": "AWS_MSK_IAM", "aws_region": "eu-central-1", "aws_role_arn": "first"}}
_KERBEROS = {"sasl": {"mechanism": "GSSAPI", "username": "mirror", "keytab": "first"}}
_PROXY = {**_KERBEROS, "proxy": {"url": "first", "username": "first", "password": "first"}}
ACCESS_UPDATES: Values = {
    "remote_cluster.sasl.aws_role_arn": _ROLE,
    **{f"remote_cluster.sasl.{name}": _KERBEROS for name in ("keytab", "kerberos_service_name")},
    **{f"remote_cluster.proxy.{name}": _PROXY for name in ("url", "username", "password")},
}
# Write-only attributes, which have a version (test_secrets.py).
SECURITY_UPDATES_APART = {
    f"remote_cluster.{name}"
    for secret in ("sasl.password", "sasl.oauth.client_secret", "tls.key_pem", "sasl.keytab", "proxy.password")
    for name in (f"{secret}_wo", f"{secret}_wo_version")
}
MIRROR_UPDATES: Values = {
    "status": "PAUSED",
    "config": {"min.insync.replicas": "1"},
    "retention_ms": 30 * 86_400_000,  # Longer than the age of the old records, so the mirror topic keeps them.
    "on_destroy": "DELETE_TOPIC",
    "on_failed": "REBUILD",
    "timeouts.create": "3m",
    "timeouts.update": "4m",
    "timeouts.delete": "6m",
}
LINK_REPLACEMENTS: Values = {
    "name": "y",
    "mode": "DESTINATION",  # From BIDIRECTIONAL. The other way is a change in place.
    "topic_prefix": "p.",
    "mirror_start_offset": "latest",
}
# It needs a cluster that was built again; see test_recovery.py.
LINK_ELSEWHERE = {"remote_cluster.cluster_id"}
# It prevents the destroy; see test_saved_plans.py.
LINK_ELSEWHERE |= {"deletion_protection"}
# They need an engine that accepts connectors; see the hybrid cloud in test_examples.py.
LINK_ELSEWHERE |= {"connection_mode", "remote_cluster.connector_token_sha256"}
# They need schema registries; see test_schema_sync.py, and tests/property/test_provider_plans.py for their changes.
LINK_ELSEWHERE |= {"schema_sync.interval_ms", "schema_sync.subject_filters"} | {
    f"schema_sync.{side}.{name}"
    for side in ("remote", "local")
    for name in (
        *("url", "username", "ca_pem", "certificate_pem", "context"),
        *(secret + end for secret in ("password", "key_pem") for end in ("", "_wo", "_wo_version")),
    )
}
MIRROR_REPLACEMENTS = ("link", "source_topic", "name")
# Only an operator can change it, on the cluster; see `test_replicas_are_moved_by_an_operator`.
MIRROR_ELSEWHERE = {"replication_factor"}
# They act only during a promote; see test_cutover.py.
MIRROR_ELSEWHERE |= {"promote.quiet_for", "promote.block_producers", "promote.ignore_groups"}
# Only a create uses it; see test_recovery.py.
MIRROR_ELSEWHERE |= {"initial_direction"}
# The same; see test_in_place.py.
MIRROR_ELSEWHERE |= {"adopt"}
# As for a link.
MIRROR_ELSEWHERE |= {"deletion_protection"}
ROUTE_UPDATES: Values = {
    "topics": ["orders"],
    "max_pause": "9s",
    "acknowledge": "SYNC",
    "sync_timeout": "10s",
    "allow_release": True,
    "accept_risks": True,
    "active": "LOCAL",
    "timeouts.create": "3m",
    "timeouts.update": "4m",
    "timeouts.delete": "6m",
}
ROUTE_REPLACEMENTS: Values = {"name": "y", "link": "y", "advertise": "kafka:9292"}
# Attributes that only Terraform knows, because the engine does not return them.
NOT_IMPORTED = {"on_destroy", "on_failed", "timeouts"}


def _leaves(attributes: Mapping[str, Attribute], path: str = "") -> Iterator[tuple[str, Attribute]]:
    for name, attribute in attributes.items():
        if attribute.nested is not None and attribute.nesting is Nesting.SINGLE:
            yield from _leaves(attribute.nested, f"{path}{name}.")
        elif attribute.required or attribute.optional:
            yield path + name, attribute


def test_tables_contain_every_attribute() -> None:
    link, mirror = dict(_leaves(link_schema.SCHEMA.attributes)), dict(_leaves(mirror_topic_schema.SCHEMA.attributes))
    updates = {*LINK_UPDATES, *LINK_UPDATES_APART, *SECURITY_UPDATES, *OAUTH_UPDATES, *SECURITY_UPDATES_APART}
    updates |= set(ACCESS_UPDATES)
    assert updates | set(LINK_REPLACEMENTS) | LINK_ELSEWHERE == set(link)
    assert set(MIRROR_UPDATES) | set(MIRROR_REPLACEMENTS) | MIRROR_ELSEWHERE == set(mirror)
    replacing = {path for path, attribute in link.items() if attribute.replace} | {"mode"}
    assert set(LINK_REPLACEMENTS) == replacing
    assert set(MIRROR_REPLACEMENTS) == {path for path, attribute in mirror.items() if attribute.replace}
    route = dict(_leaves(route_schema.SCHEMA.attributes))
    assert {*ROUTE_UPDATES, *ROUTE_REPLACEMENTS} == set(route)
    assert set(ROUTE_REPLACEMENTS) == {path for path, attribute in route.items() if attribute.replace}


def _put(values: Values, path: str, value: object) -> Values:
    """Return the values with one value replaced."""
    changed = copy.deepcopy(values)
    *groups, last = path.split(".")
    inner = changed
    for group in groups:
        inner = inner.setdefault(group, {})
    inner[last] = value
    return changed


def _get(values: Any, path: str) -> Any:
    for step in path.split("."):
        values = (values or {}).get(step)
    return values


def _link(servers: str) -> Values:
    return {"name": "x", "remote_cluster": {"bootstrap_servers": servers.split(",")}}


def _mirror(**values: object) -> Values:
    return {"link": "${clusterlink_link.x.name}", "source_topic": "orders", **values}


def _write(terraform: Terraform, link: Values, mirror: Values | None = None, *, links: Values | None = None) -> None:
    """Write a configuration as JSON."""
    resources = {"clusterlink_link": {"x": link, **(links or {})}}
    if mirror is not None:
        resources["clusterlink_mirror_topic"] = {"x": mirror}
    terraform.write("")
    (terraform.directory / "resources.tf.json").write_text(json.dumps({"resource": resources}))


def _step(terraform: Terraform, address: str, path: str, value: object, schema: Mapping[str, Attribute]) -> Values:
    """Apply the configuration, and check that only this attribute changes, in place."""
    before = terraform.state[address]
    applied = terraform.apply()
    assert applied.actions == {address: "update"}, (path, applied.output)
    after = terraform.state[address]
    changed = [leaf for leaf, _ in _leaves(schema) if _get(before, leaf) != _get(after, leaf)]
    assert changed == [path]
    assert _get(after, path) == value
    terraform.expect_no_changes()
    return after


def _plain(value: Any) -> Any:
    return json.loads(json.dumps(value, default=lambda items: [_plain(item) for item in items]))


def test_a_link_in_place_and_back_imported_and_written(
    terraform: Terraform, engine: Engine, client: EngineClient, tmp_path: Path
) -> None:
    base = _link(engine.remote_bootstrap)
    _write(terraform, base)
    terraform.apply()
    made = terraform.state[LINK]
    servers = [engine.remote_bootstrap, engine.remote_bootstrap.replace("127.0.0.1", "localhost")]
    values = base
    for path, value in {"remote_cluster.bootstrap_servers": servers, **LINK_UPDATES}.items():
        values = _put(values, path, value)
        _write(terraform, values)
        state = _step(terraform, LINK, path, value, link_schema.SCHEMA.attributes)
        link = client.get_link("x")
        assert link is not None
        assert _plain(_get(link_convert.from_message(link, state), path)) == value
        assert state["link_id"] == made["link_id"]

    # Removed attributes return to their defaults.
    full = terraform.state[LINK]
    _write(terraform, base)
    assert terraform.apply().actions == {LINK: "update"}
    terraform.expect_no_changes()
    volatile = {"state", "error"}
    assert {name for name, value in terraform.state[LINK].items() if value != made[name]} <= volatile
    _write(terraform, values)
    terraform.apply()

    terraform.run("state", "rm", LINK)
    terraform.run("import", "-input=false", LINK, "x")
    imported = terraform.state[LINK]
    assert {name for name in full if full[name] != imported[name]} == {"on_destroy", "timeouts"} <= NOT_IMPORTED
    terraform.run("state", "rm", LINK)
    _expect_generated(terraform, tmp_path, {LINK: "x"})


@pytest.mark.nightly
@pytest.mark.parametrize("path", ACCESS_UPDATES)
def test_roles_keytabs_and_proxies_in_place(terraform_of_fake: Terraform, path: str) -> None:
    values = _link("broker:9092")
    values["remote_cluster"] |= {"security_protocol": "SASL_SSL", **ACCESS_UPDATES[path]}
    _write(terraform_of_fake, values)
    terraform_of_fake.apply()
    _write(terraform_of_fake, _put(values, path, "second"))
    _step(terraform_of_fake, LINK, path, "second", link_schema.SCHEMA.attributes)


def test_the_prefix_of_groups_in_place(terraform: Terraform, engine: Engine, client: EngineClient) -> None:
    values = {**_link(engine.remote_bootstrap), "topic_prefix": "p."}
    _write(terraform, values)
    terraform.apply()
    path = "consumer_offset_sync.group_prefix"
    _write(terraform, _put(values, path, True))
    _step(terraform, LINK, path, True, link_schema.SCHEMA.attributes)
    link = client.get_link("x")
    assert link is not None
    assert link.consumer_offset_sync.group_prefix


def test_a_mirror_topic_in_place_and_back_imported_and_written(
    terraform: Terraform, engine: RealEngine, client: EngineClient, tmp_path: Path
) -> None:
    engine.create_source_topic("orders", 2)
    link = {**_link(engine.remote_bootstrap), "topic_config_sync": {"include": ["retention.ms"]}}
    _write(terraform, link, _mirror())
    terraform.apply()
    engine.wait_until_active()
    terraform.refresh()
    made = terraform.state[ORDERS]
    values = _mirror()
    for path, value in MIRROR_UPDATES.items():
        values = _put(values, path, value)
        _write(terraform, link, values)
        state = _step(terraform, ORDERS, path, value, mirror_topic_schema.SCHEMA.attributes)
        topic = client.get_mirror_topic("orders")
        assert topic is not None
        assert _get(mirror_topic_convert.from_message(topic, state), path) == value

    full = terraform.state[ORDERS]
    terraform.run("state", "rm", ORDERS)
    terraform.run("import", "-input=false", ORDERS, "x/orders")
    imported = terraform.state[ORDERS]
    assert {name for name in full if full[name] != imported[name]} == NOT_IMPORTED | {"deleted_on_destroy"}
    _expect_generated(terraform, tmp_path, {LINK: "x", ORDERS: "x/orders"})

    _write(terraform, link, _mirror())
    assert terraform.apply().actions == {ORDERS: "update"}
    terraform.expect_no_changes()
    assert {name for name, value in terraform.state[ORDERS].items() if value != made[name]} == set()


def _expect_generated(terraform: Terraform, place: Path, ids: Mapping[str, str]) -> None:
    """Let terraform generate the configuration of existing objects, and check that it plans only imports."""
    require_generated_configuration()
    fresh = Terraform(place / "fresh", Path(), terraform.endpoint)
    fresh.environment = terraform.environment
    fresh.write("".join(f'import {{\n  to = {address}\n  id = "{id_}"\n}}\n' for address, id_ in ids.items()))
    fresh.run("plan", "-input=false", "-generate-config-out=generated.tf")
    planned = fresh.plan()
    assert planned.actions == dict.fromkeys(ids, "import"), planned.output
    fresh.apply()
    fresh.expect_no_changes()


@pytest.mark.parametrize("path", LINK_REPLACEMENTS)
def test_changes_that_replace_a_link(terraform: Terraform, engine: Engine, client: EngineClient, path: str) -> None:
    base = _link(engine.remote_bootstrap) | ({"mode": "BIDIRECTIONAL"} if path == "mode" else {})
    _write(terraform, base)
    terraform.apply()
    before = terraform.state[LINK]["link_id"]
    _write(terraform, _put(base, path, LINK_REPLACEMENTS[path]))
    assert terraform.replace_paths(LINK) == [path.split(".")]
    assert terraform.apply().actions == {LINK: "replace"}
    terraform.expect_no_changes()
    assert terraform.state[LINK]["link_id"] != before
    assert _get(terraform.state[LINK], path) == LINK_REPLACEMENTS[path]
    assert len(client.list_links()) == 1


def test_changes_that_replace_a_mirror_topic(terraform: Terraform, engine: RealEngine) -> None:
    for name in ("orders", "payments"):
        engine.create_source_topic(name)
    link = _link(engine.remote_bootstrap)
    other = {"y": {**link, "name": "y"}}
    _write(terraform, link, _mirror(), links=other)
    terraform.apply()
    _write(terraform, link, _mirror(source_topic="payments"), links=other)
    assert terraform.replace_paths(ORDERS) == [["name"], ["source_topic"]]
    assert terraform.apply().actions == {ORDERS: "replace"}
    terraform.expect_no_changes()
    engine.wait_until_active()  # The other link continues the topic only if it is kept.
    _write(terraform, link, _mirror(source_topic="payments", link="${clusterlink_link.y.name}"), links=other)
    assert terraform.replace_paths(ORDERS) == [["link"]]
    assert terraform.apply().actions == {ORDERS: "replace"}
    terraform.expect_no_changes()
    assert terraform.state[ORDERS]["id"] == "y/payments"


@pytest.mark.nightly
def test_a_route_in_place_imported_written_and_replaced(
    terraform_of_fake: Terraform, fake_engine: FakeEngine, tmp_path: Path
) -> None:
    """See test_routes.py for the effects on real clusters."""
    terraform, routes = terraform_of_fake, FakeRoutes(fake_engine)
    fake_engine.topics["orders"] = v1.MirrorTopic(name="orders")

    def write(route: Values) -> None:
        terraform.write("")
        (terraform.directory / "resources.tf.json").write_text(
            json.dumps({"resource": {"clusterlink_route": {"x": route}}})
        )

    values = base = {"name": "x", "link": "x", "advertise": "kafka:9192"}
    write(base)
    terraform.apply()
    for path, value in ROUTE_UPDATES.items():
        write(values := _put(values, path, value))
        _step(terraform, ROUTE, path, value, route_schema.SCHEMA.attributes)

    full = terraform.state[ROUTE]
    terraform.run("state", "rm", ROUTE)
    terraform.run("import", "-input=false", ROUTE, "x")
    assert {name for name in full if full[name] != terraform.state[ROUTE][name]} == {"accept_risks", "timeouts"}
    _expect_generated(terraform, tmp_path, {ROUTE: "x"})

    # Removed attributes return to their defaults, but the clients stay.
    write(values := base)
    terraform.apply()
    assert [terraform.state[ROUTE][name] for name in ("topics", "max_pause", "active")] == [None, "5s", "LOCAL"]
    for path, value in ROUTE_REPLACEMENTS.items():
        write(values := _put(values, path, value))
        assert terraform.replace_paths(ROUTE) == [[path]]
        assert terraform.apply().actions == {ROUTE: "replace"}
        assert list(routes.routes) == [values["name"]]


def test_replicas_are_moved_by_an_operator(terraform: Terraform, engine: Engine, client: EngineClient) -> None:
    """Another number in the configuration replaces nothing, and all other changes are applied."""
    engine.create_source_topic("orders")
    link = _link(engine.remote_bootstrap)
    _write(terraform, link, _mirror())
    terraform.apply()
    assert terraform.state[ORDERS]["replication_factor"] == 1
    before = client.get_mirror_topic("orders")
    _write(terraform, link, _mirror(replication_factor=2, status="PAUSED"))
    planned = terraform.plan()
    assert planned.actions == {ORDERS: "update"}
    (warning,) = planned.diagnostics("warning")
    assert "has only 1 broker" in warning["detail"]
    error = terraform.apply(check=False).error("is 1, and 2 is wanted", "has only 1 broker")
    assert "replication_factor" in blamed(error)
    assert terraform.state[ORDERS]["status"] == "PAUSED"
    _write(terraform, link, _mirror(replication_factor=1, status="PAUSED"))
    terraform.expect_no_changes()
    after = client.get_mirror_topic("orders")
    assert before is not None
    assert after is not None
    assert after.topic_id == before.topic_id


def test_connection_settings_change_in_place(fake_engine: FakeEngine, terraform_of_fake: Terraform) -> None:
    base = _link("127.0.0.1:29092")
    base["remote_cluster"] |= {
        "security_protocol": "SASL_PLAINTEXT",
        "sasl": {"mechanism": "PLAIN", "username": "u", "password": "p"},
    }
    _security_in_place(terraform_of_fake, base, SECURITY_UPDATES)
    remote = fake_engine.links["x"].remote_cluster
    assert (remote.sasl.password, remote.tls.certificate_pem, remote.tls.key_pem) == ("changed", "certificate", "key")
    assert (remote.sasl.mechanism, remote.sasl.aws_region) == ("AWS_MSK_IAM", "eu-central-1")


def test_oauth_settings_change_in_place(fake_engine: FakeEngine, terraform_of_fake: Terraform) -> None:
    base = _link("127.0.0.1:29092")
    oauth = {"token_endpoint_url": "https://tokens.example.com", "client_id": "mirror", "client_secret": "s"}
    base["remote_cluster"] |= {
        "security_protocol": "SASL_SSL",
        "sasl": {"mechanism": "OAUTHBEARER", "oauth": oauth},
    }
    _security_in_place(terraform_of_fake, base, OAUTH_UPDATES)
    found = fake_engine.links["x"].remote_cluster.sasl.oauth
    for path, value in OAUTH_UPDATES.items():
        told = getattr(found, path.rpartition(".")[2])
        assert (dict(told) if isinstance(value, dict) else told) == value


def _security_in_place(terraform: Terraform, base: Values, updates: Values) -> None:
    """Change one value after the other. Each change is an update, after which no changes are left."""
    _write(terraform, base)
    terraform.apply()
    values = base
    for path, value in updates.items():
        values = _put(values, path, value)
        if path in _TOGETHER:
            continue
        _write(terraform, values)
        before = terraform.state[LINK]
        assert terraform.apply().actions == {LINK: "update"}, path
        terraform.expect_no_changes()
        after = terraform.state[LINK]
        assert _get(after, path) == value != _get(before, path)
