"""The loss of the remote cluster under a drill, the failover of its route, and the failback."""
# ruff: noqa: T201 - the figures are printed

import json
import time
from bisect import bisect_left
from collections import Counter

from clusterlink_engine.model.topic_settings import BLOCK
from tests.support import cutover, topics
from tests.support.waiting import wait_until
from tests.switchover import judge
from tests.switchover.drill import LINK, ROUTE
from tests.switchover.roles import Work


def protect(drill, *options):
    """Make the route synchronous, and wait until it is in sync."""
    drill.engine.run("route", "update", ROUTE, "--acknowledge", "sync", *options)
    wait_until_in_sync(drill)


def wait_until_in_sync(drill):
    def is_in_sync():
        protection = drill.route()["protection"]
        assert protection["state"] == "IN_SYNC", protection
        return True

    wait_until(is_in_sync, "the route to be in sync", pause=0.3)


def restart_in_turn(*engines):
    """Restart engine processes as in a rolling upgrade: each one when the one before is ready."""
    for engine in engines:
        assert engine.stop() == 0
        start_beside(engine)


def start_beside(engine):
    """Start an engine process while another one runs, and wait until it has work."""
    engine.start()
    wait_until(lambda: engine.http("/readyz")[0] == 200, "the process to be ready")


def read_and_gone(drill, side):
    """Return the records that a consumer has read, and that a cluster lacks."""
    log = set(map(judge.Record._make, drill.records(side, drill.inputs)))
    readers = [seen for _, role, seen in drill.histories() if not role.writes]
    records = (record for seen in readers for run in seen.runs for record in run.records())
    return [record for record in records if record not in log]


def strike(drill):
    """Kill the remote cluster while the engine stands still, so that it takes acknowledged records with it."""
    drill.has_lost_records = True
    with drill.engine.asleep():
        drill.wait_for_progress()
        for node in drill.clusters["remote"].nodes:
            node.kill()


def fail_over(drill, *options):
    """Run `clusterlink route failover`, and return the route's last switchover."""
    began = time.monotonic()
    route = json.loads(drill.engine.run("route", "failover", ROUTE, "--yes", "-o", "json", *options).stdout)["route"]
    switchover = route["switchover"]
    print(f"The failover took {time.monotonic() - began:.1f} s, and held clients for {switchover['pause_ms']} ms.")
    print(switchover["loss"]["summary"], *switchover["warnings"])
    assert (route["active"], route["phase"], switchover["is_failover"]) == ("LOCAL", "READY", True), route
    return switchover


def fail_back(drill):
    """Start or resume the remote cluster, and run `clusterlink failback`."""
    began = revive(drill.clusters["remote"])
    with drill.measuring():
        result = cutover.as_json(drill.engine, "failback", LINK, "--yes", "--timeout", "200")
    route = cutover.as_json(drill.engine, "route", "describe", ROUTE)
    assert (result["is_done"], route["active"], route["phase"]) == (True, "REMOTE", "READY"), route
    assert not route["switchover"]["warnings"], route
    print(f"The failback took {time.monotonic() - began:.1f} s.", *result["warnings"], flush=True)


def revive(remote):
    """Start or resume all brokers of a cluster, and return the time at which they are ready."""
    for node in remote.nodes:
        node.resume()
        node.launch()
    for node in remote.nodes:
        node.wait_ready(brokers=len(remote.nodes))
    return time.monotonic()


def restore(drill):
    """Do all of a failback but the switchover, and return the time at which the remote cluster was back."""
    remote, names = drill.clusters["remote"], [each["name"] for each in _mirrors(drill)]
    began = revive(remote)
    for name in names:
        wait_until(
            lambda name=name: BLOCK.items() <= topics.settings(remote.bootstrap_servers, name).items(), "a block"
        )
    wait_until(
        lambda: drill.engine.run("mirror", "truncate-and-restore", "--link", LINK, *names, "--yes"),
        "a restore",
        pause=1,
    )
    cutover.wait_for_state(drill.engine, names, "ACTIVE")
    wait_until(lambda: drill.command("remote", "--dry-run"), "the checks to pass", pause=1)
    return began


def _mirrors(drill):
    return cutover.as_json(drill.engine, "mirror", "list", "--link", LINK)["mirror_topics"]


def finish(drill, side, *, killed_workers=0):
    """Stop the writers, assert that nothing is doubled, reordered or skipped, and return the lost acknowledged records."""
    drill.stop_writers()
    log = [record for topic in drill.inputs for record in drill.log(side, topic)]
    places, ends = {record[:3]: record for record in log}, {record[:2]: record.offset for record in log}

    def have_read_all():
        return all(
            role.writes or all(seen.ends[at] > end for at, end in ends.items()) for _, role, seen in drill.histories()
        )

    wait_until(have_read_all, "the readers to reach the end", pause=0.2)
    faults, lost, values = [], [], {record.value for record in log}
    for name, role, seen in drill.histories():
        records = [record for run in seen.runs for record in run.records()]
        faults += [
            f"{name}: offset used twice: {record}" for record in records if places.get(record[:3], record) != record
        ]
        if role.writes:
            kept = [record for record in records if record.value in values]
            lost += [record for record in records if record.value not in values]
            acknowledged = {record.value for record in kept}
            if (
                role.work is not Work.PRODUCE
            ):  # The mirror can have, once, a transaction without an acknowledged commit.
                own = {record.value: record for record in log if record.value.startswith(f"{name}:")}
                kept += [record for value, record in own.items() if value not in acknowledged]
            found = judge.of_writer(name, kept, log)
        else:
            kept = [record for record in records if record[:3] in places]  # A lost one can return at a new offset.
            found = judge.of_reader(list(dict.fromkeys(kept)) if drill.allows_reading_again else kept, log)
        faults += [f"{name}: {fault}" for fault in (*found, *drill.faults_of(role, seen))]
        pauses = " ".join(f"{pause:4.1f}" for pause in drill.pauses(seen.times))
        counts = f"{len(records):6} records, {len(records) - len(set(records))} again, {len(seen.errors)} errors"
        print(f"{name:28} {counts}, pauses in seconds: {pauses}")
    errors = cutover.logged_errors(drill.engine)
    kills = [line for line in errors if "was killed by signal 9" in line][:killed_workers]
    faults += [f"engine: {line}" for line in errors if line not in kills]
    faults += [f"{each.name} has failed" for each in drill.gateways if "Traceback" in each.log()]
    assert not faults, "\n".join(faults[:30])
    return lost


def assert_losses_are_reported(drill, lost, results):
    """Assert that no failover has lost more acknowledged records than it has said. A failback follows each in the periods."""
    ends, missing = [end for _, end in drill.periods[::2]], set(lost)
    counts = Counter(
        bisect_left(ends, at)
        for _, role, seen in drill.histories()
        for run, at in zip(seen.runs, seen.times, strict=True)
        for record in run.records()
        if role.writes and record in missing
    )
    for number, result in enumerate(results):
        count, loss = counts.pop(number, 0), result["loss"]
        print(f"{count:4} acknowledged records were lost. {loss['summary']}")
        assert loss["unknown_reason"] or count <= int(loss["records"])
    assert not counts
