"""Every example is applied against real clusters, as its README describes."""

import json
import re
import shlex
import shutil
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from tests.acceptance.engine import RealEngine
from tests.acceptance.resident import ResidentProvider
from tests.acceptance.terraform import Run, Terraform, program
from tests.support import aging, produce, reading, topics
from tests.support.compare import assert_mirrors
from tests.support.stops import stop_mirror_topic
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


EXAMPLES = Path(__file__).parents[2] / "examples" / "terraform"
TOPICS = ("orders", "payments")


def _use(terraform: Terraform, example: str) -> None:
    for file in (EXAMPLES / example).iterdir():
        shutil.copy(file, terraform.directory)
    terraform.run("init", "-no-color")


def variables(values: Mapping[str, object]) -> list[str]:
    return [f"-var={name}={value if isinstance(value, str) else json.dumps(value)}" for name, value in values.items()]


@pytest.mark.parametrize(
    ("example", "servers"), [("migration", "old_bootstrap_servers"), ("disaster-recovery", "primary_bootstrap_servers")]
)
def test_migration(terraform: Terraform, engine: RealEngine, example: str, servers: str) -> None:
    local, remote = engine.local_bootstrap, engine.remote_bootstrap
    for name in TOPICS:
        engine.create_source_topic(name, 2)
        produce.write(remote, name, produce.varied(200, 2))
    _use(terraform, example)
    given = variables({"engine_endpoint": engine.endpoint, servers: [remote], "topics": TOPICS})
    given += ["-var=quiet_for=100ms"] if example == "migration" else []
    terraform.apply(*given)
    engine.wait_until_active()
    assert terraform.plan(*given).code == 0
    ends = {name: topics.log_ends(remote, name) for name in TOPICS}
    if example == "migration":
        given.append("-var=cut_over=true")
    else:
        _wait_until_caught_up(local, ends)
        engine.fail_over("from-primary")
    terraform.apply(*given)
    assert terraform.plan(*given).code == 0
    assert _outputs(terraform)["topics"] == dict.fromkeys(
        TOPICS, "PROMOTED" if example == "migration" else "FAILED_OVER"
    )
    for name in TOPICS:
        assert topics.log_ends(local, name) == ends[name]
        produce.write(local, name, [produce.Record(b"key", b"on the new cluster")])
    if example == "migration":
        _hand_over(terraform, engine)
    else:
        _destroy(terraform, given)
    assert all(topics.exists(local, name) for name in TOPICS)


def _hand_over(terraform: Terraform, engine: RealEngine) -> None:
    """Let Terraform forget the mirror topics, so that another provider can import their topics."""
    page = (EXAMPLES.parents[1] / "docs/how-to/migrate-a-cluster.md").read_text()
    (block,) = re.findall(r"^removed {.*?^}$", page, re.MULTILINE | re.DOTALL)
    (terraform.directory / "outputs.tf").unlink()
    terraform.write(block.replace(".orders", ".moved"))
    applied = terraform.apply("-var=old_bootstrap_servers=[]", "-var=topics=[]")
    assert applied.actions == {"clusterlink_link.old": "delete"} | dict.fromkeys(
        (f'clusterlink_mirror_topic.moved["{name}"]' for name in TOPICS), "remove"
    )
    assert terraform.state == {}
    assert list(EngineClient(engine.endpoint).list_mirror_topics()) == []


def test_the_quick_start(terraform: Terraform, engine: RealEngine) -> None:
    engine.create_source_topic("orders", 3)
    produce.write(engine.remote_bootstrap, "orders", produce.varied(100, 3))
    _use(terraform, "quickstart")
    given = variables(
        {
            "engine_endpoint": engine.endpoint,
            "source_bootstrap_servers": [engine.remote_bootstrap],
            "source_topic": "orders",
        }
    )
    terraform.apply(*given)
    assert terraform.plan(*given).code == 0
    output = _outputs(terraform)
    assert (output["mirror_topic"], output["partitions"]) == ("orders", 3)
    ends = topics.log_ends(engine.remote_bootstrap, "orders")
    _wait_until_caught_up(engine.local_bootstrap, {"orders": ends})
    assert_mirrors(engine.remote_bootstrap, engine.local_bootstrap, "orders")
    _destroy(terraform, given)


def _outputs(terraform: Terraform) -> dict[str, object]:
    found = json.loads(terraform.run("output", "-json").output)
    return {name: output["value"] for name, output in found.items()}


def _destroy(terraform: Terraform, given: list[str]) -> None:
    terraform.run("destroy", "-json", "-auto-approve", "-input=false", *given)


@pytest.mark.nightly
def test_active_active(terraform: Terraform, engine: RealEngine) -> None:
    engine.create_source_topic("orders", 1)
    _use(terraform, "active-active")
    sites = {"site": "east", "other_site": "west", "other_bootstrap_servers": [engine.remote_bootstrap]}
    given = variables({"engine_endpoint": engine.endpoint, **sites, "topics": ["orders"], "groups": ["billing"]})
    terraform.apply(*given)
    assert terraform.plan(*given).code == 0
    (moving,) = EngineClient(engine.endpoint).get_link("from-west").consumer_offset_sync.group_filters
    assert (moving.name, moving.remote_prefix) == ("billing", "east.")
    _destroy(terraform, given)


def test_every_example_is_formatted_and_has_a_readme() -> None:
    listed = (EXAMPLES / "README.md").read_text()
    for example in (entry for entry in EXAMPLES.iterdir() if entry.is_dir()):
        assert (example / "README.md").is_file(), example
        assert f"[{example.name}]({example.name})" in listed
    checked = subprocess.run(
        [program().path, "fmt", "-check", "-recursive", str(EXAMPLES)], capture_output=True, text=True, check=False
    )
    assert checked.returncode == 0, checked.stdout


@pytest.mark.nightly
def test_disaster_recovery_includes_automatic_mirror_topics(terraform: Terraform, engine: RealEngine) -> None:
    prefix = "shop-dr."
    engine.create_source_topic(f"{prefix}orders")
    _use(terraform, "disaster-recovery")
    given = variables(
        {
            "engine_endpoint": engine.endpoint,
            "primary_bootstrap_servers": [engine.remote_bootstrap],
            "topics": [],
            "automatic_prefixes": [prefix],
        }
    )
    terraform.apply(*given)
    engine.create_source_topic(f"{prefix}later", is_empty=True)
    wait_until(lambda: topics.exists(engine.local_bootstrap, f"{prefix}later"), "the later topic to be mirrored")
    names = (f"{prefix}later", f"{prefix}orders")
    wait_until(lambda: _are_active(engine, *names), "both topics to be ACTIVE")
    terraform.apply(*given)
    assert _outputs(terraform)["topics"] == dict.fromkeys(names, "ACTIVE")
    assert terraform.plan(*given).code == 0
    engine.fail_over("from-primary")
    terraform.apply(*given)
    assert _outputs(terraform)["topics"] == dict.fromkeys(names, "FAILED_OVER")
    assert terraform.plan(*given).code == 0
    _destroy(terraform, given)


@pytest.mark.nightly
def test_aggregation_of_three_sources(
    terraform: Terraform, engine: RealEngine, start_cluster: Callable[..., KafkaCluster]
) -> None:
    places = {"berlin": engine.remote_bootstrap, "madrid": "", "oslo": ""}
    for name, found in places.items():
        places[name] = found or start_cluster().bootstrap_servers
        if found:
            engine.create_source_topic("orders", 2)
        else:
            topics.create(places[name], "orders", 2)
        produce.write(places[name], "orders", produce.varied(50 + len(name), 2, seed=len(name)))
    _use(terraform, "aggregation")
    sources = {name: [servers] for name, servers in places.items()}
    given = variables({"engine_endpoint": engine.endpoint, "sources": sources, "topics": ["orders"]})
    terraform.apply(*given)
    assert terraform.plan(*given).code == 0
    assert _outputs(terraform)["mirror_topics"] == [f"{name}.orders" for name in places]
    for name, servers in places.items():
        mirror = f"{name}.orders"
        _wait_until_caught_up(engine.local_bootstrap, {mirror: topics.log_ends(servers, "orders")})
        assert_mirrors(servers, engine.local_bootstrap, "orders", mirror)
    _destroy(terraform, given)


@pytest.mark.nightly
def test_drift_is_found_by_the_commands_of_ci(terraform: Terraform, engine: RealEngine) -> None:
    engine.create_source_topic("orders")
    _use(terraform, "drift-detection")
    values = {"engine_endpoint": engine.endpoint, "source_bootstrap_servers": [engine.remote_bootstrap]}
    given = variables({**values, "topics": ["orders"]})
    terraform.apply(*given)

    def check(*more: str) -> "subprocess.CompletedProcess[str]":
        return subprocess.run(
            ["./check-drift.sh", *given, *more],
            cwd=terraform.directory,
            env=terraform.environment,
            capture_output=True,
            text=True,
            check=False,
        )

    untouched = check()
    assert (untouched.returncode, untouched.stdout.splitlines()[-1]) == (0, "No drift."), untouched.stderr
    EngineClient(engine.endpoint).set_mirror_topic_paused("orders", "from-primary", True, seconds=30)
    drifted = check()
    assert drifted.returncode == 2
    assert re.search(r'status += "PAUSED" -> "ACTIVE"', drifted.stdout)
    terraform.apply(*given)
    assert check().returncode == 0
    assert check("-var=engine_endpoint=127.0.0.1:9").returncode == 1
    secured = check("-var=engine_tls={}")  # which this engine does not use
    assert secured.returncode == 1
    assert "Cannot connect securely to the engine" in secured.stdout + secured.stderr
    _destroy(terraform, given)


@pytest.mark.nightly
def test_drift_of_an_automatic_mirror_topic_is_found(
    terraform: Terraform, engine: RealEngine, client: EngineClient
) -> None:
    # The shared engine remembers a detached topic, and no later link mirrors that name automatically.
    engine.create_source_topic("shop.returns")
    _use(terraform, "drift-detection")
    values = {"engine_endpoint": engine.endpoint, "source_bootstrap_servers": [engine.remote_bootstrap]}
    given = variables({**values, "topics": [], "automatic_prefixes": ["shop."]})
    terraform.apply(*given)

    def check() -> "subprocess.CompletedProcess[str]":
        command, where = ["./check-drift.sh", *given], terraform.directory
        return subprocess.run(
            command, cwd=where, env=terraform.environment, capture_output=True, text=True, check=False
        )

    def is_active() -> bool:
        topic = client.get_mirror_topic("shop.returns")
        return topic is not None and topic.state == v1.MIRROR_TOPIC_STATE_ACTIVE

    wait_until(is_active, "the automatic mirror topic")
    untouched = check()
    assert untouched.returncode == 0, untouched.stdout + untouched.stderr
    assert "Warning" not in untouched.stdout
    client.set_mirror_topic_paused("shop.returns", "from-primary", True, seconds=30)
    drifted = wait_until(lambda: (found := check()).returncode and found, "the drift")
    assert drifted.returncode == 2, drifted.stdout + drifted.stderr
    assert "Paused or stopped: shop.returns." in " ".join(drifted.stdout.split())
    client.set_mirror_topic_paused("shop.returns", "from-primary", False, seconds=30)
    wait_until(lambda: check().returncode == 0, "the end of the drift")
    terraform.run("destroy", "-auto-approve", "-no-color", *given)


def test_the_workflow_runs_those_commands() -> None:
    workflow = (EXAMPLES / "drift-detection" / "drift.yml").read_text()
    assert "run: ./check-drift.sh" in workflow
    assert "terraform_wrapper: false" in workflow


def test_what_exists_is_imported_and_nothing_changes(
    terraform: Terraform, engine: RealEngine, client: EngineClient
) -> None:
    for name in TOPICS:
        engine.create_source_topic(name)
    remote = v1.RemoteCluster(bootstrap_servers=[engine.remote_bootstrap])
    client.create_link(v1.Link(name="by-hand", remote_cluster=remote), token="", seconds=60)
    for name in TOPICS:
        client.create_mirror_topic(v1.MirrorTopic(link="by-hand", source_topic=name), token="", seconds=60)
    _use(terraform, "importing")
    given = variables(
        {
            "engine_endpoint": engine.endpoint,
            "link": "by-hand",
            "source_bootstrap_servers": [engine.remote_bootstrap],
        }
    )
    imported = terraform.apply(*given)
    summary = next(event for event in imported.events if event["type"] == "change_summary")["changes"]
    assert (summary["import"], summary["add"], summary["change"], summary["remove"]) == (3, 0, 0, 0)
    assert _outputs(terraform)["imported"] == sorted(TOPICS)
    assert terraform.plan(*given).code == 0
    _destroy(terraform, given)


def _imports(run: Run) -> tuple[int, ...]:
    """Return the numbers of a plan: to import, to add, to change, to remove."""
    summary = next(event for event in run.events if event["type"] == "change_summary")["changes"]
    return tuple(summary[name] for name in ("import", "add", "change", "remove"))


@pytest.mark.nightly
def test_hundreds_of_mirror_topics_are_found_and_imported_as_they_are(
    tmp_path: Path,
    binary: str,
    engine: RealEngine,
    client: EngineClient,
    resident: ResidentProvider,
    start_cluster: Callable[..., KafkaCluster],
) -> None:
    """Three links have created 300 mirror topics by themselves. One has a password, one its own list of settings."""
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", engine.endpoint, resident.reattach, binary)
    source = start_cluster(users={"mirror": "secret"}, settings={"super.users": "User:ANONYMOUS;User:mirror"})
    names = [f"bulk-{number:03}" for number in range(100)]
    topics.create_many(source.bootstrap_servers, names)
    password = v1.Sasl(mechanism="SCRAM-SHA-512", username="mirror", password="secret")  # noqa: S106 - of this test
    plain = v1.RemoteCluster(bootstrap_servers=[source.bootstrap_servers])
    secured = v1.RemoteCluster(
        bootstrap_servers=[source.sasl_bootstrap_servers], security_protocol="SASL_PLAINTEXT", sasl=password
    )
    everything = v1.AutoCreateMirrorTopics(enable=True, filters=[v1.Filter(name="bulk-", pattern_type="PREFIXED")])
    for prefix, remote, settings in (("a.", plain, []), ("b.", secured, []), ("c.", plain, ["retention.ms"])):
        sync = v1.TopicConfigSync(include=settings)
        link = v1.Link(name=f"link-{prefix[0]}", topic_prefix=prefix, remote_cluster=remote, topic_config_sync=sync)
        link.auto_create_mirror_topics.CopyFrom(everything)
        client.create_link(link, token="", seconds=60)
    mirrored = [f"{prefix}.{name}" for prefix in "abc" for name in names]
    wait_until(lambda: _are_active(engine, *mirrored), "300 topics to be mirrored", deadline=600)
    for name in ("a.bulk-000", "b.bulk-001"):
        client.set_mirror_topic_paused(name, f"link-{name[0]}", True, seconds=60)
    for name, stop in (("a.bulk-002", v1.MIRROR_TOPIC_STOP_PROMOTE), ("c.bulk-003", v1.MIRROR_TOPIC_STOP_FAILOVER)):
        stop_mirror_topic(client, name, f"link-{name[0]}", stop, seconds=60)
        engine.source_topics.append(name)  # so that its topic is deleted after the test
        wait_until(lambda name=name: _has_stopped(client, name), f"{name} to be STOPPED")  # type: ignore[misc]
    engine.fail_mirror_topic("b.bulk-004")

    _use(terraform, "bulk-import")
    given = variables({"engine_endpoint": engine.endpoint})
    terraform.run("query", *given, "-generate-config-out=imported.tf")
    written = (terraform.directory / "imported.tf").read_text()
    assert len(re.findall('^resource "clusterlink_mirror_topic"', written, re.MULTILINE)) == 300
    assert sorted(re.findall('status += "(.*)"', written)) == ["FAILED", "FAILED_OVER", "PAUSED", "PAUSED", "PROMOTED"]
    assert written.count("include") == 1, "the engine's own list would not change any more"
    assert '"secret"' not in written
    planned = terraform.plan(*given)
    assert _imports(planned) == (303, 0, 0, 0), planned.output
    assert [item["summary"] for item in planned.diagnostics("warning")] == ["Mirror topic has failed"]
    assert _imports(terraform.apply(*given)) == (303, 0, 0, 0)
    assert terraform.plan(*given).code == 0

    # Later, only what is new is found.
    topics.create(source.bootstrap_servers, "bulk-later", is_empty=True)
    later = [f"{prefix}.bulk-later" for prefix in "abc"]
    wait_until(lambda: _are_active(engine, *later), "the later topic to be mirrored")
    (terraform.directory / "managed.json").write_text(terraform.run("state", "pull").output)
    found = terraform.run("query", *given, "-json")
    shown = [event["list_resource_found"] for event in found.events if event["type"] == "list_resource_found"]
    assert [item["display_name"] for item in shown] == [f"link-{name[0]}/{name}" for name in later]


def _has_stopped(client: EngineClient, name: str) -> bool:
    topic = client.get_mirror_topic(name)
    return topic is not None and topic.state == v1.MIRROR_TOPIC_STATE_STOPPED


@pytest.mark.nightly
def test_ephemeral_secrets(
    terraform: Terraform, engine: RealEngine, start_cluster: Callable[..., KafkaCluster]
) -> None:
    first, second = "first-secret", "second-secret"
    settings = {"super.users": "User:ANONYMOUS;User:mirror"}
    source = start_cluster(users={"mirror": first}, settings=settings)
    topics.create(source.bootstrap_servers, "orders")
    _use(terraform, "ephemeral-secrets")
    values = {"engine_endpoint": engine.endpoint, "source_bootstrap_servers": [source.sasl_bootstrap_servers]}
    given = variables({**values, "username": "mirror"})
    printed = ""
    for number, password in enumerate((first, second), start=1):
        source.set_password("mirror", password)
        terraform.environment["TF_VAR_password"] = password
        printed += terraform.apply(*given, f"-var=password_version={number}").output
        assert terraform.plan(*given, f"-var=password_version={number}").code == 0
        produce.write(source.bootstrap_servers, "orders", produce.varied(20, 1, seed=number))
    _wait_until_caught_up(engine.local_bootstrap, {"orders": topics.log_ends(source.bootstrap_servers, "orders")})
    state = (terraform.directory / "terraform.tfstate").read_text()
    assert "password_wo_version" in state
    assert not any(secret in printed + state for secret in (first, second))
    _destroy(terraform, [*given, "-var=password_version=2"])
    topics.delete(engine.local_bootstrap, "orders")


@pytest.mark.nightly
def test_read_replica_mirrors_new_topics(terraform: Terraform, engine: RealEngine) -> None:
    prefix = "shop-replica."
    for name in ("orders", "secrets"):
        engine.create_source_topic(f"{prefix}{name}")
    _use(terraform, "read-replica")
    given = variables(
        {
            "engine_endpoint": engine.endpoint,
            "production_bootstrap_servers": [engine.remote_bootstrap],
            "prefixes": [prefix],
            "excluded": [f"{prefix}secrets"],
        }
    )
    terraform.apply(*given)
    wait_until(lambda: _are_active(engine, f"{prefix}orders"), "the topic to be mirrored")
    engine.create_source_topic(f"{prefix}later", is_empty=True)
    wait_until(lambda: _are_active(engine, f"{prefix}later"), "the later topic to be mirrored")
    terraform.apply(*given)
    assert _outputs(terraform)["topics"] == [f"{prefix}later", f"{prefix}orders"]
    assert terraform.plan(*given).code == 0
    client = EngineClient(engine.endpoint)
    for name in ("orders", "later"):
        client.delete_mirror_topic(f"{prefix}{name}", "from-production", v1.TOPIC_DISPOSAL_KEEP_TOPIC, seconds=60)
    _destroy(terraform, given)


@pytest.mark.nightly
def test_operations_with_the_commands_of_the_readme(
    tmp_path: Path, binary: str, engine: RealEngine, client: EngineClient, resident: ResidentProvider
) -> None:
    topic = "shop.orders"
    engine.create_source_topic(topic, 2)
    produce.write(engine.remote_bootstrap, topic, produce.varied(100, 2))
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", engine.endpoint, resident.reattach, binary)
    readme = (EXAMPLES / "operations" / "README.md").read_text()
    (values,) = re.findall(r"^cat > terraform.tfvars <<'END'\n(.*?)^END$", readme, re.MULTILINE | re.DOTALL)
    _use(terraform, "operations")
    (terraform.directory / "terraform.tfvars").write_text(
        values.replace("broker-1:9092", engine.remote_bootstrap) + f'engine_endpoint = "{engine.endpoint}"\n'
    )

    def expect(state: str, direction: str) -> None:
        found = client.get_mirror_topic(topic)
        assert found is not None
        names = v1.MirrorTopicState.Name(found.state), v1.MirrorDirection.Name(found.direction)
        assert names == (f"MIRROR_TOPIC_STATE_{state}", f"MIRROR_DIRECTION_{direction}")

    after: dict[str, Callable[[], object]] = {
        "check_link": lambda: wait_until(lambda: _are_active(engine, topic), "the topic to be mirrored"),
        "verify.home": lambda: expect("ACTIVE", "REMOTE_TO_LOCAL"),
        "reverse.to_local": lambda: expect("ACTIVE", "LOCAL_TO_REMOTE"),
        "reverse.to_remote": lambda: expect("ACTIVE", "REMOTE_TO_LOCAL"),
        "failover.home": lambda: expect("STOPPED", "REMOTE_TO_LOCAL"),
        "truncate_and_restore.home": lambda: expect("ACTIVE", "LOCAL_TO_REMOTE"),
        "promote.home": lambda: expect("STOPPED", "LOCAL_TO_REMOTE"),
        "unblock_producers.home": lambda: produce.write(engine.local_bootstrap, topic, produce.varied(10, 2)),
    }
    for command in re.findall(r"^terraform apply(.*)", readme, re.MULTILINE):
        applied = terraform.apply(*shlex.split(command, comments=True))
        name, check = next(iter(after.items()))
        assert f"Action complete: action.clusterlink_{name}" in applied.output
        check()
        del after[name]
    assert not after
    terraform.expect_no_changes()


def test_schemas_can_be_read_at_the_destination(terraform: Terraform, engine: RealEngine) -> None:
    """A record contains the id of its schema, and `_schemas` is written as a Schema Registry does it."""
    local, remote = engine.local_bootstrap, engine.remote_bootstrap
    # A registry could not read the old records of the tests.
    topics.create(remote, "_schemas", config={"cleanup.policy": "compact"}, is_empty=True)
    engine.source_topics.append("_schemas")
    engine.create_source_topic("orders")
    schemas = [_schema("orders-value", 1, "string"), _schema("orders-value", 2, "long"), _schema("old-value", 3, "int")]
    deleted = produce.Record(schemas[2].key, None)
    produce.write(remote, "_schemas", [produce.Record(b'{"keytype":"NOOP","magic":0}', None), *schemas, deleted])
    produce.write(remote, "orders", [produce.Record(b"key", b"\0" + (2).to_bytes(4) + b"\x0e")])
    _use(terraform, "schema-registry")
    given = variables({"engine_endpoint": engine.endpoint, "primary_bootstrap_servers": [remote], "topics": ["orders"]})
    terraform.apply(*given)
    assert terraform.plan(*given).code == 0
    _wait_until_caught_up(local, {name: topics.log_ends(remote, name) for name in ("_schemas", "orders")})
    assert topics.settings(local, "_schemas")["cleanup.policy"] == "compact"
    assert _read_schemas(local) == {1: '"string"', 2: '"long"'}
    ((_, value),) = _contents(local, "orders")[aging.VISIBLE_RECORDS :]
    assert _read_schemas(local)[int.from_bytes((value or b"")[1:5])] == '"long"'
    engine.wait_until_active()
    # After the failover, a registry can add schemas.
    terraform.apply(*given, "-var=primary_is_lost=true")
    produce.write(local, "_schemas", [_schema("orders-value", 4, "bytes")])
    assert _read_schemas(local) == {1: '"string"', 2: '"long"', 4: '"bytes"'}
    _destroy(terraform, [*given, "-var=primary_is_lost=true"])


def _schema(subject: str, number: int, kind: str) -> produce.Record:
    """Return the record of a schema. For simplicity, its version is its id."""
    key = {"keytype": "SCHEMA", "subject": subject, "version": number, "magic": 1}
    value = {"subject": subject, "version": number, "id": number, "schema": json.dumps(kind), "deleted": False}
    return produce.Record(json.dumps(key).encode(), json.dumps(value).encode())


def _read_schemas(bootstrap: str) -> dict[int, str]:
    """Return the schemas by their ids, as a registry reads them: the last value of a key counts, and null deletes."""
    found = {key: json.loads(value) if value else None for key, value in _contents(bootstrap, "_schemas")}
    return {schema["id"]: schema["schema"] for schema in found.values() if schema}


def _contents(bootstrap: str, topic: str) -> list[tuple[bytes | None, bytes | None]]:
    """Return key and value of each record in the first partition."""
    with reading.consumer(bootstrap, "read_committed") as consumer:
        start, end = topics.log_starts(bootstrap, topic)[0], topics.log_ends(bootstrap, topic)[0]
        records = reading.records(consumer, topic, 0, start, end)
        return [content[:2] for _, content in records]


def test_a_filtered_set_of_topics_is_shared(terraform: Terraform, engine: RealEngine) -> None:
    for name in TOPICS:
        engine.create_source_topic(name, 2)
        produce.write(engine.remote_bootstrap, name, produce.varied(50, 2))
    _use(terraform, "sharing")
    values = {"engine_endpoint": engine.endpoint, "owner_bootstrap_servers": [engine.remote_bootstrap], "owner": "shop"}
    given = variables({**values, "topics": ["orders"]})
    terraform.apply(*given)
    assert terraform.plan(*given).code == 0
    assert _outputs(terraform)["topics"] == {"orders": "shop.orders"}
    _wait_until_caught_up(engine.local_bootstrap, {"shop.orders": topics.log_ends(engine.remote_bootstrap, "orders")})
    assert_mirrors(engine.remote_bootstrap, engine.local_bootstrap, "orders", "shop.orders")
    assert not topics.exists(engine.local_bootstrap, "shop.payments")
    terraform.apply(*given, "-var=paused=true")
    assert terraform.plan(*given, "-var=paused=true").code == 0
    _destroy(terraform, given)


def _are_active(engine: RealEngine, *names: str) -> bool:
    states = {topic.name: topic.state for topic in EngineClient(engine.endpoint).list_mirror_topics()}
    return all(states.get(name) == v1.MIRROR_TOPIC_STATE_ACTIVE for name in names)


def _wait_until_caught_up(local: str, ends: Mapping[str, Mapping[int, int]]) -> None:
    wait_until(
        lambda: all(topics.log_ends(local, name) == found for name, found in ends.items()), "the topics to be mirrored"
    )
