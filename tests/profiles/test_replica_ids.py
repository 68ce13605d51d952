"""Clusters that keep other replica ids than that of a consumer for their brokers, as Kafka 4.5 does in ListOffsets."""

import asyncio
import struct
from contextlib import closing

import pytest

from clusterlink_engine.admin.partitions import high_watermarks, log_ends
from clusterlink_engine.base.errors import Side
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from tests.profiles.profile import Profile
from tests.profiles.proxy import ProfileProxy, limited
from tests.profiles.scenario import KINDS, LINK, Scenario
from tests.support import produce, raw, topics
from tests.support.compare import assert_mirrors
from tests.support.schemas import Codec
from tests.support.segments import Shape, plant
from tests.support.waiting import wait_until
from tests.support.zookeeper import ZooKeeperCluster

pytestmark = pytest.mark.change

_PROFILE = Profile("Kafka 4.5", "ListOffsets needs CLUSTER_ACTION for any replica id but -1.")
_BOTH = frozenset({"ListOffsets", "Fetch"})
_REPLICA_STATE_SINCE = 15  # Later versions of Fetch have the replica id in a tagged field.
_STEP = 6  # Offsets of a transaction with its marker.


class _Strict(ProfileProxy):
    """Allows the requests in `guarded` only with the replica id of a consumer."""

    guarded = frozenset({"ListOffsets"})

    async def respond(self, name, version, request, forward):
        if name not in self.guarded or version >= _REPLICA_STATE_SINCE:
            return await super().respond(name, version, request, forward)
        codec = Codec(f"{name}Response", version)
        body_at = 10 + max(struct.unpack_from(">h", request, 8)[0], 0) + codec.is_flexible
        if struct.unpack_from(">i", request, body_at)[0] == -1:
            return await forward(request)
        if name == "ListOffsets":
            self.not_offered.add((name, "with another replica id"))  # This fails the test, even if a client recovers.
        else:
            request = request[: body_at + 4] + bytes(4) + request[body_at + 8 :]  # A refused Fetch does not wait.
        response = await forward(request)
        head = response[: 4 + codec.is_flexible]
        found = codec.decode(response[len(head) :])
        for topic in found.get("Responses") or found["Topics"]:
            for partition in topic["Partitions"]:
                partition.update(ErrorCode=Code.TOPIC_AUTHORIZATION_FAILED, Records=b"")
        return head + codec.encode(found)


class _Distant(_Strict):
    """Seems so far away that chains pay, because the engine takes the round trip from ListOffsets."""

    async def respond(self, name, version, request, forward):
        await asyncio.sleep(0.02 if name == "ListOffsets" else 0.002)
        return await super().respond(name, version, request, forward)


def test_mirror_gaps_out_of_range_verify_and_promote(source_cluster, limited_destination):
    scenario: Scenario = limited_destination(_PROFILE, _Strict)
    there, plain = source_cluster.bootstrap_servers, scenario.topic("plain")
    with limited(source_cluster, _PROFILE, _Strict) as remote:
        scenario.create_sources({kind: KINDS[kind] for kind in ("plain", "transactional", "head")})
        scenario.create_link(remote)
        scenario.mirror()

        scenario.engine.pause(plain)
        produce.write(there, plain, produce.varied(90, partitions=3))
        topics.delete_records(there, plain, topics.log_ends(there, plain))
        scenario.visible[plain] = produce.write(there, plain, produce.varied(30, partitions=3))
        scenario.engine.resume(plain)
        scenario.compare()

        scenario.engine.verify(LINK)
        scenario.sync_group()
        scenario.promote()


@pytest.mark.parametrize("begins", ["before the copy", "during a chain"])
def test_a_cluster_that_refuses_the_fetch_of_a_chain_gets_none(
    start_cluster, destination_cluster, start_engine, topic_name, monkeypatch, begins
):
    source, here = start_cluster(), destination_cluster.bootstrap_servers
    topics.create(source.bootstrap_servers, topic_name, is_empty=True)
    plant(source, {topic_name: Shape(records=6000, batch=5, is_transactional=True, partitions=1, abort_every=7)})
    if begins == "before the copy":
        monkeypatch.setattr(_Distant, "guarded", _BOTH)
    with limited(destination_cluster, _PROFILE, _Distant) as local:
        engine = start_engine(local, state_topic=f"_{topic_name}")
        engine.create_link(LINK, source.bootstrap_servers)
        engine.create_mirror(LINK, topic_name)
        if begins == "during a chain":
            wait_until(lambda: "cluster are chained" in engine.log(), "chains to begin")
            end = topics.log_ends(here, topic_name)[0] + 20 * _STEP
            wait_until(lambda: topics.log_ends(here, topic_name)[0] > end, "a chain to write", pause=0.02)
            monkeypatch.setattr(_Distant, "guarded", _BOTH)
        engine.wait_until_caught_up(topic_name, source)
        assert "it refuses a Fetch up to the log end with TOPIC_AUTHORIZATION_FAILED" in engine.log()
        assert engine.log().count("a chain has broken") == (begins == "during a chain")
        assert "has failed their test" in engine.run("link", "describe", LINK).stdout
        assert not engine.status().problems
        engine.kill()
    assert_mirrors(source.bootstrap_servers, here, topic_name, records=5000)


@pytest.mark.parametrize(
    ("version", "config"),
    [
        ("3.9.2", {}),
        pytest.param("2.4.1", {}, marks=pytest.mark.nightly),
        pytest.param("2.4.1", {"message.format.version": "0.10.2"}, marks=pytest.mark.nightly, id="2.4.1-format 1"),
    ],
)
def test_only_the_leader_tells_the_log_end_also_above_the_high_watermark(log_directory, topic_name, version, config):
    key = (topic_name, 0)

    def ask(node, read=log_ends):
        async def call():
            with closing(Cluster(Side.REMOTE, [node.address], Security())) as cluster:
                await cluster.metadata([topic_name])
                return (await read(cluster, node.node_id, [key]))[key]

        return asyncio.run(call())

    settings = {"zookeeper.session.timeout.ms": 10_000, "replica.lag.time.max.ms": 30_000}
    with ZooKeeperCluster(version, 2, settings, name="ends", log_directory=log_directory) as kafka:
        bootstrap = kafka.bootstrap_servers
        topics.create(bootstrap, topic_name, replicas=2, config=config, is_empty=True)
        leader = wait_until(lambda: topics.leaders(bootstrap, topic_name), "the leader")[0]
        first, second = sorted(kafka.nodes, key=lambda node: node.node_id != leader)
        wait_until(lambda: ask(first) == (0, 0), "the end of the empty log")
        wait_until(lambda: ask(second).error == Code.NOT_LEADER_OR_FOLLOWER, "the refusal of the follower")
        raw.write(bootstrap, topic_name, raw.keyed([b"a", b"b", b"c"], 1), 1)
        wait_until(lambda: ask(first, high_watermarks) == (3, 0), "the replication")

        second.kill()
        produce.write(first.address, topic_name, [produce.Record(b"d", b"v")], settings={"acks": 1})
        assert (ask(first, high_watermarks), ask(first)) == ((3, 0), (4, 0))

        wait_until(lambda: ask(first, high_watermarks) == (4, 0), "the end of the follower's session")
        second.start()
        admin = topics.admin(first.address)
        wait_until(lambda: len(admin.list_topics(topic_name, 10).topics[topic_name].partitions[0].isrs) == 2, "the ISR")
        first.stop()
        wait_until(lambda: ask(second) == (4, 0), "the log end of a new leader that has appended nothing")
