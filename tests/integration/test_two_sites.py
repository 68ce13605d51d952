"""A group that moves between two active sites, each of which mirrors the other's `orders`."""

from collections import Counter
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Consumer

from clusterlink_proto import v1
from tests.support import groups, produce, topics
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
        moving = v1.Filter(name=self.topic, remote_prefix=f"{self.name}.")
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
        return {(self.name if topic == self.topic else self.other, index): at for (topic, index), at in found}

    def errors(self):
        return " ".join(self.engine.run("link", "task", "list", "link").stdout.split())


def test_a_group_moves_east_west_and_east_and_reads_each_record_once(
    start_engine, source_cluster, destination_cluster, topic_name
):
    east = Site("east", "west", source_cluster, start_engine(source_cluster.bootstrap_servers), topic_name)
    west = Site("west", "east", destination_cluster, start_engine(), topic_name)
    east.link(west)
    west.link(east)
    seen = Counter()

    def read(site, is_enough):
        def step():
            seen.update(each.value() for each in consumer.consume(500, 0.1) if not each.error())
            return is_enough()

        with site.join() as consumer:
            wait_until(step, f"the records in the {site.name}")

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


@pytest.mark.slow
def test_the_start_of_a_mirror_is_no_progress_of_a_group(start_engine, source_cluster, destination_cluster, topic_name):
    east = Site("east", "west", source_cluster, start_engine(source_cluster.bootstrap_servers), topic_name)
    west = Site("west", "east", destination_cluster, start_engine(), topic_name)
    produce.write(east.servers, topic_name, produce.varied(200, 2))
    groups.commit(east.servers, topic_name, topic_name, {0: 10, 1: 10})
    east.link(west)
    west.link(east, mirror_start_offset="latest")
    starts = topics.log_ends(east.servers, topic_name)
    wait_until(lambda: west.offsets() == {("east", index): at for index, at in starts.items()}, "the copied offsets")

    # A later commit shows that a round has passed.
    produce.write(east.servers, topic_name, produce.varied(20, 2))
    west.engine.wait_until_caught_up(f"east.{topic_name}", source_cluster)
    groups.commit(west.servers, topic_name, f"east.{topic_name}", {1: starts[1] + 1})
    wait_until(lambda: east.offsets()["east", 1] == starts[1] + 1, "the real progress")
    assert east.offsets()["east", 0] == 10
