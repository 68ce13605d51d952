"""Applications behind the gateways of a route, and the steps that an operator takes."""
# ruff: noqa: T201 - the figures are printed

import json
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import contextmanager
from pathlib import Path

from clusterlink_engine.devkit import ports
from clusterlink_proto import v1
from tests.support import cutover, reading, topics
from tests.support.waiting import wait_until
from tests.switchover import judge
from tests.switchover.applications import PARTITIONS
from tests.switchover.gateway import GatewayProcess
from tests.switchover.roles import Work

ROUTE, LINK = "apps", "dr"

# Records that each role must handle before the drill goes on. Several transactions are among them.
_PROGRESS = 12
_WRITER_PAUSE_MS = 40


class Drill:
    """One route between two clusters. All that it starts ends with the stack.

    Attributes:
        name: Prefix of its topics, groups and transactional ids.
        inputs: Topics that the writers write and the readers read.
        output: Topic of the copy loops.
        bootstrap: Address of the route.
    """

    def __init__(self, name, remote, local, engine, directory, stack):
        self.name, self.engine, self.directory = name, engine, directory
        self.clusters = {"remote": remote, "local": local}
        self.inputs, self.output = [], f"{name}-copies"
        self.gateways = []
        self._stack = stack
        self._ports = ports.free_ports(1 + max(len(remote.nodes), len(local.nodes)))
        self.bootstrap = f"127.0.0.1:{self._ports.start}"
        self._applications = []
        self._switch = directory / "writing"
        self._periods = []

    def link(self, inputs=1):
        """Create and mirror the topics."""
        sync = v1.ConsumerOffsetSync(
            enable=True, interval_ms=1000, group_filters=[v1.Filter(name=self.name, pattern_type="PREFIXED")]
        )
        remote = self.clusters["remote"]
        self.engine.create_link(
            LINK, remote.bootstrap_servers, consumer_offset_sync=sync, mode=v1.LINK_MODE_BIDIRECTIONAL
        )
        self.inputs = [f"{self.name}-{index}" for index in range(inputs)]
        for topic in (*self.inputs, self.output):
            topics.create(remote.bootstrap_servers, topic, PARTITIONS, len(remote.nodes))
        self.mirror(*self.inputs, self.output)

    def mirror(self, *names):
        for topic in names:
            for cluster in self.clusters.values():
                self._stack.callback(topics.delete, cluster.bootstrap_servers, topic)
            self.engine.create_mirror(LINK, topic)
        cutover.wait_for_state(self.engine, names, "ACTIVE")

    def serve(self, gateways=1):
        """Create the route and start its gateways. Several ones are behind a balancer."""
        self.engine.run("route", "create", ROUTE, "--link", LINK, "--advertise", self.bootstrap)
        port = self._ports.start if gateways == 1 else ports.free_ports(len(self._ports)).start
        addresses = [(f"127.0.0.{index + 1}", port) for index in range(gateways)]
        for index, (host, _) in enumerate(addresses):
            self.gateways.append(
                GatewayProcess(ROUTE, f"gateway-{index}", f"{host}:{port}", self.engine, self.directory)
            )
            self.gateways[-1].start()
        if gateways > 1:
            file = self.directory / "balancer.json"
            file.write_text(json.dumps({"port": self._ports.start, "count": len(self._ports), "gateways": addresses}))
            command = [sys.executable, "-P", Path(__file__).with_name("balancer.py"), file]
            self._stack.callback(self._stack.enter_context(subprocess.Popen(command)).kill)

    def start(self, *applications):
        """Start applications. They write when all groups have formed, so that only switchovers cause rebalances."""
        self._applications += applications
        task = {"topics": ",".join(self.inputs), "output": self.output}
        task |= {"switch": self._switch, "pause.ms": _WRITER_PAUSE_MS}
        for each in applications:
            each.start(self.bootstrap, self.name, task)

        def is_ready(role, events):
            return role.work is Work.ASSIGN or len({e.member for e in events if e.kind == "ready"}) == role.members

        self._wait_for_all(is_ready, "be ready")
        self._switch.touch()
        self.wait_for_progress()

    def kill(self):
        for process in (*self._applications, *self.gateways):
            process.kill()

    def wait_for_progress(self):
        now = _now()

        def has_worked(role, events):
            return sum(e.milliseconds > now and e.kind in ("acknowledged", "read") for e in events) >= _PROGRESS

        self._wait_for_all(has_worked, "make progress")

    def route(self):
        return cutover.as_json(self.engine, "route", "describe", ROUTE)

    def command(self, side, *options, max_pause="20s", code=0):
        """Run `clusterlink switchover`, and return what it has printed."""
        arguments = ("switchover", ROUTE, "--to", side, "--max-pause", max_pause, "--yes", "-o", "json", *options)
        return self.engine.run(*arguments, code=code)

    @contextmanager
    def measuring(self):
        """Wait afterwards until all applications work again, and remember the period for the table of pauses."""
        start = _now()
        yield
        self.wait_for_progress()
        self._periods.append((start, _now()))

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
        """Return the committed records of a topic."""
        bootstrap = self.clusters[side].bootstrap_servers
        with reading.consumer(bootstrap, "read_committed") as reader:
            return [
                judge.Record(topic, index, offset, value.decode())
                for index, end in topics.log_ends(bootstrap, topic).items()
                for offset, (_, value, *_) in reading.records(reader, topic, index, 0, end)
            ]

    def finish(self, side, *, allows_errors=False):
        """Stop the writers, print the pauses, and assert that each role has handled each record once.

        Args:
            side: Side that is active.
            allows_errors: Whether applications may have seen errors from which they have recovered.
        """
        self._switch.unlink(missing_ok=True)
        self._wait_for_all(lambda role, events: not role.writes or events[-1].kind == "done", "stop writing")
        log = [record for topic in self.inputs for record in self.log(side, topic)]
        ends = set({(record.topic, record.partition): record for record in log}.values())
        self._wait_for_all(lambda role, events: role.writes or ends <= set(_records(events)), "read everything")
        output, faults = self.log(side, self.output), []
        for name, role, events in self._roles():
            if role.writes:
                found = judge.of_writer(name, _records(events), log)
            else:
                found = judge.of_reader(judge.copies(name, output) if role.work is Work.COPY else _records(events), log)
            errors = [event.details for event in events if event.kind == "error"]
            faults += [f"{name}: {fault}" for fault in found + ([] if allows_errors else errors)]
            pauses = " ".join(f"{judge.longest_pause(events, *period) / 1000:4.1f}" for period in self._periods)
            print(f"{name:28} {len(_records(events)):6} records, {len(errors)} errors, pauses in seconds: {pauses}")
        faults += [f"engine: {line}" for line in cutover.logged_errors(self.engine)]
        faults += [f"{each.name} has failed" for each in self.gateways if not each.running or "Traceback" in each.log()]
        assert not faults, "\n".join(faults)

    def _roles(self):
        for applications in self._applications:
            events = defaultdict(list)
            for event in applications.events():
                events[event.role].append(event)
            yield from ((name, role, events[name]) for name, role in applications.roles.items())

    def _wait_for_all(self, condition, what):
        """Wait until a condition is true for all roles. A fatal error of an application fails the test at once."""
        fatal = []

        def is_over():
            roles = list(self._roles())
            fatal.extend(event for _, _, events in roles for event in events if event.kind == "fatal")
            late = [name for name, role, events in roles if not condition(role, events)]
            assert fatal or not late, late
            return True

        wait_until(is_over, 60, f"the applications to {what}", 0.2)
        assert not fatal, fatal[:10]


def _records(events):
    return [event.record for event in events if event.kind in ("acknowledged", "read")]


def _now():
    return time.time_ns() // 1_000_000
