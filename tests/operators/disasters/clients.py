"""Clients of one cluster, with the behaviour that they have by default."""

import threading
import time
from datetime import timedelta

from confluent_kafka import Consumer, KafkaError
from kio.schema.metadata.v12.request import MetadataRequest, MetadataRequestTopic
from kio.schema.offset_commit.v8.request import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from kio.schema.offset_fetch.v7.request import OffsetFetchRequest

from tests.support import calls
from tests.support.waiting import MAX_WAIT


def ask_for(cluster, topic):
    """Ask for the partitions of a topic as a producer does. The broker creates the topic if it is missing."""
    request = MetadataRequest(
        topics=(MetadataRequestTopic(topic_id=None, name=topic),),
        allow_auto_topic_creation=True,
        include_topic_authorized_operations=False,
    )
    (found,) = calls.send(calls.address_of(cluster), request).topics
    return sorted(partition.partition_index for partition in found.partitions)


def committed(cluster, group):
    """Return the offsets of a group by topic and partition."""
    coordinator = calls.coordinator_of(cluster, group, calls.GROUP)
    response = calls.call(coordinator, OffsetFetchRequest(group_id=group, topics=None))
    return {
        (topic.name, partition.partition_index): partition.committed_offset
        for topic in response.topics
        for partition in topic.partitions
    }


def commit(cluster, group, offsets):
    """Set offsets of a group without members."""
    asked = tuple(
        OffsetCommitRequestTopic(
            name=topic,
            partitions=(
                OffsetCommitRequestPartition(partition_index=index, committed_offset=offset, committed_metadata=""),
            ),
        )
        for (topic, index), offset in offsets.items()
    )
    for topic in asked:
        coordinator = calls.coordinator_of(cluster, group, calls.GROUP)
        calls.call(coordinator, OffsetCommitRequest(group_id=group, member_id="", topics=(topic,)))


class Member:
    """Consumer of librdkafka with its defaults: it commits by itself, and starts at the end if its offset is of no use."""

    def __init__(self, cluster, group, topics, processed):
        # The last two settings only change what it reports.
        settings = {"group.id": group, "enable.partition.eof": True, "log_level": 0}
        self._consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, **settings})
        self._consumer.subscribe(list(topics))
        self._processed, self._at_end = processed, set()

    def poll(self):
        """Process at most one record, and return how many."""
        message = self._consumer.poll(0.05)
        if message is None:
            return 0
        if message.error() is None:
            self._processed.add(message.value())
            return 1
        if message.error().code() == KafkaError._PARTITION_EOF:
            self._at_end.add((message.topic(), message.partition()))
        return 0

    def read(self, count, partitions):
        """Process this many records, or all that this many partitions have."""
        end = time.monotonic() + MAX_WAIT
        while count > 0 and len(self._at_end) < partitions:
            assert time.monotonic() < end, f"a consumer has reached the end of only {sorted(self._at_end)}"
            count -= self.poll()

    def close(self):
        self._consumer.close()


class Routine:
    """Thread that does something now, and again after each pause, until `stop`."""

    def __init__(self, act, pause=timedelta()):
        self._is_stopped, self._error = threading.Event(), None
        self._thread = threading.Thread(target=self._run, args=(act, pause.total_seconds()))
        self._thread.start()

    def _run(self, act, seconds):
        try:
            act()
            while not self._is_stopped.wait(seconds):
                act()
        except Exception as error:
            self._error = error

    def stop(self):
        self._is_stopped.set()
        self._thread.join()
        if self._error is not None:
            raise self._error
