"""The places at which the scenario runs, and how each moves its applications. Another kind of move is another class."""

import json
import time
from datetime import timedelta

from kio.schema.alter_partition_reassignments.v0 import request as reassignment
from kio.schema.elect_leaders.v1.request import ElectLeadersRequest
from kio.schema.init_producer_id.v1.request import InitProducerIdRequest
from kio.schema.metadata.v7.request import MetadataRequest

from clusterlink_engine.devkit.settings import SASL
from tests.comparison.relay import Relays
from tests.support import calls, cutover
from tests.support.waiting import wait_until
from tests.switchover import disaster


class Move:
    """Way in which applications reach a cluster, and are moved.

    Attributes:
        name: Prefix of the topics and the clients.
        side: Side of the drill's cluster that the applications use now.
        relays: Address of the applications, once `prepare` has returned.
        findings: What the checks have found before the moves.
        warnings: What the moves have reported afterwards.
    """

    has_lost_transactions = False
    """Whether the last move has lost the open transactions."""

    def __init__(self, name, drill, stack):
        self.name, self.drill, self.side = name, drill, "remote"
        self.relays, self.findings, self.warnings = None, [], []
        self._stack = stack

    @property
    def cluster(self):
        return self.drill.clusters[self.side]

    def prepare(self, topics):
        """Create the topics, and start the relays."""
        raise NotImplementedError

    def move(self):
        """Move the applications once. Every connection to a former leader ends."""
        raise NotImplementedError

    def faults(self):
        """Return what has gone wrong apart from the applications."""
        return []


class LeaderChange(Move):
    """No gateway. All leaders and coordinators move to the other of two brokers, as in a rolling restart.

    The broker that they have left then closes its connections, like one that stops.
    """

    def prepare(self, topics):
        self.drill.create(*topics)
        self.relays = Relays([node.ports[SASL] for node in self.cluster.nodes], self._stack)
        for kind in (calls.GROUP, calls.TRANSACTION):
            calls.coordinator_of(self.cluster, self.name, kind)  # Creates the topic of the coordinators.
        self._nodes = list(self.cluster.nodes)
        self._elect()

    def move(self):
        former = self._nodes[0]
        self._nodes.reverse()
        self._elect()
        self.relays.by_port[former.ports[SASL]].cut()

    def _elect(self):
        address, replicas = calls.address_of(self.cluster), tuple(node.node_id for node in self._nodes)

        def misplaced():
            found = calls.send(address, MetadataRequest(topics=None)).topics
            return [
                (topic.name, each.partition_index)
                for topic in found
                for each in topic.partitions
                if len(each.replica_nodes) == len(replicas) and each.leader_id != replicas[0]
            ]

        def have_moved():
            topics = tuple(
                reassignment.ReassignableTopic(
                    name=name,
                    partitions=(reassignment.ReassignablePartition(partition_index=index, replicas=replicas),),
                )
                for name, index in misplaced()
            )
            if topics:
                calls.call(address, reassignment.AlterPartitionReassignmentsRequest(topics=topics))
                calls.send(address, ElectLeadersRequest(election_type=0, topic_partitions=None))
            return not topics

        wait_until(have_moved, "the new leaders", pause=0.2)


class Switchover(Move):
    """A gateway, and switchovers to the other cluster and back."""

    def __init__(self, drill, stack):
        super().__init__(drill.name, drill, stack)

    def prepare(self, topics):
        drill = self.drill
        drill.link(inputs=0)
        drill.create(*topics)
        drill.mirror(*topics)
        lines = [f'{side}_cluster.bootstrap_servers = "{each.servers(SASL)}"' for side, each in drill.clusters.items()]
        (drill.directory / "gateway-0.toml").write_text("\n".join(lines))
        drill.serve()
        self.relays = Relays(drill.ports, self._stack)

    def move(self):
        self.side = "local" if self.side == "remote" else "remote"
        response = json.loads(self.drill.command(self.side).stdout)
        route = response["route"]
        assert (route["active"], route["phase"]) == (self.side.upper(), "READY"), route
        self.findings += response["findings"]
        self.warnings += route["switchover"]["warnings"]

    def faults(self):
        faults = [f"engine: {line}" for line in cutover.logged_errors(self.drill.engine)]
        failed = [each for each in self.drill.gateways if not each.running or "Traceback" in each.log()]
        return faults + [f"{each.name} has failed" for each in failed]


class Failover(Switchover):
    """A gateway, the loss of the remote cluster, and then the failback.

    Attributes:
        loss: What the failover has reported.
    """

    def prepare(self, topics):
        super().prepare(topics)
        for node in self.cluster.nodes:  # A broker gets its block of producer ids at the first request, which fails.
            request = InitProducerIdRequest(transactional_id=None, transaction_timeout=timedelta(minutes=1))
            calls.call(("127.0.0.1", node.port), request)

    def move(self):
        self.has_lost_transactions = self.side == "remote"
        if self.side == "local":
            disaster.restore(self.drill)
            super().move()
            return
        with self.drill.engine.asleep():
            time.sleep(0.5)  # The records of this time are acknowledged, and not mirrored.
            for node in self.cluster.nodes:
                node.kill()
        self.side, self.loss = "local", disaster.fail_over(self.drill)["loss"]
