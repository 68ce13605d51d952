"""The one scenario: applications write, read and administer while they are moved, and are then closed."""
# ruff: noqa: T201 - the steps are printed

import json
import subprocess
import time
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, field

from tests.comparison import judge
from tests.comparison.relay import Loss
from tests.support import groups, topics
from tests.support.waiting import wait_until
from tests.switchover.judge import Record, fault

USER, PASSWORD = "app", "comparison"
LOSSY, RESTARTED = "-lost-responses", "restarted-"

_TRANSACTIONAL = "transactional"
_ADMIN_ATTEMPTS = 3
_PROGRESS = 12  # Records that each member must handle after a move. Several transactions are among them.


@dataclass
class Member:
    """Client of an adapter.

    Attributes:
        role: Its name without the run and the library.
        task: Values of its command.
        faults: What the scenario has waited for in vain. At the end, also what the judge has found.
    """

    adapter: "Adapter"
    role: str
    work: str
    task: dict[str, str]
    events: list[dict] = field(default_factory=list)
    faults: list[str] = field(default_factory=list)
    records: int = 0
    is_closed: bool = False

    @property
    def is_transactional(self):
        return self.work == "copy" or self.task.get("mode") == _TRANSACTIONAL

    @property
    def name(self):
        return f"{self.adapter.prefix}-{self.role}"


class Adapter:
    """Process of one library in one run. README.md has its contract."""

    def __init__(self, library, run):
        self.library, self.prefix = library, f"{run}-{library.id}"
        self.members = {}
        self.topics = self.plain, self.transactions, self.copies = [f"{self.prefix}-{end}" for end in ("p", "t", "c")]

    def launch(self, bootstrap, directory, stack):
        events, self._log = (directory / f"{self.prefix}.{end}" for end in ("jsonl", "log"))
        command = [*self.library.command(), bootstrap, USER, PASSWORD]
        with events.open("wb") as out, self._log.open("wb") as log:
            # Linux shares CPU time among sessions, and each broker has its own.
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, stderr=log, start_new_session=True)
        self._process = stack.enter_context(process)
        stack.callback(process.kill)
        self._events, self._unfinished = stack.enter_context(events.open("rb")), b""

    def applications(self):
        """Return the members that live through all moves. Each producer has a twin that loses responses."""
        library, members = self.library, []
        for mode in library.producers:
            task = {"topic": self.transactions if mode == _TRANSACTIONAL else self.plain, "mode": mode}
            members += [Member(self, f"producer-{mode}{end}", "produce", task) for end in ("", LOSSY)]
        for mode in library.consumers:
            task = {"topic": self.transactions if mode == "read_committed" else self.plain, "mode": mode}
            members.append(Member(self, f"consumer-{mode}", "consume", task))
        if library.copies:
            members.append(Member(self, "copier", "copy", {"topic": self.transactions, "output": self.copies}))
        for member in members:
            if member.work != "produce":
                member.task["group"] = member.name
        return members

    def start_admin(self, move, attempt):
        task = {"topic": f"created-{self.prefix}-{move}-{attempt}", "group": f"{self.prefix}-consumer-default"}
        self.start(member := Member(self, f"admin-{move}-{attempt}", "admin", task))
        return member

    def start(self, member):
        self.members[member.name] = member
        self.tell(member.work, member.name, *map("=".join, member.task.items()))

    def tell(self, *words):
        self._process.stdin.write(f"{' '.join(words)}\n".encode())
        self._process.stdin.flush()

    def collect(self):
        """Give the new events to their members. If the process has ended, so have they."""
        code = self._process.poll()
        *lines, self._unfinished = (self._unfinished + self._events.read()).split(b"\n")
        events = [json.loads(line) for line in lines]
        if code is not None:
            error = f"exit with the code {code}: {self._log.read_text()[-500:]}"
            events += [{"member": name, "event": "closed", "error": error} for name in self.members]
        for event in events:
            if not (member := self.members[event["member"]]).is_closed:
                member.events.append(event)
                member.records += event["event"] in ("acknowledged", "read")
                member.is_closed = event["event"] == "closed"


class Scenario:
    """One run of some libraries side by side."""

    def __init__(self, libraries, move, stack):
        self._move, self._stack = move, stack
        self._adapters = [Adapter(library, move.name) for library in libraries]
        self._members = [member for adapter in self._adapters for member in adapter.applications()]
        self._admins, self._replaced = [], []
        self._given_up = set()
        self._began = time.monotonic()

    @property
    def _producers(self):
        return [member for member in self._members if member.work == "produce"]

    @property
    def _consumers(self):
        return [member for member in self._members if member.work != "produce"]

    def run(self, moves):
        """Play the scenario with that many moves, and return all members with their faults."""
        self._start()
        for number in range(moves):
            self._lose_responses()
            self._move.move()
            self._tell(f"move {number + 1}")
            if self._move.has_lost_transactions:
                self._restart()
            self._go_on(number)
        self._close(self._producers)
        logs = self._logs()
        self._wait("stalls", self._consumers, lambda member: _has_read(member, logs[member.task["topic"]]))
        self._close(self._consumers)
        self._tell("closed")
        self._judge(self._logs())
        return [*self._members, *self._admins, *self._replaced]

    def _start(self):
        move = self._move
        move.prepare([topic for adapter in self._adapters for topic in adapter.topics])
        for cluster in move.drill.clusters.values():
            for member in self._members:
                if member.work != "produce":
                    cluster.age_group(member.name, is_classic=member.task.get("mode") != "kip848")
                if member.is_transactional:
                    cluster.age_producer(member.name)
        self._tell("prepared")
        for adapter in self._adapters:
            adapter.launch(move.relays.bootstrap, move.drill.directory, self._stack)
        for member in self._members:
            member.adapter.start(member)
        self._wait_for_progress()
        self._wait_for_commits()
        # Two runs in which nothing works would be equal.
        idle = {member.name: member.events[-2:] for member in self._members if member.faults or member.is_closed}
        assert not idle, f"these members do not work before the first move: {idle}"
        self._tell("started")

    def _lose_responses(self):
        """Lose the next acknowledgement of the lossy producers. A transaction must end before a move, so it is cut."""
        lossy, losses = [each for each in self._producers if each.role.endswith(LOSSY)], self._move.relays.losses
        losses |= {each.name: Loss.CUT if each.task["mode"] == _TRANSACTIONAL else Loss.SILENCE for each in lossy}
        self._wait("stalls", lossy, lambda member: member.name not in losses)

    def _restart(self):
        """Replace the members that their library cannot recover, as their operator would."""
        for index, old in enumerate(self._members):
            if old.is_transactional and old.adapter.library.restarts_transactions:
                old.adapter.tell("close", old.name)
                old.faults += fault(judge.RESTARTED, [old.name])
                self._replaced.append(old)
                self._members[index] = Member(old.adapter, f"{RESTARTED}{old.role}", old.work, old.task)
                old.adapter.start(self._members[index])

    def _go_on(self, number):
        """Require progress and commits after a move, and make the admin calls."""
        admins = {adapter: adapter.start_admin(number, 0) for adapter in self._adapters}
        self._wait_for_progress()
        self._wait_for_commits()
        running = list(admins.values())
        for attempt in range(1, _ADMIN_ATTEMPTS + 1):
            self._wait("stalls", running, lambda _: False)
            for member in running:
                member.faults += judge.of_admin(member.events, len(self._move.cluster.nodes))
            # On a busy machine, a broker may learn of a new topic or setting later than the adapter expects.
            early = [each.adapter for each in running if any("configs" in kind for kind in judge.kinds(each.faults))]
            running = [adapter.start_admin(number, attempt) for adapter in early if attempt < _ADMIN_ATTEMPTS]
            admins |= {member.adapter: member for member in running}
        self._admins += admins.values()

    def _wait_for_progress(self):
        self._collect()
        before = {member.name: member.records for member in self._members}
        self._wait("stalls", self._members, lambda member: member.records >= before[member.name] + _PROGRESS)

    def _wait_for_commits(self):
        ends = {member.name: judge.read_ends(member.events) for member in self._consumers}

        def has_committed(member):
            committed = self._committed(member)
            return all(committed.get(partition, -1) >= end for partition, end in ends[member.name].items())

        self._wait("stops of the commits", self._consumers, has_committed, pause=1)

    def _close(self, members):
        for member in members:
            with suppress(BrokenPipeError):
                member.adapter.tell("close", member.name)
        self._wait("hangs in the close", members, lambda _: False)

    def _wait(self, kind, members, condition, pause=0.2):
        """Wait until each member meets a condition or has ended. One that does not has a fault, and is given up."""
        late = [member for member in members if (member.name, kind) not in self._given_up]

        def are_done():
            self._collect()
            late[:] = [member for member in late if not (member.is_closed or condition(member))]
            return not late

        try:
            wait_until(are_done, kind, pause=pause)
        except AssertionError as error:
            if error.__cause__:
                raise
        for member in late:
            member.faults += fault(kind, [member.events[-1:]])
            self._given_up.add((member.name, kind))

    def _collect(self):
        for adapter in self._adapters:
            adapter.collect()

    def _committed(self, member):
        found = groups.offsets(self._move.cluster.bootstrap_servers, member.task["group"])
        return {partition: offset for (_, partition), offset in found.items()}

    def _logs(self):
        """Return the committed records by topic. They do not name it, like the events."""
        logs = defaultdict(list)
        names = [topic for adapter in self._adapters for topic in adapter.topics]
        for topic, *record in self._move.drill.records(self._move.side, names):
            logs[topic].append(Record("", *record))
        return logs

    def _judge(self, logs):
        for member in self._producers:
            log, is_transactional = logs[member.task["topic"]], member.task["mode"] == _TRANSACTIONAL
            member.faults += judge.of_producer(member.name, member.events, log, is_transactional=is_transactional)
        for member in self._consumers:
            topic = member.task["topic"]
            log_ends = topics.log_ends(self._move.cluster.bootstrap_servers, topic)
            member.faults += judge.of_consumer(member.events, logs[topic], self._committed(member), log_ends)
            if member.work == "copy":
                member.faults += judge.of_copies(logs[topic], logs[member.task["output"]])
            member.faults += fault("warnings", [text for text in self._move.warnings if judge.names(text, member.name)])

    def _tell(self, step):
        print(f"{type(self._move).__name__}: {step} after {time.monotonic() - self._began:.0f} s", flush=True)


def _has_read(member, log):
    ends = judge.read_ends(member.events)
    return all(record.offset < ends.get(record.partition, 0) for record in log)
