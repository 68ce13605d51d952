"""The checks before a switchover, on brokers with an authorizer. Each names its cause, and passes after its remedy."""

import json
from dataclasses import replace

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AclOperation, ResourcePatternType, ResourceType
from kafka.protocol.admin import AlterClientQuotasRequest, AlterClientQuotasResponse

from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.permissions import RIGHTS, Feature, Scope
from clusterlink_engine.devkit import kafka
from clusterlink_proto import v1
from tests.applications.streams import StreamsProtocol
from tests.applications.tools import ShareGroup
from tests.support import aging, cutover, groups, raw, rights, topics, ways
from tests.support.clusters import pair
from tests.support.waiting import wait_until
from tests.switchover import roles
from tests.switchover.applications import PARTITIONS, Librdkafka
from tests.switchover.drill import LINK, ROUTE
from tests.switchover.findings import finds

pytestmark = pytest.mark.nightly

_PASSWORD = ways.PASSWORD


@pytest.fixture(scope="module")
def clusters(log_directory):
    users = {"engine": _PASSWORD, "app": _PASSWORD}
    both = pair(groups.SHARE_VERSION, users=users, name="checked", log_directory=log_directory)
    with kafka.running(*both):
        yield both


@pytest.fixture
def drill(clusters, new_drill):
    """Provide a route whose engine and clients are super users."""
    created = new_drill(*clusters)
    created.link()
    created.serve()
    return created


def _passes(drill):
    finds(drill)


def _producer(bootstrap, topic, **settings):
    """Return a producer that has written a record. With a transactional id, its transaction is still open."""
    producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0, **settings})
    if "transactional.id" in settings:
        producer.init_transactions(60)
        producer.begin_transaction()
    producer.produce(topic, "value")
    assert producer.flush(60) == 0
    return producer


def _client_rights(prefix):
    uses = {"TOPIC": ("READ", "WRITE"), "GROUP": ("READ",), "TRANSACTIONAL_ID": ("WRITE",)}
    return [
        (ResourceType[kind], prefix, ResourcePatternType.PREFIXED, AclOperation[operation])
        for kind, operations in uses.items()
        for operation in operations
    ]


def _set_quota(cluster, user, rate):
    entry = AlterClientQuotasRequest.EntryData
    change = entry.OpData(key="producer_byte_rate", value=rate or 0.0, remove=rate is None)
    entries = [entry(entity=[entry.EntityData(entity_type="user", entity_name=user)], ops=[change])]
    with raw.Connection("127.0.0.1", cluster.nodes[0].port) as broker:
        response = broker.call(AlterClientQuotasRequest(entries=entries), AlterClientQuotasResponse, 0)
    assert not response.entries[0].error_code


def test_users_acls_and_quotas_that_the_target_lacks_are_named(drill, clusters):
    remote, local = clusters
    _passes(drill)
    for user in ("billing", "unrelated"):
        remote.set_password(user, _PASSWORD)
    rights.grant(remote.bootstrap_servers, "billing", _client_rights(drill.name))
    _set_quota(remote, "billing", 1e6)
    acls, quotas = {"ACLS_MISSING": ["User:billing", drill.name]}, {"QUOTAS_MISSING": ["billing", "producer_byte_rate"]}
    finds(drill, refuses={"USER_MISSING": ['"billing"']}, asks={"USER_MISSING": ['"unrelated"'], **acls, **quotas})
    for user in ("billing", "unrelated"):
        local.set_password(user, _PASSWORD)
    finds(drill, asks=acls | quotas)
    rights.grant(local.bootstrap_servers, "billing", _client_rights(drill.name))
    finds(drill, asks=quotas)
    _set_quota(local, "billing", 1e6)
    _passes(drill)


@pytest.mark.parametrize(
    ("kind", "word"), [(ShareGroup, "share"), (StreamsProtocol, "streams")], ids=["share", "streams"]
)
def test_a_group_that_cannot_be_handed_over_is_named(drill, clusters, kind, word):
    application = kind(f"{drill.name}-{word}", drill.directory)
    application.install(clusters[0])  # The gateway does not offer the requests of these groups.
    try:
        application.feed(3)
        wait_until(application.results, "the application to work", pause=0.5)
        drill.mirror(*application.topics)

        def is_refused():
            findings = json.loads(drill.command("local", "--dry-run", code=1).stdout)["findings"]
            (message,) = (one["message"] for one in findings if one["code"] == "GROUP_NOT_MOVABLE" and one["refuses"])
            return f'{word} group "{application.group}"' in message

        wait_until(is_refused, "the refusal", pause=0.5)
        application.stop()
    finally:
        application.kill()
    _passes(drill)


def test_producers_at_risk_are_named(drill):
    topic = drill.inputs[0]
    careless = [
        _producer(drill.bootstrap, topic, **{"client.id": "hasty", "acks": 0}),
        _producer(drill.bootstrap, topic, **{"client.id": "plain"}),
    ]
    slow = _producer(drill.bootstrap, topic, **{"transactional.id": f"{drill.name}-slow"})
    asks = {"ACKS_ZERO": ['"hasty"'], "NO_IDEMPOTENCE": ['"plain"'], "LONG_TRANSACTION": [f'"{drill.name}-slow"']}
    finds(drill, asks=asks)  # By now the mirror has waited for the transaction for longer than a topic may lag.
    assert "--yes" in drill.engine.run("switchover", ROUTE, "--to", "local", code=2).stderr
    assert drill.route()["generation"] == 1
    careless.clear()
    slow.commit_transaction(60)
    _passes(drill)


def test_topics_and_groups_that_cannot_move_are_named(drill, clusters):
    remote, local = (cluster.bootstrap_servers for cluster in clusters)
    topic, forgotten, group = drill.inputs[0], f"{drill.name}-forgotten", f"{drill.name}-group"
    topics.create(remote, forgotten)
    producer = _producer(drill.bootstrap, forgotten, **{"client.id": "writer", "enable.idempotence": True})
    drill.engine.pause(topic)
    finds(drill, refuses={"TOPIC_OUTSIDE_ROUTE": ['"writer"', forgotten], "TOPIC_NOT_ACTIVE": [topic, "PAUSED"]})
    drill.engine.resume(topic)
    drill.mirror(forgotten)
    _passes(drill)
    with groups.member(drill.bootstrap, group, topic):
        with groups.member(local, group, topic, **{"client.id": "early"}):
            finds(drill, refuses={"GROUP_ON_TARGET": [group, '"early"']})
        _passes(drill)
    direct = _producer(remote, topic, **{"transactional.id": f"{drill.name}-direct"})
    direct.commit_transaction(60)
    finds(drill, refuses={"CLIENT_PAST_GATEWAY": [f'"{drill.name}-direct"', topic]})
    del producer


def test_a_route_needs_a_bidirectional_link(new_drill, clusters):
    drill = new_drill(*clusters)
    drill.engine.create_link(LINK, clusters[0].bootstrap_servers)
    create = ("route", "create", ROUTE, "--link", LINK, "--advertise", drill.bootstrap)
    assert "BIDIRECTIONAL" in drill.engine.run(*create, code=1).stderr


# The permissions of the engine.

_OF_CLIENTS = (Scope.SYNCED_GROUPS, Scope.KEPT_GROUPS, Scope.CLIENT_GROUPS, Scope.CLIENT_TRANSACTIONS)


def _grant(clusters, prefix, state_topic, wanted):
    """Grant the engine's user permissions of the table from which the documentation is made."""
    names = dict.fromkeys((Scope.SOURCE_TOPICS, Scope.MIRROR_TOPICS, *_OF_CLIENTS), prefix)
    names |= {Scope.STATE_TOPIC: state_topic, Scope.EVENTS_TOPIC: f"{state_topic}-events"}
    for side, cluster in zip((Side.REMOTE, Side.LOCAL), clusters, strict=True):
        granted = {rights.of(right, names) for right in RIGHTS if right.side is side and wanted(right)}
        rights.grant(cluster.bootstrap_servers, "engine", granted)


def test_missing_permissions_are_named_and_the_documented_ones_suffice(new_drill, clusters):
    remote, local = clusters
    way, prefix, state_topic = ways.plain_text("engine", _PASSWORD), "drill-", "_state-of-least-permissions"

    def is_for_reverse(right):
        return right.feature not in (Feature.SWITCHOVER, Feature.ACLS) and right.scope not in _OF_CLIENTS

    _grant(clusters, prefix, state_topic, is_for_reverse)
    drill = new_drill(
        remote, local, local_bootstrap=local.sasl_bootstrap_servers, state_topic=state_topic, settings=way.settings()
    )
    link = v1.Link(name=LINK, remote_cluster=way.remote(remote), mode=v1.LINK_MODE_BIDIRECTIONAL)
    drill.engine.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=60)
    drill.inputs = [f"{drill.name}-0"]
    for topic in (*drill.inputs, drill.output):
        topics.create(remote.bootstrap_servers, topic, PARTITIONS)
    drill.mirror(*drill.inputs, drill.output)
    drill.serve()
    for cluster in clusters:
        rights.grant(cluster.bootstrap_servers, "app", _client_rights(drill.name))
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512"}
    login |= {"sasl.username": "app", "sasl.password": _PASSWORD}
    logged_in = [replace(role, librdkafka=role.librdkafka | login) for role in roles.ALL]
    drill.start(Librdkafka(logged_in, drill.directory))

    denied = [
        f'{what} of the {side} cluster: "{drill.name}-librdkafka-'
        for what in ("READ on these groups", "WRITE on these transactional ids")
        for side in ("remote", "local")
    ]
    finds(drill, refuses={"PERMISSION_MISSING": denied}, asks={"ACCESS_NOT_COMPARED": ["quotas", "DESCRIBE_CONFIGS"]})
    _grant(clusters, prefix, state_topic, lambda right: right.feature is Feature.SWITCHOVER)
    # The transactional ids that have written the past of the topics move too, while the partitions remember them.
    former_writers = (ResourceType.TRANSACTIONAL_ID, f"{aging.OLD}-", ResourcePatternType.PREFIXED, AclOperation.WRITE)
    for cluster in clusters:
        rights.grant(cluster.bootstrap_servers, "engine", [former_writers])
    _passes(drill)
    drill.switch("local")
    drill.switch("remote")
    drill.finish("remote")
    assert not cutover.as_json(drill.engine, "status")["problems"]
