"""Applications behind the gateways of a route, and the steps that an operator takes."""
# ruff: noqa: T201 - the figures are printed

import json
import os
import random
import subprocess
import sys
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from hashlib import sha256
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, KafkaError, KafkaException, TopicPartition
from confluent_kafka.cimpl import NewTopic
from kio.schema.offset_commit.v8 import request as commit

from clusterlink_engine.devkit import ports
from clusterlink_proto import v1
from tests.support import aftermath, aging, calls, clusters, cutover, groups, reading, topics
from tests.support.equality import caught_up
from tests.support.waiting import MAX_WAIT, wait_until
from tests.switchover import judge
from tests.switchover.applications import PARTITIONS
from tests.switchover.gateway import GatewayProcess
from tests.switchover.history import REPEATED, RESENT, longest_pause
from tests.switchover.roles import Work

ROUTE, LINK = "apps", "dr"
SWITCHOVERS = int(os.environ.get("CLUSTERLINK_TEST_SWITCHOVERS", "4"))

# Records that each role must handle before the drill goes on. Several transactions are among them.
_PROGRESS = 12
_SHOWN_PAUSES = 12
_LUMP = 20_000  # Records that are read at a time.
_AT_ONCE = 8  # Mirror topics that are being created.


class Drill:
    """One route between two clusters. All that it starts ends with the stack.

    Attributes:
        name: Prefix of its topics, groups and transactional ids.
        inputs: Topics that the writers write and the readers read.
        output: Topic of the consume-transform-produce applications.
        ports: Ports of the route, of which the first is for bootstrapping.
        bootstrap: Address of the route.
        periods: Start and end of each measured switchover, in milliseconds.
        allows_reading_again: Whether consumers may read a record again, as they may after a disaster.
        has_lost_records: Whether consumers may have read a lost record, which its producer sends again if it got no response.
    """

    def __init__(self, name, remote, local, engine, directory, stack):
        self.name, self.engine, self.directory = name, engine, directory
        self.clusters = {"remote": remote, "local": local}
        self.inputs, self.output = [], f"{name}-copies"
        self.gateways = []
        self._stack = stack
        self.ports = ports.free_ports(1 + len({node.node_id for node in (*remote.nodes, *local.nodes)}))
        self.bootstrap = f"127.0.0.1:{self.ports.start}"
        self._applications = []
        self._topics = {}
        self._settings = {}
        self._switch = directory / "writing"
        self.periods = []
        self.allows_reading_again = self.has_lost_records = False

    def link(self, inputs=1, sync_ms=1000, bootstrap=""):
        """Create and mirror the topics. `bootstrap` is another way to the remote cluster."""
        sync = v1.ConsumerOffsetSync(
            enable=True, interval_ms=sync_ms, group_filters=[v1.Filter(name=self.name, pattern_type="PREFIXED")]
        )
        bootstrap = bootstrap or self.clusters["remote"].bootstrap_servers
        self.engine.create_link(LINK, bootstrap, consumer_offset_sync=sync, mode=v1.LINK_MODE_BIDIRECTIONAL)
        self.inputs = [f"{self.name}-{index}" for index in range(inputs)]
        self.create(*self.inputs, self.output)
        self.mirror(*self.inputs, self.output)

    def create(self, *names, partitions=PARTITIONS):
        """Create topics on the remote cluster, and wait until all its brokers know them."""
        remote = self.clusters["remote"]
        client = topics.admin(remote.bootstrap_servers)
        for created in client.create_topics([NewTopic(name, partitions) for name in names]).values():
            created.result(MAX_WAIT)
        for node in remote.nodes:
            known = topics.admin(node.address).list_topics
            wait_until(lambda known=known: known(timeout=10).topics.keys() >= {*names}, "the topics")
        if old := clusters.at(remote.bootstrap_servers):
            for name in names:
                old.age_topic(name, is_empty=topics.are_empty)
        self._remember_settings(names)

    def mirror(self, *names):
        for cluster in self.clusters.values():
            self._stack.callback(_delete, cluster, names)
        self._remember_settings(names)
        with ThreadPoolExecutor(_AT_ONCE) as pool:
            list(pool.map(partial(self.engine.create_mirror, LINK), names))
        cutover.wait_for_state(self.engine, names, "ACTIVE")

    def _remember_settings(self, names):
        unknown = [name for name in names if name not in self._settings]
        self._settings |= aftermath.settings_of(self.clusters["remote"].bootstrap_servers, unknown)

    def serve(self, gateways=1, *, only=(), options=()):
        """Create the route and start its gateways. Several ones are behind a balancer. `only` names its topics."""
        if only:  # The other topics do not move, so their mirrors keep the settings of mirrors.
            self._settings = {name: self._settings[name] for name in only}
        chosen = [f"--topic={name}" for name in only]
        self.engine.run("route", "create", ROUTE, "--link", LINK, "--advertise", self.bootstrap, *chosen)
        port = self.ports.start if gateways == 1 else ports.free_ports(len(self.ports)).start
        addresses = [(f"127.0.0.{index + 1}", port) for index in range(gateways)]
        for index, (host, _) in enumerate(addresses):
            self.gateways.append(
                GatewayProcess(ROUTE, f"gateway-{index}", f"{host}:{port}", self.engine, self.directory, *options)
            )
            self.gateways[-1].start()
        if gateways > 1:
            file = self.directory / "balancer.json"
            file.write_text(json.dumps({"port": self.ports.start, "count": len(self.ports), "gateways": addresses}))
            command = [sys.executable, "-P", Path(__file__).with_name("balancer.py"), file]
            self._stack.callback(self._stack.enter_context(subprocess.Popen(command, start_new_session=True)).kill)

    def start(self, *applications, shares=1):
        """Start applications. They write when all groups have formed, so that only switchovers cause rebalances.

        Args:
            applications: Programs with their roles.
            shares: Number of parts into which the inputs are divided. Each reader gets one, and each writer all.
        """
        self._applications += applications
        roles = {name: role for each in applications for name, role in each.roles.items()}
        # Groups come first, so that each share has one. Writers differ in their order, so that the load is even.
        for index, name in enumerate(sorted(roles, key=lambda name: not roles[name].has_group)):
            own = self.inputs if roles[name].writes else self.inputs[index % shares :: shares]
            self._topics[name] = random.Random(name).sample(own, len(own))
        for name, role in roles.items():
            self._age_clients(f"{self.name}-{name}", role)
        for each in applications:
            self._commit_past(each)
        for each in applications:
            each.start(self.bootstrap, self.name, {"output": self.output, "switch": self._switch}, self._topics)
        self._wait_for_all(
            lambda _, role, seen: role.work is Work.ASSIGN or len(seen.ready) == role.members, "be ready"
        )
        self._switch.touch()
        self.wait_for_progress()

    def _age_clients(self, name, role):
        """Give the group and the transactional ids of a role other epochs on each cluster."""
        for cluster in filter(None, (clusters.at(each.bootstrap_servers) for each in self.clusters.values())):
            if role.has_group:
                cluster.age_group(name, is_classic="group.protocol" not in role.settings)
            if role.work in (Work.TRANSACT, Work.COPY):
                for member in range(role.members):
                    cluster.age_producer(f"{name}-{member}")

    def _commit_past(self, applications):
        """Let the groups of some applications continue after the old records.

        Otherwise the first member reads while its group forms, and a cooperative one can repeat records in that rebalance.
        """
        remote = self.clusters["remote"]
        ends = {topic: topics.log_ends(remote.bootstrap_servers, topic) for topic in self.inputs}
        ends = {topic: found for topic, found in ends.items() if applications.needs_offsets or any(found.values())}
        for name, role in applications.roles.items():
            if role.has_group and (own := {topic: ends[topic] for topic in self._topics[name] if topic in ends}):
                _commit(remote, f"{self.name}-{name}", own)

    def kill(self):
        for process in (*self._applications, *self.gateways):
            process.kill()

    def wait_for_progress(self):
        now = _now()
        self._wait_for_all(lambda _, __, seen: seen.records_since(now) >= _PROGRESS, "make progress")

    def route(self):
        return cutover.as_json(self.engine, "route", "describe", ROUTE)

    def command(self, side, *options, max_pause="20s", code=0):
        """Run `clusterlink switchover`, and return what it has printed."""
        arguments = ("switchover", ROUTE, "--to", side, "--max-pause", max_pause, "--yes", "-o", "json", *options)
        return self.engine.run(*arguments, code=code)

    def attempt(self, side):
        """Run `clusterlink switchover`, and return its response also if the route has not moved."""
        try:
            printed = self.command(side)
        except AssertionError as failure:
            (printed,) = failure.args
        assert printed.stdout, printed.stderr
        return json.loads(printed.stdout)

    @contextmanager
    def measuring(self):
        """Wait afterwards until all applications work again, and remember the period for the table of pauses."""
        start = _now()
        yield
        self.wait_for_progress()
        self.periods.append((start, _now()))

    def switch(self, side):
        """Move the applications."""
        with self.measuring():
            start = _now()
            route = json.loads(self.command(side).stdout)["route"]
            switchover = route["switchover"]
            print(f"to {side}: the command took {_now() - start} ms, and held writes for {switchover['pause_ms']} ms")
            assert (route["active"], route["phase"]) == (side.upper(), "READY"), route
            assert not switchover["warnings"], route

    def log(self, side, topic):
        """Return the committed records of a topic, without those of its past."""
        records = map(judge.Record._make, self.records(side, [topic]))
        return sorted(record for record in records if not aging.is_old(record.value))

    def records(self, side, names):
        """Yield the committed records of topics as tuples. Only those of one partition are in order."""
        with reading.consumer(self.clusters[side].bootstrap_servers, "read_committed") as reader:
            found = reader.list_topics(timeout=MAX_WAIT).topics
            unread = {(topic, index) for topic in names for index in found[topic].partitions}
            # All at once, because each assignment takes half a second.
            reader.assign([TopicPartition(*place, OFFSET_BEGINNING) for place in unread])
            deadline = time.monotonic() + MAX_WAIT
            while unread:
                if lump := reader.consume(_LUMP, 0.05):
                    deadline = time.monotonic() + MAX_WAIT
                assert time.monotonic() < deadline, f"nothing comes from {unread}"
                for message in lump:
                    if (error := message.error()) is None:
                        yield message.topic(), message.partition(), message.offset(), message.value().decode()
                    else:
                        assert error.code() == KafkaError._PARTITION_EOF, error
                        unread.discard((message.topic(), message.partition()))

    def finish(self, side, *, allows_errors=False):
        """Stop the writers, print the pauses, and assert that each role has handled each record once.

        Also assert that each group has committed its end, and that the topics have the settings of their creation.

        Args:
            side: Side that is active.
            allows_errors: Whether applications may have seen errors from which they have recovered.
        """
        self.stop_writers()
        log = judge.runs_of(self.records(side, self.inputs))
        new = [run for run in log if run.writer != aging.OLD]
        ends = {(run.topic, run.partition): run.offset + run.length for run in new}

        def has_read_all(name, role, seen):
            return role.writes or all(seen.ends[at] >= end for at, end in ends.items() if at[0] in self._topics[name])

        self._wait_for_all(has_read_all, "read everything")
        output = (record for record in self.records(side, [self.output]) if not aging.is_old(record[3]))
        copies, faults = judge.copies(output), []
        for name, role, seen in self.histories():
            if role.writes:
                found = judge.of_writer(name, *judge.suspects(seen.runs, [run for run in log if run.writer == name]))
            else:
                own = [run for run in (new if role.has_group else log) if run.topic in self._topics[name]]
                found = judge.of_reader(*judge.suspects(copies[name] if role.work is Work.COPY else seen.runs, own))
            faults += [f"{name}: {fault}" for fault in found + ([] if allows_errors else seen.errors)]
            pauses = " ".join(f"{pause:4.1f}" for pause in self.pauses(seen.times)[:_SHOWN_PAUSES])
            print(
                f"{name:28} {seen.records_since(0):8} records, {len(seen.errors)} errors, pauses in seconds: {pauses}"
            )
        faults += [f"engine: {line}" for line in cutover.logged_errors(self.engine)]
        faults += [f"{each.name} has failed" for each in self.gateways if not each.running or "Traceback" in each.log()]
        assert not faults, "\n".join(faults)
        active = self.clusters[side].bootstrap_servers
        assert self._settings, "the drill knows no topic"
        assert not aftermath.changed_settings(self._settings, aftermath.settings_of(active, self._settings))
        self._assert_committed(active, ends)

    def _assert_committed(self, bootstrap, ends):
        log_ends = {(name, at): end for name in self.inputs for at, end in topics.log_ends(bootstrap, name).items()}

        def faults():
            for name, role, _ in self.histories():
                if role.has_group:
                    own = {place: end for place, end in ends.items() if place[0] in self._topics[name]}
                    committed = groups.offsets(bootstrap, f"{self.name}-{name}")
                    yield from (f"{name}: {fault}" for fault in aftermath.wrong_offsets(committed, own, log_ends))

        aftermath.assert_settle(lambda: list(faults()), "the groups to commit what they have read")

    def assert_sides_are_equal(self, *names):
        """End the applications, and compare the committed records of both clusters."""
        for each in self._applications:
            each.kill()
        for topic in names:
            wait_until(lambda topic=topic: caught_up(*self.clusters.values(), topic), f"the mirror of {topic}")
        remote, local = (_digests(self.records(side, names)) for side in self.clusters)
        assert remote == local

    def stop_writers(self):
        self._switch.unlink(missing_ok=True)
        self._wait_for_all(lambda _, role, seen: not role.writes or seen.is_done, "stop writing")

    def pauses(self, times):
        """Return the longest gap between some times in each measured period, in seconds."""
        return [longest_pause(times, *period) / 1000 for period in self.periods]

    def histories(self):
        """Return the name, the role and the history of each role."""
        return [
            (name, each.roles[name], seen) for each in self._applications for name, seen in each.histories().items()
        ]

    def faults_of(self, role, seen):
        """Return the faults of a history that this drill does not allow."""
        allowed = (REPEATED,) * self.allows_reading_again + (RESENT,) * self.has_lost_records
        return [fault for fault in seen.faults if role.writes or not fault.startswith(allowed)]

    def _wait_for_all(self, condition, what):
        """Wait until a condition is true for all roles. A fatal error or a doubled record fails the test at once."""
        faults = []

        def is_over():
            histories = self.histories()
            faults.extend(fault for _, role, seen in histories for fault in self.faults_of(role, seen)[:3])
            late = [name for name, role, seen in histories if not condition(name, role, seen)]
            assert faults or not late, late
            return True

        wait_until(is_over, f"the applications to {what}", pause=0.2)
        assert not faults, "\n".join(faults)


def _commit(cluster, group, offsets):
    """Commit offsets by topic and partition. They have a leader epoch, like those from before a gateway."""

    def partitions(topic):
        # The old records are from the middle of the leader changes.
        epochs = {index: epoch // 2 for index, epoch in aging.leader_epochs(cluster, topic).items()}
        return tuple(
            commit.OffsetCommitRequestPartition(
                partition_index=index,
                committed_offset=offset,
                committed_leader_epoch=epochs[index],
                committed_metadata="",
            )
            for index, offset in offsets[topic].items()
        )

    entries = tuple(commit.OffsetCommitRequestTopic(name=topic, partitions=partitions(topic)) for topic in offsets)
    request = commit.OffsetCommitRequest(group_id=group, member_id="", topics=entries)
    calls.call(calls.coordinator_of(cluster, group, calls.GROUP), request)


def _digests(records):
    hashes = defaultdict(sha256)
    for topic, partition, offset, value in records:
        hashes[topic, partition].update(f"{offset} {value}\n".encode())
    return {place: one.hexdigest() for place, one in hashes.items()}


def _delete(cluster, names):
    if not any(node.running for node in cluster.nodes):
        return
    client = topics.admin(cluster.bootstrap_servers)
    for deleted in client.delete_topics(list(names)).values():
        with suppress(KafkaException):  # The test may have ended before the mirror was created.
            deleted.result(MAX_WAIT)


def _now():
    return time.time_ns() // 1_000_000
