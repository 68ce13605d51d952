"""A disaster as its users live it: lines with commands and events, and then the advice of `status` until all is well."""

import re
import shlex
import textwrap
import time

from tests.operators.disasters import verdicts
from tests.operators.disasters.applications import GROUPS, LAGGING, Applications
from tests.operators.disasters.sites import EAST
from tests.operators.disasters.user import User
from tests.operators.play import lines_of
from tests.operators.snapshot import LINK
from tests.support import topics
from tests.support.waiting import MAX_WAIT, wait_until

MAY_BE_REFUSED = "# may be refused"

_WATCHING_SECONDS = 15  # An old source is back for this time before its retention deletes the records.
_LOOK_SECONDS = 0.25

_STEPS = []


def _step(pattern):
    """Make a method the meaning of the lines that match a pattern."""

    def register(method):
        _STEPS.append((re.compile(pattern), method))
        return method

    return register


class Play:
    """One play with new engines. An event that does not apply has no effect, so that any part of a play is a play.

    Attributes:
        transcript: The lines with what the commands have printed as comments. It is a play, too.
    """

    def __init__(self, sites, max_wait=MAX_WAIT):
        self._sites, self._max_wait = sites, max_wait
        self._applications = Applications(sites)
        self._user = User(sites, self._applications, self._say, max_wait)
        self._hidden = None  # The play goes on after this violation, because it may find a worse one.
        self.transcript = []

    def perform(self, lines, *, is_written=False):
        """Play the lines, of which the first names the scene. In a written play, each command has to succeed.

        Raises:
            Violation: The user's invariant is broken.
        """
        scene, *steps = [line for line in lines if lines_of(line)]
        self.transcript.append(scene)
        self._sites.begin(scene.removeprefix("scene "))
        try:
            for line in steps:
                is_accepted = self._do(*lines_of(line)) is not False
                assert is_accepted or not is_written or line.endswith(MAY_BE_REFUSED), f"`{line}` was refused"
            self._end()
            if self._hidden is not None:
                raise self._hidden
        except AssertionError:
            for site in self._sites.engines:
                self._say(f"Status at {site}:\n{self._sites.run(site, ['status']).stdout}")
                self._say(f"Log: {self._sites.engines[site].log_file}")
            raise
        finally:
            self._applications.close()

    def _do(self, line):
        self.transcript.append(line)
        (outcome,) = [method(self, *found.groups()) for pattern, method in _STEPS if (found := pattern.fullmatch(line))]
        self._applications.start()
        if self._sites.is_running(self._applications.site):
            self._check()
        return outcome

    def _say(self, text):
        for line in text.splitlines():
            self.transcript += textwrap.wrap(line, 120, initial_indent="#   ", subsequent_indent="#     ")

    def _check(self):
        """Check production, and that `status` soon stops being healthy if production lacks records."""
        for violation in verdicts.of_production(self._sites, self._applications):
            raise violation
        end, missing = time.monotonic() + self._max_wait, verdicts.missing(self._sites, self._applications)
        while missing and self._hidden is None and self._user.look()[0]:
            if time.monotonic() > end:
                detail = f"{self._applications.site} lacks {verdicts.some(missing)}"
                self._hidden = verdicts.violation("status hides missing records", detail)
                self._say(str(self._hidden))
            time.sleep(_LOOK_SECONDS)
            missing &= verdicts.missing(self._sites, self._applications)

    def _end(self):
        self._say("The end: the operator follows the advice.")
        self._follow()
        self._say("Production writes once more.")
        for topic in self._applications.partitions:
            self._write(topic)
        self._follow()
        self._applications.stop()
        for group in GROUPS:
            self._applications.read(group)
        for violation in verdicts.of_groups(self._applications):
            raise violation

    def _has(self, site, topic):
        return self._sites.is_running(site) and topic in self._sites.logs(site)

    # The operator.

    @_step(r"(\w+): clusterlink (.+)")
    def _command(self, site, arguments):
        return self._user.run(site, shlex.split(arguments))

    @_step("follow the advice")
    def _follow(self):
        """Repair the machines, move forgotten clients, end pauses, and paste what `status` advises."""
        self._applications.stop_producers()
        for site in self._sites.clusters:
            self._sites.repair(site)
        for site in sorted(self._user.paused):
            self._user.run(site, ["link", "resume", LINK])
        self._user.follow(lambda: verdicts.of_a_healthy_state(self._sites, self._applications))
        self._check()

    @_step(r"paste the advice of (\w+)")
    def _paste(self, site):
        """Run one advised command, whatever it leads to."""
        advised = wait_until(lambda: [each for at, each in self._user.look()[1] if at == site], "a piece of advice")
        self._say(f"Advised: {advised[0]}")
        return self._command(site, advised[0].removeprefix("clusterlink "))

    @_step(r"wait for the copies(?: at (\w+))?")
    def _wait_for_copies(self, standby):
        def are_complete():
            values = self._applications.owed().keys()
            found = (self._sites.logs(site).values() for site in self._sites.sources if standby in (site, None))
            return all(values <= {record.value for log in logs for record in log.records} for logs in found)

        wait_until(are_complete, "the standbys to have all records", deadline=self._max_wait)

    @_step("wait for the offsets")
    def _wait_for_offsets(self):
        for site in self._sites.sources:
            self._applications.wait_for_offsets(site, self._max_wait)

    @_step(r"wait (\d+) s")
    def _wait(self, seconds):
        time.sleep(int(seconds))

    # Applications. Without a site, they act at the active one.

    @_step(r"create (\S+)((?: \S+=\S+)*)")
    def _create(self, topic, words):
        """Create a topic. The words are `partitions=N` and settings."""
        applications, chosen = self._applications, dict(word.split("=") for word in words.split())
        count = int(chosen.pop("partitions", 1))
        if self._sites.is_running(applications.site) and not self._has(applications.site, topic):
            applications.stop()
            topics.create(self._sites.clusters[applications.site].bootstrap_servers, topic, count, config=chosen)
            applications.partitions[topic] = count

    @_step(r"grow (\S+)")
    def _grow(self, topic):
        applications = self._applications
        if self._has(applications.site, topic):
            applications.stop()
            count = len(self._sites.logs(applications.site)[topic].ends) + 1
            topics.grow(self._sites.clusters[applications.site].bootstrap_servers, topic, count)
            wait_until(lambda: len(self._sites.logs(applications.site)[topic].ends) == count, "the new partition")
            applications.partitions[topic] = max(applications.partitions[topic], count)

    @_step(r"write (\S+)(?: on (\w+))?")
    def _write(self, topic, site=None):
        active = self._applications.site
        site = site or active
        # No engine reaches both ends of a chain, so what is written to the last mirror can only be saved.
        is_far = (
            active == EAST and self._sites.sources.get(site, EAST) != EAST and site not in self._applications.in_drill
        )
        if self._has(site, topic) and not is_far:
            self._applications.write(topic, site)

    @_step(r"read (\d+)")
    def _read(self, count):
        if self._applications.partitions:
            self._applications.read(LAGGING, int(count))

    @_step(r"read as a test on (\w+)")
    def _read_as_test(self, site):
        self._applications.read_as_test(site)

    @_step(r"start a slow producer of (\S+)")
    def _start_slow_producer(self, topic):
        if topic in self._applications.partitions:
            self._applications.start_slow_producer(topic)

    @_step(r"forget a producer of (\S+) on (\w+)")
    def _forget_producer(self, topic, site):
        if self._has(site, topic):
            self._applications.start_forgotten_producer(topic, site)

    @_step(r"forget an idle client of (\S+) on (\w+)")
    def _forget_client(self, topic, site):
        if self._has(site, topic):
            self._applications.start_idle_client(topic, site)

    @_step(r"expire (\S+) on (\w+)")
    def _expire(self, topic, site):
        """Delete the records of an old source as its retention would, after the engine has had time to read them."""
        active = self._applications.site
        flows = self._sites.flows(active) if active in self._sites.engines else ()
        is_old_source = any(flow.is_stopped and (flow.topic, flow.source) == (topic, site) for flow in flows)
        if not (is_old_source and self._sites.is_reachable(site) and active not in self._user.paused):
            return
        if topics.settings(self._sites.clusters[site].bootstrap_servers, topic)["cleanup.policy"] == "compact":
            return
        log, end = self._sites.logs(site)[topic], time.monotonic() + _WATCHING_SECONDS
        self._applications.stop()
        for group in GROUPS:  # A group that lags by more than the retention loses records without any mirror.
            self._applications.read(group)
        self._applications.expire({each.value for each in log.records & self._sites.logs(active)[topic].records})
        time.sleep(max(end - time.monotonic(), 0))
        topics.delete_records(self._sites.clusters[site].bootstrap_servers, topic, log.ends)

    # Machines.

    @_step(r"cut (\w+) off")
    def _cut(self, site):
        self._sites.cut(site)

    @_step("kill east")  # The other sites have engines, which need their clusters.
    def _kill_east(self):
        self._applications.stop()
        self._sites.clusters["east"].nodes[0].kill()

    @_step(r"repair (\w+)")
    def _repair(self, site):
        """Bring a site back, and wait until `status` says so."""
        self._sites.repair(site)
        for standby in [each for each, source in self._sites.sources.items() if source == site]:
            if standby not in self._user.paused:
                wait_until(lambda standby=standby: not self._user.sees_outage(standby), f"{site} to be up")

    @_step(r"kill the engine of (\w+)")
    def _kill_engine(self, site):
        self._sites.restart_engine(site)

    @_step(r"kill the engine ([\d.]+) s into the next command")
    def _kill_engine_soon(self, seconds):
        self._user.kill_after = float(seconds)
