"""A group that moves between two active sites, each of which mirrors the other's `orders`."""

import json
import time
from collections import Counter
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Consumer, TopicPartition

from clusterlink_proto import v1
from tests.support import groups, produce, topics
from tests.support.set_aside import in_topic
from tests.support.waiting import wait_until


class Site:
    def __init__(self, name, other, cluster, engine, topic):
        self.name, self.other, self.servers, self.engine, self.topic = (
            name,
            other,
            cluster.bootstrap_servers,
            engine,
            topic,
        )
        topics.create(self.servers, topic, partitions=2, is_empty=True)

    def link(self, remote, **fields):
        moving = v1.Filter(name=self.topic, pattern_type="PREFIXED", remote_prefix=f"{self.name}.")
        sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[moving])
        self.engine.create_link(
            "link", remote.servers, topic_prefix=f"{self.other}.", consumer_offset_sync=sync, **fields
        )
        self.engine.create_mirror("link", self.topic)

    def join(self):
        settings = {"auto.offset.reset": "earliest", "auto.commit.interval.ms": 200, "log_level": 0}
        consumer = Consumer({"bootstrap.servers": self.servers, "group.id": self.topic, **settings})
        consumer.subscribe([self.topic, f"{self.other}.{self.topic}"])
        return closing(consumer)

    def offsets(self):
        """Return the offsets of the group, by the site at which the records were written."""
        found = groups.offsets(self.servers, self.topic).items()
        return {
            (self.name if topic == self.topic else self.other, index): at for (topic, index), at in found if at >= 0
        }

    def errors(self):
        return " ".join(self.engine.run("link", "task", "list", "link").stdout.split())


@pytest.mark.nightly
def test_a_group_moves_east_west_and_east_and_reads_each_record_once(
    start_engine, source_cluster, destination_cluster, topic_name
):
    east = Site("east", "west", source_cluster, start_engine(source_cluster.bootstrap_servers), topic_name)
    west = Site("west", "east", destination_cluster, start_engine(), topic_name)
    east.link(west)
    west.link(east)
    seen = Counter()

    def read(site, is_enough):
        reached = {}

        def step():
            for record in consumer.consume(500, 0.1):
                if not record.error():
                    seen[record.value()] += 1
                    reached[record.topic(), record.partition()] = record.offset() + 1
            return is_enough()

        with site.join() as consumer:
            wait_until(step, f"the records in the {site.name}")
        assert reached.items() <= groups.offsets(site.servers, topic_name).items(), "the consumer's last commit"

    with ExitStack() as stack:
        writers = [produce.Writer(each.servers, topic_name, 2, each.name.encode() + b" %d") for each in (east, west)]
        for writer in writers:
            stack.callback(writer.stop)

        def written():
            return set().union(*(writer.acknowledged.copy() for writer in writers))

        for site, following in ((east, west), (west, east), (east, west)):
            wanted = written()
            read(site, lambda wanted=wanted: wanted <= seen.keys())
            wait_until(lambda site=site, following=following: following.offsets() == site.offsets(), "the offsets")
    read(west, lambda: written() <= seen.keys())
    assert seen == Counter(written())
    assert "IN_USE" not in east.errors() + west.errors()

    with east.join() as one, west.join() as other:

        def is_reported():
            for consumer in (one, other):
                consumer.poll(0.05)
            return all("has members at both sites" in site.errors() for site in (east, west))

        wait_until(is_reported, "the conflict")


@pytest.mark.nightly
def test_the_offsets_of_a_drill_never_reach_the_other_site(
    start_engine, source_cluster, destination_cluster, topic_name
):
    east = Site("east", "west", source_cluster, start_engine(source_cluster.bootstrap_servers), topic_name)
    west = Site("west", "east", destination_cluster, start_engine(), topic_name)
    for site in (east, west):
        produce.write(site.servers, topic_name, produce.varied(200, 2))
    east.link(west)
    west.link(east)
    east.engine.wait_until_caught_up(f"west.{topic_name}", destination_cluster)
    groups.commit(east.servers, topic_name, topic_name, {0: 10})
    groups.commit(east.servers, topic_name, f"west.{topic_name}", {0: 10})
    production = east.offsets()
    wait_until(lambda: west.offsets() == production, "the offsets")

    def stays():
        for _ in range(20):  # Several runs of both engines.
            assert east.offsets() == production
            time.sleep(0.25)

    west.engine.run("failover", "link", "--drill", "--yes")
    groups.commit(west.servers, topic_name, topic_name, {0: 40, 1: 40})
    stays()
    assert west.engine.stop() == 0
    west.engine = start_engine(state_topic=west.engine.state_topic)
    west.engine.run("failover", "link", "--undo", "--yes")
    stays()
    wait_until(lambda: west.offsets() == production, "the offsets from before the drill")

    groups.commit(west.servers, topic_name, topic_name, {0: 20})
    wait_until(lambda: east.offsets()["west", 0] == 20, "real progress to travel again")


@pytest.mark.nightly
def test_the_start_of_a_mirror_is_no_progress_of_a_group(start_engine, source_cluster, destination_cluster, topic_name):
    east = Site("east", "west", source_cluster, start_engine(source_cluster.bootstrap_servers), topic_name)
    west = Site("west", "east", destination_cluster, start_engine(), topic_name)
    produce.write(east.servers, topic_name, produce.varied(200, 2))
    groups.commit(east.servers, topic_name, topic_name, {0: 10, 1: 10})
    east.link(west)
    west.link(east, mirror_start_offset="latest")
    starts = topics.log_ends(east.servers, topic_name)
    wait_until(lambda: west.offsets() == {("east", index): at for index, at in starts.items()}, "the copied offsets")

    # The group would skip the records before the start of the mirror, which only the east has.
    produce.write(east.servers, topic_name, produce.varied(20, 2))
    west.engine.wait_until_caught_up(f"east.{topic_name}", source_cluster)
    groups.commit(west.servers, topic_name, f"east.{topic_name}", {1: starts[1] + 1})
    wait_until(lambda: "at which only the other site has the records" in west.errors(), "the explanation")
    assert east.offsets() == {("east", 0): 10, ("east", 1): 10}

    groups.commit(east.servers, topic_name, topic_name, {0: starts[0]})
    time.sleep(3)  # As the manual says.
    groups.commit(west.servers, topic_name, f"east.{topic_name}", {0: starts[0] + 1})
    wait_until(lambda: east.offsets()["east", 0] == starts[0] + 1, "the progress within the mirror")
    assert east.offsets()["east", 1] == 10


@pytest.mark.nightly
def test_a_copy_that_follows_the_end_of_a_first_copy_does_not_travel_back(
    start_engine, source_cluster, destination_cluster, topic_name
):
    east = Site("east", "west", source_cluster, start_engine(source_cluster.bootstrap_servers), topic_name)
    west = Site("west", "east", destination_cluster, start_engine(), topic_name)
    for seed in range(60):
        produce.write(east.servers, topic_name, produce.random_bytes(20, 1000, 2, seed))
    ends = topics.log_ends(east.servers, topic_name)
    groups.commit(east.servers, topic_name, topic_name, ends)
    wanted = east.offsets()
    east.link(west)
    slow = {"cluster.link.io.max.bytes.per.second": "80000", "replica.fetch.max.bytes": "10000"}
    west.link(east, config=slow)
    copies = set()

    def has_arrived():
        assert east.offsets() == wanted
        copies.update(west.offsets().items())
        return west.offsets() == wanted

    wait_until(has_arrived, "the offsets")
    assert len(copies) > 4, "the copies have followed the log ends"
    assert "changed at both sites" not in west.errors()

    # They would be stale if the prefix came back.
    assert _has_agreements(destination_cluster, west.engine)
    west.engine.run("link", "update", "link", "--include-groups", topic_name)
    wait_until(lambda: not _has_agreements(destination_cluster, west.engine), "the agreements to be dropped")


@pytest.mark.nightly
def test_a_reset_of_many_groups_stays_when_their_consumers_start(
    start_engine, source_cluster, destination_cluster, topic_name
):
    """When it first sees their members, the west commits their offsets again, which would otherwise expire."""
    east = Site("east", "west", source_cluster, start_engine(source_cluster.bootstrap_servers), topic_name)
    west = Site("west", "east", destination_cluster, start_engine(), topic_name)
    produce.write(east.servers, topic_name, produce.varied(200, 2))
    east.link(west)
    west.link(east)
    names = [f"{topic_name}-{number}" for number in range(40)]

    def offsets(site):
        return {at for name in names for at in groups.offsets(site.servers, name).values()}

    with ExitStack() as stack:
        settings = {"bootstrap.servers": east.servers, "enable.auto.commit": False, "log_level": 0}
        consumers = [stack.enter_context(closing(Consumer(settings | {"group.id": name}))) for name in names]
        for consumer in consumers:
            consumer.commit(offsets=[TopicPartition(topic_name, 0, 60)], asynchronous=False)
        wait_until(lambda: all(groups.offsets(west.servers, name) for name in names), "the copies")
        for consumer in consumers:
            consumer.commit(offsets=[TopicPartition(topic_name, 0, 10)], asynchronous=False)
            consumer.subscribe([topic_name])
        wait_until(lambda: all([each.poll(0) or each.assignment() for each in consumers]), "the members")  # noqa: C419
        time.sleep(4)
    time.sleep(4)
    assert (offsets(east), offsets(west)) == ({10}, {10})


def _has_agreements(cluster, engine):
    latest = {record.key: record.value for record in sorted(in_topic(cluster, engine.state_topic))}
    return any(
        json.loads(value)["value"]["agreements"] for key, value in latest.items() if value and key.startswith(b"group/")
    )
