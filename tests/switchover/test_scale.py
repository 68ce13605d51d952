"""Many switchovers at full size: six brokers, two gateways, 50 topics, 23 groups, and 5,000 records a second.

`CLUSTERLINK_TEST_SWITCHOVERS` is their number, and `-s` shows each. The log directory of a failed run is kept.
"""
# ruff: noqa: T201 - the figures are printed

import itertools
import time
from collections import Counter, defaultdict
from dataclasses import replace
from statistics import median

import pytest

from clusterlink_engine.devkit import kafka
from tests.support.clusters import DESTINATION, SOURCE, AgedCluster
from tests.switchover import roles
from tests.switchover.applications import FranzGo, Java, Librdkafka
from tests.switchover.drill import SWITCHOVERS
from tests.switchover.history import longest_pause
from tests.switchover.word_count import WordCount

pytestmark = [
    pytest.mark.nightly,
    pytest.mark.whole_machine,
    pytest.mark.timeout(900 + 60 * SWITCHOVERS),
]

_TOPICS, _GROUPS, _RECORDS_PER_SECOND = 50, 20, 5000
_OTHER_TOPICS = 5  # The output of the consume-transform-produce applications, and those of Kafka Streams.
_ATTEMPTS = 8

# The four idempotent writers make the rate. Few large batches and transactions keep the load within two cores.
_LOADS = {
    roles.Work.PRODUCE: {"burst": 125, "pause_ms": 100, "settings": {"linger.ms": "300"}},
    roles.Work.TRANSACT: {"burst": 10, "pause_ms": 350},
    roles.Work.COPY: {"pause_ms": 1500, "java": {"max.poll.records": "10000"}},
}
_ENGINE = {"replication": {"session_ms": 30_000, "watch_interval_ms": 2000}}
_BROKERS = {
    # So many processes can keep each other from running for seconds.
    "broker.session.timeout.ms": 30_000,
    "broker.heartbeat.interval.ms": 2000,
    "controller.quorum.fetch.timeout.ms": 20_000,
    "controller.quorum.request.timeout.ms": 10_000,
    # Replicas would triple the brokers' work. `test_roles.py` and `test_crashes.py` have them.
    "default.replication.factor": 1,
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.replication.factor": 1,
    "num.io.threads": 3,
    "num.network.threads": 2,
    "log.cleaner.backoff.ms": 5000,
}


@pytest.fixture
def clusters(log_directory):
    """Provide two clusters that have one broker id in common."""
    created = [
        AgedCluster(nodes=3, past=past, first_id=first, settings=_BROKERS, name=name, log_directory=log_directory)
        for name, past, first in (("scale-remote", SOURCE, 1), ("scale-local", DESTINATION, 3))
    ]
    with kafka.running(*created):
        yield created


def test_no_record_is_lost_doubled_or_reordered_at_full_size(clusters, new_drill):
    began = time.monotonic()
    drill = new_drill(*clusters, settings=_ENGINE)
    drill.link(inputs=_TOPICS - _OTHER_TOPICS, sync_ms=5000)
    drill.serve(gateways=2)
    every, classic = ([replace(one, **_LOADS.get(one.work, {})) for one in some] for some in (roles.ALL, roles.CLASSIC))
    applications = (
        Librdkafka(every, drill.directory),
        FranzGo(every, drill.directory),
        Java("4.4.0", every, drill.directory),
        Java("3.9.2", classic, drill.directory),
    )
    groups = sum(role.has_group for each in applications for role in each.roles.values())
    troubles = Counter()
    with WordCount(drill).running() as words:
        drill.start(*applications, shares=groups)
        print(f"started in {time.monotonic() - began:.0f} s", flush=True)
        sides = list(itertools.islice(itertools.cycle(("local", "remote")), SWITCHOVERS))
        for side in sides:
            with drill.measuring():
                switchover = _switch(drill, side, troubles)
            words.wait_for_progress()
            _print_switchover(drill, side, switchover)
        assert all(gateway["connections"] for gateway in drill.route()["gateways"])
        drill.stop_writers()
    assert len({*drill.inputs, drill.output, *words.topics}) == _TOPICS
    assert groups >= _GROUPS

    rate = _print_summary(drill, applications, words, troubles)
    began = time.monotonic()
    drill.finish(sides[-1], allows_errors=True)
    drill.assert_sides_are_equal(*drill.inputs, drill.output, words.input, words.output)
    print(f"judged in {time.monotonic() - began:.0f} s", flush=True)
    assert rate > _RECORDS_PER_SECOND / 2, "the load was missing"


def _switch(drill, side, troubles):
    """Move the route, and return the switchover. A busy machine may cause a refusal or an abort."""
    for _ in range(_ATTEMPTS):
        response = drill.attempt(side)
        route = response["route"]
        if (route["active"], route["phase"]) == (side.upper(), "READY"):
            for warning in route["switchover"]["warnings"]:
                troubles["warnings"] += 1
                print(f"  warning: {warning}", flush=True)
            return route["switchover"]
        refusals = [finding["message"] for finding in response["findings"] if finding["refuses"]]
        troubles["refusals" if refusals else "aborts"] += 1
        print("  refused:" if refusals else "  aborted:", *(refusals or [route["switchover"]["message"]]), flush=True)
        drill.wait_for_progress()
    pytest.fail(f"the route has not moved to {side} in {_ATTEMPTS} attempts")


def _print_switchover(drill, side, switchover):
    start, end = drill.periods[-1]
    histories = drill.histories()
    pause, slowest = max((longest_pause(seen.times, start, end), name) for name, _, seen in histories)
    print(
        f"{time.strftime('%T')} {len(drill.periods):3} to {side:6} took {(end - start) / 1000:4.1f} s,",
        f"writes held {int(switchover['pause_ms']) / 1000:4.1f} s, longest pause {pause / 1000:4.1f} s ({slowest}),",
        f"{sum(len(seen.errors) for _, _, seen in histories)} errors so far",
        flush=True,
    )


def _print_summary(drill, applications, words, troubles):
    """Print the figures, and return the records that were acknowledged in a second."""
    pauses, errors = defaultdict(list), Counter()
    for each in applications:
        for name, seen in each.histories().items():
            pauses[each.library, each.roles[name].work] += drill.pauses(seen.times)
            errors.update(f"{name}: {event.details[:200]}" for event in seen.errors)
    pauses["streams", "count"] = drill.pauses(words.times)
    for (library, work), some in pauses.items():
        print(f"{library:11} {work:10} pause: median {median(some):4.1f} s, longest {max(some):4.1f} s")
    for error, count in errors.most_common(20):
        print(f"{count} times recovered from: {error}")
    writers = [seen for _, role, seen in drill.histories() if role.writes]
    records = sum(seen.records_since(0) for seen in writers)
    seconds = (max(seen.times[-1] for seen in writers) - min(seen.times[0] for seen in writers)) / 1000
    print(
        f"{len(drill.periods)} switchovers;",
        *(f"{troubles[what]} {what};" for what in ("refusals", "aborts", "warnings")),
    )
    print(
        f"{records} records in {seconds:.0f} s, {records / seconds:.0f} a second; {len(words.lines)} lines", flush=True
    )
    return records / seconds
