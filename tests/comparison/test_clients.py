"""A client cannot tell the gateway from a broker. README.md explains the comparison, and `-s` shows each fault."""
# ruff: noqa: T201 - the faults are printed

import json
import re
from collections import defaultdict
from contextlib import ExitStack

import pytest
from packaging.version import Version

from clusterlink_engine.devkit import kafka
from tests.comparison import judge
from tests.comparison.libraries.librdkafka import CURRENT
from tests.comparison.library import registered
from tests.comparison.moves import Failover, LeaderChange, Switchover
from tests.comparison.scenario import LOSSY, PASSWORD, RESTARTED, USER, Scenario
from tests.support import clusters, programs, tried
from tests.switchover.conftest import new_drill  # noqa: F401 - a fixture

# Old records would have markers, which some libraries return in both runs. That would hide those of a switchover.
pytestmark = pytest.mark.empty_topics

_SIDE_BY_SIDE = 6  # Libraries that share clusters and moves.
_SETTINGS = {
    "super.users": f"User:ANONYMOUS;User:{USER}",
    # Only the scenario moves leaders, also on a busy machine.
    "auto.leader.rebalance.enable": False,
    "broker.session.timeout.ms": 60_000,
    "controller.quorum.fetch.timeout.ms": 60_000,
}
# A killed broker returns only after these times.
_FOR_RESTARTS = {"broker.session.timeout.ms": 12_000, "controller.quorum.fetch.timeout.ms": 8000}


@pytest.fixture
def new_clusters(log_directory):
    """Provide a function that starts a source of two brokers, and a destination of one."""
    with ExitStack() as stack:

        def start(version, name, settings):
            options = {"users": {USER: PASSWORD}, "log_directory": log_directory}
            both = [
                clusters.AgedCluster(version, nodes, settings, past=past, name=f"{name}-{role}", **options)
                for role, nodes, past in (("source", 2, clusters.SOURCE), ("destination", 1, clusters.DESTINATION))
            ]
            stack.enter_context(kafka.running(*both))
            return both

        yield start


@pytest.fixture
def compare(new_clusters, new_drill):  # noqa: F811
    """Provide a function that runs the scenario twice, and returns the rows of each library by its id."""

    def run(libraries, kind, moves):
        settings = _SETTINGS | (_FOR_RESTARTS if kind is Failover else {})
        drill = new_drill(*new_clusters(libraries[0].kafka, libraries[0].id, settings))
        if kind is not Failover:  # Without a gateway, no application survives its cluster.
            with ExitStack() as stack:
                direct = Scenario(libraries, LeaderChange("direct", drill, stack), stack).run(moves)
        with ExitStack() as stack:
            move = kind(drill, stack)
            through_gateway = Scenario(libraries, move, stack).run(moves)
        assert not move.faults()
        if kind is Failover:
            return _rows_of_failover(through_gateway, move.loss)
        return _rows(direct, through_gateway, move.findings)

    return run


@pytest.fixture(scope="module")
def results():
    """Provide the rows by kind of move and id of the library. They are None if the run has failed."""
    return {}


def _rows(direct, through_gateway, findings):
    """Return what each role has observed in both runs, and the finding or the limit that explains each difference."""
    rows = defaultdict(dict)
    for usual, member in zip(direct, through_gateway, strict=True):
        for run, faults in (("direct", usual.faults), ("gateway", member.faults)):
            for fault in faults:
                print(f"{member.adapter.library.id} {member.role}, {run}: {fault[:400]}")
        role = re.sub(r"(-\d+)+$", "", member.role)  # Each move has its own admin client.
        row = rows[member.adapter.library.id].setdefault(role, {"direct": [], "gateway": [], "worse": {}})
        row["direct"] = sorted({*row["direct"], *judge.kinds(usual.faults)})
        row["gateway"] = sorted({*row["gateway"], *judge.kinds(member.faults)})
        for kind in judge.differences(usual.faults, member.faults):
            code = judge.announcement(kind, member.name, findings)
            row["worse"][kind] = code or judge.limit(kind, member.adapter.library.limits)
    return rows


def _rows_of_failover(members, loss):
    """Return the promises that each role has broken, with their explanations. Assert that the loss was reported."""
    rows, lost = defaultdict(dict), 0
    for member in members:
        library, mode = member.adapter.library, member.task.get("mode")
        for fault in member.faults:
            print(f"{library.id} {member.role}: {fault[:400]}")
        is_idempotent = mode in ("idempotent", "transactional") or library.is_idempotent
        role = re.sub(r"(-\d+)+$", "", member.role).removesuffix(LOSSY).removeprefix(RESTARTED)
        broken = judge.broken_promises(member.faults, member.work, is_idempotent=is_idempotent)
        row = rows[library.id].setdefault(role, {"worse": {}})
        row["worse"] |= {kind: library.excuse(role, kind) for kind in broken}
        if member.work == "produce" and is_idempotent:
            lost += judge.kinds(member.faults)["lost"]
    assert not loss["unknown_reason"]
    assert lost <= int(loss["records"]) > 0
    return rows


def _assert_equal_or_better(rows):
    worse = [f"{role}: {kind}" for role, row in rows.items() for kind, why in row["worse"].items() if not why]
    assert not worse, "only through the gateway, and without a warning of the checks:\n" + "\n".join(worse)


def _companions(request, library, kind, results):
    """Return the library, and further selected ones that can share its clusters."""
    selected = [
        item.callspec.params["library"]
        for item in request.session.items
        if getattr(item, "function", None) is request.function and item.callspec.params["kind"] is kind
    ]
    others = [
        other
        for other in selected
        if other is not library
        and other.kafka == library.kafka
        and (kind, other.id) not in results
        and all(map(programs.find, other.needs))
    ]
    return [library, *others][:_SIDE_BY_SIDE]


def _case(library):
    newest = max(Version(other.version) for other in registered() if other.name == library.name)
    effort = pytest.mark.nightly(effort=1 if Version(library.version) == newest else 2)
    return pytest.param(library, id=library.id, marks=[pytest.mark.needs(*library.needs), effort])


@pytest.mark.nightly
def test_librdkafka_observes_the_same_there_and_back(compare):
    _assert_equal_or_better(compare([CURRENT], Switchover, moves=2)[CURRENT.id])


@pytest.mark.nightly
@pytest.mark.whole_machine
@pytest.mark.parametrize("kind", [Switchover, Failover])
@pytest.mark.parametrize("library", [_case(library) for library in registered()])
def test_matrix(library, kind, compare, results, request, record_property):
    """The third switchover leads to lower leader epochs again, so the orderly close happens there."""
    if (kind, library.id) not in results:
        libraries = _companions(request, library, kind, results)
        results |= {(kind, each.id): None for each in libraries}
        found = compare(libraries, kind, moves=2 if kind is Failover else 3)
        results |= {(kind, name): rows for name, rows in found.items()}
    rows = results[kind, library.id]
    assert rows, "the run that it shares with an earlier library has failed"
    result = {"name": library.name, "version": library.version, "kafka": library.kafka, "move": kind.__name__.lower()}
    record_property(tried.CLIENT, json.dumps(result | {"roles": rows}))
    _assert_equal_or_better(rows)
