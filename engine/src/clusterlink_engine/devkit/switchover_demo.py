"""Demo of a switchover: running applications move to the other cluster and back, and their records are compared."""

import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Set
from dataclasses import astuple, fields

from clusterlink_engine.devkit import applications, journal, ports
from clusterlink_engine.devkit.applications import Work
from clusterlink_engine.devkit.journal import Entry, EntryKind, Tally
from clusterlink_engine.devkit.stage import LINK, TOPIC, Background, DemoError, DemoStage

ROUTE = "apps"

# The bootstrap port, and one for the broker of each cluster.
_PORTS = 3

_PRODUCERS = {"idempotent": Work.PRODUCE, "transactional": Work.TRANSACT}
_CONSUMERS = {"consumer-1": Work.CONSUME, "consumer-2": Work.CONSUME}

# Records that each application handles on a cluster before the demo continues.
_RECORDS = 200

# Generous, so that a busy machine shows a long write stall and not an abort.
_MAX_PAUSE = "20s"

_TIMEOUT_SECONDS = 60.0
_POLL_SECONDS = 0.1

# Consumers get this much time after the last record, in which a repetition would arrive.
_AFTERMATH_SECONDS = 1.0

_SHOWN_REPETITIONS = 10

Period = tuple[float, float]
"""Start and end, in seconds since 1970."""


class SwitchoverDemo:
    """Steps of the demo in their order."""

    _first_move = "switchover"

    def __init__(self, stage: DemoStage) -> None:
        self._stage = stage
        self._console = stage.console
        self._address = f"127.0.0.1:{ports.free_ports(_PORTS).start}"
        self._switch = stage.directory / "writing"
        self._applications: dict[str, Background] = {}

    def play(self, keep: bool) -> None:
        """Run all steps."""
        stage, console = self._stage, self._console
        stage.start()
        with console.step("A link that works in both directions, a mirror topic, and a route"):
            stage.mirror("--mode", "BIDIRECTIONAL")
            stage.run("route", "create", ROUTE, "--link", LINK, "--advertise", self._address)
        with console.step("A gateway, which leads to the source cluster for now"):
            self._start_gateway()
        with console.step("Applications that know only the address of the gateway"):
            self._start_applications()
        there, back = self._leave(), self._return()
        with console.step("Longest pause of each application"):
            self._show_pauses(there, back)
        with console.step("Comparison of what the producers wrote with what the group read"):
            self._compare()
        if keep:
            self._switch.touch()
            commands = (f"route clients {ROUTE}", f"switchover {ROUTE} --to local", f"route describe {ROUTE}")
            stage.stay({"gateway": f"{self._address} (bootstrap.servers for your own clients)"}, commands)

    def _leave(self) -> Period:
        with self._console.step("Switchover to the destination cluster, while the applications run"):
            return self._switch_over("local")

    def _return(self) -> Period:
        with self._console.step("Failback to the source cluster"):
            return self._switch_over("remote")

    def _switch_over(self, side: str) -> Period:
        return self._move("switchover", ROUTE, "--to", side, "--max-pause", _MAX_PAUSE)

    def _start_gateway(self) -> None:
        gateway = self._stage.serve("gateway", "gateway", "serve", "--route", ROUTE, "--listen", self._address)
        _wait(lambda: bool(gateway.lines()), "the gateway did not start")
        self._console.say(gateway.lines()[0])

    def _start_applications(self) -> None:
        self._console.say(
            f'Two producers write to "{TOPIC}". The transactional one aborts every {applications.ABORTS_EVERY}th '
            f'transaction.\nTwo consumers read it as the group "{applications.GROUP}". All four are processes with '
            "confluent-kafka."
        )
        for name, work in (_PRODUCERS | _CONSUMERS).items():
            arguments = (work, name, self._address, TOPIC, str(self._switch))
            self._applications[name] = self._stage.launch(name, applications.__name__, *arguments)
        # The group forms first, so that only the switchovers cause rebalances.
        _wait(lambda: self._are_idle(self._applications), "the applications did not start")
        self._switch.touch()
        self._follow()
        self._console.say(self._stage.run("route", "clients", ROUTE))

    def _move(self, *command: str) -> Period:
        """Move the applications, and return the period from the command until all of them work again."""
        start = time.time()
        self._console.say(self._stage.run(*command))
        self._follow()
        return start, time.time()

    def _follow(self) -> None:
        """Wait until each application has handled further records."""
        start = time.time()

        def have_worked() -> bool:
            journals = [journal.records(self._journal(name)) for name in self._applications]
            done = min(_RECORDS, *(sum(entry.seconds > start for entry in entries) for entries in journals))
            self._console.progress("records of each application", done, _RECORDS)
            return done == _RECORDS

        _wait(have_worked, f"not every application handled {_RECORDS} records")

    def _show_pauses(self, *periods: Period) -> None:
        rows, errors = [], []
        for name, process in self._applications.items():
            entries = self._journal(name)
            seen = [f"{name}: {entry.text}" for entry in entries if entry.kind is EntryKind.ERROR]
            pauses = [f"{journal.longest_pause(entries, *period):.1f} s" for period in periods]
            rows.append([name, str(process.pid), *pauses, str(len(seen))])
            errors += seen
        self._console.table(["application", "process", self._first_move, "failback", "errors"], rows)
        self._console.say("\n".join([*dict.fromkeys(errors), "no application was restarted or reconfigured"]))

    def _stop_producers(self) -> None:
        self._switch.unlink(missing_ok=True)
        _wait(lambda: self._are_idle(_PRODUCERS), "the producers did not finish their writes")

    def _written(self) -> list[str]:
        return self._values(_PRODUCERS)

    def _wait_until_read(self, texts: Set[str]) -> None:
        _wait(lambda: texts <= set(self._texts(_CONSUMERS)), "the group did not read all records")

    def _compare(self) -> None:
        self._stop_producers()
        # If records are missing at the end of the time, the table shows them as lost.
        _becomes_true(lambda: not Tally.of(self._written(), self._values(_CONSUMERS)).lost)
        time.sleep(_AFTERMATH_SECONDS)
        texts = self._counted(self._texts(_CONSUMERS))
        read = [journal.value_of(text) for text in texts]
        tallies = {
            name: Tally.of(self._values([name]), (value for value in read if value.startswith(f"{name}:")))
            for name in _PRODUCERS
        }
        tallies["all"] = Tally.of(self._values(_PRODUCERS), read)
        rows = [[name, *(f"{number:,}" for number in astuple(tally))] for name, tally in tallies.items()]
        self._console.table(["producer", *(field.name for field in fields(Tally))], rows)
        counts = Counter(read)
        for text in sorted(text for text in texts if counts[journal.value_of(text)] > 1)[:_SHOWN_REPETITIONS]:
            self._console.say(f"read more than once: {text}")
        self._judge(tallies)

    def _counted(self, read: list[str]) -> list[str]:
        """Return those of the records that the consumers got which count in the comparison."""
        return read

    def _judge(self, tallies: Mapping[str, Tally]) -> None:
        if not all(tally.is_exact for tally in tallies.values()):
            raise DemoError("the consumers did not read exactly the records that the producers wrote")
        self._console.say("each record was read exactly once, and none of an aborted transaction")

    def _journal(self, name: str) -> list[Entry]:
        return [Entry.parse(line) for line in self._applications[name].lines()]

    def _texts(self, names: Iterable[str]) -> list[str]:
        return [entry.text for name in names for entry in journal.records(self._journal(name))]

    def _values(self, names: Iterable[str]) -> list[str]:
        return [journal.value_of(text) for text in self._texts(names)]

    def _are_idle(self, names: Iterable[str]) -> bool:
        kinds = [[entry.kind for entry in self._journal(name) if entry.kind is not EntryKind.ERROR] for name in names]
        return all(each[-1:] == [EntryKind.IDLE] for each in kinds)


def _wait(condition: Callable[[], bool], failure: str) -> None:
    if not _becomes_true(condition):
        raise DemoError(f"{failure} within {_TIMEOUT_SECONDS:.0f} s")


def _becomes_true(condition: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(_POLL_SECONDS)
    return True
