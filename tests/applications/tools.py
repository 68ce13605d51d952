"""The clients with which Kafka tests itself: a transactional copier, a KIP-848 consumer and a share consumer."""

import json
from collections import Counter

from kio.schema.describe_share_group_offsets.v0.request import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
)

from clusterlink_engine.devkit import jars
from tests.applications import group_settings
from tests.applications.application import BATCH, PARTITIONS, Application, slow_fetches
from tests.support import aftermath, calls, groups


class _Tool(Application):
    def _run_tool(self, tool, *arguments):
        self._run(jars.class_path(self.version, jars.TOOLS), f"org.apache.kafka.tools.{tool}", *arguments)


class Copier(_Tool):
    """TransactionalMessageCopier. It commits its offsets with its output, and aborts transactions at random."""

    def __init__(self, name, directory):
        super().__init__(name, directory)
        self.topics.append(self.output)

    def age(self, cluster):
        super().age(cluster)
        cluster.age_producer(self.name)

    def _results(self):
        return Counter(line for _, line in self._committed(self.output))

    def _launch(self):
        """Wait for `feed`, because the copier only works up to the log ends that it finds at its start."""

    def _write(self, lines):
        super()._write(lines)
        self._run_tool(
            "TransactionalMessageCopier",
            *("--broker-list", self.bootstrap, "--consumer-group", self.group, "--transactional-id", self.name),
            *("--input-topic", self.input, "--input-partition", 0, "--output-topic", self.output),
            *("--group-mode", "--use-group-metadata", "--enable-random-aborts", "--transaction-size", 5),
        )


class _Verifiable(_Tool):
    """Consumer that prints each record, and then commits or acknowledges it."""

    def _results(self):
        # The last line is incomplete while the program prints it.
        lines = (self.directory / "out").read_text().split("\n")[:-1]
        events = [json.loads(line) for line in lines if line.startswith("{")]
        return Counter(event["value"] for event in events if event["name"] == "record_data")

    def _consume(self, tool, *arguments):
        common = ("--bootstrap-server", self.bootstrap, "--topic", self.input, "--group-id", self.group, "--verbose")
        self._run_tool(tool, *common, *arguments)


class ConsumerGroup(_Verifiable):
    """Consumer with the rebalance protocol of KIP-848."""

    group_protocol = "consumer"

    def _launch(self):
        properties = self._properties(slow_fetches())
        self._consume("VerifiableConsumer", "--group-protocol", "consumer", "--consumer.config", properties)


class ShareGroup(_Verifiable):
    """Consumer of a share group (KIP-932)."""

    version = groups.SHARE_VERSION
    group_protocol = "share"
    # The start offset that Kafka reports lacks the last acknowledgement in each partition that has records left.
    repeats_after_stop = PARTITIONS * BATCH

    def install(self, cluster):
        group_settings.alter(cluster, self.group, {"share.auto.offset.reset": "earliest"})
        super().install(cluster)

    def _wrong_offsets(self, record_ends, log_ends):
        asked = DescribeShareGroupOffsetsRequestGroup(group_id=self.group, topics=None)
        coordinator = calls.coordinator_of(self.cluster, self.group, calls.GROUP)
        (found,) = calls.call(coordinator, DescribeShareGroupOffsetsRequest(groups=(asked,))).groups
        starts = {
            (one.topic_name, at.partition_index): at.start_offset for one in found.topics for at in one.partitions
        }
        # The start offset lacks the last acknowledgement.
        return aftermath.wrong_offsets(starts, {place: end - BATCH for place, end in record_ends.items()}, log_ends)

    def _launch(self):
        properties = self._properties({**slow_fetches(), "max.poll.records": BATCH})
        self._consume("VerifiableShareConsumer", "--acknowledgement-mode", "sync", "--command-config", properties)
