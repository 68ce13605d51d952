"""Schemas follow their records: real brokers, a real engine, and the serializers of confluent-kafka."""

import json
import threading
from contextlib import suppress
from itertools import count

import httpx2
import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from clusterlink_engine.schemas.versions import RESERVATIONS
from clusterlink_proto import v1
from clusterlink_proto.channel import Tls
from tests.support import topics, ways
from tests.support.connectors import Inbound
from tests.support.cutover import add_records, as_json, linked, wait_for_detail, wait_for_state
from tests.support.fake_registry import FakeRegistry, refusal
from tests.support.registries import Api, avro, schema_sync, task_errors
from tests.support.schema_link import SchemaLink
from tests.support.set_aside import in_topic
from tests.support.waiting import wait_until

# The library's login uses a module that its own dependency has deprecated.
pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")

_SECRET = "s3cret-of-registry"  # noqa: S105 - of a fake


def _client(registry):
    return SchemaRegistryClient({"url": registry.url, "max.retries": 0})


def _words(printed):
    return " ".join((printed.stdout + printed.stderr).split())


class _Evolving:
    """Producer that registers a new schema for every fifth record."""

    _numbers = count()

    def __init__(self, cluster, registry, topic, acknowledged):
        self._producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
        self._registry, self._topic, self._acknowledged = registry, topic, acknowledged
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self):
        with _client(self._registry) as client:
            while not self._stopping.wait(0.1):
                field = f"f{next(self._numbers)}"
                serialize = AvroSerializer(client, avro("Order", field))
                # Its registry is gone, or imports a lost schema into the subject at this moment.
                with suppress(httpx2.TransportError, SchemaRegistryError):
                    for number in range(5):
                        self._write(serialize, {field: str(number)})
                self._producer.flush(0.5)
        self._producer.purge()

    def _write(self, serialize, value):
        def note(error, _):
            if error is None:
                self._acknowledged.append(value)

        content = serialize(value, SerializationContext(self._topic, MessageField.VALUE))
        self._producer.produce(self._topic, content, on_delivery=note)

    def write_more(self):
        enough = len(self._acknowledged) + 15
        wait_until(lambda: len(self._acknowledged) >= enough, "records with new schemas")

    def stop(self):
        self._stopping.set()
        self._thread.join()


def _read(cluster, registry, topic):
    with _client(registry) as client:
        deserialize, context = AvroDeserializer(client), SerializationContext(topic, MessageField.VALUE)
        return [deserialize(record.value, context) for record in in_topic(cluster, topic)]


@pytest.mark.change
def test_every_acknowledged_record_is_readable_at_both_sites_after_a_disaster(
    start_cluster, destination_cluster, start_engine, start_registry, topic_name, request
):
    east, west, acknowledged = start_cluster(), destination_cluster, []
    east_registry, west_registry = start_registry(), start_registry()
    topics.create(east.bootstrap_servers, topic_name, 1, is_empty=True)
    engine = start_engine()
    sync = schema_sync(east_registry, west_registry)
    engine.create_link("link", east.bootstrap_servers, mode=v1.LINK_MODE_BIDIRECTIONAL, schema_sync=sync)
    engine.create_mirror("link", topic_name)
    producer = _Evolving(east, east_registry, topic_name, acknowledged)
    request.addfinalizer(producer.stop)
    wait_until(lambda: len(west_registry.ids(f"{topic_name}-value")) > 3, "the first schemas")

    # Records and schemas go on while the engine is down, and then the site is lost.
    engine.kill()
    producer.write_more()
    east.nodes[0].kill()
    east_registry.server.stop()
    producer.stop()
    engine.start()
    assert f"Schemas may be missing for the newest records of these topics: {topic_name}" in _words(
        engine.run("failover", "link", "--yes")
    )
    wait_until(lambda: west_registry.mode() == "READWRITE", "the standby registry to accept schemas")
    producer = _Evolving(west, west_registry, topic_name, acknowledged)
    request.addfinalizer(producer.stop)
    producer.write_more()
    east.nodes[0].start()
    east_registry.server.start()
    wait_until(lambda: engine.status().links[0].disaster.is_source_up, "the return of the source")
    producer.stop()
    engine.run("failback", "link", "--yes")
    engine.run("replay", "link", "--yes")
    engine.wait_until_caught_up(topic_name, east)

    for cluster, registry in ((east, east_registry), (west, west_registry)):
        values = _read(cluster, registry, topic_name)
        assert [value for value in acknowledged if value not in values] == []
    assert "schema versions: 0 differences" in _words(engine.run("verify", "link"))
    wait_until(lambda: west_registry.mode() == "IMPORT", "the standby registry to be locked again")
    assert task_errors(engine).keys() == {"SCHEMA_VERSIONS_DIFFER"}


def test_a_promote_waits_for_schemas_and_records_do_not(source_cluster, start_engine, topic_name):
    with FakeRegistry() as east, FakeRegistry() as west:
        engine = linked(source_cluster, start_engine(), topic_name, [topic_name], schema_sync=schema_sync(east, west))
        wait_until(lambda: "The schemas of all records are copied" in _readiness(engine), "the first poll")
        west.fault = lambda *_: refusal(50001, "No leader")
        number = Api(east).register(f"{topic_name}-value", avro("Order"))
        add_records(source_cluster, topic_name, 5)
        engine.wait_until_caught_up(topic_name, source_cluster)
        assert f"Schemas may be missing for the newest records of these topics: {topic_name}" in _readiness(engine)
        wait_until(lambda: any("No leader" in each.reason for each in engine.status().problems), "status to say why")
        assert "No leader" in _words(engine.run("verify", "link", code=3))

        engine.run("mirror", "promote", topic_name, "--yes", "--no-wait")
        wait_for_detail(engine, topic_name, "schemas of its records may be missing. The local schema registry")
        west.fault = lambda *_: None
        wait_for_state(engine, [topic_name], "STOPPED")
        assert west.schemas.by_id(number)
        wait_until(lambda: Api(west).mode() == "READWRITE", "the unlock")
        engine.run("mirror", "delete", topic_name, "--yes")
        polls = west.requests.count(("GET", "/schemas"))
        wait_until(lambda: west.requests.count(("GET", "/schemas")) > polls + 4, "further polls")
        assert Api(west).mode() == "READWRITE", "its applications are still there"


def _readiness(engine):
    report = engine.links.GetLinkReadiness(v1.GetLinkReadinessRequest(link="link"), timeout=30)
    return " ".join(finding.text for finding in report.findings)


@pytest.mark.change
def test_a_killed_import_goes_on_and_verify_finds_a_difference(source_cluster, start_engine, topic_name):
    with FakeRegistry() as east, FakeRegistry() as west:
        for number in range(60):
            east.schemas.register(f"t{number % 6}-value", {"schema": avro("Order", f"f{number}")})
        engine, halfway, killed = start_engine(), threading.Event(), threading.Event()

        def hang(*_):
            if len(west.writes()) > 30:
                halfway.set()
                killed.wait(60)

        west.fault = hang
        linked(source_cluster, engine, topic_name, [topic_name], schema_sync=schema_sync(east, west))
        assert halfway.wait(60)
        engine.kill()
        killed.set()
        engine.start()
        wait_until(lambda: all(Api(west).ids(name) == Api(east).ids(name) for name in Api(east).subjects()), "the rest")
        assert as_json(engine, "verify", "link")["schemas"]["versions_compared"] == 60

        west.fault = lambda method, _: refusal(40301, "Forbidden") if method == "POST" else None
        west.schemas.call("DELETE", ["subjects", "t1-value", "versions", "3"], {}, {})
        difference = 'Version 3 of "t1-value", with the id 14, is deleted in the local registry.'
        assert difference in engine.run("verify", "link", code=1).stdout
        assert json.loads(engine.verify("link", "-o", "json", code=1).stdout)["schemas"]["differences"] == [difference]

        engine.delete_mirror(topic_name)
        engine.run("link", "delete", "link")
        assert Api(west).mode() == "READWRITE"


def test_a_secret_is_kept_hidden_and_sent_to_no_other_server(
    source_cluster, destination_cluster, start_engine, tmp_path
):
    engine, file = start_engine(), tmp_path / "link.config"
    with FakeRegistry(f"me:{_SECRET}") as east, FakeRegistry() as west, FakeRegistry() as other:
        settings = (
            f"schema.sync.remote.url={east.url}\nschema.sync.local.url={west.url}\nschema.sync.remote.username=me\n"
        )
        create = (
            "link",
            "create",
            "link",
            "--remote-bootstrap-server",
            source_cluster.bootstrap_servers,
            "--config",
            str(file),
        )
        file.write_text(f"{settings}schema.sync.remote.password=wrong")
        assert "refuses the user name or password" in engine.run(*create, code=1).stderr
        file.write_text(f"{settings}schema.sync.remote.password={_SECRET}")
        west.schemas.has_modes = False
        assert "has no mode IMPORT" in engine.run(*create, code=1).stderr
        west.schemas.has_modes = True
        engine.run(*create)
        engine.run("link", "update", "link", "--config", "schema.sync.ms=1000")
        engine.kill()
        engine.start()
        number = east.schemas.register("orders-value", {"schema": avro("Order")})["id"]
        wait_until(lambda: Api(west).schema(number), "the schema, with the stored password")

        refusals = [
            engine.run("link", "update", "link", "--config", f"schema.sync.remote.url={other.url}", code=1),
            engine.run("link", "update", "link", "--proxy", other.url, code=1),
            engine.run("link", "update", "link", "--config", f"schema.sync.local.url=http://me:{_SECRET}@h", code=1),
        ]
        assert other.requests == []
        assert "cannot also mirror" in engine.run("mirror", "create", "_schemas", "--link", "link", code=1).stderr
        shown = [engine.run(*words, "-o", "json") for words in (("link", "describe", "link"), ("events",))]
        shown.append(engine.run("link", "configuration", "list", "link"))
        stored = b"".join(record.value or b"" for record in in_topic(destination_cluster, engine.state_topic))
        assert _SECRET not in "".join([*map(_words, (*refusals, *shown)), engine.log(), stored.decode()])

        engine.run("link", "update", "link", "--config", "schema.sync.remote.url=,schema.sync.local.url=")
        assert (Api(west).mode(), "schema_sync" in as_json(engine, "link", "describe", "link")) == ("READWRITE", False)


async def test_all_formats_and_ids_in_headers_are_readable_at_the_copy(start_registry):
    east, west = start_registry(), start_registry()
    of_json = json.dumps({"title": "Click", "type": "object", "properties": {"page": {"type": "string"}}})
    link = v1.Link(name="of-protobuf")  # Its file refers to others.
    link.state_since.FromSeconds(5)
    with _client(east) as source, _client(west) as copy:
        in_header = {"schema.id.serializer": header_schema_id_serializer}
        ways_to_write = {
            "avro": (AvroSerializer(source, avro("Order", "a")), AvroDeserializer(copy), {"a": "1"}),
            "guid": (
                AvroSerializer(source, avro("Order", "b"), conf=in_header),
                AvroDeserializer(copy),
                {"b": "more than six bytes"},
            ),
            "json": (
                JSONSerializer(of_json, source),
                JSONDeserializer(None, schema_registry_client=copy),
                {"page": "/"},
            ),
            "protobuf": (ProtobufSerializer(v1.Link, source), ProtobufDeserializer(v1.Link, None, copy), link),
        }
        contexts = {topic: SerializationContext(topic, MessageField.VALUE, []) for topic in ways_to_write}
        written = {topic: serialize(value, contexts[topic]) for topic, (serialize, _, value) in ways_to_write.items()}
        async with SchemaLink(east, west) as sync:
            assert (await sync.poll(), await sync.differences()) == ({}, [])
        east.server.stop()
        for topic, (_, deserialize, value) in ways_to_write.items():
            assert deserialize(written[topic], contexts[topic]) == value
    assert contexts["guid"].headers


@pytest.mark.nightly
def test_an_inbound_link_reaches_the_remote_registry_through_its_connector(source_cluster, start_engine, tmp_path):
    inbound = Inbound(tmp_path)
    engine = start_engine(settings={"api": inbound.api}, tls=Tls(ways.AUTHORITY.pem))
    with FakeRegistry() as east, FakeRegistry() as west:
        number = Api(east).register("orders-value", avro("Order"))
        remote = v1.RemoteCluster(
            bootstrap_servers=[source_cluster.bootstrap_servers], connector_token_sha256=inbound.sha256
        )
        link = v1.Link(
            name="link", connection_mode="INBOUND", remote_cluster=remote, schema_sync=schema_sync(east, west)
        )
        engine.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=30)
        with inbound.connector(source_cluster.bootstrap_servers):
            wait_until(
                lambda: "add it with --allow" in task_errors(engine).get("REGISTRY_UNAVAILABLE", ""), "the advice"
            )
        assert RESERVATIONS not in Api(west).subjects()
        with inbound.connector(f"{source_cluster.bootstrap_servers},127.0.0.1:{east.port}"):
            wait_until(lambda: Api(west).schema(number), "the schema")


def test_a_registry_that_stays_locked_is_named_after_a_failover_and_a_deletion(
    source_cluster, start_engine, topic_name
):
    with FakeRegistry() as east, FakeRegistry() as west:
        engine = linked(source_cluster, start_engine(), topic_name, [topic_name], schema_sync=schema_sync(east, west))
        wait_until(lambda: Api(west).mode() == "IMPORT", "the lock")
        west.stop()
        engine.run("failover", "link", "--yes")
        wait_until(lambda: "the mode is still IMPORT" in _words(engine.run("status", code=1)), "status to say so")
        assert 'send {"mode": "READWRITE"} with PUT /mode.' in _words(engine.run("link", "delete", "link"))
        warned = engine.create_link("next", source_cluster.bootstrap_servers, schema_sync=schema_sync(east, west))
        assert any("is unreachable" in each.text for each in warned.consequences)


def test_one_link_serves_the_others_from_its_cluster(source_cluster, start_engine, topic_name):
    with FakeRegistry() as east, FakeRegistry() as west:
        engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
        for name, fields in (("owner", {"schema_sync": schema_sync(east, west)}), ("third", {})):
            engine.create_link(name, source_cluster.bootstrap_servers, **fields)
        wait_until(lambda: Api(west).mode() == "IMPORT", "the lock")
        number = Api(east).register(f"{topic_name}-value", avro("Order"))
        add_records(source_cluster, topic_name, 1)
        engine.run("mirror", "promote", topic_name, "--yes")
        assert Api(west).schema(number)
        engine.run("link", "delete", "link")
        polls = west.requests.count(("GET", "/schemas"))
        wait_until(lambda: west.requests.count(("GET", "/schemas")) > polls + 4, "further polls")
        assert Api(west).mode() == "READWRITE", "the applications of the deleted link are still there"
        assert "also copied the schemas for third" in _words(engine.run("link", "delete", "owner"))
