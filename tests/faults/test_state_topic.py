"""Delete or replace the state topic of a running engine, which then writes its complete state again."""

import random
import struct
import threading
from collections.abc import Callable, Iterator

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AclOperation, ResourceType
from google.protobuf.field_mask_pb2 import FieldMask

from clusterlink_engine.base.errors import StateFencedError, StateUnavailableError
from clusterlink_engine.devkit.engine import ChangeRefusedError
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.model.acls import Acl
from clusterlink_engine.model.synced import SyncedAcls
from clusterlink_engine.settings import LocalCluster, State
from clusterlink_engine.state.records import Claim
from clusterlink_engine.state.topic import StateTopic
from clusterlink_engine.state.transaction import RecordTooLargeError
from clusterlink_engine.wire.error_codes import Code
from clusterlink_proto import v1
from tests.support import produce, reading, rights, sources, topics, ways
from tests.support.clusters import DESTINATION, AgedCluster
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.proxy import Proxy
from tests.support.waiting import until, wait_until, wait_until_async

pytestmark = pytest.mark.change


StartEngine = Callable[..., EngineProcess]

_USER, _PASSWORD = "keeper", "k"
_DELETIONS = 5
_END_TRANSACTION, _ERROR_AT = 26, 12  # API key, and where the error code is in its responses
_AGE, _OLDEST_MS = "metadata.max.age.ms", 5_000


@pytest.fixture(scope="module")
def creative() -> Iterator[KafkaCluster]:
    """Provide a local cluster that creates topics automatically, and has an authorizer."""
    with AgedCluster(
        users={_USER: _PASSWORD},
        settings={"auto.create.topics.enable": True, "num.partitions": 3},
        name="creative",
        past=DESTINATION,
    ) as cluster:
        yield cluster


@pytest.fixture
def three() -> Iterator[KafkaCluster]:
    """Provide a local cluster whose brokers learn of a topic one after another."""
    with AgedCluster(nodes=3, name="three", past=DESTINATION) as cluster:
        yield cluster


def _delete(cluster: KafkaCluster, topic: str) -> None:
    """Delete a topic without waiting until it is gone, because the engine re-creates it."""
    client = topics.admin(cluster.bootstrap_servers)
    client.delete_topics([topic])[topic].result(30)


def _restored(cluster: KafkaCluster, engine: EngineProcess, times: int = 1) -> None:
    """Wait until the engine has written everything into a new topic, which is compacted."""
    wait_until(
        lambda: engine.log().count("contains the complete state again") >= times, "the new topic to have everything"
    )
    assert topics.settings(cluster.bootstrap_servers, engine.state_topic)["cleanup.policy"] == "compact"


def _mirror(source: KafkaCluster, engine: EngineProcess, topic: str) -> None:
    sources.committed(source, topic)
    engine.create_link("link", source.bootstrap_servers)
    engine.create_mirror("link", topic)
    engine.wait_until_caught_up(topic, source)


def _goes_on(source: KafkaCluster, local: KafkaCluster, engine: EngineProcess, topic: str) -> None:
    """Check that a new process has the complete state, and that the mirror continues where it was."""
    sources.write_transactions(source.bootstrap_servers, topic, partitions=1, rounds=5, seed=2)
    engine.kill()
    engine.start()
    assert [link.name for link in engine.links.ListLinks(v1.ListLinksRequest(), timeout=30).links] == ["link"]
    wait_until(lambda: engine.state(topic) == "ACTIVE", "the mirror topic to be ACTIVE")
    assert_becomes_equal(source, local, topic, raw=False)


def test_it_is_deleted_while_nothing_changes(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    engine = start_engine()
    _mirror(source_cluster, engine, topic_name)
    for times in (1, 2):
        _delete(destination_cluster, engine.state_topic)
        _restored(destination_cluster, engine, times)
    _goes_on(source_cluster, destination_cluster, engine, topic_name)


@pytest.mark.nightly
def test_it_is_deleted_just_before_a_change(
    source_cluster: KafkaCluster, creative: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """The change comes before the engine looks, on a cluster that creates topics at the first write."""
    engine = start_engine(creative.bootstrap_servers)
    _mirror(source_cluster, engine, topic_name)
    _delete(creative, engine.state_topic)
    engine.pause(topic_name)
    _restored(creative, engine)
    engine.kill()
    engine.start()
    assert engine.state(topic_name) == "PAUSED"
    engine.resume(topic_name)
    _goes_on(source_cluster, creative, engine, topic_name)


@pytest.mark.nightly
def test_another_client_re_creates_it_with_another_policy(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """Settings that would delete old records are corrected, because the state would expire."""
    engine = start_engine()
    _mirror(source_cluster, engine, topic_name)

    def is_replaced() -> bool:
        _delete(destination_cluster, engine.state_topic)
        topics.create(destination_cluster.bootstrap_servers, engine.state_topic, config={"cleanup.policy": "delete"})
        return True

    wait_until(is_replaced, "the test to be quicker than the engine")
    _restored(destination_cluster, engine)
    _goes_on(source_cluster, destination_cluster, engine, topic_name)
    topics.alter(destination_cluster.bootstrap_servers, engine.state_topic, {"cleanup.policy": "delete"})
    engine.kill()
    engine.start()
    assert topics.settings(destination_cluster.bootstrap_servers, engine.state_topic)["cleanup.policy"] == "compact"


@pytest.mark.nightly
@pytest.mark.empty_topics  # Without DESCRIBE on the cluster, seeding takes a minute.
def test_an_engine_that_may_not_make_it_waits_for_an_operator_who_does(
    source_cluster: KafkaCluster, creative: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """Until then it mirrors, changes nothing, and says what to do."""
    state_topic = f"_state-{topic_name}"
    rights.grant(creative.bootstrap_servers, _USER, rights.local(topic_name, state_topic))
    as_user = ways.plain_text(_USER, _PASSWORD).settings()
    engine = start_engine(creative.sasl_bootstrap_servers, state_topic=state_topic, settings=as_user)
    _mirror(source_cluster, engine, topic_name)
    (create,) = (
        right for right in rights.local(topic_name, state_topic) if right[1::2] == (state_topic, AclOperation.CREATE)
    )
    rights.take_away(creative.bootstrap_servers, _USER, create)
    topics.delete(creative.bootstrap_servers, state_topic)
    with pytest.raises(ChangeRefusedError) as refused:
        engine.pause(topic_name)
    assert refused.value.result.reason == "STATE_UNAVAILABLE"
    assert "Cannot find or create the state topic: " in refused.value.result.message
    sources.write_transactions(source_cluster.bootstrap_servers, topic_name, partitions=1, rounds=5, seed=1)
    assert_becomes_equal(source_cluster, creative, topic_name, raw=False)
    assert engine.state(topic_name) == "ACTIVE"
    topics.create(creative.bootstrap_servers, state_topic, config={"cleanup.policy": "compact"})
    _restored(creative, engine)
    _goes_on(source_cluster, creative, engine, topic_name)


@pytest.mark.nightly
def test_an_engine_waits_at_its_start_for_permissions_of_the_local_cluster(
    creative: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """It names each one that it meets, and goes on when all are granted, also if it has worked before."""
    here, state_topic = creative.bootstrap_servers, f"_state-{topic_name}"
    rights.take_all_away(here, _USER)
    granted = rights.local(topic_name, state_topic)
    as_user = ways.plain_text(_USER, _PASSWORD).settings()
    engine = start_engine(creative.sasl_bootstrap_servers, state_topic=state_topic, settings=as_user, wait=False)
    pid = engine.pid
    for kind, name in (
        (ResourceType.TOPIC, "TOPIC_AUTHORIZATION_FAILED"),
        (ResourceType.GROUP, "GROUP_AUTHORIZATION_FAILED"),
        (ResourceType.TRANSACTIONAL_ID, "Cannot claim the state topic"),
    ):
        wait_until(lambda wanted=name: wanted in engine.log(), f"{name} to be told")  # type: ignore[misc]
        rights.grant(here, _USER, [right for right in granted if right[0] is kind])
    assert f"--add --allow-principal User:{_USER} --operation Read --topic {state_topic}" in engine.log()
    engine.wait_ready()
    assert engine.pid == pid
    (group,) = (right for right in granted if right[0] is ResourceType.GROUP)
    rights.take_away(here, _USER, group)  # The process cannot write without heartbeats, and must say why.
    wait_until(lambda: "Heartbeat of the group" in engine.log(), "the loss of the permission to be told")
    engine.kill()
    rights.grant(here, _USER, [group])
    (read,) = (right for right in granted if right[1::2] == (state_topic, AclOperation.READ))
    rights.take_away(here, _USER, read)
    engine.launch()
    wait_until(lambda: "Cannot read the state topic" in engine.log(), "the missing permission to be told")
    rights.grant(here, _USER, [read])
    engine.wait_ready()


@pytest.mark.nightly
def test_gaps_are_filled_after_the_state_went_back(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """Partitions remember higher generations than an older copy of the state topic, and brokers refuse lower ones."""
    engine, here = start_engine(), destination_cluster.bootstrap_servers
    _mirror(source_cluster, engine, topic_name)
    engine.stop()
    copy = reading.keys_and_values(here, engine.state_topic)
    for seed in range(2):
        engine.start()  # each start takes new generations
        sources.write_transactions(source_cluster.bootstrap_servers, topic_name, partitions=2, rounds=5, seed=seed)
        engine.wait_until_caught_up(topic_name, source_cluster)
        engine.stop()
    topics.delete(here, engine.state_topic)
    topics.create(here, engine.state_topic, config={"cleanup.policy": "compact"})
    produce.write(here, engine.state_topic, [produce.Record(key, value or None) for key, value in copy])
    engine.start()
    sources.write_transactions(source_cluster.bootstrap_servers, topic_name, partitions=2, rounds=5, seed=9)
    assert_becomes_equal(source_cluster, destination_cluster, topic_name, raw=False)
    assert engine.state(topic_name) == "ACTIVE"
    with engine.api() as api:
        (warning,) = api.engine.GetEngine(v1.GetEngineRequest(), timeout=30).warnings
    assert warning.startswith("The state topic contains an older state")


@pytest.mark.parametrize("kind", [ResourceType.TOPIC, ResourceType.TRANSACTIONAL_ID])
async def test_a_missing_permission_delays_changes_and_ends_nothing(
    creative: KafkaCluster, topic_name: str, kind: ResourceType
) -> None:
    """The library's producer cannot be used after such a refusal, so the process goes on with a new one."""
    here, record = creative.bootstrap_servers, SyncedAcls(name="link")
    granted = rights.local(f"mirrors-of-{topic_name}", topic_name)
    rights.grant(here, _USER, granted)
    others = (f"mirrors-of-{topic_name}", f"{topic_name}-events", f"{topic_name}-set-aside")
    (write,) = (
        right for right in granted if right[0] is kind and right[3] is AclOperation.WRITE and right[1] not in others
    )
    topics.create(here, topic_name, config={"cleanup.policy": "compact"})
    as_user = ways.plain_text(_USER, _PASSWORD).local()
    cluster = LocalCluster(bootstrap_servers=(creative.sasl_bootstrap_servers,), **as_user)
    lost: list[BaseException] = []
    store, reader = (StateTopic(cluster, State(topic=topic_name), lost.append) for _ in range(2))

    async def is_taken() -> bool:
        try:
            await store.write({"acls/link": record})
        except StateUnavailableError:
            return False
        return True

    async def is_refused() -> bool:
        return not await is_taken()

    try:
        await store.open(Claim(instance_id="one", host="here", pid=1, version="1"), 30)
        rights.take_away(here, _USER, write)
        await wait_until_async(is_refused, "the missing permission to have an effect")
        rights.grant(here, _USER, [write])
        await wait_until_async(is_taken, "the state to be written again")
        assert (await reader.read(30))["acls/link"] == record
        assert not lost
    finally:
        for topic in (store, reader):
            await topic.close()


@pytest.mark.nightly
@pytest.mark.empty_topics  # Without DESCRIBE on the cluster, seeding takes a minute.
def test_a_process_that_may_not_take_over_yet_tries_again(
    source_cluster: KafkaCluster, creative: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """The leader dies while the permission to claim the state is missing."""
    here, state_topic = creative.bootstrap_servers, f"_state-{topic_name}"
    granted = rights.local(topic_name, state_topic)
    rights.grant(here, _USER, granted)
    (claim,) = (right for right in granted if right[0] is ResourceType.TRANSACTIONAL_ID)
    as_user = ways.plain_text(_USER, _PASSWORD).settings()
    first, second = (
        start_engine(creative.sasl_bootstrap_servers, state_topic=state_topic, settings=as_user) for _ in range(2)
    )
    _mirror(source_cluster, first, topic_name)
    first.wait_for_shares(second)
    rights.take_away(here, _USER, claim)
    first.kill()
    wait_until(lambda: "must lead, but cannot yet" in second.log(), "the other process to try")
    rights.grant(here, _USER, [claim])
    second.wait_for_shares()
    sources.write_transactions(source_cluster.bootstrap_servers, topic_name, partitions=1, rounds=5, seed=2)
    assert_becomes_equal(source_cluster, creative, topic_name, raw=False)


async def test_a_write_with_an_unknown_result_is_repeated(destination_cluster: KafkaCluster, topic_name: str) -> None:
    """The broker commits the transaction, but its response is an error that ends the producer."""
    here, record = destination_cluster.bootstrap_servers, SyncedAcls(name="link")
    topics.create(here, topic_name, config={"cleanup.policy": "compact"})
    refused: list[bytes] = []

    def refuse_once(_: random.Random, key: int, response: bytes) -> bytes:
        if key != _END_TRANSACTION or refused:
            return response
        refused.append(response)
        return response[:_ERROR_AT] + struct.pack(">h", Code.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)

    lost: list[BaseException] = []
    with Proxy(int(here.rpartition(":")[2]), 1) as proxy:
        cluster = LocalCluster(bootstrap_servers=(proxy.bootstrap_servers,))
        store, reader = (StateTopic(cluster, State(topic=topic_name), lost.append) for _ in range(2))
        try:
            await store.open(Claim(instance_id="one", host="here", pid=1, version="1"), 30)
            proxy.damage(1.0, refuse_once)
            await store.write({"acls/link": record})
            assert refused
            await store.write({"acls/other": record})
            assert {"acls/link", "acls/other"} < (await reader.read(30)).keys()
            assert not lost
        finally:
            for topic in (store, reader):
                await topic.close()


async def test_large_records_are_compressed_and_one_that_is_too_large_leaves_the_topic_writable(
    destination_cluster: KafkaCluster, topic_name: str
) -> None:
    """A link with more than about 5,000 ACLs could not store them, and so no change of the state that came with them."""
    here = destination_cluster.bootstrap_servers
    topics.create(here, topic_name, config={"cleanup.policy": "compact"})

    def synced(count: int, name: Callable[[int], str]) -> SyncedAcls:
        rights = {"pattern_type": "LITERAL", "host": "*", "operation": "READ", "permission_type": "ALLOW"}
        acls = [
            Acl(resource_type="TOPIC", resource_name=name(number), principal="User:alice", **rights)
            for number in range(count)
        ]
        return SyncedAcls(name="link", acls=tuple(acls))

    many = synced(20_000, str)
    incompressible = synced(200, lambda number: random.Random(number).randbytes(16_000).hex())
    lost: list[BaseException] = []
    cluster = LocalCluster(bootstrap_servers=(here,))
    store, reader = (StateTopic(cluster, State(topic=topic_name), lost.append) for _ in range(2))
    try:
        await store.open(Claim(instance_id="one", host="here", pid=1, version="1"), 30)
        await store.write({"acls/link": many})
        with pytest.raises(RecordTooLargeError):
            await store.write({"acls/link": incompressible})
        await store.write({"acls/other": SyncedAcls(name="other")})
        found = await reader.read(30)
        assert found["acls/link"] == many
        assert "acls/other" in found
        assert not lost
    finally:
        for topic in (store, reader):
            await topic.close()


async def test_only_a_claim_ends_a_process(
    destination_cluster: KafkaCluster, topic_name: str, caplog: pytest.LogCaptureFixture
) -> None:
    """A producer that is fenced is replaced, but not if that would fence the process that has taken over."""
    here, record = destination_cluster.bootstrap_servers, SyncedAcls(name="link")
    caplog.set_level("INFO")
    topics.create(here, topic_name, config={"cleanup.policy": "compact"})
    cluster, lost = LocalCluster(bootstrap_servers=(here,)), list[BaseException]()
    former, latter = (StateTopic(cluster, State(topic=topic_name), lost.append) for _ in range(2))
    try:
        await former.open(Claim(instance_id="former", host="here", pid=1, version="1"), 30)
        Producer({"bootstrap.servers": here, "transactional.id": f"clusterlink-{topic_name}"}).init_transactions(30)
        await former.write({"acls/link": record})
        assert caplog.text.count("writing the state with a new producer") == 1
        assert not lost
        await latter.open(Claim(instance_id="latter", host="there", pid=2, version="1"), 30)
        with pytest.raises(StateFencedError, match="pid 2 on there"):
            await former.write({"acls/link": record})
        await latter.write({"acls/link": record})
        assert caplog.text.count("writing the state with a new producer") == 1
    finally:
        for store in (former, latter):
            await store.close()


async def test_the_process_that_has_claimed_the_new_topic_keeps_it(
    destination_cluster: KafkaCluster, topic_name: str
) -> None:
    """The former process comes late, with everything: it stops, and the topic is as the other one left it."""
    bootstrap = destination_cluster.bootstrap_servers
    cluster, record = LocalCluster(bootstrap_servers=(bootstrap,)), {"acls/link": SyncedAcls(name="link")}
    lost: list[BaseException] = []
    former, latter, reader = (StateTopic(cluster, State(topic=topic_name), lost.append) for _ in range(3))
    try:
        topics.create(bootstrap, topic_name)
        await former.open(Claim(instance_id="former", host="here", pid=1, version="1"), 30)
        topics.delete(bootstrap, topic_name)
        topics.create(bootstrap, topic_name)
        await latter.open(Claim(instance_id="latter", host="there", pid=2, version="1"), 30)
        with pytest.raises(StateFencedError, match="pid 2 on there"):
            await former.recreate(record)
        assert "acls/link" not in await reader.read(30)
    finally:
        for store in (former, latter, reader):
            await store.close()


async def test_a_new_topic_is_followed(destination_cluster: KafkaCluster, topic_name: str) -> None:
    """The engine notices a later claim there, as in the first one."""
    bootstrap = destination_cluster.bootstrap_servers
    cluster, record = LocalCluster(bootstrap_servers=(bootstrap,)), {"acls/link": SyncedAcls(name="link")}
    lost: list[BaseException] = []
    former, latter = (StateTopic(cluster, State(topic=topic_name), lost.append) for _ in range(2))
    try:
        topics.create(bootstrap, topic_name)
        await former.open(Claim(instance_id="former", host="here", pid=1, version="1"), 30)
        topics.delete(bootstrap, topic_name)
        topics.create(bootstrap, topic_name)
        await former.recreate(record)
        await former.write({"acls/other": SyncedAcls(name="other")})
        assert not lost
        found = await latter.open(Claim(instance_id="latter", host="there", pid=2, version="1"), 30)
        assert sorted(found) == ["acls/link", "acls/other"]
        await until(lambda: lost, "the former process to notice")
        assert [type(error) for error in lost] == [StateFencedError]
        with pytest.raises(StateFencedError):
            await former.recreate(record)
    finally:
        for store in (former, latter):
            await store.close()


@pytest.mark.nightly
def test_it_is_deleted_again_and_again_while_it_is_written(
    source_cluster: KafkaCluster, three: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """The last change that got success is there afterwards, wherever in a transaction the topic goes away."""
    engine = start_engine(three.bootstrap_servers)
    _mirror(source_cluster, engine, topic_name)
    acknowledged, ended = [_OLDEST_MS], threading.Event()

    def change() -> None:
        while not ended.is_set():
            link = v1.Link(name="link", config={_AGE: str(acknowledged[-1] + 1)})
            request = v1.UpdateLinkRequest(link=link, update_mask=FieldMask(paths=["config"]))
            wait_until(lambda: engine.links.UpdateLink(request, timeout=60), "a change to be taken")  # noqa: B023
            acknowledged.append(acknowledged[-1] + 1)

    changing = threading.Thread(target=change, name="changes")
    changing.start()
    try:
        for times in range(1, _DELETIONS + 1):
            before = len(acknowledged)
            wait_until(lambda: len(acknowledged) > before + 4, "changes to be taken")  # noqa: B023
            _delete(three, engine.state_topic)
            _restored(three, engine, times)
    finally:
        ended.set()
        changing.join()
    assert len(acknowledged) > 4 * _DELETIONS
    engine.kill()
    engine.start()
    stored = engine.links.GetLink(v1.GetLinkRequest(name="link"), timeout=30)
    assert stored.config[_AGE] == str(acknowledged[-1])
    _goes_on(source_cluster, three, engine, topic_name)
