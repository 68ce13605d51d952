"""The applications of a company, and their ledger. They know nothing of the engine."""

import itertools
import sys
import threading
import time
from contextlib import closing, suppress
from datetime import timedelta

from tests.operators import logs
from tests.operators.disasters import clients
from tests.operators.disasters.sites import EAST
from tests.support.waiting import wait_until

GROUPS = LAGGING, RUNNING = "billing", "shipping"
"""One group processes some records now and then, and closes. The other one keeps a member."""

_RECORDS = 3  # Of one write to a partition.
_SLOW, _FORGOTTEN, _IDLE = timedelta(seconds=10), timedelta(seconds=3), timedelta(milliseconds=5)


class Applications:
    """Producers and groups, which all work at one site. Each record has a value of its own, which is also its key.

    Attributes:
        site: Active site.
        partitions: Highest number of partitions that each topic has had there.
        in_drill: Sites at which test applications work.
        test_records: Values that these have written, unless their drill has become real.
        processed: Values that each group has processed.
    """

    def __init__(self, sites):
        self._sites = sites
        self._numbers = itertools.count(1)
        self._owed, self._lock = {}, threading.Lock()
        self._member = self._polling = None
        self._slow, self._strays = {}, []
        self._had_offsets, self._copied_offsets = {}, set()
        self.site = EAST
        self.partitions = {}
        self.in_drill, self.test_records = set(), {}
        self.processed = {group: set() for group in GROUPS}

    def owed(self):
        """Return the topic of each acknowledged record of production, by its value."""
        with self._lock:
            return dict(self._owed)

    def expire(self, values):
        """Note that the retention of some records has ended, after all groups have had them."""
        with self._lock:
            for value in values:
                self._owed.pop(value, None)

    # Producers.

    def write(self, topic, site, count=_RECORDS):
        """Write to each partition of a topic. Only what the broker acknowledges enters the ledger."""
        cluster = self._sites.clusters[site]
        with suppress(OSError, StopIteration):  # The broker is down.
            for partition in clients.ask_for(cluster, topic):
                values = [b"%s-%d" % (site.encode(), next(self._numbers)) for _ in range(count)]
                entries = list(zip(values, values, strict=True))
                records = logs.append(cluster, topic, partition, entries, int(time.time() * 1000))
                with self._lock:
                    for record in records:
                        if site in self.in_drill:
                            self.test_records[record.value] = site
                        else:
                            self._owed[record.value] = topic

    def start_slow_producer(self, topic):
        """Start a producer that writes every ten seconds. The operator stops it only if the product names it."""
        if topic not in self._slow:
            site = self.site
            self._slow[topic] = clients.Routine(lambda: self.write(topic, site, 1), _SLOW)

    def start_forgotten_producer(self, topic, site):
        """Start a producer that stays at its site."""
        self._strays.append(clients.Routine(lambda: self.write(topic, site, 1), _FORGOTTEN))

    def start_idle_client(self, topic, site):
        """Start a client that writes nothing, but creates its topic again as soon as it is missing."""

        def ask():
            with suppress(OSError, StopIteration):
                clients.ask_for(self._sites.clusters[site], topic)

        self._strays.append(clients.Routine(ask, _IDLE))

    def stop_producers(self):
        """Stop the slow producers, and the clients that were forgotten."""
        routines, self._slow, self._strays = [*self._slow.values(), *self._strays], {}, []
        for routine in routines:
            routine.stop()

    # Groups.

    def start(self):
        """Start the group that keeps a member, unless it runs."""
        if self._member is None and self.partitions and self._sites.is_running(self.site):
            self._give_offsets()
            self._member = self._join(RUNNING, self.site, self.processed[RUNNING])
            self._polling = clients.Routine(self._member.poll)

    def stop(self):
        """Close the member."""
        if self._member is not None:
            self._polling.stop()
            self._member.close()
            self._member = None

    def read(self, group, count=sys.maxsize):
        """Let a group without a member process some records, and close."""
        if self._sites.is_running(self.site):
            self._give_offsets([group])
            self._read(group, self.site, self.processed[group], count)

    def read_as_test(self, site):
        """Let a test consumer with the name of a group of production read everything."""
        if site in self.in_drill:
            self._read(LAGGING, site, set(), sys.maxsize)

    def _read(self, group, site, processed, count):
        partitions = sum(len(log.ends) for log in self._logs(site).values())
        with closing(self._join(group, site, processed)) as member:
            member.read(count, partitions)

    def _join(self, group, site, processed):
        return clients.Member(self._sites.clusters[site], group, self._logs(site), processed)

    def _logs(self, site):
        return {name: log for name, log in self._sites.logs(site).items() if name in self.partitions}

    def _give_offsets(self, groups=GROUPS, owed=frozenset()):
        """Let groups begin on partitions on which they have no offset.

        On a new partition, the operator sets them to the start. Where an offset is `owed`, the operator relies on the
        product, and a group without one starts at the end.
        """
        cluster, found = self._sites.clusters[self.site], self._logs(self.site)
        for group in groups:
            present = clients.committed(cluster, group)
            first = {
                (name, index): (log.ends if (group, name, index) in owed else log.starts)[index]
                for name, log in found.items()
                for index in log.ends
                if (name, index) not in present
            }
            clients.commit(cluster, group, first)
            self._had_offsets[group] = {(group, *place) for place in (*present, *first)}

    def wait_for_offsets(self, site, seconds):
        """Wait until a standby has an offset of each group. From then on, a failover to it owes them."""
        cluster, wanted = self._sites.clusters[site], set().union(*self._had_offsets.values())

        def present():
            return {(group, *place) for group in GROUPS for place in clients.committed(cluster, group)}

        wait_until(lambda: wanted <= present(), f"the offsets at {site}", deadline=seconds)
        self._copied_offsets |= {(site, *each) for each in wanted}

    def move(self, site, *, is_orderly):
        """Start consumers, then producers, at another site. A slow producer moves only after its next write."""
        self.stop()
        slow, self._slow = self._slow, {}
        for topic, routine in slow.items():
            routine.stop()
            self.write(topic, self.site, 1)
        self.site = site
        self.in_drill.discard(site)
        with self._lock:
            self.test_records = {value: at for value, at in self.test_records.items() if at != site}
        for topic in self.partitions:
            wait_until(lambda topic=topic: clients.ask_for(self._sites.clusters[site], topic), f"{topic} at {site}")
        had = set().union(*self._had_offsets.values())
        self._give_offsets(owed={each for each in had if is_orderly or (site, *each) in self._copied_offsets})
        for topic in slow:
            self.start_slow_producer(topic)

    def close(self):
        self.stop()
        self.stop_producers()
